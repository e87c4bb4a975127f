"""The state of the nodes of a run, and the messages between them."""
