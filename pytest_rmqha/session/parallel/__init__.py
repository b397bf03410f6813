"""Parallel runs on pytest-xdist: each worker runs one shard on its own stack, and the controller merges the results."""
