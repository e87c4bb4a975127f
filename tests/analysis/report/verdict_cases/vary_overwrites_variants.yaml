# Right: a warning that vary replaces the only setting in which the variants differ.
stop: {rounds: 10}
cluster: {topology: {star: {workers: 4}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: all_reduce
variants:
  small batch: {learning: {batch_size: 4}}
  large batch: {learning: {batch_size: 64}}
vary: {learning.batch_size: [16], seed: [1,2]}
