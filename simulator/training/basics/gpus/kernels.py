"""Forward-pass compute times of the parts of a transformer, for one micro-batch on one GPU.

Calibration passes a profile whose constants are arrays, so the code must not branch on them.
"""

from __future__ import annotations

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan


class Kernels:
    """The compute times of a model under a plan, in seconds.

    Times of attention are averaged over the layers with and without a window.
    """

    def __init__(self, model: Architecture, plan: ParallelPlan, profile: DeviceProfile):
        self._model, self._plan, self._profile = model, plan, profile
        self._tokens = plan.tokens(model.seq_length)
        self._peak = profile.peak_flops
        if model.element_bytes == 4:
            self._peak = profile.peak_flops * profile.float32_speed
        speeds = {'bf16': 1.0, 'fp8': profile.fp8_speed, 'fp4': profile.fp4_speed}
        self._block_peak = self._peak * speeds[plan.precision]

    def projections(self) -> float:
        """Return the time of the matrix products before and after attention."""
        model, tensor = self._model, self._plan.tensor
        seconds = 0.0
        for kind in model.attentions:
            shapes = [
                *((inputs, outputs / tensor) for inputs, outputs in kind.projections),
                (kind.output_size / tensor, model.hidden_size),
            ]
            products = sum(self._product(self._tokens, *shape) for shape in shapes)
            seconds += kind.layers / model.num_layers * products
        return seconds

    def attention(self) -> float:
        """Return the time of scaled dot-product attention."""
        model, profile = self._model, self._profile
        length, queries = model.seq_length, self._tokens / self._plan.tensor
        seconds = 0.0
        for kind in model.attentions:
            flops_per_key = 2 * queries * (kind.query_size + kind.output_size)
            if self._plan.flash_attention:  # skips the scores that the mask hides
                keys = kind.span * (1 - kind.span / (2 * length))
                layer = keys * flops_per_key / (self._peak * profile.attention_efficiency)
            else:
                softmax = 6 * queries * length * model.num_heads / profile.memory_bandwidth
                layer = length * flops_per_key / (self._peak * profile.gemm_efficiency)
                layer = layer + softmax / profile.softmax_efficiency
            seconds += kind.layers / model.num_layers * layer
        return seconds

    def elementwise(self) -> float:
        """Return the time of a layer's normalization, activation function and residual sums."""
        plan, profile = self._plan, self._profile
        fraction = 0.5 / plan.tensor + 0.5 / (plan.tensor if plan.sequence_parallel else 1)
        half_words = self._tokens * self._model.hidden_size * self._model.element_bytes / 2
        return profile.elementwise_bytes * half_words * fraction / profile.memory_bandwidth

    def feed_forward(self) -> float:
        """Return the time of a dense feed-forward layer."""
        return self._feed_forward(self._tokens, self._model.ffn_size / self._plan.tensor)

    def experts(self) -> float:
        """Return the time of the router, the shared experts and the routed experts."""
        model, plan = self._model, self._plan
        seconds = self._product(self._tokens / plan.tensor, model.hidden_size, model.experts)
        if model.shared_experts:
            shared = model.shared_experts * model.expert_size / plan.tensor
            seconds += self._feed_forward(self._tokens, shared)
        local = model.experts / plan.expert
        tokens = self._routed_tokens() * plan.expert_tensor / local
        return seconds + local * self._feed_forward(tokens, model.expert_size / plan.expert_tensor)

    def permutation(self) -> float:
        """Return the time to sort the tokens by expert, and to restore their order."""
        model, profile = self._model, self._profile
        half_words = self._routed_tokens() * model.hidden_size * model.element_bytes / 2
        return profile.permute_bytes * half_words / profile.memory_bandwidth

    def logits(self) -> float:
        """Return the time of the output layer and the loss, which never use FP8 or FP4."""
        model, plan = self._model, self._plan
        columns = plan.padded_vocabulary(model.vocab_size) / plan.tensor
        loss = 8 * self._tokens * columns / self._profile.memory_bandwidth
        return self._product(self._tokens, model.hidden_size, columns, self._peak) + loss

    def _routed_tokens(self) -> float:
        """Return the pairs of a token and an expert that the busiest GPU processes."""
        plan = self._plan
        return self._tokens / plan.tensor * self._model.top_k * plan.expert_imbalance

    def _feed_forward(self, tokens: float, units: float) -> float:
        hidden = self._model.hidden_size
        up = self._product(tokens, hidden, (1 + self._model.gated) * units)
        return up + self._product(tokens, units, hidden)

    def _product(
        self, tokens: float, inputs: float, outputs: float, peak: float | None = None
    ) -> float:
        profile = self._profile
        rate = (self._block_peak if peak is None else peak) * profile.gemm_efficiency
        ideal = 2 * tokens * inputs * outputs / rate
        return ideal * (1 + profile.gemm_knee * (1 / tokens + 1 / inputs + 1 / outputs))
