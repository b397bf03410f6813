"""Plants defects below the checkers: in the engine's adapter, in the proxies' adapter, in the client, on the stack."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pytest_rmqha import clock
from pytest_rmqha.backends.containers.adapters.engine import FileToPut
from pytest_rmqha.client import sabotage
from pytest_rmqha.config.source import shipped

sys.path.append(str(shipped.suites_folder()))  # for the shipped experiments

Struck = Callable[[], bool]


@pytest.fixture(autouse=True)
def _never_starved(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a starved machine a planted delay would be undecided, and the test would prove nothing about its check."""
    monkeypatch.setattr("pytest_rmqha.execution.overload.CpuMonitor.describe_overload", lambda _monitor: "")


@pytest.fixture
def in_the_client(rmq_stack: Any) -> Iterator[Callable[[str], Struck]]:
    """``in_the_client("lose-one")`` plants one of client/sabotage.py's defects until the test has ended; what it returns tells
    whether it has struck. A test in which it never does is in error for that, red or green for whatever else.
    """
    planted: dict[str, Struck] = {}

    def plant(name: str) -> Struck:
        since = clock.now()

        def struck() -> bool:
            return any(
                event.text == sabotage.STRUCK and event.data["defect"] == name and event.at >= since
                for event in rmq_stack.timeline.events
            )

        rmq_stack.engine.put("rmqha-client", [FileToPut(str(sabotage.PLACE), name.encode())])
        planted[name] = struck
        return struck

    yield plant
    if rmq_stack.engine.state("rmqha-client") == "running":
        rmq_stack.engine.must("rmqha-client", "rm", "-f", str(sabotage.PLACE))
    missed = [name for name, struck in planted.items() if not struck()]
    if missed:
        pytest.fail(f"the defect never struck: {', '.join(missed)}", pytrace=False)


@contextmanager
def replaced(target: Any, name: str, by: Any) -> Iterator[None]:
    before = vars(target).get(name, getattr(target, name))  # as it stands there: a class method read is bound already
    setattr(target, name, by)
    try:
        yield
    finally:
        setattr(target, name, before)
