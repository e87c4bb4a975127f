"""Option values that describe the behavior of 0.2.0, which stored its runs in format 2.

The table is complete. `format13_options` describes its keys and values.
"""

from typing import Any

__all__ = ['OLD_BEHAVIOR']

OLD_BEHAVIOR: dict[str, Any] = {
    'evaluate.every': '1 epoch',
    'cluster.device.stack': 'mixed',
    'parallelism.check_memory': True,
    'parallelism.context': 1,
    'parallelism.expert': 1,
    'parallelism.expert_imbalance': 1.0,
    'parallelism.expert_tensor': 1,
    'parallelism.lora': False,
    'parallelism.precision': 'bf16',
    'profiles:transformer.dense_layers': 0,
    'profiles:transformer.shared_experts': 0,
    'topologies:gpu_nodes|multi_site.oversubscription': 1.0,
    'aggregation:flame.cluster': 'updates',
    'aggregation:lasa.clip': False,
    'aggregation:lasa.sparsify': 'all',
    'attacks:backdoor|dba|model_replacement|neurotoxin.features': 4,
    'attacks:label_flip.fraction': 1.0,
    'learning.augmentation.crop': 0,
    'learning.augmentation.flip': False,
    'partitions:column.in_order': False,
    'data:text.lower': True,
    'learning.validation.by': 'loss',
    'training:fedavg|fedprox|scaffold|fednova|ditto|hierarchical_fedavg.min_clients': 1,
    'training:@federated.min_clients': 1,
}
