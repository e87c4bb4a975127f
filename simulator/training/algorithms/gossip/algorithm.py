"""Gossip: each peer keeps its own model and mixes it with its neighbors' models.

The algorithms are in this folder, one function per paper. Start with `dpsgd` in
`protocols.py`: send the model, compute a gradient, mix the received models, take the step.
This module only runs the protocol that the scenario selects.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Annotated, Any

from annotated_types import Gt, Le

from bosphorus.simulator.registry import PROTOCOLS
from bosphorus.simulator.registry.formula import Formula
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.gossip import checks
from bosphorus.simulator.training.basics.overlays.weight_checks import weights_of
from bosphorus.simulator.training.declaration.algorithm import choose_programs
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.diagnoses.late_peers import warn_of_late_peers
from bosphorus.simulator.training.diagnoses.sample_weights import warn_of_sample_weights
from bosphorus.simulator.training.diagnoses.untuned import warn_of_untuned_step
from bosphorus.simulator.training.runtime import Programs


def _diagnose(run: FinishedRun, /, **options: Any) -> None:
    warn_of_late_peers(run)
    warn_of_untuned_step(run)
    warn_of_sample_weights(run, **options)


@choose_programs(
    uses=checks.USES,
    roles=checks.roles,
    check=checks.check,
    warnings=checks.warn_of_options,
    diagnose=_diagnose,
    memory=checks.memory,
    steps_per_round=lambda local_steps=1, local_epochs=None, **_: (
        None if local_epochs else local_steps
    ),
    predict=checks.predict,
    message_load=lambda _, predicted, **__: MessageLoad(
        point_to_point=predicted, remedy='Set a sparse `overlay`, such as `expander`'
    ),
    promises=checks.promises,
    bytes_formulas=lambda **_: [Formula('M N', lambda M, N: M * N)],
    default_f=checks.default_f,
    rule_senders=checks.rule_senders,
    tolerates_withheld=checks.tolerates_withheld,
    waits_for_all=checks.waits_for_all,
    if_withheld=checks.if_withheld,
    objective='uniform',
)
def gossip(
    workers: int,
    *,
    protocol: Annotated[Choice, PROTOCOLS] = PROTOCOLS.choice('dpsgd'),
    local_epochs: Annotated[float, Gt(0), Le(1000)] | None = None,
) -> Programs:
    """Gossip: each worker keeps its own model and mixes it with its neighbors' models.

    The peers are the workers. Without an overlay, neighbors are the peers linked directly or
    through switches only, so all peers on one switch are neighbors. A message between peers without
    a direct link is routed through other nodes.

    A peer that recovers from a crash receives a neighbor's model and continues from that neighbor's
    round.

    A fast peer's earlier models are kept until their round is scored: up to 512 MiB in all, and at
    least four per peer. Beyond that, the model of the nearest round is scored, with a warning.

    The labels of a mixing matrix in a DataFrame or a file name the peers. Rounded weights such as
    0.333 are rescaled, and the run warns if the columns do not sum to 1. The reported spectral gap
    is that of the mixing weights, of the equal shares in `push_sum`, or of the delayed averaging in
    `relay_sgd`. Protocols with random partners report none.

    Parameters
    ----------
    protocol : gossip protocol
        Gossip protocol: which peers communicate, what they send and when.
    local_epochs : float, optional
        Passes over its own data that a peer makes per round, instead of `local_steps`. As in
        FedAvg, a peer with more data takes more steps, which gives its data more weight.

    References
    ----------
    .. [1] Lian et al., "Can Decentralized Algorithms Outperform Centralized Algorithms? A Case
       Study for Decentralized Parallel Stochastic Gradient Descent", NeurIPS 2017,
       arXiv:1705.09056.

    Checked against
    ---------------
    authors' code
        `BaguaSys/bagua`, for the default protocol `dpsgd`. Each protocol lists its own sources.
    """
    uses = protocol.properties.uses
    traits = {
        'local_epochs': local_epochs,
        'spectral_gap': protocol.properties.spectral_gap,
        'protocol': protocol,
    }
    if not protocol.context:  # it returns its programs
        programs: Programs = protocol()
        programs = replace(programs, settings={**traits, **programs.settings})
        return programs if programs.uses is not None else replace(programs, uses=uses)
    options = protocol.options
    # A protocol only declares these two options. The runtime applies them to all of its calls.
    settings = {'weights': weights_of(protocol), 'timeout': options.get('timeout'), **traits}
    return Programs(partial(protocol.function, **options), settings=settings, uses=uses)
