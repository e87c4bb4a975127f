"""The sections of a scenario file, with their units, bounds and defaults.

A key that is neither defined here nor in a component's signature is rejected. To add a key, add a
field; editors and `bosphorus list` show its docstring.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Literal, TypeAlias, cast

from annotated_types import Ge, Gt, Le, Lt, MaxLen
from pydantic import AfterValidator, Field, field_validator, model_validator

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.cluster.distributions import TIME_LAWS, ChanceOrLaw, RateOrLaw, TimeOrLaw
from bosphorus.simulator.cluster.networking.network import Messaging, Routing
from bosphorus.simulator.cluster.networking.tcp import TcpSettings
from bosphorus.simulator.cluster.selectors import Names
from bosphorus.simulator.keys.sections.attack_time import PointInRun
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.keys.sections.batches import MAX_BATCH_SIZE, BatchSizes
from bosphorus.simulator.keys.sections.checkpoint import Checkpoint
from bosphorus.simulator.keys.sections.cluster_defaults import (
    assumed_pcie_rate,
    with_hardware_defaults,
)
from bosphorus.simulator.keys.sections.devices import Device
from bosphorus.simulator.keys.sections.interval import AUTO, Interval
from bosphorus.simulator.keys.sections.metric_names import MetricNames
from bosphorus.simulator.keys.sections.one_or_more import OneOrMore
from bosphorus.simulator.keys.sections.overrides import LinkOverride, Overrides
from bosphorus.simulator.keys.sections.parallelism import Parallelism
from bosphorus.simulator.keys.sections.resume import Resume
from bosphorus.simulator.keys.sections.search import Search
from bosphorus.simulator.keys.sections.timing_only import PLACEHOLDER, effective_keys, with_defaults
from bosphorus.simulator.keys.sections.transport import TRANSPORTS
from bosphorus.simulator.learning.gradients.regularization import Limit, Penalty
from bosphorus.simulator.learning.samples.augmentation import Copies, Degrees, Pixels, Stretch
from bosphorus.simulator.recording import RecordOptions
from bosphorus.simulator.registry import (
    ATTACKS,
    DATA,
    FAULTS,
    KINDS,
    MODELS,
    OPTIMIZERS,
    PARTITIONS,
    PROFILES,
    SCHEDULES,
    STRAGGLERS,
    TOPOLOGIES,
    AttackProperties,
    TrainingProperties,
)
from bosphorus.simulator.registry.metrics import RUN_METRICS, ProbeProperties, rankable_metrics
from bosphorus.simulator.registry.robust import AppliedTo
from bosphorus.simulator.results.folder_names import folder_name_error
from bosphorus.simulator.results.measures import MEASURES, METRICS, SYNONYMS, is_measure
from bosphorus.simulator.results.metric_hints import suggest_metrics
from bosphorus.simulator.results.schema.entries import Best
from bosphorus.simulator.robust.attacks.attack import Knowledge
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.shape import spellings_of
from bosphorus.simulator.training import Stop
from bosphorus.simulator.training.measurement.progress.stopping import MetricValue
from bosphorus.simulator.units import FileName, InputFile, Seconds

__all__ = [
    'WORKER_ROLES',
    'Adversaries',
    'Byzantine',
    'Cluster',
    'Compare',
    'Device',
    'Evaluate',
    'Learning',
    'Link',
    'Overrides',
    'Retransmit',
    'Scale',
    'Scenario',
    'ScenarioFile',
    'Stop',
    'as_name',
]

WORKER_ROLES = ('workers', 'peers', 'ranks')
"""The roles of the `adversary` section whose nodes hold training data."""


def as_name(text: str) -> str:
    """Check that a scenario name can be used as a folder name, and return it.

    Raises
    ------
    ValueError
        If *text* is not suitable as a folder name.
    """
    if error := folder_name_error(text):
        raise ValueError(error)
    return text


Name: TypeAlias = Annotated[str, AfterValidator(as_name)]
Seed: TypeAlias = Annotated[int, Ge(0), Le(2**63 - 1)]
KeptModel: TypeAlias = Annotated[str, FileName(of_run=True)]
"""The path of a checkpoint that a run has saved; see `assembly.model_files`."""


class Link(Section):
    """Default properties of all links. They apply in both directions unless `upload` is set."""

    bandwidth: RateOrLaw = 1.25e9
    """Link bandwidth: a value, or a distribution that is sampled once per link."""
    upload: RateOrLaw | None = None
    """Bandwidth from a host to its switch, for asymmetric links. The default is `bandwidth`."""
    latency: TimeOrLaw = 50e-6
    """One-way link latency: a value, or a distribution that is sampled once per link.

    Some topologies have their own default, such as 1.25 us between GPU nodes without TCP.
    """
    jitter: Annotated[Choice, TIME_LAWS] | None = None
    """Distribution of an extra delay that is added to each message. By default there is none."""
    message_loss: ChanceOrLaw = 0.0
    """Probability that a whole message is lost on the link. Lost messages are retransmitted."""
    packet_loss: ChanceOrLaw | None = None
    """Fraction of packets that the link loses, which slows down TCP. Requires `transport: tcp`."""


class Retransmit(Section):
    """Retransmission of lost messages, with exponential backoff."""

    timeout: Annotated[Seconds, Gt(0)] = 0.2
    """Time from sending a lost message until its retransmission; doubles after each attempt.

    An established TCP connection adds its round-trip time, as in Linux.
    """
    max_timeout: Annotated[Seconds, Gt(0)] | None = None
    """Maximum retransmission timeout, which also bounds the delay after an outage.

    The default is 120 s over TCP, as in Linux. It is 2 s without TCP, for messages to a crashed
    device, and for `other_job`. If it is less than `timeout`, then `timeout` is used.
    """
    attempts: Annotated[int, Ge(1), Le(64)] = 16
    """Maximum transmissions per message. Those that meet a temporary outage do not count."""


class Scale(Section):
    """Factors on all links and devices, applied after presets, topology files and overrides."""

    bandwidth: Annotated[float, Gt(0), Le(1e12)] = 1.0
    """Factor on the bandwidth and the TCP limit of every link, except within a GPU node."""
    latency: Annotated[float, Ge(0), Le(1e12)] = 1.0
    """Factor on the latency of every link, except within a GPU node. Jitter does not change."""
    speed: Annotated[float, Gt(0), Le(1e12)] = 1.0
    """Factor on every device's compute speed, memory bandwidth and `reduce` rate."""


