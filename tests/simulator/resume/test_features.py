"""Resume runs whose skipped work has side effects, or whose evaluation needs earlier models."""

import numpy as np
import pytest

from tests.simulator.resume.conftest import (
    ALWAYS,
    assert_resumes,
    assert_same_results,
    attempt,
    digits,
    parameters_in,
    uninterrupted,
)

slow = pytest.mark.slow
NOISY_MODEL = {'model': {'mlp': {'hidden': [8], 'batch_norm': True, 'dropout': 0.2}}}
KRUM = {'parameter_server': {'aggregation': {'krum': {'f': 1}}}}


def attacked(attack, role='workers'):
    return {role: {'count': 1, 'attack': attack}}


def server(**options):
    return {'parameter_server': options}


GPU_NODES = {'topology': {'gpu_nodes': {'workers': 6, 'gpus_per_node': 2, 'nic': 1}}}
TWO_SITES = {'topology': {'multi_site': {'gpus_per_site': 2}}}
LATE_SHARED_MASK = {
    'compression': [{'random_k': {'fraction': 0.2, 'shared': True}}],
    'start_compression_iter': 1,
    'clip_grad_norm': 0.1,
}
SCENARIOS = {
    'statistics_dropout_and_best_model': digits(
        learning={
            **NOISY_MODEL,
            'validation': {'fraction': 0.2, 'keep': 'best'},
            'optimizer': {'adam': {'lr': 2}},
        }
    ),
    'eager_gather': digits(
        {'all_reduce': {'compression': ['qsgd'], 'exchange': 'gather'}},
        cluster={**TWO_SITES, 'messaging': 'eager'},
    ),
    'shared_mask_after_warmup': digits({'ddp': LATE_SHARED_MASK}),
    'shared_mask_at_a_server': digits(
        server(**LATE_SHARED_MASK), adversary=attacked({'alie': {'z': 1.0}})
    ),
    'rendezvous': digits('ddp', cluster={**TWO_SITES, 'messaging': 'rendezvous'}),
    'other_job': digits(
        server(sync='asp'),
        cluster={'faults': {'other_job': {'nodes': '0..5', 'bytes': '50 kB', 'at': '1 rounds'}}},
    ),
    'summing_switches': digits(
        'ddp', cluster={**GPU_NODES, 'in_network_reduction': True, 'transport': 'ideal'}
    ),
    'krum_under_attack': digits(KRUM, adversary=attacked({'alie': {'z': 1.0}})),
    'worker_per_node': digits('ddp', cluster={**GPU_NODES, 'worker_per_node': True}),
    'compression_between_nodes': digits(
        {'ddp': {'algorithm': 'hierarchical', 'compression': ['qsgd'], 'exchange': 'scatter'}},
        cluster=GPU_NODES,
    ),
    'gossip_statistics': digits('gossip', servers=0, learning=NOISY_MODEL),
    'selected_statistics_of_shards': digits(KRUM, servers=2, learning=NOISY_MODEL),
    'selected_statistics_in_gossip': digits(
        {'gossip': {'overlay': 'complete', 'aggregation': 'krum'}}, learning=NOISY_MODEL
    ),
    'clean_mask_under_crops': digits(
        learning={**NOISY_MODEL, 'augmentation': {'crop': 1}},
        adversary={'workers': {'count': 1, 'attack': 'neurotoxin', 'knowledge': 'own'}},
    ),
    'robust_gossip': digits(
        {'gossip': {'overlay': 'complete', 'aggregation': {'krum': {'f': 1}}}},
        servers=0,
        adversary=attacked('sign_flip', 'peers'),
    ),
    'personal_models': digits('ditto', learning={'client_test_fraction': 0.2}),
    'personal_validation': digits(
        'local',
        learning={'client_test_fraction': 0.2, 'validation': {'fraction': 0.2, 'keep': 'best'}},
    ),
    'client_curves': digits('centralized', learning={'client_test_fraction': 0.2}),
    'personal_layers': digits(
        {'fedavg': {'local_layers': ['normalization']}}, learning=NOISY_MODEL
    ),
    'oort': digits({'fedavg': {'clients_per_round': 2, 'over_selection': 1.5, 'sampling': 'oort'}}),
    'polling_and_secure_aggregation': digits(
        {
            'fedavg': {
                'clients_per_round': 2,
                'sampling': 'power_of_choice',
                'secure_aggregation': {},
            }
        }
    ),
    'backdoor': digits(adversary=attacked('backdoor')),
    'probes': digits(evaluate={'every': '1 round', 'also': ['dead_units', 'gradient_norms']}),
    'target_checks': digits(evaluate={'target': 0.3}),
    'bucketing': digits(server(aggregation={'bucketing': {'rule': 'median'}})),
    'server_on_gpu_nodes': digits(
        server(buckets=3),
        cluster={'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2, 'servers': 2}}},
    ),
    'compressed_server_buckets': digits(server(buckets=3, compression=['qsgd'])),
    'mean_over_senders': digits(server(compression=['top_k'], sparse_average='senders')),
    'stalled_ef21': digits(
        {'fedavg': {'local_steps': 1, 'compression': [{'top_k': {'fraction': 0.2}}, 'ef21']}},
        learning={'optimizer': 'adam'},
    ),
    'rejected_updates': digits(
        {'fedasync': {'aggregation': 'aflguard'}},
        learning={'server_samples': 100},
        adversary=attacked('gaussian'),
    ),
    'power_sgd': digits({'all_reduce': {'compression': ['powersgd']}}, servers=0),
    'cropping': digits(learning={'augmentation': {'crop': 1}}),
    'tcp': digits(cluster={'transport': 'tcp', 'link': {'packet_loss': 0.01}}),
}


@pytest.mark.slow
@pytest.mark.parametrize('name', SCENARIOS)
def test_a_resumed_run_equals_an_uninterrupted_one(name, tmp_path):
    assert_resumes(SCENARIOS[name], tmp_path)


def test_overflows_in_skipped_compression_are_counted(tmp_path):
    scenario = digits(
        {'fedavg': {'compression': ['float16']}}, learning={'optimizer': {'sgd': {'lr': 1e7}}}
    )
    assert assert_resumes(scenario, tmp_path).summary['overflows']['float16'] > 0


@slow
def test_epsilon_covers_the_skipped_rounds(tmp_path):
    pytest.importorskip('dp_accounting')
    privacy = {'clip': 1.0, 'noise_multiplier': 1.0}
    options = {'privacy': privacy, 'sampling': 'poisson', 'clients_per_round': 3}
    assert assert_resumes(digits({'fedavg': options}), tmp_path).summary['epsilon'] > 0


@slow
def test_early_stopping_counts_the_skipped_evaluations(tmp_path):
    learning = {'validation': {'fraction': 0.2, 'patience': 2}, 'optimizer': {'sgd': {'lr': 30}}}
    assert assert_resumes(digits(rounds=99, learning=learning), tmp_path).summary['rounds'] < 99


@slow
@pytest.mark.parametrize('key', ['time', 'accuracy', 'epochs', 'steps'])
def test_any_limit_can_be_raised(key, tmp_path):
    seconds = uninterrupted(digits(), tmp_path).summary['simulated_seconds']
    limits = {
        'time': [f'{0.6 * seconds:.9f} s', f'{1.4 * seconds:.9f} s'],
        'accuracy': [0.25, 0.5],
        'epochs': [1.5, 4.5],
        'steps': [40, 90],
    }[key]
    short, long = (digits(stop={'rounds': 200, key: limit}) for limit in limits)
    first = attempt(short, tmp_path, ALWAYS)
    extended = attempt(long, tmp_path)
    whole = uninterrupted(long, tmp_path)
    assert extended.manifest['resumed_from']['id'] == first.folder.name
    assert extended.trainings == whole.trainings - first.trainings
    assert_same_results(extended.folder, whole.folder)


def test_an_interrupted_run_leaves_its_latest_model(tmp_path):
    cut = attempt(digits(), tmp_path, ctrl_c=3)
    expected = parameters_in(uninterrupted(digits(rounds=3), tmp_path).folder)
    assert (cut.manifest['status'], cut.manifest['model_round']) == ('interrupted', 3)
    np.testing.assert_array_equal(parameters_in(cut.folder), expected)
    attempt(digits(), tmp_path, ctrl_c=1)  # during the replay
    np.testing.assert_array_equal(parameters_in(cut.folder), expected)
    finished = attempt(digits(), tmp_path)
    assert (finished.resumed_round, finished.replayed_rounds) == (3, [1, 2])
    assert 'model_round' not in finished.manifest
    assert finished.summary['wall_seconds'] > finished.manifest['resumed_from']['wall_seconds']


@slow
@pytest.mark.parametrize(
    'model', ['linear', pytest.param({'resnet20': {'width': 2}}, marks=pytest.mark.torch)], ids=str
)
def test_a_schedule_in_epochs_resumes_with_attackers_and_stragglers(tmp_path, model):
    if model != 'linear':
        pytest.importorskip('torch')
    scenario = digits(
        {'fedavg': {'clients_per_round': 3, 'local_epochs': 0.1}},
        learning={
            'model': model,
            'partition': {'dirichlet': {'alpha': 1}},
            'lr_schedule': {'cosine': {'warmup': '2 steps', 'rounds': '0.5 epochs'}},
        },
        cluster={'stragglers': 'exponential'},
        adversary=attacked('sign_flip'),
    )
    assert_resumes(scenario, tmp_path)


@slow
def test_a_schedule_resumes_without_the_attackers_extra_epochs(tmp_path):
    scenario = digits(
        {'fedavg': {'clients_per_round': 3, 'local_epochs': 0.2}},
        learning={'lr_schedule': {'cosine': {'warmup': '2 steps', 'rounds': '2 epochs'}}},
        adversary={'workers': {'count': 1, 'attack': 'label_flip', 'local_epochs': 2}},
    )
    assert_resumes(scenario, tmp_path)


def test_a_run_warns_if_it_outlasts_its_schedule(tmp_path):
    def warnings(rounds):
        scenario = digits(rounds=rounds, learning={'lr_schedule': {'cosine': {'rounds': 2}}})
        return uninterrupted(scenario, tmp_path).summary.get('warning_kinds')

    assert (warnings(2), warnings(4)) == (None, ['zero_learning_rate'])


@slow
def test_a_rollback_to_a_checkpoint_is_replayed(tmp_path):
    scenario = digits(
        'all_reduce',
        rounds=12,
        learning={'simulate_as': 'gpt2'},
        cluster={'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}}},
        parallelism={'data': 2, 'global_batch_size': 32},
        checkpoint={'every': '4 steps', 'save': '1 us', 'restart': '5 s'},
    )
    scenario['cluster']['device'] = 'a100_80gb'
    step = uninterrupted(scenario, tmp_path).summary['step_seconds']
    outage = {'devices': [1, 2], 'at': f'{6.5 * step:.9f} s', 'until': '100 s'}
    scenario['cluster']['faults'] = [{'churn': outage}]
    before = assert_resumes(scenario, tmp_path / 'before', 6)
    after = assert_resumes(scenario, tmp_path / 'after', 9)
    assert before.trainings > 2 * 6  # rounds 5 and 6 are repeated
    assert after.summary['simulated_seconds'] > 100
