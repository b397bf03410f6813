"""Waits for a broker to notice that its disk is full, and to recover once it has been freed."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import await_match, poll_until, seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.problems import Problem
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node

SELF_RECOVERY = seconds(25)  # a broker that has not recovered by then is restarted


def read_own_state(node: Node) -> dict[str, int]:
    return dict(node.view()[node.name])


def await_free_space_below(node: Node, limit: int) -> None:
    """Wait until the broker reports less free space. While there is plenty, it looks only every 10 s."""
    await_match(
        lambda: read_own_state(node)["disk_free"],
        lambda reported: reported < limit,
        what=f"{node} to notice its free disk space",
        within=seconds(30),
        error=NoVerdict,
    )


def await_disk_alarm(node: Node) -> None:
    what = f"the disk alarm of {node}"
    await_match(lambda: read_own_state(node)["disk_free_alarm"], bool, what=what, within=seconds(15), error=NoVerdict)


def await_self_recovery(stage: Stage, node: Node) -> Sequence[Problem]:
    """Wait for the stack to recover from the latest fault without any help. Return the problems that remain.

    A broker that does not recover delivers nothing to its consumers, so this wait then counts as part of the fault.
    """
    problems = poll_until(
        stage.stack.steady.problems,
        lambda remaining: not remaining,
        what=f"{node} to recover by itself",
        within=SELF_RECOVERY,
    )
    if problems:
        fault = find_last_injection(stage.events).subject
        stage.timeline.add(EventKind.NOTE, node.service, "has not recovered by itself", damaged_by=fault)
    return problems
