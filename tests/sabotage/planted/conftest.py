"""Helpers that plant defects for the checkers to detect: in adapters, in the load client and on the stack."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.base import clock
from pytest_rmqha.client import sabotage

TriggerCheck = Callable[[], bool]


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Step the clock last, because a test that followed would have to wait for the stack to be rebuilt."""
    session.items.sort(key=lambda item: item.name == "test_a_clock_that_steps")


@pytest.fixture(autouse=True)
def _never_starved(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable overload detection, which would turn a planted delay into an undecided result on a busy machine."""
    monkeypatch.setattr("pytest_rmqha.execution.overload.CpuMonitor.describe_overload", lambda _monitor: "")


@pytest.fixture
def in_the_client(rmq_stack: Any) -> Iterator[Callable[[str], TriggerCheck]]:
    """Provide ``in_the_client(name)``, which plants a defect of client/sabotage.py until the test ends.

    The call returns a function that reports whether the defect has been triggered. If it never is, the test ends with
    an error, whatever its own outcome.
    """
    planted: dict[str, TriggerCheck] = {}

    def plant(name: str) -> TriggerCheck:
        since = clock.now()

        def was_triggered() -> bool:
            return any(
                event.text == sabotage.STRUCK and event.data["defect"] == name and event.at >= since
                for event in rmq_stack.timeline.events
            )

        rmq_stack.engine.put("rmqha-client", [FileToPut(str(sabotage.PLACE), name.encode())])
        planted[name] = was_triggered
        return was_triggered

    yield plant
    if rmq_stack.engine.state("rmqha-client") == "running":
        rmq_stack.engine.must("rmqha-client", "rm", "-f", str(sabotage.PLACE))
    missed = [name for name, was_triggered in planted.items() if not was_triggered()]
    if missed:
        pytest.fail(f"the defect never struck: {', '.join(missed)}", pytrace=False)


@contextmanager
def replaced(target: Any, name: str, replacement: Any) -> Iterator[None]:
    """Replace an attribute for the duration of the block."""
    # Prefer vars(), because getattr() would return a class method already bound.
    original = vars(target).get(name, getattr(target, name))
    setattr(target, name, replacement)
    try:
        yield
    finally:
        setattr(target, name, original)
