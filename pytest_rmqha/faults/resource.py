"""Resource faults: a memory or disk alarm on one broker, which blocks publishers on all of them."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.stack.cluster import Cluster, Node

LOW_WATERMARK = "10000000"  # bytes
PETABYTE = str(10**15)
# The management API would lag by collect_statistics_interval, which is often 30 s or more.
LIMIT_QUERIES = {
    "memory": "vm_memory_monitor:get_memory_limit().",
    "disk": "rabbit_disk_monitor:get_disk_free_limit().",
}
ALARM_QUERY = "lists:keymember({{resource_limit, {resource}, '{node}'}}, 1, rabbit_alarm:get_alarms())."


def memory_alarm(cluster: Cluster, node: Node) -> Fault:
    """Set the broker's memory high watermark to 10 MB, which is below its usage.
    The heal restores the previous limit.
    """
    limit = _AlarmLimit(node, resource="memory", command=("set_vm_memory_high_watermark", "absolute"))
    return _raise_alarm(cluster, f"memory alarm on {node}", limit, LOW_WATERMARK)


def disk_alarm(cluster: Cluster, node: Node) -> Fault:
    """Set the broker's free disk space limit to a petabyte. The heal restores the previous limit."""
    limit = _AlarmLimit(node, resource="disk", command=("set_disk_free_limit",))
    return _raise_alarm(cluster, f"disk alarm on {node}", limit, PETABYTE)


@dataclass
class _AlarmLimit:
    """The limit at which a broker raises an alarm. It can be changed and restored."""

    node: Node
    resource: str
    """The name of its alarm in RabbitMQ."""
    command: tuple[str, ...]
    """The arguments of ``rabbitmqctl`` that set it, without the value."""
    original: int | None = None
    """The value before the first change."""

    def change(self, value: str) -> None:
        current = self._read()
        if self.original is None:
            self.original = current
        self._write(value)

    def restore(self) -> None:
        if self.original is not None:
            self._write(str(self.original))

    def is_restored(self) -> bool:
        try:
            return self.original is None or self._read() == self.original
        except HarnessError:  # a stopped broker reports no limit
            return False

    def is_alarm_reported_by(self, observer: Node) -> bool:
        answer = observer.evaluate(ALARM_QUERY.format(resource=self.resource, node=self.node.name)).strip()
        if answer not in ("true", "false"):
            raise ToolFailed(f"{observer} did not say whether {self.node} has a {self.resource} alarm")
        return answer == "true"

    def _read(self) -> int:
        answer = self.node.evaluate(LIMIT_QUERIES[self.resource]).strip()
        if not answer.isdecimal():
            raise ToolFailed(f"{self.node} did not report its {self.resource} limit")
        return int(answer)

    def _write(self, value: str) -> None:
        self.node.run("rabbitmqctl", *self.command, value)


def _raise_alarm(cluster: Cluster, title: str, limit: _AlarmLimit, value: str) -> Fault:
    """Return a fault that sets the limit to a value at which the broker raises its alarm.

    The probes ask every node. An alarm that persists after the limit is restored is a failure of the stack.
    """

    def read_alarms() -> list[bool]:
        return [limit.is_alarm_reported_by(node) for node in cluster.nodes]

    def is_gone() -> bool:
        try:
            return limit.is_restored() and not any(read_alarms())
        except HarnessError:
            return False

    return Fault(
        title=title,
        inject=lambda: limit.change(value),
        heal=limit.restore,
        in_effect=lambda: all(read_alarms()),
        is_gone=is_gone,
        within=seconds(20),
        gone_within=seconds(30),
        targets=(limit.node.service,),
        undone=limit.is_restored,
    )
