"""Resource faults: a memory or disk alarm on one broker, which blocks publishers on all of them."""

from __future__ import annotations

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.waiting import seconds

LOW_WATERMARK = "10000000"
PETABYTE = str(10**15)


def memory_alarm(cluster: Cluster, node: Node) -> Fault:
    """Set the broker's memory high watermark to 10 MB, which is below its usage. The heal restores the previous limit."""
    command = ("set_vm_memory_high_watermark", "absolute")
    return _raise_alarm(cluster, node, f"memory alarm on {node}", "mem", command, LOW_WATERMARK)


def disk_alarm(cluster: Cluster, node: Node) -> Fault:
    """Set the broker's free disk space limit to a petabyte. The heal restores the previous limit."""
    return _raise_alarm(cluster, node, f"disk alarm on {node}", "disk_free", ("set_disk_free_limit",), PETABYTE)


def _raise_alarm(cluster: Cluster, node: Node, title: str, resource: str, command: tuple[str, ...], to: str) -> Fault:
    """Return a fault that sets a limit with ``rabbitmqctl``. ``resource`` is the prefix of its fields in ``/api/nodes``.

    The probes check the alarm in every node's view, which lags by the statistics interval. An alarm that persists after the
    limit is restored is a failure of the stack.
    """
    before: list[int] = []

    def limit() -> int:
        return int(node.view()[node.name][f"{resource}_limit"])

    def set_limit(value: str) -> None:
        node.containers.must(node.service, "rabbitmqctl", *command, value)

    def inject() -> None:
        before.append(limit())
        set_limit(to)

    def heal() -> None:
        if before:
            set_limit(str(before[0]))

    def alarmed() -> list[bool]:
        return [bool(n.view()[node.name].get(f"{resource}_alarm")) for n in cluster.nodes]

    def is_undone() -> bool:
        try:
            return not before or limit() == before[0]
        except (HarnessError, KeyError):  # a stopped broker reports no limit
            return False

    def is_gone() -> bool:
        try:
            return is_undone() and not any(alarmed())
        except HarnessError:
            return False

    return Fault(
        title=title,
        inject=inject,
        heal=heal,
        in_effect=lambda: all(alarmed()),
        is_gone=is_gone,
        within=seconds(20),
        gone_within=seconds(30),
        targets=(node.service,),
        undone=is_undone,
    )