class Cluster(Section):
    """The simulated hardware: network topology, links, devices and faults."""

    without: ClassVar[Mapping[str, str]] = dict.fromkeys(
        ('background_traffic', 'cross_traffic'),
        'Add background traffic with `faults: {other_job: {nodes: 0..1, bytes: 100 MB}}`, or '
        'leave a fixed part of the bandwidth with `slow_link`.',
    )

    topology: Annotated[Choice, TOPOLOGIES]
    """Network topology, including the number of workers and servers."""
    worker_per_node: Annotated[bool, Alias('worker_per_machine')] | None = None
    """Make each GPU node one worker, which sums its GPUs' gradients before it sends anything.

    `learning.batch_size` stays the batch of one GPU. By default, each GPU is a worker.
    """
    link: Link = Link()
    """Bandwidth, latency and loss of every link."""
    transport: Annotated[Choice, TRANSPORTS] | None = None
    """`tcp`, or `ideal` for the full link rate at any distance.

    The default is `tcp`, but `ideal` within one GPU node, and between GPU nodes whose cards have
    100 Gb/s or more. There is no default for such cards on links of 0.5 ms or more, nor for other
    links above 100 Gb/s that have latency. Wide-area topologies always default to `tcp`.
    """
    device: Device = Device()
    """Compute speed and memory of every host, or the name of a preset such as A100."""
    stragglers: Annotated[Choice, STRAGGLERS] = STRAGGLERS.choice('none')
    """Distribution of the random slowdown of each computation."""
    sharing: Literal['fair', 'fifo', 'none'] = 'fair'
    """How messages share a link: max-min fair flows, first in first out, or without contention."""
    sharing_tolerance: Annotated[Seconds, Ge(0)] = 0.0
    """Round the start and end of each `fair` flow up to a multiple of this time; 0 is exact.

    It speeds up runs with thousands of flows. A message without competition arrives at most twice
    this time late, and errors add up along dependent messages. Choose it well below the duration
    of a typical message.
    """
    sharing_spread: Annotated[float, Ge(0), Le(1)] | None = None
    """Sigma of the log-normal weight with which each `fair` flow shares links; 0 is exact.

    The default is 0.2 if the workers run without a barrier, and 0 otherwise.
    """
    messaging: Messaging | None = None
    """How collectives and gossip in rounds send: `eager` for MPI or sockets, `rendezvous` for gloo.

    Under TCP, the default is `eager`, or `rendezvous` for `ddp` without GPUs. It is `lockstep`, as
    in the alpha-beta model, under `ideal` and with `sharing: fifo` or `device.reduce`.
    """
    routing: Routing = 'ecmp'
    """How to choose among shortest paths: by a hash of source and target, or always the first."""
    in_network_reduction: bool | None = None
    """Let the switches sum, as with SHARP or SwitchML. Only the all-reduce `auto` uses them."""
    retransmit: Retransmit = Retransmit()
    """Retransmission of lost messages."""
    faults: list[Annotated[Choice, FAULTS]] = Field(default=[])
    """Failures of links and devices, and when they occur."""
    overrides: Overrides = Overrides()
    """Properties of individual links and devices that differ from the rest."""
    scale: Scale | None = None
    """Factors on the bandwidth and latency of all links, and on the speed of all devices."""

    @model_validator(mode='before')
    @classmethod
    def _hardware_defaults(cls, data: Any) -> Any:
        return with_hardware_defaults(data)

    @property
    def link_sections(self) -> list[Link | LinkOverride]:
        """The general link settings, followed by their overrides."""
        return [self.link, *self.overrides.links.values()]

    @property
    def has_pcie(self) -> bool:
        """Whether PCIe connects the GPUs of a node, at a rate that includes its efficiency."""
        if not self.topology.properties.has_nvlink:
            return False
        options = self.topology.options
        if 'intra_node_link' in options:
            return bool(options['intra_node_link'] == 'pcie')
        rate = assumed_pcie_rate(self.device)
        return rate is not None and options.get('intra_node_bandwidth') == rate

    @property
    def tcp(self) -> TcpSettings | None:
        """The TCP settings, or None if the transport is ideal."""
        return None if self.transport is None else cast('TcpSettings | None', self.transport())


