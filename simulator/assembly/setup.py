"""The one builder of a run: `check`, the predictions and the runner all start from a `RunSetup`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from math import ceil
from typing import NamedTuple

import networkx as nx

from bosphorus.simulator.assembly.adversary import adversary_of, workers_without_data
from bosphorus.simulator.assembly.cluster import (
    ClusterBuilder,
    ClusterSetup,
    link_settings_of,
    shared_builder,
)
from bosphorus.simulator.assembly.datasets import dataset_of
from bosphorus.simulator.assembly.deployment import group_gpus, stop_of, worker_gpus
from bosphorus.simulator.assembly.learning import load_and_partition
from bosphorus.simulator.assembly.model import build_model
from bosphorus.simulator.assembly.run_info import describe_run
from bosphorus.simulator.assembly.speeds import (
    measured_sections,
    with_measured_speeds,
    with_vector_speeds,
)
from bosphorus.simulator.cluster.cluster import LinkSettings
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.batches import batch_sizes
from bosphorus.simulator.learning import Dataset, Model
from bosphorus.simulator.learning.data.downloads import NotDownloadedError
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.partitions import Shards
from bosphorus.simulator.learning.samples.token_counts import mean_tokens, predicts_next_token
from bosphorus.simulator.learning.task import check_input_type, naming_many_features
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.learning.torch_backend.rounds import Plan
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.adversary import Adversary
from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node, with_leaders_as_workers
from bosphorus.simulator.training.basics.run_info import nodes_with

JITTER_SAMPLE = 65536  # samples that represent the jitter distribution in the fabric


class LearningSetup(NamedTuple):
    """The dataset of a run, its partition into shards, and the model."""

    data: Dataset
    shards: Shards
    model: Model
    gpus: Sequence[int] = ()  # with `cluster.worker_per_node`: the GPUs that share each shard


def accuracy_keys(scenario: Scenario) -> list[tuple[str, ...]]:
    """Return the keys with which a scenario makes its run depend on accuracy."""
    validation = scenario.learning.validation if scenario.learning else None
    target = scenario.evaluate.target
    average = 'average_model_accuracy'
    uses = {
        ('stop', 'accuracy'): scenario.stop.accuracy is not None,
        ('stop', 'metric'): average in (scenario.stop.metric or ()),
        ('evaluate', 'target'): average in target if isinstance(target, dict) else bool(target),
        ('learning', 'validation', 'by'): validation is not None and validation.by == 'accuracy',
    }
    return [key for key, is_set in uses.items() if is_set]


def build_setup(scenario: Scenario, seeds: Seeds | None = None) -> RunSetup:
    """Return the parts of a validated run, each of which is built on first use.

    Parameters
    ----------
    scenario : Scenario
    seeds : Seeds, optional
        The runner passes its own, to learn which random streams the cluster draws from. It then
        gets a cluster that is never shared with another setup, so it may change the network.
    """
    if seeds is None:
        return RunSetup(scenario, shared_builder(scenario.cluster, scenario.seed))
    return RunSetup(scenario, ClusterBuilder(scenario.cluster, seeds))


def build_run_info(scenario: Scenario) -> RunInfo:
    """Build the `RunInfo` of a validated run without simulating it."""
    return build_setup(scenario).info


class RunSetup:
    """Everything that a scenario describes, before the simulation starts.

    Each part is built when it is first read, and raises a `BosphorusError` if the scenario does not
    allow it. The checks read the parts one by one, to give each error its position in the file.
    """

    def __init__(self, scenario: Scenario, builder: ClusterBuilder):
        self.scenario: Scenario = scenario
        self.seeds = builder.seeds
        self._builder = builder

    @property
    def hardware(self) -> ClusterSetup:
        """The cluster with every GPU as a device of its own."""
        return self._builder.setup

    @cached_property
    def model_hardware(self) -> ClusterSetup:
        """`hardware` with the speeds at which its devices train the model of this run."""
        cluster, learning = self.scenario.cluster, self.scenario.learning
        devices = with_vector_speeds(self.hardware.devices, self.scenario)
        hardware = self.hardware._replace(devices=devices)
        if learning is not None and any(measured_sections(cluster)):
            devices = with_measured_speeds(hardware, cluster, learning, self.model)
        if cluster.scale is not None:
            devices = devices.scaled(cluster.scale.speed)
        return hardware._replace(devices=devices)

    @cached_property
    def cluster(self) -> ClusterSetup:
        """The cluster as the algorithm sees it: a group of GPUs may be one worker."""
        return group_gpus(self.scenario, self.model_hardware)

    @cached_property
    def graph(self) -> nx.Graph[int]:
        """The topology of `cluster`, which is cheaper to build than its links."""
        if 'cluster' in vars(self):
            return self.cluster.graph
        graph = self._builder.graph
        groups = worker_gpus(self.scenario, graph)
        return with_leaders_as_workers(graph, groups) if groups else graph

    @cached_property
    def link_settings(self) -> LinkSettings:
        """The link sharing, routing, retransmission and jitter."""
        section = self.scenario.cluster
        if section.link.jitter is None:
            return link_settings_of(section)
        jitter = section.link.jitter(self.seeds.stream('jitter'), JITTER_SAMPLE)
        return link_settings_of(section, jitter)

    @cached_property
    def adversary(self) -> Adversary:
        """The Byzantine nodes and their attacks."""
        return adversary_of(self.scenario, self.graph, Seeds(self.scenario.seed))

    @cached_property
    def shard_count(self) -> int:
        """The number of data shards."""
        graph = self._builder.graph  # `cluster` may depend on the model, which needs the shards
        workers = worker_gpus(self.scenario, graph) or nodes_with(graph, 'worker')
        return count_shards(self.scenario, len(workers))

    @property
    def replica_count(self) -> int:
        """The number of model replicas, each of which takes a batch of `learning.batch_size`."""
        return sum(self._gpus_per_worker()) or self.shard_count

    @cached_property
    def borrowers(self) -> list[int]:
        """The indices of the Byzantine workers that receive no training data."""
        return workers_without_data(self.scenario, self.graph)

    @cached_property
    def partition(self) -> tuple[Dataset, Shards]:
        """The dataset after all splits, and the shard of each worker. Requires `learning`."""
        section = self.scenario.learning
        assert section is not None  # noqa: S101
        return load_and_partition(section, self.scenario.seed, self.shard_count, self.borrowers)

    @cached_property
    def model(self) -> Model:
        """The model. Requires `learning`, but not a valid partition."""
        section = self.scenario.learning
        assert section is not None  # noqa: S101
        dataset = dataset_of(section, self.scenario.seed)
        if section.model.properties.tokenizer and dataset.vocabulary:
            raise DataError(
                f'A pretrained model requires its own token ids, but {dataset.name} has another '
                'vocabulary. Use `text`, `shakespeare` or a `huggingface` dataset, or pass a '
                'dataset of token ids.'
            )
        with naming_many_features(dataset.task.inputs):
            model = build_model(section, dataset, *self._plan())
        if isinstance(model, Network):
            check_input_type(section.model.name, dataset.task)
        if accuracy_keys(self.scenario) and is_torch_model(model):
            model.scorer.require_accuracy()
        return model

    @cached_property
    def learning(self) -> LearningSetup | None:
        """The dataset, shards and model, or None if the run trains no model."""
        if self.scenario.learning is None:
            return None
        return LearningSetup(*self.partition, self.model, self._gpus_per_worker())

    def _gpus_per_worker(self) -> list[int]:
        nodes = gpus_by_node(self._builder.graph) if self.scenario.cluster.worker_per_node else ()
        return [len(gpus) for gpus in nodes]

    def _plan(self) -> tuple[Plan, int | None]:
        """Return the size of the run and of the first worker's batch, for a user's module."""
        section, training = self.scenario.learning, self.scenario.training
        if section is None or not section.model.is_custom:
            return Plan(), None
        try:
            data, shards = self.partition
            sizes = batch_sizes(section.batch_size, len(shards), self._gpus_per_worker())
        except BosphorusError:  # a check reports it at its own key
            return Plan(), None
        batches = [size or len(shard) for size, shard in zip(sizes, shards, strict=True)]
        passes = section.passes_per_step
        per_epoch = ceil(sum(map(len, shards)) / (passes * sum(batches)))
        per_round = training.properties.steps_per_round(**training.options)
        stop = stop_of(self.scenario)
        totals = [ceil(stop.epochs * per_epoch)] if stop.epochs else []
        if stop.tokens and predicts_next_token(data.task):
            totals.append(ceil(stop.tokens / (mean_tokens(data) * passes * sum(batches))))
        if stop.rounds and per_round:
            totals.append(stop.rounds * per_round)
        total = min(totals, default=None)
        return Plan(len(shards), per_epoch, total, data.validation is not None, passes), batches[0]

    @property
    def info(self) -> RunInfo:
        """The description of the run that every callback of a component receives."""
        # Not cached: it refers to this setup, and a cycle would keep the dataset in memory.
        return describe_run(self)


def count_shards(scenario: Scenario, workers: int) -> int:
    """Return the number of data shards, which is one per worker for most algorithms."""
    training = scenario.training
    return training.properties.shards(workers, **training.options)


def scored_by(scenario: Scenario) -> str:
    """Return a run's test metric: 'accuracy', 'perplexity' or 'loss'."""
    if scenario.learning is None:
        return 'loss'
    try:
        task = dataset_of(scenario.learning, scenario.seed).task
    except NotDownloadedError:  # only in `check`; a run uses the dataset's actual task
        return 'perplexity' if scenario.learning.data.properties.next_token else 'accuracy'
    if task.tokens and task.steps:
        return 'perplexity'
    return 'accuracy' if task.labels else 'loss'
