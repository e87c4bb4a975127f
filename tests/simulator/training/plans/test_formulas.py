"""FLOPs, bytes and memory of each feature of a plan, against values worked out by hand.

The GPU is ideal: it computes at its peak, moves memory for free, and stores what is counted.
"""

from dataclasses import replace

import pytest

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.profiles.architecture import Architecture, LatentAttention
from bosphorus.simulator.learning.profiles.transformers import transformer
from bosphorus.simulator.training.basics.gpus.gpu_memory import peak_memory, stage_memory
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.step import simulate_step
from bosphorus.simulator.training.plans.validity import plan_errors, precision_errors
from bosphorus.topologies.boxes import gpu_nodes

PEAK, LINK = 1e12, 1e9
IDEAL = DeviceProfile(
    peak_flops=PEAK,
    memory_bandwidth=1e30,
    gemm_efficiency=1.0,
    gemm_knee=0.0,
    attention_efficiency=1.0,
    launch_seconds=0.0,
    routing_seconds=0.0,
    intra_node_efficiency=1.0,
    network_efficiency=1.0,
    call_seconds=0.0,
    hop_seconds=0.0,
    intra_node_hop_seconds=0.0,
    intra_node_fill_seconds=0.0,
    ring_step_seconds=0.0,
    reserved_bytes=0.0,
    fp8_speed=2.0,
    fp4_speed=4.0,
    tensor_exposed=0.25,
    context_exposed=0.0,
    sharded_exposed=1.0,
)
L, H, F, V, S = 4, 1024, 4096, 8192, 2048  # with 16 heads of 64, and 4 key-value heads
DENSE = Architecture(L, H, 16, 4, F, V, S, gated=True)
ATTENTION = 2 * H * H + 2 * H * 256
LAYER = ATTENTION + 3 * H * F
WEIGHTS = L * LAYER + 2 * V * H
CAUSAL = 2 * S * H  # forward FLOPs of the scores per token and layer
EXPERT = 3 * H * 512
MOE = replace(DENSE, experts=16, top_k=2, expert_ffn_size=512)
UNROUTED = L * (ATTENTION + 16 * H) + 2 * V * H
ROUTED = L * 16 * EXPERT
STATE = 2 * S * H  # bytes of one sequence's hidden state


def step(model=DENSE, profile=IDEAL, link=LINK, nodes=None, slow=None, **settings):
    plan = ParallelPlan(**{'global_batch_size': settings.get('data', 1), **settings})
    plan = replace(plan, algorithm='ring')
    assert not list(plan_errors(model, plan))
    options = {'gpus_per_node': 1, 'intra_node_bandwidth': 1e18, 'intra_node_latency': 0.0}
    graph = gpu_nodes(workers=plan.gpus, **options | (nodes or {}))
    network = Network.of(graph, hosts=plan.gpus, bandwidth=link, latency=1e-12)
    if slow is not None:
        network.bandwidth[(network.source == slow) & (network.bandwidth == link)] /= 10
    return simulate_step(model, plan, profile, network)


def memory(model=DENSE, stage=0, profile=IDEAL, **settings):
    plan = ParallelPlan(**{'global_batch_size': settings.get('data', 1), **settings})
    return stage_memory(model, plan, profile, stage)


BLOCKS, SCORES, LOGITS = 2 * L * LAYER, L * CAUSAL, 2 * V * H  # forward FLOPs per token
LATENT = H * 256 + 256 * 16 * 96 + H * 160 + 128 * 2 * H + H * H
SPARSE = 2 * L * (ATTENTION + 16 * H + 2 * EXPERT)


