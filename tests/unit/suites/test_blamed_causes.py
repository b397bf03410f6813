"""On the ordinary stacks, each kind of failure blames exactly the causes that can affect it."""

import importlib
import math
from functools import partial
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model import objectives
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.brokers.isolation import MinorityPause, check_minority_pause
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.deployment.single_points import check_redundancy
from pytest_rmqha.rules.engine.stack_context import StackContext, TopologyFacts
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.engine.suspects import find_suspects
from pytest_rmqha.scenarios.checks import diagnose_all
from pytest_rmqha.scenarios.diagnosis import choose_loss_symptom
from pytest_rmqha.scenarios.oracle import STALL_SYMPTOMS
from tests.mutation.scenarios import SUITES
from tests.support.stages import make_stage

ORDINARY = SUITES.parent / "tests/mutation/ordinary_stacks"
STACKS = {
    "legacy-pair": (ORDINARY, "3.10"),
    "join-script": (ORDINARY, "3.10"),
    "typical-pair": (SUITES.parent / "examples", "4.3"),
    "one-proxy": (ORDINARY, "4.3"),
}
MNESIA = ("legacy-pair", "join-script")
KHEPRI = ("typical-pair", "one-proxy")
PAIRS = ("legacy-pair", "typical-pair")

STRATEGY = "rabbitmq.partition-strategy"
SLOW_CHECK = "haproxy.slow-check"
CONNECT_ONLY = "haproxy.connect-only-check"
KEPT_SESSIONS = "haproxy.no-shutdown-sessions"
NO_REDISPATCH = "haproxy.no-redispatch"
PROCESS_ONLY = "keepalived.process-only-command"


class Stack:
    """The files of a stack, with the diagnosis that a run would make of them."""

    def __init__(self, name):
        parent, series = STACKS[name]
        self.series = Series(series)
        self.configuration = Configuration.of_deployment(load_deployment(parent / name))
        self.members = list(self.configuration.members.values())
        if self.configuration.imported:
            self.members.append([self.configuration.imported])
        self.queues = {declared.queue.name: declared.queue for declared in StackContext(self.members).queues}
        findings = list_findings(self.configuration, self.series)
        self.planned_causes = {RULES_BY_ID[finding.rule].cause for finding in findings if finding.rule in RULES_BY_ID}

    def suspects(self, symptoms):
        facts = TopologyFacts.of_topology(self.configuration.topology)
        return find_suspects(symptoms, self.members, self.series, facts=facts)

    def diagnose(self, symptom, host=None):
        return Diagnosis(tuple(self.suspects([symptom])))


@pytest.fixture(scope="module")
def stacks():
    return {name: Stack(name) for name in STACKS}


def observe(symptom, stack):
    return stack.diagnose(symptom)


def stall(situation, stack):
    return diagnose_all(stack.diagnose, STALL_SYMPTOMS[situation])


def lose_messages(symptoms_of_fault, stack):
    stage = Mock(chaos=Mock(confirmed=[Mock(measures=symptoms_of_fault)]))
    return stack.diagnose(choose_loss_symptom(stage))


def fail_to_pause(stack):
    pause = MinorityPause(after=math.inf, others_answered=True, tick_time=60)
    return check_minority_pause(pause, seconds(90), stack.diagnose)[0]


def keep_clients(stack, *, stayed_up):
    suite = importlib.import_module("suites.balancers.test_health_checks")
    return suite.check_clients_move("mq1", {"client"}, ["lb1"], stack.diagnose, stayed_up=stayed_up)


def refuse_connections(stack):
    detection = importlib.import_module("pytest_rmqha.probes.balancers.detection")
    return detection.check_misrouted([Mock(seconds=3)], {"lb1": 15}, seconds(15), stack.diagnose)[0]


