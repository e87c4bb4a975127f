# If 20 cars meet only now and then, does a cache of the models that they have met make them more accurate?
#
# Run a copy with --plugin cached_dfl.py
name: cached-dfl
stop: {rounds: 27}
evaluate: {every: 3 rounds}
cluster:
  topology: {file: {path: cached_dfl.csv}}
  link: {bandwidth: 20 Mb/s, latency: 2 ms}
  device: {step_time: 100 ms}
learning:
  data: digits
  partition: {shards: {per_worker: 2}}
  model: linear
  batch_size: 8
  optimizer: {sgd: {lr: 0.1}}
variants:
  no cache: {training: {cached_dfl: {max_age: 1, relay: false, local_steps: 10}}}
  Cached-DFL: {training: {cached_dfl: {local_steps: 10}}}
vary: {seed: [1, 2, 3, 4, 5]}
compare: {by: test_accuracy}
record: {messages: false, spans: false}