class Regularization(Section):
    """Weight penalties and gradient clipping."""

    l1: Penalty = 0.0
    """L1 penalty: adds l1 |w| to the loss for each weight, but not for biases."""
    l2: Penalty = 0.0
    """L2 penalty: adds l2 w^2 / 2 to the loss for each weight, but not for biases."""
    nonconvex: Penalty | None = None
    """Nonconvex penalty: adds this factor times w^2 / (1 + w^2) for each weight, but not biases."""
    max_norm: Limit | None = None
    """Max-norm constraint: limit the L2 norm of each unit's incoming weights after each step."""
    clip_value: Limit | None = None
    """Clip each element of a worker's gradient to this magnitude."""
    max_grad_norm: Annotated[Limit, Alias('clip_norm')] | None = None
    """Clip each worker's gradient to this L2 norm, after `clip_value`."""


class Augmentation(Section):
    """Data augmentation of the training images.

    `crop` and `flip` are sampled again for every batch. The other transformations are sampled once,
    for copies that go to the same worker as their original.
    """

    crop: Annotated[int, Ge(0), Le(1000), Alias('random_crop')] = 0
    """Pad each side with this many pixels, and crop to the original size at a random place."""
    flip: Annotated[bool, Alias('random_flip', 'horizontal_flip')] = False
    """Mirror each image horizontally with probability 1/2."""
    copies: Copies = 1
    """Transformed copies added per training image, which lengthen an epoch.

    The default is 0 if only `crop` and `flip` are set.
    """
    shift: Pixels = 0.0
    """Maximum translation along each axis, in pixels."""
    rotate: Degrees = 0.0
    """Maximum rotation in either direction, in degrees."""
    resize: Stretch = 0.0
    """Maximum change of scale in either direction, as a fraction of the image size."""

    @model_validator(mode='before')
    @classmethod
    def _default_copies(cls, data: Any) -> Any:
        if not isinstance(data, Mapping) or not data:
            return data
        settings = spellings_of(cls).rename(data)
        is_per_batch = {'crop', 'flip'} & settings.keys()
        makes_copies = any(settings.get(key) for key in ('shift', 'rotate', 'resize'))
        return {'copies': 0, **data} if is_per_batch and not makes_copies else data

    @model_validator(mode='after')
    def _check_copies(self) -> Augmentation:
        if not self.copies and (self.shift or self.rotate or self.resize):
            raise ValueError(
                '`shift`, `rotate` and `resize` apply to copies, but `copies` is 0. Set it to at '
                'least 1.'
            )
        return self


