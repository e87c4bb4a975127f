"""Words from papers and other frameworks, and how they relate to our keys and names.

Unlike aliases, these words are not accepted. They only decide what an error message suggests.
"""

from __future__ import annotations

CLIENT_FRACTIONS = (
    'fraction frac c client_fraction fraction_fit fraction_train participation participation_rate '
    'sample_rate sampling_rate'
)
"""Names for the fraction of clients that take part in a round."""

_BYZANTINE_COUNTS = 'nb_byz num_byzantine n_byzantine num_malicious num_malicious_clients'
_DEVICE_BATCH_SIZES = 'train_micro_batch_size_per_gpu per_device_train_batch_size'

_KEYS = {
    # federated and local training
    'clients_per_round': (
        f'{CLIENT_FRACTIONS} cohort num_sampled num_sampled_clients client_num_per_round'
    ),
    'min_clients': 'min_fit_clients min_train_nodes',
    'deadline': 'round_timeout',
    'local_epochs': 'e epochs num_epochs client_epochs',
    'inner_steps': 'h sync_every',
    'local_steps': 'inner_steps sync_every local_iterations local_iters local_updates',
    'mu': 'prox_mu',
    'buffer_size': 'buffer k',
    'overlay': 'graph',
    'clip': 'clipping_norm l2_norm_clip max_grad_norm',
    'noise_multiplier': 'sigma',
    'delta': 'target_delta',
    # the cluster
    'workers': (
        'num_clients n_clients n_workers nb_workers peers num_peers num_supernodes world_size'
    ),
    'servers': 'num_servers n_servers',
    'sites': 'regions datacenters num_sites',
    'cities': 'regions locations',
    'bandwidth': 'speed capacity bw',
    'upload': 'uplink',
    'latency': 'delay',
    'faults': 'failures',
    'nodes': 'node worker client',  # before `devices`, which counts devices in an adversary
    'devices': 'node worker client',
    # stopping and evaluation
    'rounds': (
        'num_rounds n_rounds max_rounds num_server_rounds comm_round global_rounds '
        'communication_rounds t_max'
    ),
    'epochs': 'num_epochs n_epochs max_epochs num_train_epochs',
    'steps': 'num_steps max_steps nb_steps',
    'accuracy': 'target_accuracy',
    'every': 'interval step_size eval_every evaluation_delta',
    'target': 'target_accuracy target_acc',
    'seed': 'random_seed',
    'vary': 'sweep',
    # models and optimizers
    'batch_size': _DEVICE_BATCH_SIZES,
    'eval_batch_size': 'test_batch_size val_batch_size per_device_eval_batch_size',
    'factor': 'gamma',
    'weight_decay': 'wd',
    'max_grad_norm': (
        'grad_norm max_gradient_norm grad_clip gradient_clipping clip_grad_norm gradient_clip_val'
    ),
    'start_compression_iter': 'start_powerSGD_iter start_powersgd_iter compression_warmup',
    'clip_value': 'clip_grad_value clipvalue',
    'hidden': 'hidden_size hidden_sizes hidden_dim hidden_units width',
    'hidden_size': 'hidden hidden_dim d_model n_embd',
    'num_heads': 'nhead n_head n_heads num_attention_heads',
    'num_layers': 'layers n_layer n_layers num_hidden_layers',
    'ffn_size': 'dim_feedforward d_ff intermediate_size',
    'alpha': 'concentration beta',
    'rank': 'matrix_approximation_rank',
    # Byzantine nodes
    'f': _BYZANTINE_COUNTS,
    'count': f'{_BYZANTINE_COUNTS} f',
    'keep': 'num_clients_to_keep m',
    'std': 'sigma',
    # parallel plans
    'global_batch_size': 'global_batch',  # `train_batch_size` is per device in some frameworks
    'micro_batch_size': f'micro_batch {_DEVICE_BATCH_SIZES}',
    'tensor': 'tensor_parallel_size tensor_model_parallel_size',
    'pipeline': 'pipeline_parallel_size pipeline_model_parallel_size',
    'zero': 'zero_stage',
}

_NAMES = {
    'bsp': 'sync synchronous',
    'asp': 'asynchronous',
    'parameter_server': 'ps',
    'ddp': 'distributeddataparallel',
    'mean': 'average avg fedavg',
    'median': 'cwmed coordinatewisemedian',
    'trimmed_mean': 'trmean cwtm',
    'mean_around_median': 'meamed',
    'adaptive_clipping': 'arc',
    'clipping': 'normclipping',
    'alie': 'lie alittleisenough',
    'alie_optimized': 'optimalalittleisenough',
    'ipm': 'innerproductmanipulation foe fallofempires',
    'ipm_optimized': 'optimalinnerproductmanipulation',
    'step': 'steplr',
    'cosine': 'cosineannealing cosineannealinglr',
    'iid': 'iidpartitioner',
    'dirichlet': 'dirichletpartitioner',
    'shards': 'shardpartitioner',
    'quantity': 'quantityskew',
    'linear': 'logisticregression linearregression',
    'lenet': 'lenet5',
    'squared_error': 'mse mseloss',
    'cross_entropy': 'crossentropyloss',
    'random_k': 'randk',
    'sign': 'signsgd',
    'complete': 'fullyconnected',
    'mesh': 'grid',
}


def _by_word(synonyms: dict[str, str]) -> dict[str, list[str]]:
    return {
        word: [name for name, words in synonyms.items() if word in words.split()]
        for word in ' '.join(synonyms.values()).split()
    }


KEY_SYNONYMS = _by_word(_KEYS)
"""The keys that a word stands for, in a section or component that has one of them."""

NAME_SYNONYMS = _by_word(_NAMES)
"""The components and values that a word stands for. The words have no separators or capitals."""

DISTINCT_TERMS = frozenset(
    {
        *('adamp', 'adan', 'amsgrad', 'sgdm', 'sgdw', 'sgdp', 'fedproto'),
        *('kmnist', 'qmnist', 'tmnist', 'mnistm', 'mnistc', 'nist', 'cifar10c', 'cifar100c'),
        *('rcnn', 'crnn', 'mlm', 'unigram', 'elu', 'prelu', 'mae'),
        *('topp', 'dft', 'dgd', 'zeno', 'flare', 'scaling', 'random'),
    }
)
"""Terms that are spelled almost like one of our names, but mean something else."""
