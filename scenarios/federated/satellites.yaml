# yaml-language-server: $schema=../scenario.schema.json
# If 12 satellites reach the server only while they pass over one of three ground stations, does
# FedBuff reach the target accuracy sooner than FedAvg?
name: satellites
stop: {time: 48 h, accuracy: 0.85}

cluster:
  topology:
    file: {path: satellites.csv, servers: [ground], switches: [Svalbard, Hawaii, Perth]}
  device: {step_time: 5 s}

learning:
  data: digits
  partition: {dirichlet: {alpha: 0.5, min_size: 16}}
  model: linear
  simulate_as: {size: {parameters: 5000000, flops: 1 Gflop}}
  batch_size: 16
  optimizer: {sgd: {lr: 0.1}}

evaluate: {every: 1 round}

variants:
  FedAvg: {training: {fedavg: {clients_per_round: 12, local_steps: 20}}}
  FedBuff: {training: {fedbuff: {concurrency: 12, buffer_size: 4, local_steps: 20}}}
vary: {seed: [1, 2, 3, 4, 5]}