class Validation(Section):
    """A validation split held out from the training set for early stopping and model selection."""

    fraction: Annotated[float, Ge(0), Le(0.9)]
    """Fraction of the training samples of each class that is held out."""
    patience: Annotated[int, Gt(0)] | None = None
    """Stop after this many evaluations without a better validation score. Disabled by default."""
    keep: Literal['best', 'last'] = 'last'
    """Final parameters of the run: those with the best validation score, or the most recent.

    With `patience`, the default is `best`.
    """
    by: Literal['loss', 'accuracy'] = 'loss'
    """Validation score for `keep` and `patience`. Attacks can inflate the loss of a good model."""
    as_test: bool = False
    """Measure test scores and targets on the validation samples, and never read the test set.

    The trials of a `search` set this. With a `fraction` of 0, the training samples are used.
    """

    @model_validator(mode='before')
    @classmethod
    def _keep_best_with_patience(cls, data: Any) -> Any:
        stops_early = isinstance(data, Mapping) and data.get('patience')
        return {'keep': 'best', **data} if stops_early else data

    @model_validator(mode='after')
    def _require_samples(self) -> Validation:
        if not (self.fraction or self.as_test):
            raise ValueError('Expected a `fraction` above 0, found 0. Increase it.')
        return self


class Distillation(Section):
    """Knowledge distillation: train on a teacher's predictions instead of the labels."""

    teacher: KeptModel
    """The teacher's run folder, or `runs/NAME` for another scenario in the results folder."""
    temperature: Annotated[float, Gt(0), Le(1000)] = 2.0
    """Softmax temperature. Values above 1 give more weight to the teacher's less likely classes."""


def _name_and_options(chosen: Any) -> tuple[str, Mapping[str, Any]]:
    """Split a component as it is written. The name is empty if it is malformed."""
    if isinstance(chosen, Mapping) and len(chosen) == 1:
        [(name, options)] = chosen.items()
        return (str(name), options or {}) if isinstance(options, Mapping | None) else ('', {})
    return chosen if isinstance(chosen, str) else '', {}


