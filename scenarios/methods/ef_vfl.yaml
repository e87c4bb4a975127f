# If parties send 1 % of their embeddings, does EF-VFL end at a lower loss than direct compression?
#
# Needs PyTorch. Run a copy with --plugin ef_vfl.py
name: ef_vfl
stop: {rounds: 100}
evaluate: {every: 10 rounds, also: [squared_gradient_norm]}
cluster:
  topology: {star: {clients: 4, servers: 1}}
  link: {bandwidth: 100 Mb/s, upload: 10 Mb/s, latency: 5 ms}
  transport: tcp
learning:
  data: digits
  partition: shared
  model: vertical_net
  batch_size: full
  optimizer: {sgd: {lr: 4.0}}
variants:
  uncompressed: {training: ef_vfl}
  direct compression: {training: {ef_vfl: {feedback: false, compression: [{top_k: {fraction: 0.01}}]}}}
  EF-VFL: {training: {ef_vfl: {compression: [{top_k: {fraction: 0.01}}]}}}
vary: {seed: [1, 2, 3, 4, 5]}
compare: {by: test_loss, baseline: direct compression}
record: {messages: false, spans: false}
