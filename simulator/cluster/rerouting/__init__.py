"""Change routes during a run, as links fail, recover or follow a contact plan."""