def keep_vip(how, stack):
    suite = importlib.import_module("suites.general.test_proxy_failover")
    takeover = Mock(how=suite.TakeoverCause(how), successors=["lb2"], taken_after=None)
    return next(suite.check_takeover(takeover, seconds(10), stack.diagnose))


def stall_without_leader(name, stack):
    suite = importlib.import_module("suites.general.test_queue_failover")
    queue = stack.queues[name]
    kill = SimpleNamespace(leaderless=[queue], led_after={queue: None}, messages=())
    return suite.choose_diagnoser(kill, suite.QueueChecks(stack), stack.diagnose)(Symptom.DEAD_BROKER)


@pytest.mark.parametrize(
    ("fail", "names", "causes"),
    [
        (partial(stall, objectives.BALANCER_FAILOVER), PAIRS, {PROCESS_ONLY}),
        (partial(stall, objectives.BROKER_KILL), KHEPRI, {SLOW_CHECK, NO_REDISPATCH}),
        (partial(stall, objectives.BROKER_FREEZE), MNESIA, {CONNECT_ONLY, KEPT_SESSIONS}),
        (partial(stall, objectives.ISOLATED_BROKER), KHEPRI, {"haproxy.read-only-check", KEPT_SESSIONS, SLOW_CHECK}),
        (partial(stall, objectives.COLD_START), KHEPRI, set()),
        (partial(keep_vip, "haproxy frozen"), PAIRS, {PROCESS_ONLY}),
        (partial(keep_vip, "host killed"), PAIRS, set()),
        (partial(observe, Symptom.ONE_HOLDER), PAIRS, {"keepalived.no-garp-refresh"}),
        (partial(observe, Symptom.RETURN), PAIRS, {"keepalived.preemption"}),
        (partial(observe, Symptom.DEAD_BROKER), KHEPRI, {SLOW_CHECK}),
        (partial(observe, Symptom.DEAD_BROKER), MNESIA, set()),
        (partial(observe, Symptom.WRONGLY_DOWN), STACKS, set()),
        (partial(observe, Symptom.HEALED), MNESIA, {STRATEGY}),
        (partial(observe, Symptom.SYNCHRONISED), ["legacy-pair"], {"definitions.no-automatic-sync"}),
        (partial(observe, Symptom.OPEN_ENDPOINTS), ["join-script"], {"haproxy.open-stats-page"}),
        (partial(observe, Symptom.DROPPED), ["join-script"], {"definitions.drops-messages"}),
        (partial(keep_clients, stayed_up=True), MNESIA, {CONNECT_ONLY, KEPT_SESSIONS}),
        (partial(keep_clients, stayed_up=True), KHEPRI, {CONNECT_ONLY, KEPT_SESSIONS, SLOW_CHECK}),
        (partial(keep_clients, stayed_up=False), STACKS, {KEPT_SESSIONS}),
        (refuse_connections, KHEPRI, {NO_REDISPATCH, SLOW_CHECK}),
        (fail_to_pause, MNESIA, {STRATEGY}),
        (partial(lose_messages, [Symptom.HEALED]), MNESIA, {STRATEGY}),
        (partial(lose_messages, []), STACKS, set()),
        (partial(stall_without_leader, "receipts"), ["legacy-pair"], {"definitions.unmirrored-queue"}),
        (partial(stall_without_leader, "emails"), ["one-proxy"], {"definitions.classic-queue"}),
    ],
)
def test_failure_blames_exactly_its_causes_and_the_plan_lists_them(stacks, fail, names, causes):
    for name in names:
        locations = fail(stacks[name]).locations

        assert {RULES_BY_ID[location.rule].cause for location in locations} == causes, name
        assert causes <= stacks[name].planned_causes, name


@pytest.mark.parametrize(("name", "queue"), [("legacy-pair", "receipts"), ("one-proxy", "emails")])
def test_unreplicated_queue_is_blamed_at_its_own_line_only(stacks, name, queue):
    (location,) = stall_without_leader(queue, stacks[name]).locations

    assert location.text == f'"name": "{queue}"'