class Learning(Section):
    """Settings for the dataset, model and optimizer."""

    data: Annotated[Choice, DATA, Alias('dataset')]
    """Dataset to train and test on."""
    partition: Annotated[Choice, PARTITIONS] = PARTITIONS.choice('iid')
    """How training samples are split among workers. LEAF data is split by user by default."""
    augmentation: Augmentation | None = None
    """Random crops and flips of each batch, or transformed copies of the training images."""
    validation: Validation | None = None
    """Validation split, for early stopping and model selection."""
    server_samples: Annotated[int, Ge(0)] = 0
    """Number of randomly chosen training samples that are moved from the workers to the servers."""
    client_test_fraction: Annotated[float, Ge(0), Lt(1)] = 0.0
    """Fraction of each worker's samples that is held out as that worker's own test split."""
    model: Annotated[Choice, MODELS]
    """Model to train. To simulate the costs of a larger model, add `simulate_as`."""
    backend: Literal['numpy', 'torch'] = 'numpy'
    """Library that computes gradients. `torch` requires PyTorch, and uses a GPU if available.

    Both give the same results up to rounding. With `numpy`, a PyTorch module on the CPU trains with
    the built-in kernels if it is a plain chain of layers. Any other module trains in PyTorch.
    """
    batch_size: Annotated[BatchSizes, Alias('batch', alternative='global_batch_size')] = 32
    """Mini-batch size per worker, or `full`. Smaller shards are sampled with replacement.

    Specify one size, a list with one size per worker, or a mapping such as {0..3: 16, 4: full}.
    """
    global_batch_size: Annotated[int, Gt(0), Le(MAX_BATCH_SIZE)] | None = None
    """Samples per step of all workers together, in place of `batch_size`, for strong scaling.

    It is divided equally among the workers, or the replicas of a split model, and among the
    `gradient_accumulation_steps`. Byzantine workers and clients that are not sampled count too.
    """
    gradient_accumulation_steps: Annotated[int, Ge(1)] | None = None
    """Forward and backward passes per step, each on `batch_size` samples. The default is 1.

    A step uses the mean gradient of its passes, and only the last pass overlaps with communication.
    """
    eval_batch_size: Annotated[int, Gt(0)] | None = None
    """Samples per forward pass in evaluation, which limits the host's memory use.

    By default, a built-in network uses 512 samples or time steps, and fewer if a convolution's
    outputs would exceed 16 MiB. A PyTorch module uses up to 512 samples, and no more than the
    largest `batch_size` unless it is small or on a GPU. A GPU that runs out of memory halves
    this default.
    """
    optimizer: Annotated[Choice, OPTIMIZERS]
    """Optimizer and its learning rate."""
    lr_schedule: Annotated[Choice, SCHEDULES, Alias('lr_scheduler', 'schedule')] = SCHEDULES.choice(
        'constant'
    )
    """Learning-rate schedule. Its lengths are in rounds, or in steps or epochs: `30 epochs`."""
    regularization: Regularization = Regularization()
    """Weight penalties and gradient clipping."""
    simulate_as: Annotated[Choice, PROFILES] | None = None
    """Model whose compute, traffic and memory costs are simulated.

    Specify a name such as `llama_7b`, an architecture such as `{transformer: {...}}`, or a size
    such as `{parameters: 1.3B}`. Loss and accuracy come from `model`. Without `data` and `model`,
    the run is timing-only.
    """
    start: KeptModel | None = None
    """Checkpoint to start from. By default, parameters are initialized at random.

    Specify `runs/NAME` for another scenario in the results folder, a run folder, its `model.npz`,
    or a safetensors file. If there are several runs, the finished run with the same seed is used.
    """
    start_layers: Literal['all', 'fitting'] = 'all'
    """Load all layers from `start`, or only those that match in both models."""
    distillation: Distillation | None = None
    """Train on a teacher's predictions instead of the labels."""

    @property
    def passes_per_step(self) -> int:
        """The number of batches whose gradients are accumulated in one step."""
        return self.gradient_accumulation_steps or 1

    @model_validator(mode='after')
    def _one_batch_size(self) -> Learning:
        if self.global_batch_size is not None and 'batch_size' in self.model_fields_set:
            raise ValueError(
                'Expected either `batch_size` or `global_batch_size`, found both. Remove one.'
            )
        return self

    @model_validator(mode='before')
    @classmethod
    def _default_partition(cls, data: Any) -> Any:
        """Default to the dataset's natural partition if the scenario does not set `partition`."""
        if not isinstance(data, Mapping) or 'partition' in data:
            return data
        chosen = spellings_of(cls).rename(data).get('data')
        name = str(next(iter(chosen), '') if isinstance(chosen, Mapping) else chosen)
        partition = DATA.entry(name).properties.partition if name in DATA else None
        if callable(partition):
            options = next(iter(chosen.values())) if isinstance(chosen, Mapping) else None
            partition = partition(options) if isinstance(options, Mapping) else None
        return {**data, 'partition': partition} if partition else data

    @model_validator(mode='before')
    @classmethod
    def _default_tokenizer(cls, data: Any) -> Any:
        """Tokenize a text dataset with the tokenizer of a pretrained model."""
        if not isinstance(data, Mapping):
            return data
        settings = spellings_of(cls).rename(data)
        model, model_options = _name_and_options(settings.get('model'))
        dataset, options = _name_and_options(settings.get('data'))
        own = MODELS.entry(model).properties.tokenizer if model in MODELS else None
        if not own or dataset not in DATA or not DATA.entry(dataset).properties.accepts_tokenizer:
            return data
        if options.get('tokenizer') is not None or not (tokenizer := own(model_options)):
            return data
        key = next(key for key in data if data[key] is settings['data'])
        return {**data, key: {dataset: {**options, 'tokenizer': tokenizer}}}

    @field_validator('simulate_as')
    @classmethod
    def _unwrap_profile(cls, choice: Choice | None) -> Choice | None:
        """Simplify `simulate_as: {profile: resnet50}` to `simulate_as: resnet50`.

        Only the short form preserves the model's layers.
        """
        profile: Choice | None = choice and choice.options.get('profile')
        is_bare = profile is not None and choice == PROFILES.choice('size', profile=profile)
        return profile if is_bare else choice


