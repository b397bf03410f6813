"""Observations of logins, statistics pages and logs. A slow response is recorded, not raised."""

from __future__ import annotations

import math
import socketserver
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.topology import ServiceEndpoint
from pytest_rmqha.probes.balancers import balancer_logs, snapshots
from pytest_rmqha.probes.ports import logins
from suites.balancers import test_monitoring as monitoring_tests
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.stages import make_stage, stub


@pytest.fixture
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    clock = FakeClock()
    clock.install(monkeypatch)
    return clock


def stage_where(fake_clock: FakeClock, answers: Callable[[int], str]) -> Any:
    """A stage whose logins are numbered from 1; each takes a second."""
    tries = iter(range(1, 10_000))

    def name() -> str:
        fake_clock.at += 1
        return answers(next(tries))

    stage = make_stage()
    stub(stage, "name_through_the_vip", side_effect=name)
    return stage


def served(_: int) -> str:
    return "prod"


def refused(_: int) -> str:
    raise ToolFailed("no answer")


def one_of_three_is_dead(number: int) -> str:
    return refused(number) if number % 3 == 0 else "prod"


def the_dead_one_is_marked_down_in_time(number: int) -> str:
    return refused(number) if number in (2, 5) else "prod"


# consecutive logins


@pytest.mark.parametrize(
    ("answers", "after"),
    [(served, 1.0), (the_dead_one_is_marked_down_in_time, 6.5), (one_of_three_is_dead, math.inf), (refused, math.inf)],
)
def test_single_login_among_failures_is_not_a_recovery(
    fake_clock: FakeClock, monkeypatch: pytest.MonkeyPatch, answers: Any, after: float
) -> None:
    monkeypatch.setattr(logins, "is_management_page", lambda *_: True)

    login = logins.probe_login(stage_where(fake_clock, answers), since=fake_clock.at)

    assert login.after == pytest.approx(after, abs=0.1)
    assert login.worked == login.page == (after < math.inf)
    assert login.names == (frozenset({"prod"}) if login.worked else frozenset())
    assert login.worked or "no answer" in login.why


def test_unserved_page_is_recorded_and_not_raised(fake_clock: FakeClock, monkeypatch: pytest.MonkeyPatch) -> None:

    def refuse(*_: Any) -> bool:
        raise OSError("refused")

    monkeypatch.setattr(logins, "is_management_page", refuse)

    login = logins.probe_login(stage_where(fake_clock, served), since=fake_clock.at)

    assert login.worked and not login.page


class Answers(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.rfile.readline()
        self.wfile.write(self.server.answer)  # type: ignore[attr-defined]


@pytest.fixture
def serving() -> Iterator[Callable[[bytes], int]]:
    servers: list[Any] = []

    def serve(answer: bytes) -> int:
        server: Any = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Answers)
        server.answer = answer
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        servers.append(server)
        return int(server.server_address[1])

    yield serve
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.mark.parametrize(
    ("answer", "is_it"),
    [
        (b"HTTP/1.0 200 OK\r\n\r\n<title>RabbitMQ Management</title>", True),
        (b"HTTP/1.0 200 OK\r\n\r\n<title>Welcome to nginx!</title>", False),
        (b"HTTP/1.0 503 Service Unavailable\r\n\r\nRabbitMQ", False),
    ],
)
def test_served_page_must_be_the_management_ui(serving: Any, answer: bytes, is_it: bool) -> None:
    assert logins.is_management_page("127.0.0.1", ServiceEndpoint(serving(answer))) is is_it


# V19 judges logins


def outcomes(**by_phase: Any) -> list[bool]:
    judged = monitoring_tests.check_management(by_phase, frozenset({"prod"}), None)
    return [verdict.outcome is Outcome.HELD for verdict in judged]


def test_consecutive_logins_in_every_phase_pass() -> None:
    login = logins.Login(0.3, frozenset({"prod"}), True)

    assert outcomes(before=login, dead=login) == [True, True, True]


@pytest.mark.parametrize(
    ("changes", "held"),
    [
        ({"after": math.inf, "names": frozenset(), "page": False, "why": "NoAnswer"}, [False, True, True]),
        ({"page": False}, [True, False, True]),
        ({"names": frozenset({"elsewhere", "prod"})}, [True, True, False]),
    ],
)
def test_each_missing_observation_fails(changes: dict[str, Any], held: list[bool]) -> None:
    login = logins.Login
    prod = frozenset({"prod"})
    wrong = login(**{"after": 0.3, "names": prod, "page": True, **changes})

    assert outcomes(before=login(0.3, prod, True), dead=wrong) == held


def test_missing_and_misordered_sessions_are_separate_failures() -> None:
    logged = balancer_logs.SessionLogCheck
    judged = monitoring_tests.check_session_log

    def held(**sessions: Any) -> list[bool]:
        return [verdict.outcome is Outcome.HELD for verdict in judged(sessions)]

    assert held(lb1=logged(9, (), ()), lb2=logged(9, (), ())) == [True, True]
    assert held(lb1=logged(9, ("prober at +1.0 s",), ()), lb2=logged(9, (), ())) == [False, True]
    assert held(lb1=logged(9, (), ()), lb2=logged(9, (), ("one behind",))) == [True, False]


# pages and the broker that died


def test_late_page_is_recorded_and_not_raised(fake_clock: FakeClock, monkeypatch: pytest.MonkeyPatch) -> None:
    world = World()
    monkeypatch.setattr(snapshots, "_serves", lambda node: node.service != "rmq2")
    began = fake_clock.at

    monkeypatch.setattr(snapshots, "await_reaction", lambda *_: True)
    pages, serving = snapshots._await_pages(make_stage(world), world.balancers)

    assert serving == {"rmq1": True, "rmq2": False, "rmq3": True}
    assert pages["lb1"]["rmq2"] == {"UP"}
    assert fake_clock.at - began == pytest.approx(15.0)


def test_a_configuration_without_a_notify_script_has_no_notices() -> None:
    world = World()
    commands: list[tuple[str, ...]] = []

    def respond(_: str, command: tuple[str, ...]) -> Answer:
        commands.append(command)
        return Answer(code=1)

    world.containers.says = respond

    assert balancer_logs.read_notices(world.balancers[0], 0.0) == ()
    assert commands == [("test", "-e", "/var/log/keepalived/notify.log")]
