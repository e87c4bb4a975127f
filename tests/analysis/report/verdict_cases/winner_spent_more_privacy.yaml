# Right: the headline says that the winner spent 9 times the privacy budget (epsilon 27.4 against 3).
stop: {rounds: 10}
cluster:
  topology: {star: {clients: 30, servers: 1}}
learning: {data: digits, model: linear, batch_size: 16, optimizer: {sgd: {lr: 0.3}}}
variants:
  DP-FedAvg: {training: {fedavg: {clients_per_round: 10, privacy: {clip: 0.5, noise_multiplier: 2}}}}
  DP-FedProx: {training: {fedprox: {clients_per_round: 10, privacy: {clip: 0.5, noise_multiplier: 0.5}}}}
vary: {seed: [1, 2, 3, 4, 5]}