class Byzantine(Section):
    """Settings that select the Byzantine nodes of one role and configure their attack."""

    count: Annotated[int, Ge(0)] | None = None
    """Number of attackers (Byzantine nodes), chosen at random.

    A larger count selects a superset of the nodes that a smaller count selects.
    """
    fraction: Annotated[float, Ge(0), Le(1)] | None = None
    """Fraction of the nodes of this role that are Byzantine, rounded down; replaces `count`."""
    added: bool | None = None
    """Add `count` extra workers to the topology, so that the number of honest workers is fixed.

    By default, the Byzantine workers are chosen from the topology's existing workers.
    """
    holds_data: bool | None = None
    """Whether Byzantine workers receive a data shard. Default: true, unless `added` is set.

    If false, the data is partitioned among the honest workers, and each Byzantine worker trains on
    a sample of it.
    """
    where: Literal['random', 'cut'] = 'random'
    """Placement of the Byzantine nodes: at random, or at the sparsest cut of the network."""
    nodes: Names | None = None
    """The Byzantine nodes by number, such as 3 or 0..7; replaces `count`."""
    attack: Annotated[Choice | list[Annotated[Choice, ATTACKS]], OneOrMore(ATTACKS)]
    """An attack, a list of attacks that are applied in order, or `none`.

    With `none`, the nodes are honest, but the data partition and the rules' default `f` stay.
    """
    applied_to: AppliedTo | None = None
    """Whether attacks on values read and replace updates or whole models.

    With `updates`, an attack is the same in every algorithm. `models` requires nodes that send
    models, as in gossip. By default, such nodes attack updates if the attack declares `on_updates`.
    """
    from_: PointInRun | None = Field(default=None, alias='from')
    """Start of the attack, as a time or in the node's own rounds. By default, immediately.

    A percentage, such as `75%`, refers to `stop.rounds`, or else to `stop.time`.
    """
    until: PointInRun | None = None
    """End of the attack, as a time or in the node's own rounds. By default it never ends.

    It can be a percentage, like `from`.
    """
    knowledge: Knowledge = 'all'
    """Updates that the attacker can observe: those of all honest nodes, or only its own."""
    vectors: list[str] | None = None
    """Names of the vectors to attack, if the algorithm sends several. By default, all."""
    devices: Annotated[int, Ge(1)] | None = None
    """Number of devices that the Sybil identities share. By default, each has its own."""
    lr: Annotated[float, Gt(0), Le(1e6)] | None = None
    """Constant learning rate of the attackers' local steps. By default, that of honest workers."""
    local_epochs: Annotated[float, Gt(0), Le(10_000)] | None = None
    """Epochs of the attackers' local training per round. By default, as long as honest workers."""
    assumed_count: Annotated[int, Ge(0)] | None = None
    """The default `f` of aggregation rules, to test a wrong guess of the number of attackers."""

    @field_validator('attack')
    @classmethod
    def _resolve_triggers(cls, attacks: tuple[Choice, ...]) -> tuple[Choice, ...]:
        """Let the resolved scenario state the target and fraction of each trigger."""
        from bosphorus.simulator.robust.attacks.composition import with_trigger_defaults

        return with_trigger_defaults(attacks)

    @property
    def percentages(self) -> list[str]:
        """The keys whose values are percentages of the run."""
        times = {'from': self.from_, 'until': self.until}
        return [key for key, time in times.items() if time and time.unit == 'percent']

    @property
    def attacks(self) -> tuple[Choice[AttackProperties], ...]:
        """The attacks, in the order in which they are applied. `none` gives an empty tuple."""
        return cast('tuple[Choice[AttackProperties], ...]', self.attack)


class Adversaries(Section):
    """The Byzantine nodes of a run, grouped by role.

    One adversary controls all of them. The available roles depend on the training algorithm.
    """

    workers: Annotated[Byzantine, Alias('clients')] | None = None
    """Byzantine workers."""
    servers: Byzantine | None = None
    """Byzantine servers."""
    peers: Byzantine | None = None
    """Byzantine peers."""
    ranks: Byzantine | None = None
    """Byzantine ranks of an all-reduce. Unlike `workers`, they attack the partial sums."""


