"""The pytest-xdist scheduler of a scenario run. The workers have divided the scenarios, so it only starts them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import pytest


class ShardScheduling:
    """Runs a fixed list of tests on each worker. The tests of a worker that dies are not run elsewhere.

    ``collections`` holds the node ids that each of the ``count`` workers has collected so far. Once all have, ``begin`` returns
    the indices that each is to run.
    """

    def __init__(
        self,
        config: pytest.Config,
        nodes: Sequence[Any],
        count: int,
        collections: Mapping[Any, Sequence[str]],
        begin: Callable[[], dict[Any, list[int]]],
    ) -> None:
        self.config, self.nodes = config, list(nodes)  # other plugins read both
        self._count, self._collections, self._begin = count, collections, begin
        self._pending: dict[Any, list[int]] = {}

    @property
    def collection_is_completed(self) -> bool:
        return len(self._collections) >= self._count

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
        self._pending = self._begin()
        for node, indices in self._pending.items():
            node.send_runtest_some(indices)
            node.shutdown()

    def mark_test_complete(self, node: Any, item_index: int, _duration: float = 0) -> None:
        self._pending[node].remove(item_index)

    def remove_node(self, node: Any) -> str | None:
        """Return the test during which the worker died, if it did."""
        self.nodes = [known for known in self.nodes if known is not node]
        pending = self._pending.pop(node, [])
        return self._collections[node][pending[0]] if pending and not hasattr(node, "workeroutput") else None
