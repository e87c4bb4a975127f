"""FedAvg and its client-side variants, FedProx and Ditto."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from math import ceil
from typing import Annotated, Any

from annotated_types import Ge

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.training.algorithms.federated.client import client, send_update
from bosphorus.simulator.training.algorithms.federated.declaration import federated
from bosphorus.simulator.training.algorithms.federated.fedavg_options import (
    FedAvgOptions,
    PrivateOptions,
)
from bosphorus.simulator.training.algorithms.federated.layers import SharedLayers
from bosphorus.simulator.training.algorithms.federated.options import Epochs, polls_clients
from bosphorus.simulator.training.algorithms.federated.privacy import PrivateMean
from bosphorus.simulator.training.algorithms.federated.secure_aggregation import SecureServer
from bosphorus.simulator.training.algorithms.federated.server import Server
from bosphorus.simulator.training.basics.footprint.memory import algorithm_state
from bosphorus.simulator.training.runtime import Message, Node, Steps

UPLOAD_MARGIN = 2.0  # a client reserves this many download times for its upload
MAX_MASKED_EXPANSION = 2.0  # a masked entry has at most 64 bits


def serve(
    node: Node, options: PrivateOptions, shared: SharedLayers | None = None, *, timed: bool = False
) -> Steps:
    """Run the FedAvg server.

    If *shared* is given, only the shared layers are exchanged. If *timed* is true, each task
    includes the time at which it was sent.
    """
    server, private_mean = _create_server(node, options, shared)
    for _ in node.rounds():
        task = shared.task(node.model) if shared else {'model': node.model}
        updates = yield server.collect(_timestamp(node) if timed else None, **task)
        if updates or private_mean:
            change = yield (private_mean or server.average)(updates)
            node.apply(shared.expand(change, node.model) if shared else change)
        del updates  # or a snapshot and the next round would hold them


def fedavg_client(node: Node, options: FedAvgOptions) -> Steps:
    """Run a FedAvg client, keeping any `local_layers` on the client."""
    if not options.local_layers:
        yield from client(node, options)
        return
    while node.running:
        task = yield node.receive('task')
        shared = SharedLayers(node, options.local_layers)
        start = options.starting_model(node, task)
        epochs = options.draw_epochs(node)
        node.personal_model = trained = yield node.train(start, epochs=epochs, reset_optimizer=True)
        yield from send_update(node, task, shared.extract(trained - start))
        del task, start, trained


def _create_server(
    node: Node, options: PrivateOptions, shared: SharedLayers | None
) -> tuple[Server, PrivateMean | None]:
    """Return a plain or secure server, and the mean that replaces its own under `privacy`."""
    if options.secure_aggregation is None:
        server = Server(node, options)
    else:
        like = shared.extract(node.model) if shared else node.model
        server = SecureServer(node, options, options.secure_aggregation, like)
    private_mean = None
    if options.privacy is not None:
        like = shared.extract(node.model) if shared else node.model
        private_mean = PrivateMean(node, server, options, options.privacy, like)
    return server, private_mean


def _timestamp(node: Node) -> Callable[[int], dict[str, Any]]:
    return lambda _: {'sent_at': node.now}


@federated(
    FedAvgOptions,
    client=fedavg_client,
    local_layers=lambda *, local_layers=None, **_: local_layers or (),
    model_copies='one',
    objective='samples',
    departures={
        'update': (
            "The recipes for FedAdam and FedYogi have no bias correction. Their authors' code "
            'multiplies the learning rate by sqrt(1 - beta2^t) / (1 - beta1^t). With 20 non-IID '
            'clients, ours reach 39 % after 5 rounds and 92 % after 30, and theirs 29 % and 90 %, '
            "in the same time. Adam's `bias_correction: true` does not match theirs either, "
            'because it adds `eps` after the correction: 45 % and 92 %.'
        ),
        'order': (
            'With `privacy`, the server clips each update after decoding it. In DP-FedAvg, the '
            'clients clip. The model is the same without compression or attacks.'
        ),
        'weights': (
            'With `privacy`, all clients have the same weight. DP-FedAvg also allows weights by '
            'capped sample counts. Without noise, equal weights change the accuracy by 0.4 points, '
            'within the spread of seeds.'
        ),
        'defaults': (
            'All clients take part in a round. Most experiments in the paper sample 10%. With 20 '
            'non-IID clients, that costs 5 points of accuracy after 30 rounds, at a tenth of the '
            'traffic. All clients start with the same `local_layers`, whereas FedPer initializes '
            'them per client. With a local head, we reach 77 % after 30 rounds instead of 66 %, in '
            'the same time.'
        ),
    },
)
def fedavg(node: Node, options: FedAvgOptions) -> Steps:
    """Federated averaging: sampled clients train locally, and the server averages their updates.

    Each client starts from the global model with a fresh optimizer state. A `server_optimizer`
    takes the negated average as its gradient. These are the recipes of [2]_:

    - FedAvgM: ``{sgd: {momentum: 0.9}}``
    - FedAdam: ``{adam: {lr: 0.01, betas: [0.9, 0.99], eps: 0.001, bias_correction: false}}``
    - FedYogi: ``{yogi: {lr: 0.01}}``
    - FedAdagrad: ``{adagrad: {lr: 0.1, eps: 0.001}}``

    Tune their `lr` with a `search`, because ``--tune`` changes only the clients' learning rate.

    The server does not wait for a crashed client. A client that withholds its update stays busy and
    is never selected again, and its round needs a `deadline` or `over_selection` to end. A round
    with too few updates applies none of them, but still adds the noise of `privacy`.

    Compression, rules and attacks act on the upload, which is named ``change``. `compression_down`
    encodes the difference from the previous model, unless it only casts to 16 bits. A client that
    missed rounds may therefore download the whole model.

    In `local_layers`, ``normalization`` includes layer norms. Batch-norm statistics stay on the
    client if any normalization layer does. Local layers cannot be combined with PowerSGD, or with a
    rule that needs the whole model.

    References
    ----------
    .. [1] McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized
       Data", AISTATS 2017.
    .. [2] Reddi et al., "Adaptive Federated Optimization", ICLR 2021.
    .. [3] McMahan et al., "Learning Differentially Private Recurrent Language Models", ICLR 2018.
    .. [4] Arivazhagan et al., "Federated Learning with Personalization Layers", 2019 (FedPer).
    .. [5] Li et al., "FedBN: Federated Learning on Non-IID Features via Local Batch
       Normalization", ICLR 2021.

    Checked against
    ---------------
    paper
        Algorithm 1 of [1]_. Its printed sum runs over all clients, whereas we normalize over the
        sampled ones. The texts of [2]_ and [3]_ were not found.
    authors' code
        `google-research/federated`, from the authors' group: FedAvg; `optimization/` at a5af8c4 for
        the server optimizers, of which FedAvgM and FedAdagrad agree; and `differential_privacy/` at
        0b7d004 for DP-FedAvg, with `gaussian_query.py` of `tensorflow/privacy`. That code also
        weights clients equally, and divides by their expected number. FedBN agrees with
        `med-air/FedBN` at 2fa38ad, `federated/fed_digits.py`.
    third party
        For FedPer, a summary of the algorithms of [4]_. Neither that paper's text nor its authors'
        code was found.
    """
    shared = None
    if options.local_layers:
        shared = SharedLayers(node, options.local_layers)
        node.score_personal_layers(shared.local)
    yield from serve(node, options, shared)


@dataclass(frozen=True, kw_only=True)
class FedProxOptions(PrivateOptions):
    """Options for FedProx.

    Parameters
    ----------
    mu : float
        Coefficient of the proximal term: mu (y - x) is added to every local gradient, where y is
        the local and x the global model.
    partial_work : bool
        Let a slow client stop after fewer epochs (or `local_steps`), so that its update arrives
        before the `deadline`. The client completes at least one epoch or step, and reserves twice
        its download time for the upload.
    """

    mu: Annotated[float, Ge(0), Alias('proximal_mu')] = 0.01
    partial_work: bool = False

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Reject `partial_work` without a `deadline`, or without a download to time."""
        super().validate(shared)
        if self.partial_work and self.deadline is None:
            raise ValueError(
                '`partial_work` requires a deadline. Set `deadline`, for example `deadline: 60 s`.'
            )
        if self.partial_work and polls_clients(self.sampling):
            raise ValueError(
                '`partial_work` estimates the upload time from the download of the task, but '
                f'`sampling: {self.sampling.name}` sends the model earlier, in its poll. Remove '
                '`partial_work`, or use a sampler that does not poll.'
            )