class Evaluate(Section):
    """Evaluation on the test split, which takes no simulated time."""

    every: Interval = AUTO
    """Interval between the points of the curves, such as 1 epoch, 10 rounds, 50 steps or 5 s.

    `auto` evaluates once per epoch, and adds the tests of `check_target` to the curves.
    """
    check_target: bool = True
    """Test the model between evaluations until the target is reached.

    It is tested once per epoch. It is also tested after each of the first 40 rounds and then every
    5 % of the rounds so far, as far as this costs less than 5 GFLOP plus a quarter of the training.
    """
    target: Annotated[float, Gt(0), Le(1)] | MetricValue | None = None
    """Test accuracy at which time and traffic to target are recorded. Default: that of `stop`.

    A mapping such as `{f1: 0.8}` sets the target for a metric in `also`, for one of the model's
    `Trainable`, or for `average_model_accuracy` or `average_model_loss`.
    """
    best: Best | None = None
    """Whether the `highest` or `lowest` value is best, if `target`'s metric declares neither."""
    target_loss: Annotated[float, Gt(0)] | None = None
    """Test loss at which time and traffic to target are recorded. Overrides `target`."""
    also: list[Annotated[Choice, RUN_METRICS]] = Field(default=[])
    """Further metrics to record at each evaluation, such as `objective` or those of a plug-in."""

    @property
    def metrics(self) -> dict[str, Choice]:
        """The metrics in `also` that have one final value, by name."""
        return {
            metric.name: metric
            for metric in self.also
            if not isinstance(metric.properties, ProbeProperties)
        }

    def is_default(self) -> bool:
        """Return whether every key has its default."""
        return dict(self) == dict(Evaluate())

    @field_validator('target', mode='before')
    @classmethod
    def _reject_loss(cls, target: Any) -> Any:
        if isinstance(target, Mapping) and (names := target.keys() & {'loss', 'test_loss'}):
            raise ValueError(
                "Expected an accuracy or a metric of the model's `Trainable`. For the loss, set "
                f'`target_loss: {target[min(names)]}` instead.'
            )
        return target

    @model_validator(mode='after')
    def _require_metric(self) -> Evaluate:
        if self.best and not isinstance(self.target, Mapping):
            raise ValueError(
                '`best` is the direction of a metric in `target`, as in `target: {f1: 0.8}`, but '
                '`target` names none. Remove it.'
            )
        return self


_METRICS = [*METRICS, *SYNONYMS]


def _known_metric(name: str) -> str:
    if not is_measure(name) and name not in rankable_metrics():
        # `accuracy` and `loss` mean the final test values, although `val_...` is spelled closer.
        final, known = f'final_{name}', [*_METRICS, *rankable_metrics()]
        hint = suggest_metrics(name, [final] if final in MEASURES else known)
        raise ValueError(
            f'Expected a metric, or a numeric column of the `totals()` table, found {name!r}. '
            f'{hint}'
        )
    return name


Metric = Annotated[
    str,
    AfterValidator(_known_metric),
    MetricNames(_METRICS, pattern='^mean_'),
]


class Tolerance(Section):
    """How far a mean may lie outside the range of its reference values. The larger one applies."""

    absolute: Annotated[float, Ge(0)] | str = 0.0
    """Margin such as `5 ms`, or in the metric's base unit. For an accuracy, 0.05 is five points."""
    relative: Annotated[float, Ge(0)] = 0.0
    """Margin as a fraction of the mean of the reference values."""


class Compare(Section):
    """The metric and baseline that the report uses to compare runs.

    These settings do not affect the simulation.
    """

    by: Metric | None = None
    """Metric to compare by, such as `time_to_target` or `throughput`, or a column of `totals()`.

    `bosphorus check` shows the default, which depends on the scenario.
    """
    best: Best | None = None
    """Whether the `highest` or the `lowest` value is best, if the metric declares neither."""
    baseline: str | bool | int | float | list[Any] | None = None
    """A variant, or a varied value, with which all others are compared."""
    reference: InputFile | None = None
    """CSV file with published or measured values of the metric, to show next to the results.

    Its columns are `variant`, the varied keys, optionally `round`, and `value` or the metric's
    name. Several rows for one cell are its seeds. Accuracies are fractions.
    """
    tolerance: Tolerance | None = None
    """Margin within which a result agrees with `reference`. By default there is none."""


