"""FedAsync: the server mixes each client's model into its own as soon as it arrives."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Literal

from annotated_types import Ge, Gt, Le

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.training.algorithms.federated.asynchronous import AsyncOptions, AsyncServer
from bosphorus.simulator.training.algorithms.federated.declaration import federated
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime import Node, Steps
from bosphorus.simulator.training.runtime.node import is_rejected

# The options of each staleness function, with their defaults.
STALENESS_OPTIONS: dict[str, dict[str, float]] = {
    'constant': {},
    'polynomial': {'staleness_exponent': 0.5},
    'hinge': {'hinge_slope': 10.0, 'hinge_threshold': 4},
}


@dataclass(frozen=True, kw_only=True)
class FedAsyncOptions(AsyncOptions):
    """Options for FedAsync.

    Parameters
    ----------
    mixing_weight : float
        Weight of a client's model in the new global model if it is not stale (alpha).
    staleness_function : {'constant', 'polynomial', 'hinge'}
        Factor on `mixing_weight` for a model that is s server steps old: 1, (1 + s)^-a, or
        1 / (1 + a max(0, s - b)).
    staleness_exponent : float, optional
        The exponent a of `polynomial`. The default is 0.5.
    hinge_slope : float, optional
        The slope a of `hinge`. The default is 10.
    hinge_threshold : int, optional
        The staleness b up to which `hinge` gives the full weight. The default is 4.
    mu : float
        Coefficient of the proximal term in a client's objective (rho in the paper).
    """

    mixing_weight: Annotated[float, Gt(0), Le(1), Alias('alpha')] = 0.6
    staleness_function: Literal['constant', 'polynomial', 'hinge'] = 'polynomial'
    staleness_exponent: Annotated[float, Ge(0), Le(10)] | None = None
    hinge_slope: Annotated[float, Ge(0), Le(1e6)] | None = None
    hinge_threshold: Annotated[int, Ge(0)] | None = None
    mu: Annotated[float, Ge(0), Alias('rho')] = 0.005

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Reject the options of a staleness function that is not selected."""
        super().validate(shared)
        for function, names in STALENESS_OPTIONS.items():
            for name in names:
                if function != self.staleness_function and getattr(self, name) is not None:
                    raise ValueError(
                        f'`{name}` applies only to `staleness_function: {function}`, found '
                        f'`{self.staleness_function}`. Remove `{name}`, or select that function.'
                    )

    def aggregated(self, info: RunInfo) -> int:
        """Return the number of updates per aggregation, which is one."""
        return 1

    def weight_at(self, staleness: int) -> float:
        """Return the mixing weight of a model that is *staleness* server steps old."""
        divisor = 1.0
        if self.staleness_function == 'polynomial':
            divisor = (1 + staleness) ** self._value_of('staleness_exponent')
        elif self.staleness_function == 'hinge':
            excess = max(0, staleness - self._value_of('hinge_threshold'))
            divisor = 1 + self._value_of('hinge_slope') * excess
        return self.mixing_weight / divisor

    def _value_of(self, name: str) -> float:
        value: float | None = getattr(self, name)
        return STALENESS_OPTIONS[self.staleness_function][name] if value is None else value


def client(node: Node, options: FedAsyncOptions) -> Steps:
    """Run a client that trains with a proximal term, and replies with its update."""
    while node.running:
        task = yield node.receive('task')
        trained = yield node.train(
            task.model, epochs=options.draw_epochs(node), proximal=options.mu, reset_optimizer=True
        )
        node.reply(task, 'update', change=trained - task.model)
        del task, trained  # an idle client holds no vectors


@federated(
    FedAsyncOptions,
    client=client,
    too_few='Use `fedbuff`, which aggregates several updates per step.',
    model_copies='one',
    objective='uniform',
)
def fedasync(node: Node, options: FedAsyncOptions) -> Steps:
    """FedAsync: the server mixes each arriving model into its own, with less weight if it is stale.

    The step is x <- (1 - w) x + w y, where y is the client's model and w is `mixing_weight` times
    the staleness function. Each step counts as a round. A client sends the difference between y
    and the model that it got, so compression, attacks and `aggregation` act on that difference. An
    update that the rule rejects leaves the model unchanged.

    The results equal those of the authors' code, whose `rho` includes the learning rate.

    References
    ----------
    .. [1] Xie, Koyejo & Gupta, "Asynchronous Federated Optimization", 2019, arXiv:1903.03934.

    Checked against
    ---------------
    paper
        Algorithm 1 and figure 2. The three staleness functions and all defaults agree.
    authors' code
        `xcgoner/async_fl` at 912ecf3, also run.
    """
    server = AsyncServer(node, options, keeps_models=True)
    for _ in node.rounds():
        [update] = yield server.collect(1)
        change = yield node.aggregate([update], 'change')
        if is_rejected(node, update.change, change):
            continue
        toward_client = (update.start - node.model + change).with_statistics(change)
        weight = options.weight_at(server.staleness(update))
        server.record_weight(update, weight)
        node.apply(toward_client * weight)
