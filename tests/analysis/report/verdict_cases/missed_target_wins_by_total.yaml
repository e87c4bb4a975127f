# Right: dense wins, or the headline says that top-k never reached the target.
stop: {rounds: 60, accuracy: 0.9}
cluster: {topology: {star: {workers: 4}}, link: {bandwidth: 10 Mb/s}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.5}}}
variants:
  dense: {training: all_reduce}
  top-k: {training: {all_reduce: {compression: [{top_k: {fraction: 0.002}}]}}}
vary: {seed: [1, 2, 3, 4, 5]}
compare: {by: simulated_seconds}
