"""Parallel runs on pytest-xdist: each worker runs one shard on its own stack, and the controller merges the results."""

ORDERS = "rmqha"
"""The key in ``workerinput`` of what the controller tells a worker."""
STANDBY = "rmqha-standby"
"""The key in ``workerinput`` of the channel on which a worker can ask for its orders later."""
