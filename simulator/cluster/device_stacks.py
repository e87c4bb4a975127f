"""The constants of a device profile that depend on the software stack.

`tests/fit_presets.py` fits the step-time constants. docs/validation.md lists the sources.
"""

from __future__ import annotations

from typing import Any

__all__ = ['BLACKWELL', 'BLACKWELL_ULTRA', 'H100', 'MEMORY']

Constants = dict[str, Any]

_LOWER_ESTIMATE = 'memory is a lower estimate'

H100: dict[str, Constants] = {
    'megatron': {
        'calibration': (
            'median error in step time on models left out of the fit: 4 % for dense models, '
            "8 % with experts, on NVIDIA's tuned recipes (Meta's Llama 3 405B runs took 29 to 79 % "
            f'longer than predicted); {_LOWER_ESTIMATE}'
        ),
        'tensor_overlap': True,
        'gemm_efficiency': 0.9,
        'gemm_knee': 1050.0,
        'attention_efficiency': 0.54,
        'elementwise_bytes': 88.9,
        'launch_seconds': 0.000298,
        'optimizer_bytes': 49.1,
        'gradient_exposed': 0.416,
        'sharded_exposed': 0.0411,
        'fp8_speed': 1.68,
        'tensor_exposed': 0.211,
        'context_exposed': 0.05,
        'permute_bytes': 24.9,
        'routing_seconds': 0.000731,
    },
    'fsdp': {
        'calibration': (
            'median error in step time on models left out of the fit: 7 % for dense models, '
            f'39 % with experts (53 % for dense models on MaxText); {_LOWER_ESTIMATE}'
        ),
        'gemm_efficiency': 0.738,
        'gemm_knee': 267.0,
        'attention_efficiency': 0.159,
        'elementwise_bytes': 105.0,
        'launch_seconds': 0.0003,
        'optimizer_bytes': 125.0,
        'gradient_exposed': 0.3,
        'sharded_exposed': 0.497,
        'fp8_speed': 2.0,
        'tensor_exposed': 0.4,
        'context_exposed': 0.281,
        'permute_bytes': 2.92,
        'routing_seconds': 0.000149,
    },
    'nanotron': {
        'calibration': 'median error in step time on the fitted runs, all dense and BF16: 8 %',
    },
}
"""The step-time constants of each stack on the H100."""

BLACKWELL: Constants = {
    'calibration': (
        'median error in step time on models left out of the fit: 8 % for dense models, '
        f"29 % with experts, on NVIDIA's tuned recipes; {_LOWER_ESTIMATE}"
    ),
    'stack': 'megatron',
    'tensor_overlap': True,
    'gemm_efficiency': 0.625,
    'gemm_knee': 327.0,
    'attention_efficiency': 0.556,
    'elementwise_bytes': 176.0,
    'launch_seconds': 0.000325,
    'optimizer_bytes': 43.7,
    'gradient_exposed': 1.0,
    'sharded_exposed': 0.492,
    'fp8_speed': 2.0,
    'tensor_exposed': 0.963,
    'context_exposed': 0.492,
    'permute_bytes': 2.0,
    'routing_seconds': 0.000922,
    'fp4_speed': 3.57,
}
"""The step-time constants of Megatron on B200 and GB200."""

BLACKWELL_ULTRA: Constants = {'gemm_efficiency': 0.851, 'fp4_speed': 4.09}
"""What differs on B300 and GB300."""

_COUNTED: Constants = {
    'reserved_bytes': 2.0 * 2**30,
    'state_factor': 1.0,
    'gradient_factor': 1.0,
    'activation_factor': 1.0,
    'gated_copies': 0.0,
    'gathered_copies': 0.0,
    'expert_activations': 1.0,
    'low_precision_activations': 1.0,
}

# Megatron publishes no peak memory. Its factors are about the largest with which the published
# plans fit, so they include the recomputation and offloading of single modules in those recipes.
MEMORY: dict[str, Constants] = {
    'megatron': {
        **_COUNTED,
        'activation_factor': 0.85,
        'expert_activations': 0.4,
        'low_precision_activations': 0.5,
    },
    # torchtitan's selective recomputation covers whole operators or layers.
    'fsdp': {**_COUNTED, 'selective_activations': 0.6},
    # nanotron accumulates gradients in float32. These are fitted to its peak memory on the H100.
    'nanotron': {
        **_COUNTED,
        'reserved_bytes': 6.62e8,
        'state_factor': 1.08,
        'gradient_factor': 2.17,
        'activation_factor': 1.05,
        'gated_copies': 4.71,
        'gathered_copies': 0.777,
    },
}
"""The memory factors of each stack."""