def fedprox_client(node: Node, options: FedProxOptions) -> Steps:
    """Run a FedProx client, which trains with the proximal term and replies with its update."""
    while node.running:
        task = yield node.receive('task')
        epochs = options.draw_epochs(node)
        if options.partial_work:
            trained = yield _train_until_deadline(node, task, epochs, options)
        else:
            trained = yield node.train(
                task.model, epochs=epochs, proximal=options.mu, reset_optimizer=True
            )
        yield from send_update(node, task, trained - task.model)
        del task, trained


def _train_until_deadline(
    node: Node, task: Message, epochs: float | None, options: FedProxOptions
) -> Steps:
    """Train one epoch or step at a time, stopping early to meet the round's deadline."""
    start = node.now
    reserve = UPLOAD_MARGIN * (start - task.sent_at)
    if masking := getattr(task, 'masking', None):
        reserve = masking.seconds + reserve * MAX_MASKED_EXPANSION
    end = task.sent_at + options.deadline - reserve
    total = node.steps if epochs is None else epochs
    round_steps = node.steps_in(epochs)
    model = task.model
    for done in range(ceil(total)):
        amount = min(1, total - done)
        if done and node.now + amount * (node.now - start) / done > end:
            break
        model = yield node.train(
            model,
            steps=1 if epochs is None else None,
            epochs=None if epochs is None else amount,
            round_steps=round_steps,
            proximal=options.mu,
            anchor=task.model,
        )
    node.reset_optimizer()
    return model


