# The gamma 0 row of ByzFL's example heat map, but on Fashion-MNIST, with a LeNet instead of ByzFL's
# CNN, and with one seed. ByzFL's sign flip sends minus the honest mean, which is IPM with epsilon 1.
name: byzfl
seed: 0
stop: {rounds: 800}
evaluate: {every: 100 rounds}
cluster: {topology: {star: {workers: 10, servers: 1}}}
learning:
  data: {fashion_mnist: {normalize: true}}
  partition: {gamma_similarity: {gamma: 0.0}}
  validation: {fraction: 0.2, keep: best, by: accuracy}
  model: {cnn: {channels: [6, 16], kernel_size: 5, padding: valid, hidden: [120, 84]}}
  batch_size: 25
  optimizer: {sgd: {lr: 0.1, weight_decay: 1.0e-4}}
training:
  parameter_server:
    worker_momentum: 0.9
    aggregation: {clipping: {radius: 2.0, rule: {nnm: {rule: trimmed_mean}}}}
adversary: {workers: {count: 1, added: true, attack: sign_flip}}
record: {messages: false, spans: false}
vary:
  adversary.workers.attack:
    - ipm: {epsilon: 1.0}
    - ipm_optimized: {evaluations: 12}
    - alie_optimized: {evaluations: 12}
