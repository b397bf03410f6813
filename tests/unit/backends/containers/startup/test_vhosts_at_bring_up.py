"""The harness starts and reports a vhost that stayed down because two brokers imported it at once."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.errors import StackNotUp
from tests.support.doubles.fakes import FakeClock


class Api:
    """Two brokers. The vhost ``a/b`` is down on the second, which starts it on request if ``obeys`` is set."""

    def __init__(self, obeys: bool) -> None:
        self.state, self.obeys, self.requests = "stopped", obeys, []

    def get(self, _path: str) -> list[dict[str, Any]]:
        return [{"name": "a/b", "cluster_state": {"rabbit@one": "running", "rabbit@two": self.state}}]

    def ask(self, method: str, path: str, timeout: float) -> None:
        self.requests.append((method, path))
        self.state = "running" if self.obeys else "stopped"


@pytest.mark.parametrize("obeys", [True, False])
def test_stopped_vhost_is_restarted_during_bring_up(monkeypatch: pytest.MonkeyPatch, obeys: bool) -> None:
    fake_clock, api = FakeClock(), Api(obeys)
    fake_clock.hold(monkeypatch, "backends.containers.startup.bring_up")
    stack: Any = SimpleNamespace(nodes=[SimpleNamespace(api=api)], timeline=Timeline())

    if obeys:
        bring_up._await_vhosts(stack, frozenset({"rabbit@one", "rabbit@two"}))
        assert fake_clock.at < 112
    else:
        with pytest.raises(StackNotUp, match="every vhost to start on every broker"):
            bring_up._await_vhosts(stack, frozenset({"rabbit@one", "rabbit@two"}))

    assert api.requests == [("POST", "vhosts/a%2Fb/start/rabbit@two")]
    assert "a/b did not start automatically" in stack.timeline.events[0].text
