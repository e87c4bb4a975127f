# How much of the bubble of 1F1B does the zero-bubble schedule ZB-H1 remove?
#
# Run it with --plugin my_pipeline_schedule.py
name: my-pipeline-schedule
stop: {rounds: 2}
cluster:
  topology: {line: {workers: 4}}
  link: {bandwidth: 100 Gb/s, latency: 5 us}
  transport: ideal
  device: {speed: 1 Tflop/s}
learning:
  simulate_as: {mlp: {inputs: 4096, hidden: [4096, 4096, 4096], outputs: 4096}}
  batch_size: 256
training: {pipeline: {stages: 4, micro_batches: 8}}
variants:
  1F1B: {}
  my_pipeline_schedule: {training: {pipeline: {schedule: my_pipeline_schedule}}}
compare: {by: time_per_round}  # or bubble_share
