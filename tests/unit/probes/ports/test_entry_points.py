"""The experiments and checks that depend on the kind of entry point."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from datetime import date
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms, Deviation, apply_deviations
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.topology import ServiceEndpoint, Services
from pytest_rmqha.probes.balancers.marked_down import await_marked_down
from pytest_rmqha.probes.ports.open_endpoints import STATS_PATHS, ProbeAnswer, probe_endpoints, summarise_access
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.testing import check_vip_stays
from suites.general.test_proxy_failover import kill_proxy_and_check
from tests.mutation.scenarios import SUITES
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage, stub

BROKERS = ("198.18.2.1", "198.18.2.2", "198.18.2.3")


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    FakeClock().install(monkeypatch)


class ProxiedLoad:
    """A workload on its ``stage``. While a proxy is down, only streams that begin with one of ``served`` progress."""

    queue = "q"

    def __init__(self, proxies: int, served: tuple[str, ...] = (), resumes: bool = True) -> None:
        self.served = served
        self.resumes = resumes
        self.is_down = False
        self.confirms = {"p.q": 100}

        world = World()
        self.stage = make_stage(world, balancers=world.balancers[:proxies], version="4.3")
        self.stage.stack.vip = None
        folder = SUITES.parent / "tests/mutation/ordinary_stacks/one-proxy"
        self.stage.stack.configuration = Configuration.of_deployment(load_deployment(folder))
        self.stage.stack.steady = Mock(spec=SteadyState)
        stub(self.stage.chaos, "inject", side_effect=self.inject)

    @contextlib.contextmanager
    def inject(self, _: Any) -> Iterator[None]:
        self.is_down = True
        yield
        self.is_down = False

    def stream_of(self, queue: str) -> str:
        return f"p.{queue}"

    def publish(self, _: str, *, stream: str, **__: Any) -> None:
        self.confirms[stream] = 0

    def progress(self) -> dict[str, tuple[int, int]]:
        for stream in self.confirms:
            self.confirms[stream] += not self.is_down or stream.startswith(self.served)
        return {stream: (count, 0) for stream, count in self.confirms.items()}

    def await_progress(self, **_: Any) -> None:
        if not self.resumes:
            raise NoVerdict("no progress")


def judge_kill(load: ProxiedLoad) -> Any:
    return kill_proxy_and_check(load.stage, load, load.stage.entry_proxies[0])


def test_an_only_proxy_fails_with_its_name_and_a_deviation_that_accepts_it() -> None:
    verdict = judge_kill(ProxiedLoad(1))

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason.startswith("lb1 is a single point of failure") and "Add a second proxy" in verdict.fix
    assert [location.rule for location in verdict.locations] == ["deployment.single-proxy"]
    assert "(scenario: G13, measure: failover, seconds: 5)" in verdict.fix
    agreement = AgreementTerms(deviations=(Deviation("G13", "failover", 5, "team", "planned", date.max),))
    assert apply_deviations(agreement, ["G13"], verdict, date(2030, 1, 1)).is_accepted


@pytest.mark.parametrize(
    ("served", "outcome"),
    [
        (("p.", "without."), Outcome.HELD),
        (("p.",), Outcome.BROKEN),
        (("without.",), Outcome.BROKEN),
        (("p.", "without.lb1.0"), Outcome.BROKEN),
    ],
)
def test_another_proxy_must_serve_the_running_client_and_every_new_one(
    served: tuple[str, ...], outcome: Outcome
) -> None:
    assert judge_kill(ProxiedLoad(2, served)).outcome is outcome


def test_an_outage_that_outlasts_the_fault_is_not_blamed_on_the_proxy() -> None:
    with pytest.raises(NoVerdict):
        judge_kill(ProxiedLoad(1, resumes=False))


def probe_brokers(logins: tuple[str, ...], open_api: str = "") -> Any:
    """Probe a list of brokers, whose AMQP ports give guest these answers."""

    def run(*command: str, **_: Any) -> str:
        request = json.loads(command[-1])
        if isinstance(request, dict):
            return logins[BROKERS.index(request["host"])]
        return "\n".join(json.dumps([url, user, 200 if url == open_api else 401, False]) for url, user in request)

    services = Services(management=ServiceEndpoint(8080), amqp_at_vip=None, management_at_vip=None)
    stage = make_stage(balancers=(), services=services)
    stage.stack.vip = None
    stage.stack.front = ",".join(BROKERS)
    stub(stage.stack.client, "run", side_effect=run)
    return probe_endpoints(stage)


def test_guest_is_tried_on_every_broker_of_a_list() -> None:
    findings = probe_brokers(("out", "unknown", "in"), "http://198.18.2.2:8080/api/whoami")

    assert list(findings.open_endpoints) == [
        "http://198.18.2.2:8080/api/whoami",
        "198.18.2.3:5672",
    ]
    assert (findings.answered, findings.guest_by_amqp) == (8, "in")


@pytest.mark.parametrize("last", ["out", "unknown"])
def test_guest_is_locked_out_only_if_every_broker_refuses_it(last: str) -> None:
    findings = probe_brokers(("out", "out", last))

    assert (findings.open_endpoints, findings.guest_by_amqp) == ({}, last)


def test_pass_claims_a_login_only_where_one_was_demanded() -> None:
    codes = {"/stats": 401, "/haproxy-stats": 503, "/metrics": 200}
    answers = [ProbeAnswer(f"http://198.18.2.9:8404{path}", "", codes[path], False) for path in codes]

    sentence = summarise_access(answers, ["198.18.2.9:5672"]).describe()

    assert set(codes) <= set(STATS_PATHS)
    assert sentence == (
        "guest's default password is refused at 198.18.2.9:5672; "
        "a login is required at http://198.18.2.9:8404/stats; "
        "no login is required at http://198.18.2.9:8404/metrics, which this check allows"
    )


def test_down_state_is_not_awaited_without_haproxy() -> None:
    stage = make_stage(balancers=())
    stage.timeline.add(EventKind.FAULT_INJECTED, "kill")

    assert await_marked_down(stage, {}) == {}


def test_vip_check_gives_no_verdict_without_a_vip() -> None:
    stage = make_stage()
    stage.stack.vip = None

    assert check_vip_stays((stage.find_vip_holder(),) * 2, stage.count_vip_moves()) == ()
    assert [verdict.outcome for verdict in check_vip_stays(("lb1", "lb2"), 1)] == [Outcome.BROKEN]


@pytest.mark.parametrize(("proxies", "is_timed"), [(1, False), (2, True)])
def test_slowness_cannot_explain_the_outage_of_an_only_proxy(proxies: int, is_timed: bool) -> None:
    verdict = judge_kill(ProxiedLoad(proxies, ("p.",)))

    assert (verdict.outcome, verdict.depends_on_timing) == (Outcome.BROKEN, is_timed)
