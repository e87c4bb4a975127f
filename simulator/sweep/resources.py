"""Estimate the memory and disk space that a run needs on this machine, without starting it.

`footprint/memory.py` describes the simulated devices instead. The simulator shares equal
vectors between nodes, and holds those of all nodes at once unless a server sums them in stages.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.assembly.setup import LearningSetup, RunSetup
from bosphorus.simulator.host.threads import core_count
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.resume import Resume
from bosphorus.simulator.learning.gradients.pool import may_hide_state
from bosphorus.simulator.learning.profiles.profile import profile_of
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.resume.limit import DEFAULT_GROWTH
from bosphorus.simulator.resume.snapshots import KEPT_FRACTION, MIN_CPU_SECONDS
from bosphorus.simulator.robust.aggregation.application import inputs_of, is_mean
from bosphorus.simulator.scenario.checks.errors.lower_bounds import message_memory
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.sweep.estimate import Estimate
from bosphorus.simulator.sweep.store_size import StoreSize, predict_store
from bosphorus.simulator.sweep.workload import Workload, workload_of
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo
from bosphorus.simulator.training.lazy.stages import STAGED_FROM, workers_per_thread
from bosphorus.simulator.training.runtime.attacks.observed import REMEMBERED_ROUNDS
from bosphorus.simulator.training.runtime.attacks.values import watches_honest
from bosphorus.simulator.training.runtime.execution.offload import MEMORY_BUDGET

LIBRARY_BYTES = 300e6
TORCH_BYTES = 400e6
# Model-sized vectors, fitted to measured runs. The benchmark `test_resource_estimate` checks them.
SHARED_IN_MEMORY = 20  # the global model, its evaluation and the temporaries of a step
SHARED_IN_STAGES = 10  # the same with a running sum
SHARED_IN_SNAPSHOT = 5
PER_CLIENT = 2.0  # of a federated round, without the optimizer's state
PER_GRADIENT = 1.5
PER_OWN_MODEL = 2.5  # in addition to the gradient
PER_ATTACKER = 2.0  # its last vector before and after the attack


class Resources(NamedTuple):
    """The peak needs of one run, in bytes.

    Attributes
    ----------
    messages, vectors, data, activations : float
        The parts of its memory. *vectors* is everything that grows with the model's size.
    results : float
        The models and the traces, as far as they are known.
    store : StoreSize
    max_kept : float
        The size up to which a finished run keeps `resume.db`.
    offloaded : float
        The vectors of idle clients in the temporary folder.
    first_snapshot : float
        The seconds after which the run saves a snapshot.
    """

    messages: float = 0.0
    vectors: float = 0.0
    data: float = 0.0
    activations: float = 0.0
    results: float = 0.0
    store: StoreSize = StoreSize()
    max_kept: float = 0.0
    offloaded: float = 0.0
    first_snapshot: float = 0.0

    @property
    def memory(self) -> float:
        """The memory without the libraries."""
        return self.messages + self.vectors + self.data + self.activations

    @property
    def process_memory(self) -> float:
        """The memory of a process that executes the run. Checking it has imported its libraries."""
        return self.memory + LIBRARY_BYTES + TORCH_BYTES * bool(sys.modules.get('torch'))

    @property
    def snapshot(self) -> float:
        """The size of `resume.db` at the end of the run."""
        return self.store.bytes

    @property
    def disk(self) -> float:
        """The disk space while the run lasts."""
        return self.results + self.snapshot + self.offloaded

    def after_trial(self, trial: Estimate) -> Resources:
        """Add the traces of a trial run, and the memory and stored inputs that nothing declares."""
        is_short = trial.seconds is not None and trial.seconds < self.first_snapshot
        store = self.store._replace(inputs=max(self.store.inputs, trial.stored_inputs))
        return self._replace(
            vectors=self.vectors + max(0.0, trial.memory - self.process_memory),
            results=self.results + (trial.bytes or 0.0),
            store=StoreSize() if is_short else store,
        )


class _Vectors(NamedTuple):
    """Numbers of model-sized vectors."""

    in_memory: float
    in_snapshot: float
    offloaded: float = 0.0


def run_resources(setup: RunSetup, predictions: Mapping[str, float] | None = None) -> Resources:
    """Estimate a run's needs. Pass the result of `predict_metrics` if it is known."""
    scenario, info = setup.scenario, setup.info
    if predictions is None:
        predictions = predict_metrics(scenario, info)
    messages = message_memory(scenario, info, predictions)
    if scenario.timing_only or (learning := setup.learning) is None:
        return Resources(messages)
    workload = workload_of(setup)
    parts = (
        (_staged_vectors if _sums_in_stages(setup) else _algorithm_vectors)(setup, workload),
        _rule_vectors(scenario, workload),
        _adversary_vectors(setup, workload),
    )
    vectors = _Vectors(*map(sum, zip(*parts, strict=True)))
    size = ELEMENT * learning.model.dimension
    profile = profile_of(learning.model, info.inputs)
    resume = scenario.resume if isinstance(scenario.resume, Resume) else Resume()
    threads = min(core_count(), workload.active_workers)
    return Resources(
        messages,
        vectors=vectors.in_memory * size + ELEMENT * profile.frozen,
        data=_data_bytes(learning),
        activations=ELEMENT * profile.kept * workload.batch_size * threads,
        results=size * (1 + workload.sampled_workers * stores_personal_models(scenario)),
        store=predict_store(scenario, workload, vectors.in_snapshot * size, size),
        max_kept=KEPT_FRACTION * (resume.limit or DEFAULT_GROWTH),
        offloaded=max(0.0, vectors.offloaded * size - MEMORY_BUDGET),
        first_snapshot=min(MIN_CPU_SECONDS, resume.every or MIN_CPU_SECONDS),
    )


