"""The parameter server: its programs, synchronization policies, bookkeeping and checks."""
