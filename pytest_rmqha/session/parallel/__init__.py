"""Parallel runs on pytest-xdist: each worker runs one shard on its own stack, and the controller merges the results."""

ORDERS, STANDBY = "rmqha", "rmqha-standby"
"""The keys in ``workerinput`` of what the controller tells a worker, and of the channel on which to ask for that."""