def stores_personal_models(scenario: Scenario) -> bool:
    """Return whether a run's algorithm declares personal models that `model.npz` will hold."""
    training = scenario.training
    if scenario.timing_only or not scenario.record.personal_models:
        return False
    has_models = training.properties.personal or training.properties.local_layers(
        **training.options
    )
    return bool(has_models) and training.options.get('privacy') is None


def _sums_in_stages(setup: RunSetup) -> bool:
    """Return whether a server is known to add a few updates at a time, and to drop them."""
    training, info, model = setup.scenario.training, setup.info, setup.model
    properties, options = training.properties, training.options
    if training.is_custom or model.dimension < STAGED_FROM or may_hide_state(model):
        return False
    if properties.server_policy is not None:  # without a barrier, each worker has another model
        is_server = properties.server_policy(info.workers, **options).synchronous
    else:
        is_server = properties.federated and properties.model_copies == 'one'
    rule = options.get('aggregation')
    return is_server and rule is not None and is_mean(rule) and not _reads_all_updates(setup)


def _reads_all_updates(setup: RunSetup) -> bool:
    """Return whether a built-in server needs all updates at once, although it takes their mean."""
    training = setup.scenario.training
    options = training.options
    if options.get('weighted') or options.get('secure_aggregation') is not None:
        return True
    if stages := options.get('compression'):
        if options.get('sparse_average') == 'senders' or any(stage.is_custom for stage in stages):
            return True
        compressor = setup.info.scale.compressor(stages, setup.model, setup.info.workers)
        if compressor.promises.incremental or compressor.size(setup.model.dimension) is None:
            return True
    # An attacked mean is compared with the honest updates, unless it has the clients' weights.
    is_weighted = training.properties.federated and options.get('weighting') != 'uniform'
    parties = setup.adversary.by_role.values()
    return any(not is_weighted or watches_honest(party) for party in parties)


def _staged_vectors(setup: RunSetup, workload: Workload) -> _Vectors:
    """Count the updates of one stage, and the state that all workers keep between rounds."""
    info = setup.info
    properties, options = setup.scenario.training.properties, setup.scenario.training.options
    holdings = {holding.who: holding.bytes for holding in properties.memory(info, **options)}
    state = _declared_state(holdings['each worker'], info, is_compressed=False)
    active = workload.active_workers
    sends_gradients = properties.sends_gradients(**options)
    moments = 0 if sends_gradients else info.moments
    per_update = PER_GRADIENT if sends_gradients else PER_CLIENT + moments
    per_update += 2 * bool(options.get('compression'))
    stage = min(active, core_count() * workers_per_thread(setup.model.dimension))
    in_memory = SHARED_IN_STAGES + info.moments + per_update * stage
    if not properties.federated:
        kept = (state + (1 + moments if moments else 0)) * active  # with the step's result
        return _Vectors(in_memory + kept, SHARED_IN_SNAPSHOT + kept)
    saved = state * workload.sampled_workers
    stale = workload.concurrent_workers / active - 1  # global models that are still in use
    in_memory += state * active + saved + stale
    return _Vectors(in_memory, SHARED_IN_SNAPSHOT + saved + stale, saved - state * active)


