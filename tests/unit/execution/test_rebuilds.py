"""Rebuilds use the original files, repeated failures end the session, and the stack is always removed."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.model.topology import BrokerSpec, Topology
from pytest_rmqha.plugin.runtest.stage_fixture import MAX_REBUILDS, make_ready
from tests.support.inputs.configurations import read_configuration


class Unbuildable:
    """A minimal stack whose rebuild always fails."""

    def __init__(self) -> None:
        self.needs_rebuild, self.leases, self.failed_rebuilds, self.attempts = True, 1, 0, 0
        self.disposable = self

    def rebuild(self, _variant: str | None) -> None:
        self.failed_rebuilds += 1
        self.attempts += 1
        raise StackNotUp("no broker came up")


def test_session_stops_after_two_failed_rebuilds() -> None:
    stack, marks = Unbuildable(), SimpleNamespace(fresh_cluster=False, variant=None)
    for _ in range(MAX_REBUILDS):
        with pytest.raises(StackNotUp):
            make_ready(cast(Any, stack), cast(Any, marks))

    with pytest.raises(pytest.exit.Exception, match="rebuilding the stack failed 2 times in a row") as ended:
        make_ready(cast(Any, stack), cast(Any, marks))

    assert (stack.attempts, ended.value.returncode) == (2, pytest.ExitCode.TESTS_FAILED)


def test_interrupt_during_disconnect_still_removes_the_stack(monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[str] = []
    monkeypatch.setattr(leftovers, "take_down", calls.append)

    def interrupted() -> None:
        raise KeyboardInterrupt

    stack = SimpleNamespace(disconnect=interrupted, run="r1")

    with pytest.raises(KeyboardInterrupt):
        Stack.down(cast(Any, stack))

    assert calls == ["r1"]


def test_files_edited_during_a_run_do_not_affect_it(tmp_path: Path) -> None:
    topology = Topology(
        "one", (BrokerSpec("rmq1", "rmq1", "198.18.40.40"),), (), None, "198.18.40.0/24", "198.18.40.1", "s"
    )
    file = tmp_path / "rabbitmq.conf"
    file.write_text("before")
    read = read_configuration(topology, [tmp_path], tmp_path)
    stack = cast(Any, SimpleNamespace(configuration=read, variant=None, _variants={None: read}))
    first = Stack.files_of_members(stack)
    file.write_text("after")

    assert [f.content for f in Stack.files_of_members(stack)["rmq1"]] == [b"before"]
    assert Stack.files_of_members(stack) == first
