# yaml-language-server: $schema=../scenario.schema.json
# What does a higher LoRA rank gain and cost when clients fine-tune a language model?
#
# Needs `pip install torch transformers peft`, and downloads distilgpt2 (350 MB).
name: federated-lora
stop: {rounds: 3}
evaluate: {every: 1 round}

cluster:
  topology: {star: {clients: 4, servers: 1}}
  link: {bandwidth: 20 Mb/s, latency: 5 ms}
  device: {speed: 200 Gflop/s}

learning:
  # The Python language reference, in the model's own tokens. Each client has other topics.
  data: {text: {length: 32, samples: 80}}
  partition: {column: {name: topic}}
  model: {huggingface: {name: distilbert/distilgpt2, lora: {rank: 8, alpha: 16}}}
  batch_size: 2
  optimizer: {adamw: {lr: 0.003}}

training: {fedavg: {local_steps: 2}}

vary:
  learning.model.huggingface.lora.rank: [2, 16]