@pytest.mark.parametrize(
    ('model', 'settings', 'flops'),
    [
        (DENSE, {}, 3 * (BLOCKS + SCORES + LOGITS)),
        (DENSE, {'recompute': 'full'}, 4 * (BLOCKS + SCORES) + 3 * LOGITS),
        (DENSE, {'recompute': 'selective'}, 3 * (BLOCKS + LOGITS) + 4 * SCORES),
        (DENSE, {'flash_attention': False}, 3 * (BLOCKS + 2 * SCORES + LOGITS)),
        (DENSE, {'tensor': 4}, 3 * (BLOCKS + SCORES + LOGITS) / 4),
        (DENSE, {'context': 4}, 3 * (BLOCKS + SCORES + LOGITS) / 4),
        (DENSE, {'precision': 'fp8'}, 3 * (BLOCKS / 2 + SCORES + LOGITS)),
        (DENSE, {'precision': 'fp4'}, 3 * (BLOCKS / 4 + SCORES + LOGITS)),
        (DENSE, {'lora': True}, 2 * (BLOCKS + LOGITS) + 3 * SCORES),
        (replace(DENSE, element_bytes=4), {}, 6 * (BLOCKS + SCORES + LOGITS)),
        (replace(DENSE, head_dim=128), {}, 3 * (BLOCKS + 2 * L * ATTENTION + 2 * SCORES + LOGITS)),
        # A window of a quarter keeps 7/16 of the causal triangle, in one layer of four.
        (
            replace(DENSE, window=S // 4, window_layers=1),
            {},
            3 * (BLOCKS + (3 + 7 / 16) * CAUSAL + LOGITS),
        ),
        (
            replace(DENSE, num_kv_heads=16, latent_attention=LatentAttention(256, 128, 32)),
            {},
            3 * (2 * L * (LATENT + 3 * H * F) + 1.25 * SCORES + LOGITS),
        ),
        (replace(DENSE, mtp_layers=1), {}, 3 * (1.25 * (BLOCKS + SCORES) + 2 * LOGITS)),
        (MOE, {'data': 4, 'expert': 4}, 3 * (SPARSE + SCORES + LOGITS)),
        (MOE, {'tensor': 2, 'expert_tensor': 2}, 3 * (SPARSE + SCORES + LOGITS) / 2),
        (
            MOE,
            {'data': 4, 'expert': 4, 'expert_imbalance': 1.5},
            3 * (SPARSE + 2 * L * EXPERT + SCORES + LOGITS),
        ),
        (
            replace(MOE, shared_experts=1, dense_layers=1),
            {},
            3 * (2 * LAYER + 0.75 * SPARSE + 6 * EXPERT + SCORES + LOGITS),
        ),
    ],
)
def test_compute_time_matches_its_formula(model, settings, flops):
    assert step(model, **settings).breakdown.compute == pytest.approx(S * flops / PEAK, rel=1e-9)


def test_model_flops_count_active_experts_and_unmasked_attention():
    assert DENSE.training_flops(frozen=False) == 3 * (BLOCKS + 2 * SCORES + LOGITS)
    assert MOE.training_flops(frozen=False) == 3 * (SPARSE + 2 * SCORES + LOGITS)
    assert (DENSE.parameters, MOE.parameters) == (WEIGHTS, UNROUTED + ROUTED)
    result = step(data=2, link=1e18)
    assert result.mfu == pytest.approx((BLOCKS + 2 * SCORES + LOGITS) / (BLOCKS + SCORES + LOGITS))


def test_mfu_with_lora_counts_no_weight_gradients():
    counted, computed = (2 * (BLOCKS + LOGITS) + scores * SCORES for scores in (6, 3))
    assert step(lora=True).mfu == pytest.approx(counted / computed)


def test_the_layer_profile_agrees_with_the_architecture():
    profile = transformer(
        num_layers=61,
        hidden_size=7168,
        num_heads=128,
        head_dim=128,
        ffn_size=18_432,
        vocab_size=129_280,
        seq_length=4096,
        gated=True,
        experts=256,
        top_k=8,
        expert_ffn_size=2048,
        shared_experts=1,
        dense_layers=3,
        window=512,
        window_layers=20,
        latent_attention={'q_rank': 1536, 'kv_rank': 512, 'rope_dim': 64},
    )
    assert profile.parameters == pytest.approx(671_026_404_352, rel=1e-6)  # DeepSeek-V3
    assert 3 * profile.flops == pytest.approx(
        4096 * profile.architecture.training_flops(frozen=False)
    )


# A ring all-gather or reduce-scatter over n GPUs sends n - 1 vectors in all.
@pytest.mark.parametrize(
    ('model', 'settings', 'dimension', 'expected'),
    [
        *(
            (DENSE, {'data': 4, 'global_batch_size': 32, 'zero': zero}, 'data', laps * 6 * WEIGHTS)
            for zero, laps in enumerate((2, 2, 8 + 1, 3 * 8))
        ),
        (DENSE, {'data': 2, 'context': 2}, 'data', 2 * 3 * 2 * WEIGHTS),
        (DENSE, {'data': 4, 'lora': True}, 'data', 0),
        (DENSE, {'tensor': 4}, 'tensor', L * 4 * 2 * 3 * STATE),
        (DENSE, {'tensor': 4, 'recompute': 'full'}, 'tensor', L * 6 * 2 * 3 * STATE),
        (DENSE, {'tensor': 2, 'context': 2}, 'tensor', L * 4 * 2 * STATE),
        (DENSE, {'pipeline': 4, 'tensor': 2, 'global_batch_size': 8}, 'pipeline', 48 * STATE),
        (DENSE, {'context': 4}, 'context', L * 3 * 3 * 2 * S * 512),
        (DENSE, {'context': 4, 'recompute': 'full'}, 'context', L * 4 * 3 * 2 * S * 512),
        (MOE, {'tensor': 2}, 'tensor', L * 2 * 2 * STATE),
        (MOE, {'data': 8, 'expert': 4}, 'data', 2 * 2 * (7 * UNROUTED + 1 * ROUTED)),
        # A token needs each of the 3 other nodes with probability 1 - (3/4)^2.
        (MOE, {'data': 4, 'expert': 4}, 'expert', 4 * L * 4 * 3 * 7 / 16 * STATE),
        (
            MOE,
            {'data': 4, 'expert': 4, 'nodes': {'gpus_per_node': 4}},
            'expert',
            4 * L * 4 * 2 * 3 / 4 * STATE,
        ),
    ],
)
def test_traffic_matches_its_formula(model, settings, dimension, expected):
    assert step(model, **settings).bytes[dimension] == pytest.approx(expected, rel=1e-9)


def test_overlap_hides_tensor_traffic_but_not_beyond_the_computation():
    settings = {'tensor': 2, 'sequence_parallel': True}
    sent = L * 4 * STATE
    assert step(**settings).breakdown.tensor == pytest.approx(sent / LINK)
    settings['tensor_overlap'] = True
    assert step(**settings).breakdown.tensor == pytest.approx(0.25 * sent / LINK)
    assert step(**settings, link=1e6).seconds == pytest.approx(sent / 1e6)


def test_only_attention_hides_context_traffic():
    received = L * 3 * 2 * S * 512 / 2
    assert step(context=2, link=1e12).breakdown.context == pytest.approx(0, abs=1e-9)
    attention = 3 * S * SCORES / 2 / PEAK
    assert step(context=2, link=1e7).breakdown.context == pytest.approx(received / 1e7 - attention)


def test_the_all_to_all_waits_for_uplinks_and_for_one_slow_link():
    settings = {'data': 4, 'expert': 4}
    per_flow = L * 4 * 7 / 16 * STATE / LINK
    assert step(MOE, **settings).breakdown.expert == pytest.approx(3 * per_flow)
    assert step(MOE, **settings, slow=2).breakdown.expert == pytest.approx(30 * per_flow)
    # 2 x 2 flows leave each leaf, over an uplink of 2 links / 4.
    nodes = {'nodes_per_leaf': 2, 'oversubscription': 4}
    assert step(MOE, **settings, nodes=nodes).breakdown.expert == pytest.approx(8 * per_flow)


@pytest.mark.parametrize(
    ('zero', 'expected'),
    [(0, (2, 2, 12)), (1, (2, 2, 3)), (2, (2, 0.5, 3)), (3, (0.5 + 4 * LAYER / WEIGHTS, 0.5, 3))],
)
@pytest.mark.parametrize('degrees', [{'data': 4}, {'data': 2, 'context': 2}])
def test_state_per_parameter_follows_the_zero_paper(zero, expected, degrees):
    assert memory(zero=zero, **degrees)[:3] == pytest.approx([WEIGHTS * part for part in expected])


def test_state_of_experts_float32_lora_and_pipeline_stages():
    held = UNROUTED + ROUTED / 4
    sharded = UNROUTED / 8 + ROUTED / 4 / 2
    assert memory(MOE, data=8, expert=4, zero=1)[:3] == (2 * held, 2 * held, 12 * sharded)
    assert memory(replace(DENSE, element_bytes=4))[:3] == (4 * WEIGHTS, 4 * WEIGHTS, 8 * WEIGHTS)
    assert memory(lora=True)[:3] == (2 * WEIGHTS, 0, 0)
    tied = replace(DENSE, tied_embeddings=True)
    assert memory(tied).parameters == 2 * (WEIGHTS - V * H)
    weights = [memory(tied, stage, pipeline=4, tensor=2).parameters for stage in range(4)]
    assert weights == [LAYER + V * H, LAYER, LAYER, LAYER + V * H]
    assert memory(tensor=2).logits == 6 * S * V / 2


def test_optimizer_state_is_the_master_copy_and_the_moments():
    states = [memory(replace(DENSE, moments=moments)).optimizer for moments in (0, 1, 2)]
    assert states == [4 * WEIGHTS, 8 * WEIGHTS, 12 * WEIGHTS]


def test_gpipe_keeps_the_softmax_of_every_micro_batch():
    settings = {'stage': 1, 'pipeline': 2, 'global_batch_size': 8}
    assert memory(**settings).logits == (2 + 4) * S * V
    assert memory(**settings, schedule='gpipe').logits == (2 + 8 * 4) * S * V


@pytest.mark.parametrize('layers', [(), (1, 3, 3, 1, 3, 1), (0, 1, 1, 1, 1, 8), (1,) * 12])
def test_peak_memory_is_that_of_the_fullest_stage(layers):
    model = replace(MOE, num_layers=12, dense_layers=2)
    virtual = max(len(layers) // 6, 1)
    plan = ParallelPlan(pipeline=6, virtual_stages=virtual, layers=layers, global_batch_size=12)
    totals = [stage_memory(model, plan, IDEAL, stage).total for stage in range(6)]
    assert peak_memory(model, plan, IDEAL).total == max(totals)


def test_the_optimizer_updates_only_its_shard():
    profile = replace(IDEAL, memory_bandwidth=1e12, optimizer_bytes=30.0)
    seconds = [step(profile=profile, data=4, zero=zero).breakdown.optimizer for zero in (0, 1)]
    assert seconds == pytest.approx([30 * WEIGHTS / 1e12, 30 * WEIGHTS / 4e12])


GPT = Architecture(L, H, 16, 16, 4 * H, V, S)
UNFUSED = {'tensor': 4, 'flash_attention': False}
SQUARE = 5 * 16 * S / H


@pytest.mark.parametrize(
    ('settings', 'units'),  # of sequence x hidden bytes; table 2 of Korthikanti et al. (2022)
    [
        ({'flash_attention': False}, L * (34 + SQUARE)),
        (UNFUSED, L * (10 + 24 / 4 + SQUARE / 4)),
        ({**UNFUSED, 'sequence_parallel': True}, L * (34 + SQUARE) / 4),
        ({**UNFUSED, 'recompute': 'selective'}, L * (10 + 24 / 4) + SQUARE / 4),
        ({'recompute': 'full'}, 2 * L + 34),
        ({'context': 2, 'micro_batch_size': 3, 'global_batch_size': 3}, 1.5 * L * 34),
        ({'pipeline': 2, 'global_batch_size': 64}, L * 34),
        ({'pipeline': 2, 'global_batch_size': 64, 'virtual_stages': 2}, L * 34 * (1 + 1 / 4)),
        ({'pipeline': 2, 'global_batch_size': 64, 'schedule': 'gpipe'}, 64 * 2 * 34),
    ],
)
def test_activation_memory_matches_its_formula(settings, units):
    assert memory(GPT, **settings).activations == pytest.approx(units * S * H)


def test_activations_of_experts_grow_with_top_k():
    attention, routed = 5 * H + 2 * H + 512, 3 * 512 + H
    for top_k in (1, 2):
        expected = 2 * S * L * (attention + top_k * routed)
        assert memory(replace(MOE, top_k=top_k)).activations == expected


def test_the_first_and_last_chunk_may_be_empty():
    plan = ParallelPlan(pipeline=16, virtual_stages=8, global_batch_size=16)
    assert plan.chunk_layers(126) == (0, *[1] * 126, 0)
    assert not list(plan_errors(replace(DENSE, num_layers=126), plan))
    assert next(plan_errors(replace(DENSE, num_layers=125), plan))[0] == 'pipeline'


def test_context_ranks_are_next_to_the_tensor_ranks():
    plan = ParallelPlan(tensor=2, context=2, pipeline=2, data=2, order='tp-pp-dp')
    assert plan.ranks()[:, 0].tolist() == [[0, 1], [2, 3], [8, 9], [10, 11]]


@pytest.mark.parametrize(
    ('model', 'settings', 'key'),
    [
        (DENSE, {'expert': 2, 'tensor': 2}, 'expert'),
        (MOE, {'expert': 3, 'context': 1}, 'expert'),
        (MOE, {'expert': 4, 'tensor': 2}, 'expert'),
        (MOE, {'expert_imbalance': 2.0}, 'expert_imbalance'),
        (DENSE, {'context': 3}, 'context'),
        (DENSE, {'tensor': 2, 'tensor_overlap': True}, 'tensor_overlap'),
        (DENSE, {'precision': 'fp8'}, 'precision'),
    ],
)
def test_impossible_plans_name_the_key(model, settings, key):
    plan = ParallelPlan(**settings)
    errors = [*plan_errors(model, plan), *precision_errors(model, plan, DeviceProfile())]
    assert [name for name, _ in errors] == [key]
