# yaml-language-server: $schema=../scenario.schema.json
# A mixture of experts and a dense model of about the same size train on 64 H100s. How much do
# oversubscribed uplinks, and one link at a quarter of its speed, lengthen the step of each?
name: Experts on a slow network
stop: {steps: 2}
compare: {by: step_seconds}

cluster:
  topology: {gpu_nodes: {workers: 64, nodes_per_leaf: 2}}
  link: {bandwidth: 400 Gb/s, latency: 2 us}
  device: {preset: H100, stack: megatron}

learning:
  simulate_as:   # the shape of Qwen3-30B-A3B
    transformer:
      num_layers: 48
      hidden_size: 2048
      num_heads: 32
      num_kv_heads: 4
      head_dim: 128
      vocab_size: 151936
      seq_length: 4096
      gated: true
      experts: 128
      top_k: 8
      expert_ffn_size: 768

parallelism: {zero: 1, global_batch_size: 1024}

variants:
  experts:
    parallelism: {expert: 32}
  experts, one slow link:
    parallelism: {expert: 32}
    cluster: &slow {overrides: {links: {5-73: {bandwidth: 100 Gb/s}}}}
  dense:
    learning: &dense {simulate_as: {llama_33b: {seq_length: 4096}}}
    parallelism: &split {tensor: 4, pipeline: 2, sequence_parallel: true}
  dense, one slow link:
    learning: *dense
    parallelism: *split
    cluster: *slow
vary:
  cluster.topology.gpu_nodes.oversubscription: [1, 2, 4, 8]
