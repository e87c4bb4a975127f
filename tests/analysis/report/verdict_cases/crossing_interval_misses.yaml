# Right: the crossing is near 90 Gb/s (at 140 Gb/s fp16 needs 243 ms, PowerSGD 296 ms), or is given as "between 25 and 400 Gb/s".
stop: {rounds: 80, accuracy: 0.85}
cluster: {topology: {star: {workers: 4}}, device: {preset: A100}}
learning: {data: digits, model: mlp, optimizer: {sgd: {lr: 0.2}}, simulate_as: resnet50}
variants:
  fp16: {training: {ddp: {compression: [float16]}}}
  PowerSGD: {training: {ddp: {compression: [powersgd, error_feedback]}}}
vary:
  cluster.link.bandwidth: [25 Gb/s, 400 Gb/s]
  seed: [1, 2, 3, 4, 5]
