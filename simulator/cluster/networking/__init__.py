"""The links, shortest routes and TCP settings of a network, without a clock."""
