# Right: a caveat that asp takes 4 full steps per round. With lr 0.4 for sync, the two tie (9.1 against 8.7 ms).
stop: {rounds: 200, accuracy: 0.88}
cluster: {topology: {star: {workers: 4, servers: 1}}, device: {speed: 1 Gflop/s}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
variants:
  sync: {training: parameter_server}
  async: {training: {parameter_server: {sync: asp}}}
vary: {seed: [1, 2, 3, 4, 5]}
