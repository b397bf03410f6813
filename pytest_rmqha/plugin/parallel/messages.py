"""What the controller and a worker tell each other. Their execnet channel carries only built-in types."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, TypedDict

# The subfolders of a remote worker's folder. The name of each file that it sends starts with one of them.
RESULTS = "run"
ALLURE = "allure"


class WorkerOrders(TypedDict):
    """What the controller tells a worker once, before the worker selects its tests."""

    channel: Any
    """Carries the worker's messages and, in the other direction, a reason to stop."""
    shard: tuple[int, int]
    """The number of the worker's shard, from 1, and the number of shards."""
    seed: int
    run: str
    """The name of the worker's run."""
    started: float
    """When the controller's run started, in seconds since the epoch."""
    rerun: str
    """The command that repeats the whole run."""
    folder: str
    """Where the worker writes its files, on its own machine."""
    is_remote: bool


class WorkerMessage(StrEnum):
    """The kinds of message from a worker. A message is a tuple of its kind and the arguments described here."""

    MANIFEST = "manifest"
    """What the worker is about to test, as JSON."""
    SECRETS = "secrets"
    """The values that the controller must mask."""
    STATUS = "status"
    """The status line, and the seconds left."""
    STACK = "stack"
    """No arguments. A stack is starting, and must be removed if the worker dies."""
    FILE = "file"
    """The name, offset and new content of a remote worker's file."""
    END = "end"
    """The exit status, and the reason for an interrupt or an empty string."""
