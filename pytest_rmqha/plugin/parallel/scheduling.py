"""The scheduler of a parallel run. Its methods are those of pytest-xdist's ``Scheduling`` protocol.

A ``node`` is pytest-xdist's handle of a worker. A test is named by its index in that worker's collection.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pytest


@dataclass(eq=False)
class ShardScheduling:
    """Makes pytest-xdist run a fixed list of tests on each worker. Those of a dead worker are not run elsewhere."""

    config: pytest.Config  # other plugins read this and ``nodes``
    nodes: list[Any]
    worker_count: int
    collections: Mapping[Any, Sequence[str]]
    """The node ids that each worker has collected. The controller adds to it as they report."""
    assign_tests: Callable[[], dict[Any, list[int]]]
    """Returns the tests of each worker. It is called once all have reported their collection."""
    _pending: dict[Any, list[int]] = field(default_factory=dict)

    @property
    def collection_is_completed(self) -> bool:
        return len(self.collections) >= self.worker_count

    @property
    def tests_finished(self) -> bool:
        return self.collection_is_completed and not self.has_pending

    @property
    def has_pending(self) -> bool:
        return any(self._pending.values())

    def add_node(self, node: Any) -> None:
        self.nodes.append(node)

    def add_node_collection(self, *_: object) -> None:
        """Do nothing: the controller has noted the collection."""

    def schedule(self) -> None:
        self._pending = self.assign_tests()
        for node, indices in self._pending.items():
            node.send_runtest_some(indices)
            node.shutdown()  # takes effect after those tests

    def mark_test_complete(self, node: Any, item_index: int, _duration: float = 0) -> None:
        self._pending[node].remove(item_index)

    def remove_node(self, node: Any) -> str | None:
        """Return the test during which the worker died, if it did."""
        self.nodes = [known for known in self.nodes if known is not node]
        pending = self._pending.pop(node, [])
        has_ended_normally = hasattr(node, "workeroutput")
        if has_ended_normally or not pending:
            return None
        running_index = pending[0]
        return self.collections[node][running_index]
