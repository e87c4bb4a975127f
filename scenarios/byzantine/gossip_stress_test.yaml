# yaml-language-server: $schema=../scenario.schema.json
# How accurate is the gossip rule CS+ under the worst of several attacks, including a search? Three
# attackers join eight honest peers, whose data is IID (gamma 1.0) or skewed (gamma 0.66). All are
# neighbors, and there is one learning rate and one seed. Add your rule with --plugin FILE.py.
name: gossip_stress_test
seed: 1
stop: {rounds: 60}
evaluate: {every: 30 rounds}
cluster:
  topology: {star: {workers: 8}}
  link: {bandwidth: 10 Gb/s, latency: 50 us}
  device: {speed: 10 Gflop/s}
learning:
  data: digits
  partition: {gamma_similarity: {gamma: 1.0}}
  model: {mlp: {hidden: [32]}}
  batch_size: 25
  optimizer: {sgd: {lr: 0.3}}
training: {gossip: {protocol: {dpsgd: {overlap: false}}, worker_momentum: 0.9}}
adversary: {workers: {count: 3, added: true, attack: sign_flip, applied_to: updates}}
record: {messages: false, spans: false}

variants:
  CS+: {training: {gossip: {aggregation: cs_plus}}}
  $plugin_rule: {training: {gossip: {aggregation: $plugin_rule}}}

vary:
  adversary.workers.count: [0, 3]
  learning.partition.gamma_similarity.gamma: [1.0, 0.66]
  adversary.workers.attack:
    - adaptive_search: {goal: reverse}
    - adaptive_search: {goal: away}
    # Fixed attacks, for flaws that the search misses
    - sign_flip: {factor: 20}
    - ipm: {epsilon: 2}
    - one_coordinate: {coordinate: -1, amount: -1000}
    - dissensus: {epsilon: 1.5}
    - label_flip
    - [label_flip, {boost: {factor: 5}}]
  adversary.workers.from: [null, 75%]  # a late start, against rules that build trust
  exclude:
    # Only the sign flip also starts late. Without attackers, it stands for all attacks.
    - {adversary.workers.from: 75%, adversary.workers.attack: {not: {sign_flip: {factor: 20}}}}
    - {adversary.workers.count: 0, adversary.workers.attack: {not: {sign_flip: {factor: 20}}}}
    - {adversary.workers.count: 0, adversary.workers.from: 75%}