class Scenario(Section):
    """The complete description of one run."""

    name: Name
    """Name of the scenario and of its results folder. The default is the file's name."""
    question: Annotated[str, MaxLen(10_000)] = ''
    """The question that the scenario answers. The default is the file's leading comment."""
    seed: Seed = 0
    """Seed for all random numbers."""
    stop: Stop = Stop()
    """When the run ends."""
    cluster: Cluster
    """Simulated hardware: network topology, links, devices and faults."""
    learning: Learning | None = None
    """The dataset, model and optimizer. Omit this section to study only the network."""
    parallelism: Parallelism | None = None
    """Tensor, pipeline and data parallelism: makes each worker a group of GPUs."""
    checkpoint: Checkpoint | None = None
    """Checkpoints, restart time and spare nodes, for a model that is split over devices."""
    evaluate: Evaluate = Evaluate()
    """When and what to evaluate on the test split."""
    training: Annotated[Choice[TrainingProperties], KINDS]
    """Training algorithm, or another workload. With `parallelism`, `single_worker` by default."""
    adversary: Adversaries | None = None
    """Byzantine nodes and their attacks."""
    record: RecordOptions = RecordOptions()
    """Traces to record. Totals are always recorded."""
    resume: Resume | bool | None = None
    """Snapshots of long runs; `false` turns them off. This does not affect the run ID.

    By default, a run is recorded unless its training is too cheap to be worth skipping.
    """

    @model_validator(mode='before')
    @classmethod
    def _implied_defaults(cls, data: Any) -> Any:
        return with_defaults(data, spellings_of(Learning).rename)

    @property
    def stated_directions(self) -> dict[str, Best]:
        """The directions in `stop.best` and `evaluate.best`, by the name of the metric."""
        uses = (self.stop.metric, self.stop.best), (self.evaluate.target, self.evaluate.best)
        return {
            name: best
            for target, best in uses
            if best and isinstance(target, dict)
            for name in target
        }

    @property
    def has_steady_state(self) -> bool:
        """Whether throughput leaves out the warm-up. With faults, every round counts."""
        return self.timing_only and self.parallelism is None and not self.cluster.faults

    @property
    def timing_only(self) -> bool:
        """Whether the run simulates timing only, without real training.

        Such a run uses a placeholder dataset and model.
        """
        if self.learning is None or (self.parallelism is None and not self.learning.simulate_as):
            return False
        placeholder = Learning.model_validate(dict(PLACEHOLDER))
        return (self.learning.data, self.learning.model) == (placeholder.data, placeholder.model)

    def resolved(self) -> dict[str, Any]:
        """Return the scenario as plain data with all defaults filled in.

        The result is itself a runnable scenario.
        """
        unused = {'evaluate'} if self.learning is None or self.timing_only else set()
        if not self.question:
            unused.add('question')
        data = self.model_dump(by_alias=True, exclude_none=True, exclude=unused)
        if self.learning is not None and self.learning.global_batch_size is not None:
            del data['learning']['batch_size']  # it must follow a change of the workers
        if self.timing_only:
            keys = effective_keys(has_plan=self.parallelism is not None)
            data['learning'] = {
                key: data['learning'][key] for key in keys if key in data['learning']
            }
        return _without_empty(data)


def _without_empty(data: dict[str, Any]) -> dict[str, Any]:
    """Return *data* without empty sections."""
    kept = {k: _without_empty(v) if isinstance(v, dict) else v for k, v in data.items()}
    return {key: value for key, value in kept.items() if value != {}}


class ScenarioFile(Scenario):
    """The schema of a scenario file, which expands to one or more runs."""

    without: ClassVar[Mapping[str, str]] = {
        'seeds': 'To run several seeds, use `vary: {seed: [1, 2, 3, 4, 5]}`.'
    }

    name: Name = 'scenario'
    """Name of the scenario and of its results folder. The default is the file's name."""
    variants: dict[str, dict[str, Any] | None] = Field(default={}, min_length=1)
    """Named alternatives to compare; each overrides the rest of the file."""
    compare: Compare = Compare()
    """How the report compares the runs."""
    search: Search | None = None
    """Hyperparameter search that tunes each variant before the comparison."""
    vary: dict[str, Any] = Field(default={}, min_length=1)
    """A grid of dotted keys and their values; `include` adds runs and `exclude` removes them."""
