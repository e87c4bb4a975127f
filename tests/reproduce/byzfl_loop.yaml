# ByzFL's protocol with its `fc_mnist` network, on Fashion-MNIST. `byzfl_loop.py` gives the same
# settings to the package's own training loop.
name: byzfl_loop
stop: {rounds: 300}
evaluate: {every: 50 rounds}
cluster: {topology: {star: {workers: 10, servers: 1}}}
learning:
  data: {fashion_mnist: {normalize: true}}
  partition: {gamma_similarity: {gamma: 1.0}}
  validation: {fraction: 0.2, keep: best, by: accuracy}
  model: {mlp: {hidden: [100], init: torch}}
  batch_size: 25
  optimizer: {sgd: {lr: 0.1, weight_decay: 1.0e-4}}
training: {parameter_server: {worker_momentum: 0.9}}
adversary: {workers: {count: 1, added: true, attack: sign_flip}}
record: {messages: false, spans: false}
vary: {seed: [0, 1, 2]}
