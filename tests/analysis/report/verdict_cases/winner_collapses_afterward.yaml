# Right: the headline says that the mean ends at chance once the attack starts.
stop: {rounds: 40}
evaluate: {target: 0.8}
cluster: {topology: {star: {workers: 7, servers: 1}}, device: {speed: 1 Gflop/s}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.5}}}
adversary: {workers: {count: 2, attack: {sign_flip: {factor: 10}}, from: 25 rounds}}
variants:
  mean: {training: {parameter_server: {aggregation: mean}}}
  Krum: {training: {parameter_server: {aggregation: krum}}}
vary: {seed: [1, 2, 3, 4, 5]}