@federated(
    FedProxOptions,
    client=fedprox_client,
    model_copies='one',
    objective='samples',
    departures={
        'weights': (
            "Clients are sampled uniformly and weighted by their samples, as in the paper's "
            'experiments. For its pseudocode, set `sampling: by_size`. Both reach the same '
            'accuracy to 0.1 points.'
        ),
    },
)
def fedprox(node: Node, options: FedProxOptions) -> Steps:
    """FedProx: FedAvg with a proximal term that keeps local models close to the global model.

    References
    ----------
    .. [1] Li et al., "Federated Optimization in Heterogeneous Networks", MLSys 2020.

    Checked against
    ---------------
    paper
        Algorithm 2.
    authors' code
        `litian96/FedProx`. It samples the stragglers at random, whereas ours follow from the
        devices' speeds.
    """
    yield from serve(node, options, timed=options.partial_work)


@dataclass(frozen=True, kw_only=True)
class DittoOptions(PrivateOptions):
    """Options for Ditto.

    Parameters
    ----------
    regularization : float
        Regularization strength (lambda). The term lambda (v - x) is added to the gradient of a
        personal model v, where x is the global model. With 0, each client trains independently.
    personal_epochs : float, optional
        Number of epochs per task for the personal model. By default, it is trained for as long as
        the global model.
    """

    regularization: Annotated[float, Ge(0), Alias('lambda', 'lam')] = 0.1
    personal_epochs: Epochs | None = None


def ditto_client(node: Node, options: DittoOptions) -> Steps:
    """Run a Ditto client, which trains both the global model and its personal model."""
    while node.running:
        task = yield node.receive('task')
        epochs = options.draw_epochs(node)
        trained = yield node.train(task.model, epochs=epochs, reset_optimizer=True)
        node.personal_model = yield node.train(
            node.personal_model or node.initial,
            epochs=options.personal_epochs or epochs,
            proximal=options.regularization,
            anchor=task.model,
            reset_optimizer=True,
        )
        yield from send_update(node, task, trained - task.model)
        del task, trained


@federated(
    DittoOptions,
    client=ditto_client,
    scored='personal',
    objective='samples',
    memory=algorithm_state(worker=1),
    departures={
        'update': (
            "The personal model trains on its own batches. The authors' code uses those of the "
            'global model, for the same number of gradients.'
        ),
        'weights': (
            "Updates are weighted by their samples. For the plain mean of the authors' code, set "
            '`weighting: uniform`. That moves accuracy by 0.6 points, within the spread of seeds, '
            'and takes the same time.'
        ),
    },
)
def ditto(node: Node, options: DittoOptions) -> Steps:
    """Ditto: FedAvg with a personal model per client, regularized toward the global model.

    The personal models are evaluated. A client that has never been selected is evaluated with the
    global model.

    References
    ----------
    .. [1] Li et al., "Ditto: Fair and Robust Federated Learning Through Personalization", ICML
       2021.

    Checked against
    ---------------
    authors' code
        `litian96/ditto` at 26d9b29, `flearn/trainers_MTL/ditto.py`.
    """
    yield from serve(node, options)