@pytest.mark.parametrize(("queue", "lines"), [("ha.letters", [3]), ("receipts", [])])
def test_policy_is_blamed_only_for_its_own_queues(stacks, queue, lines):
    stack = stacks["legacy-pair"]
    loss = importlib.import_module("pytest_rmqha.scenarios.user_queues.queue_loss").QueueLoss(stack)

    locations = loss.select_suspects(stack.suspects([Symptom.SYNCHRONISED]), [stack.queues[queue]])

    assert [location.line for location in locations] == lines


@pytest.mark.parametrize(
    ("name", "queue", "has_survivors", "rule"),
    [
        ("one-proxy", "emails", False, "definitions.classic-queue"),
        ("legacy-pair", "receipts", True, "definitions.unmirrored-queue"),
        ("legacy-pair", "receipts", False, ""),
        ("legacy-pair", "ha.letters", False, ""),
    ],
)
def test_loss_in_a_power_cut_has_a_rule_only_if_its_remedy_helps(stacks, monkeypatch, name, queue, has_survivors, rule):
    module = importlib.import_module("pytest_rmqha.probes.power_cuts.loss")
    monkeypatch.setattr(module, "describe_loss", lambda *_: "")
    monkeypatch.setattr(module, "find_agreed_point", lambda *_: None)
    cut = Mock(targets={"live": Mock(queue=stacks[name].queues[queue], kind=())})
    streams = [SimpleNamespace(name="live")]
    stage = make_stage()
    stage.stack = stacks[name]

    verdict = module._report_loss(stage, cut, module.History(()), streams, has_survivors)

    assert [location.rule for location in verdict.locations] == [rule]


def test_too_few_brokers_fail_at_the_line_that_the_plan_names(tmp_path):
    module = importlib.import_module("pytest_rmqha.probes.redundancy")
    (tmp_path / "compose.yaml").write_text("services:\n  mq:\n    image: rabbitmq:4.3-management\n")
    files = Configuration.of_deployment(load_deployment(tmp_path))
    run = MagicMock(gate_files=files, gate_series=Series("4.3"))
    run.check_brokers.return_value = check_redundancy(files, Series("4.3"))

    verdict = module.check_brokers(run)

    assert verdict.outcome is Outcome.BROKEN
    assert [(line.rule, line.line) for line in verdict.locations] == [("deployment.too-few-brokers", 2)]


@pytest.mark.parametrize(("stream", "is_explained"), [("client", True), ("another", False)])
def test_loss_of_a_client_on_a_frozen_broker_blames_the_lines_that_kept_it_there(stacks, stream, is_explained):
    suite = importlib.import_module("suites.balancers.test_health_checks")
    clients_move = keep_clients(stacks["legacy-pair"], stayed_up=True)
    policy = Location("definitions.json", 7)
    loss = Verdict(Outcome.BROKEN, "loss", "lost", locations=(policy,), lost_streams=frozenset({(stream, "ha.load")}))

    explained = suite.explain_loss(loss, {"client"}, clients_move)

    assert explained.locations == ((*clients_move.locations, policy) if is_explained else (policy,))


def test_stale_arp_cache_blames_a_difference_between_the_balancers_only_if_no_rule_explains_it():
    suite = importlib.import_module("suites.balancers.test_failover")
    split = Mock(neighbour_is_holder=False, after=frozenset({"lb1"}))
    difference = Location("lb1/keepalived.conf", 6, "vrrp_startup_delay 10")
    no_refresh = Location("lb1/keepalived.conf", rule="keepalived.no-garp-refresh")

    [with_rule] = suite.check_arp_cache(split, Mock(return_value=Diagnosis((difference, no_refresh))))
    [without_rule] = suite.check_arp_cache(split, Mock(return_value=Diagnosis((difference,))))

    assert with_rule.locations == (no_refresh,)
    assert without_rule.locations == (difference,)
