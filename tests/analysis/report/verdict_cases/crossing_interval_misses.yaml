# Right: the crossing is given as between 2 and 400 Gb/s, because interpolation misses it.
stop: {rounds: 80, accuracy: 0.85}
cluster: {topology: {star: {workers: 4}}, device: {preset: A100}, transport: ideal}
learning: {data: digits, model: mlp, optimizer: {sgd: {lr: 0.2}}, simulate_as: resnet50}
variants:
  fp16: {training: {ddp: {compression: [float16]}}}
  PowerSGD: {training: {ddp: {compression: [powersgd, error_feedback]}}}
vary:
  cluster.link.bandwidth: [2 Gb/s, 400 Gb/s]
  seed: [1, 2, 3, 4, 5]
