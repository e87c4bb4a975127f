"""Data-parallel traffic hides only behind computation that exists, on links that it shares."""

from dataclasses import replace

import pytest

from bosphorus.simulator.cluster.devices.presets import stack_profile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.step import simulate_step
from bosphorus.topologies.boxes import gpu_nodes
from tests.pairwise import parametrize_pairwise
from tests.simulator.training.plans.test_step import network_of

LAYERS, HIDDEN, VOCABULARY, REPLICAS = 12, 768, 50_304, 4
GPT2 = Architecture(LAYERS, HIDDEN, 12, 12, 4 * HIDDEN, VOCABULARY, 1024, tied_embeddings=True)
EMBEDDING_BYTES, BLOCK_BYTES = 2 * VOCABULARY * HIDDEN, 2 * 12 * HIDDEN**2
PRESETS = [
    ('h100_80gb', 'megatron'),
    ('h100_80gb', 'fsdp'),
    ('h100_80gb', 'nanotron'),
    ('a100_80gb', 'mixed'),
    ('b200', 'megatron'),
]


def step_of(profile, gbps, micro_batches=1, model=GPT2, **keys):
    batch = {'micro_batch_size': 64, 'global_batch_size': 64 * REPLICAS * micro_batches}
    plan = ParallelPlan(data=REPLICAS, algorithm='ring', **batch, **keys)
    network = network_of(gpu_nodes(workers=plan.gpus, gpus_per_node=1), gbps * 1e9 / 8)
    return simulate_step(model, plan, profile, network)


def phase_seconds(size, gbps):
    """Return the time of a reduce-scatter or an all-gather at the nominal rate."""
    return (REPLICAS - 1) / REPLICAS * size / (gbps * 1e9 / 8)


@pytest.mark.slow
@parametrize_pairwise(
    preset=PRESETS,
    gbps=[1, 10, 40],
    zero=range(4),
    micro_batches=[1, 3],
    pipeline=[1, 2],
    ddp_buckets=[None, True],
)
def test_a_step_is_no_faster_than_its_links_and_dependencies_allow(
    preset, gbps, zero, micro_batches, pipeline, ddp_buckets
):
    profile, keys = stack_profile(*preset), {'pipeline': pipeline, 'ddp_buckets': ddp_buckets}
    step = step_of(profile, gbps, micro_batches, zero=zero, **keys)
    # Reduce-scatters and all-gathers per step (Rajbhandari et al., 2020)
    phases = [2, 2, micro_batches + 1, 3 * micro_batches][zero]
    first_stage = EMBEDDING_BYTES + LAYERS // pipeline * BLOCK_BYTES
    assert step.seconds >= phases * phase_seconds(first_stage, gbps)
    # The embedding is needed before any computation, and its gradient is ready after all of it.
    free = step_of(profile, 1e9, micro_batches, zero=zero, **keys)
    passes = free.seconds - free.breakdown.optimizer * pipeline
    assert step.seconds >= passes + 2 * phase_seconds(EMBEDDING_BYTES, gbps)


@pytest.mark.slow
@parametrize_pairwise(
    preset=PRESETS, gbps=[1, 5, 10, 20, 40, 100], micro_batches=[1, 3], tied=[True, False]
)
def test_sharding_never_exposes_less_traffic_than_ddp(preset, gbps, micro_batches, tied):
    model = replace(GPT2, tied_embeddings=tied)
    ddp, *sharded = (
        step_of(stack_profile(*preset), gbps, micro_batches, model, zero=zero).breakdown.data
        for zero in range(4)
    )
    assert min(sharded) >= ddp


@pytest.mark.slow
@pytest.mark.parametrize('gbps', [1, 10, 40])
@pytest.mark.parametrize(
    'keys',
    [{'pipeline': 2}, {'pipeline': 2, 'virtual_stages': 2}, {'tensor': 2}, {'context': 2}],
    ids=str,
)
def test_with_buckets_fsdp_does_not_win_in_other_plans_either(gbps, keys):
    profile = replace(stack_profile('h100_80gb', 'megatron'), optimizer_bytes=0.0)
    plain, fsdp = (
        step_of(profile, gbps, 2, zero=zero, ddp_buckets=True, **keys).seconds for zero in (0, 3)
    )
    assert plain < fsdp


def test_on_fast_links_only_the_last_bucket_is_exposed():
    """It holds the embedding, and less than 25 MiB more."""
    profile = replace(stack_profile('a100_80gb', 'mixed'), network_efficiency=1.0)
    exposed = step_of(profile, 100).breakdown.data / 2
    assert phase_seconds(EMBEDDING_BYTES, 100) < exposed
    assert exposed < phase_seconds(EMBEDDING_BYTES + 25 * 2**20, 100)


def test_without_buckets_only_the_fitted_fraction_is_exposed():
    profile = stack_profile('h100_80gb', 'megatron')
    traffic = 3 * phase_seconds(EMBEDDING_BYTES + LAYERS * BLOCK_BYTES, 20)
    exposed = step_of(profile, 20, zero=3, ddp_buckets=False).breakdown.data
    expected = profile.sharded_exposed * traffic / profile.network_efficiency
    assert exposed == pytest.approx(expected, rel=0.03)


def test_the_embedding_counts_against_the_local_experts():
    model = replace(GPT2, experts=16, top_k=2, expert_ffn_size=HIDDEN)
    profile = stack_profile('h100_80gb', 'megatron')
    step = step_of(profile, 100, model=model, expert=2, zero=3)
    assert step.breakdown.data >= 2 * phase_seconds(EMBEDDING_BYTES, 100)
