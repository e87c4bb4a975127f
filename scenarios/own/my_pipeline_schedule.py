"""A pipeline schedule: for each device, its passes (kind, stage, micro_batch) in order.

Stages and micro-batches count from 0. These are the kinds:

- 'F' is the forward pass, which stores its activations.
- 'B' is the backward pass, which frees them. It takes twice as long, plus any recomputation.
- 'I' is the half of 'B' for the input, which the previous stage waits for. It takes the time of 'B'
  minus that of 'W', and keeps the activations.
- 'W' is the half of 'B' for the weights, which frees the activations. It takes as long as 'F'
  without its attention, or no time with `lora`. A plan with `recompute: full` cannot split 'B'.

`stages` is `devices` times `virtual_stages`. In `training.pipeline`, a stage may be on any one
device. `parallelism` requires stage k on device `k % devices`. A schedule that deadlocks, or that
omits or repeats a pass, is rejected before the run.
"""


def my_pipeline_schedule(stages, micro_batches, devices):
    """ZB-H1: run 1F1B, but postpone the weight gradients so that they fill the bubble.

    References
    ----------
    .. [1] Qi et al., "Zero Bubble Pipeline Parallelism", ICLR 2024.
    """
    orders = []
    for stage in range(devices):  # one stage per device, so `stages` equals `devices`
        warm_up = stages - 1 - stage
        passes = []
        for turn in range(micro_batches + stages - 1):
            due = {'F': turn, 'I': turn - warm_up, 'W': turn - warm_up - stage}
            passes += [(kind, stage, k) for kind, k in due.items() if 0 <= k < micro_batches]
        orders.append(passes)
    return orders


BOSPHORUS = {'pipeline_schedules': {'my_pipeline_schedule': my_pipeline_schedule}}
