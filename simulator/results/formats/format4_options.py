"""Option values that describe the behavior of 0.4.0, which stored its runs in format 4.

This table is complete. `format13_options` describes the notation.
"""

from typing import Any

__all__ = ['OLD_BEHAVIOR']

OLD_BEHAVIOR: dict[str, Any] = {
    'attacks:sign_flip.every_step': False,
    'learning.validation.as_test': False,
    'compressors:dct|top_k.per_array': False,
    'topologies:gpu_nodes.colocate_servers': False,
    'training:parameter_server.buckets': 1,
    'profiles:bert_base|bert_large.seq_length': 512,
    'topologies:gpu_nodes.nic': 'per_gpu',
    'topologies:gpu_nodes.intra_node_link': 'nvlink',
    'topologies:gpu_nodes.pcie_efficiency': 0.3,
    'topologies:gpu_nodes.tcp_bandwidth': '18 Gb/s',  # a correction of runs with `transport: tcp`
}
