# If half of the peers have five times slower links, is DivShare more accurate after 15 s than AD-PSGD and SWIFT?
#
# Both baselines send whole models, and their runs warn that the links are too slow for that.
# Run a copy with --plugin divshare.py
name: divshare
stop: {time: 15 s}
evaluate: {every: 1.5 s}
cluster:
  topology: {star: {workers: 16}}
  link: {bandwidth: 60 Mb/s, latency: 1 ms}
  transport: tcp
  device: {step_time: 55 ms}
  overrides: {links: {0..7-16: {bandwidth: 12 Mb/s}}}
learning:
  data: digits
  partition: {shards: {per_worker: 2}}
  model: linear
  simulate_as: {size: {parameters: 89834, flops: 1 Mflop}}  # the paper's LeNet
  batch_size: 8
  optimizer: {sgd: {lr: 0.1}}
variants:
  AD-PSGD: {training: {gossip: {protocol: pairwise, local_steps: 4}}}
  SWIFT: {training: {divshare: {fragments: 1, discard: false, local_steps: 4}}}
  DivShare: {training: {divshare: {local_steps: 4}}}
vary: {seed: [1, 2, 3, 4, 5]}
compare: {by: test_accuracy}
record: {messages: false, spans: false}
