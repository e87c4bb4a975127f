"""Parts of the parameter server: synchronization policies, bookkeeping and checks."""
