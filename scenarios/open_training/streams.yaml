# yaml-language-server: $schema=../scenario.schema.json
# How many parallel TCP streams does each algorithm need? Eight peers with 10 Gb/s links and a round
# trip of 200 ms train a language model to a test loss of 2.25, as in bandwidths.yaml.
name: open training by streams
stop: {epochs: 12, loss: 2.25}

cluster:
  topology: {star: {workers: 8}}
  link: {bandwidth: 10 Gb/s, latency: 50 ms}
  transport: tcp
  device: {speed: 20 Tflop/s}

learning:
  data: {text: {length: 16, vocab_size: 32, samples: 1920}}
  model: {window_mlp: {window: 3, embedding: 8, hidden: [32]}}
  batch_size: 8
  optimizer: {adamw: {lr: 0.05}}
  simulate_as: gpt3_1b

evaluate: {every: 0.25 epoch}
record: {messages: false, spans: false}

variants:
  data parallel: {training: all_reduce, learning: {optimizer: {adamw: {lr: 0.03}}}}
  DiLoCo: {training: {diloco: {inner_steps: 6, outer_optimizer: {nesterov: {lr: 0.4, momentum: 0.65}}}}}
  Streaming DiLoCo:  # 4 bits by default
    training:
      streaming_diloco:
        {inner_steps: 6, fragments: 2, outer_optimizer: {nesterov: {lr: 0.85, momentum: 0.55}}}
  SparseLoCo: {training: {sparse_loco: {inner_steps: 6, outer_optimizer: {sgd: {lr: 0.17}}}}}
vary: {cluster.transport.tcp.streams: [1, 4, 16, 64], seed: [1, 2, 3, 4, 5]}