def _algorithm_vectors(setup: RunSetup, workload: Workload) -> _Vectors:
    scenario, info = setup.scenario, setup.info
    properties, options = scenario.training.properties, scenario.training.options
    active = workload.active_workers
    shared = SHARED_IN_MEMORY + info.moments
    if properties.splits_model:
        return _Vectors(shared + PER_GRADIENT * active, 0)
    holdings = {holding.who: holding.bytes for holding in properties.memory(info, **options)}
    worker = holdings.get('each worker', {})
    state = _declared_state(worker, info, is_compressed=bool(options.get('compression')))
    if properties.federated and 'each server' in holdings:  # `local` has no server
        saved = state * workload.sampled_workers
        stale = workload.concurrent_workers / active - 1  # global models that are still in use
        in_memory = shared + (PER_CLIENT + info.moments + 2 * state) * active + saved + stale
        return _Vectors(in_memory, SHARED_IN_SNAPSHOT + saved + stale, saved - state * active)
    has_one_model = 'each server' in holdings or properties.model_copies == 'same'
    if not (has_one_model or properties.federated):
        has_one_model = not worker.get('received vectors')  # as with a plug-in's all-reduce
    in_memory = PER_GRADIENT + state
    saved = state
    has_synchronous_server = 'each server' in holdings and properties.waits_for_all(info, **options)
    if scenario.training.is_custom or not has_synchronous_server:
        saved += 1  # its gradient or model
    if not (has_one_model and properties.sends_gradients(**options)):
        # Without stages, and in the snapshots for a crash, the state before a step remains.
        keeps_old_state = setup.model.dimension < STAGED_FROM or scenario.cluster.faults
        in_memory += PER_OWN_MODEL + (2 if keeps_old_state else 1) * info.moments
        if info.moments:
            saved += 1 + info.moments  # the optimizer's state is stored with the step's result
        if has_one_model:
            saved += 1  # the result of the local steps
        elif _has_user_code(scenario):
            saved *= 2  # the last inputs are kept, to check that the code repeats its results
    return _Vectors(shared + in_memory * active, SHARED_IN_SNAPSHOT + saved * active)


def _rule_vectors(scenario: Scenario, workload: Workload) -> _Vectors:
    """Count the stack of a rule's inputs, and one vector per sender if it keeps their histories."""
    rule = scenario.training.options.get('aggregation')
    if not isinstance(rule, Choice) or rule.catalogue is not RULES or is_mean(rule):
        return _Vectors(0, 0)
    histories = workload.sampled_workers if {'senders', 'state'} <= inputs_of(rule) else 0
    return _Vectors(workload.active_workers + histories, histories)


def _adversary_vectors(setup: RunSetup, workload: Workload) -> _Vectors:
    """Count the attackers' last vectors, and the honest ones that `Observed` remembers."""
    count = PER_ATTACKER * setup.info.byzantine * workload.sampled_workers / workload.workers
    if any(map(watches_honest, setup.adversary.by_role.values())):
        has_one_receiver = setup.scenario.training.properties.model_copies == 'one'
        is_complete = has_one_receiver and workload.active_workers == workload.workers
        remembered = workload.workers * (1 if is_complete else REMEMBERED_ROUNDS)
        count += min(remembered, workload.rounds * workload.active_workers)
    return _Vectors(count, count)


def _has_user_code(scenario: Scenario) -> bool:
    section = scenario.learning
    has_own_model = section is not None and (section.backend == 'torch' or section.model.is_custom)
    return has_own_model or scenario.training.is_custom


def _declared_state(worker: Mapping[str, float], info: RunInfo, *, is_compressed: bool) -> float:
    """Return the vectors that a worker keeps between rounds, besides its model and optimizer."""
    size = ELEMENT * (info.profile.parameters or info.parameters or 1)
    state = worker.get('algorithm state', 0.0)
    if is_compressed:  # the simulator holds a peer's public copy once, not once per neighbor
        state = max(0.0, state - worker.get('received vectors', 0.0))
    # A compressed message is kept together with its decoded values.
    return (state + worker.get('error feedback and momentum', 0.0)) / size + 2 * is_compressed


def _data_bytes(learning: LearningSetup) -> float:
    """Return the size of the samples in memory, which leaves out those that are read on demand."""
    data = learning.data
    splits = [split for split in (data.train, data.validation, data.test) if split is not None]
    arrays = {id(array): array for split in splits for array in split}
    return sum(array.nbytes for array in arrays.values() if isinstance(array, np.ndarray))
