"""Reads the brokers' warnings that they ignore a setting of the user's queues."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.checkers.audit.ignored_settings import IgnoredSetting, find_ignored_settings, shows_warnings
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, Note
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.stack.cluster import Node


@dataclass(frozen=True)
class QueueWarnings:
    """The warnings, and the brokers whose log level would hide one."""

    warnings: tuple[IgnoredSetting, ...]
    silent_brokers: tuple[str, ...]

    def list_notes(self, failed_queues: Collection[str]) -> Iterator[Note]:
        """Yield the warnings that cost no message. Those about the ``failed_queues`` belong to a check."""
        for warning in self.warnings:
            queue = describe("queue", warning.vhost, warning.queue)
            if queue not in failed_queues and not warning.downgrades_dead_lettering:
                yield Note(KNOWN_RISK, f"a broker warns: {warning.text}", (queue,))
        if self.silent_brokers:
            yield Note(NOT_TESTED, "warnings about queue settings, which the log level hides", self.silent_brokers)


def read_warnings(nodes: Sequence[Node], queues: Sequence[Queue]) -> QueueWarnings:
    """Search the whole log of each broker for warnings about these queues."""
    logs = {str(node): node.read_whole_log() for node in nodes}
    names = {(queue.vhost, queue.name) for queue in queues}
    logged = find_ignored_settings("\n".join(logs.values()))
    return QueueWarnings(
        warnings=tuple(warning for warning in logged if (warning.vhost, warning.queue) in names),
        silent_brokers=tuple(broker for broker, log in logs.items() if not shows_warnings(log)),
    )
