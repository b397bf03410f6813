"""G26: the messages that are rejected, and the verdicts on where they went."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.notes import NOT_TESTED
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.probes import DeadLetter
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.probes.definitions import dead_letters
from pytest_rmqha.rules.definitions.routes import RESERVED_EXCHANGE, UNBOUND_ROUTE
from tests.support.inputs.definitions import bind, exchange, export, inventory, policy, queue
from tests.support.stages import make_stage

DEAD = (exchange("dlx"), queue("dead"), bind("dlx", "dead", "paid"))
ORDERS = queue("orders", dead_letter_exchange="dlx", dead_letter_routing_key="paid")
UNBOUND = queue("orders", dead_letter_exchange="dlx", dead_letter_routing_key="gone")
AT_LEAST_ONCE = {"dead_letter_strategy": "at-least-once", "overflow": "reject-publish"}
UNBOUND_NAME = "key gone of exchange dlx in vhost shop"


class Broker:
    """Delivers each dead letter that should arrive, unless it has a fixed ``fate``."""

    def __init__(self, definitions, fate):
        self.api = self
        self.definitions, self.fate = definitions, fate
        self.rejections, self.purged = [], []

    service = hostname = name = address = "a"

    def answers(self):
        return True

    def evaluate(self, _expression):
        return "{error,undef}"

    def queues(self):
        return [
            {**vars(each), "effective_policy_definition": each.effective_policy} for each in self.definitions.queues
        ]

    def get(self, section, _timeout):
        return getattr(self.definitions, section, [])

    def ask(self, method, path, **_):
        assert method == "DELETE"
        self.purged.append(path.split("/")[2])

    def reject_messages(self, _vhost, rejections):
        self.rejections += rejections
        return [self.fate or DeadLetter(True, each.watched[0] if each.is_expected else None) for each in rejections]


def follow(*entries, fate=None, defects=(), ignored=(), undeclared=(), unread="", lossy=()):
    """The broker does not apply the ``ignored`` entries, and has the ``undeclared`` ones besides."""
    broker = Broker(inventory(*entries, *undeclared), fate)
    stage = make_stage(nodes=[broker], lossy_queues=lossy)
    text = json.dumps(export(*entries, *ignored), indent=1)
    files = [ConfigFile("definitions.json", Path("definitions.json"), "", text.encode(), 0o644)]
    stage.stack.configuration = SimpleNamespace(definitions=files, unread_definitions=unread)

    letters = dead_letters.follow_dead_letters(stage)
    verdicts = dead_letters.check_dead_letters(stage, letters, defects)
    untested = " ".join(note.text for note in letters.notes if note.kind == NOT_TESTED)
    return SimpleNamespace(broker=broker, stage=stage, verdicts=verdicts, untested=untested, lines=text.splitlines())


def test_one_message_stands_for_all_queues_of_a_kind():
    alike = [queue(f"q{number}", dead_letter_exchange="dlx", dead_letter_routing_key="paid") for number in range(50)]
    classic = queue("old", "classic", dead_letter_exchange="dlx", dead_letter_routing_key="paid")

    result = follow(*DEAD, *alike, classic)

    (verdict,) = result.verdicts
    assert verdict.outcome is Outcome.HELD
    assert len(verdict.subjects.passed) == 51
    assert [each.route for each in result.broker.rejections] == [Route("", "old"), Route("", "q0")]
    assert set(result.broker.purged) == {"old", "q0", "dead"}


def test_message_that_vanishes_fails_with_the_line_of_the_policy():
    result = follow(
        *DEAD,
        queue("orders"),
        policy("dlx", "^orders", **{"dead-letter-exchange": "dlx", "dead-letter-routing-key": "paid"}),
        fate=DeadLetter(True),
    )

    (verdict,) = result.verdicts
    assert verdict.outcome is Outcome.BROKEN
    assert verdict.subjects.failed == ("queue orders in vhost shop",)
    assert '"dead-letter-exchange": "dlx"' in result.lines[verdict.locations[0].line - 1]


def test_key_that_the_route_does_not_take_is_tried_beside_one_that_it_takes():
    entries = (exchange("in"), queue("orders", dead_letter_exchange="dlx"))

    result = follow(*DEAD, *entries, bind("in", "orders", "paid"), bind("in", "orders", "refunded"))

    (verdict,) = result.verdicts
    assert [each.route.key for each in result.broker.rejections] == ["refunded", "paid"]
    assert verdict.outcome is Outcome.BROKEN
    assert "with the key refunded" in verdict.reason


def test_retry_loop_is_followed_one_step_from_each_queue():
    work = queue("work", dead_letter_exchange="", dead_letter_routing_key="wait")
    wait = queue("wait", message_ttl=10, dead_letter_exchange="", dead_letter_routing_key="work")

    result = follow(work, wait)

    assert {each.queue: each.watched for each in result.broker.rejections} == {"work": ("wait",), "wait": ("work",)}
    assert [verdict.outcome for verdict in result.verdicts] == [Outcome.HELD]


def test_defect_of_the_plan_is_the_same_failure():
    defect = Verdict(Outcome.BROKEN, "defect", "unbound", defect=UNBOUND_ROUTE).about([UNBOUND_NAME])

    result = follow(*DEAD, UNBOUND, defects=[defect, defect.about(["another route"])])

    assert result.verdicts == [defect]


@pytest.mark.parametrize(
    ("entries", "why"),
    [
        ([*DEAD, queue("log", "stream"), bind("dlx", "log", "paid"), ORDERS], "a stream would keep"),
        ([*DEAD, queue("orders", dead_letter_exchange="dlx")], "the files do not show"),
        ([*DEAD, queue("orders", dead_letter_exchange="dlx", **AT_LEAST_ONCE)], "hold for good"),
        (
            [exchange("dlx", "headers"), queue("dead"), bind("dlx", "dead", kind="paid"), ORDERS],
            "the files do not show",
        ),
        (
            [exchange("dlx"), queue("dead", "classic", auto_delete=True), bind("dlx", "dead", "paid"), ORDERS],
            "auto-delete",
        ),
    ],
)
def test_queue_that_cannot_be_followed_gets_no_verdict(entries, why, monkeypatch):
    monkeypatch.setattr("pytest_rmqha.scenarios.user_queues.declared_queues.restore_deleted", lambda _: set())

    result = follow(*entries)

    assert not result.verdicts
    assert why in result.untested


def test_message_that_was_never_delivered_leaves_the_promise_undecided():
    result = follow(*DEAD, ORDERS, fate=DeadLetter(False))

    assert [verdict.outcome for verdict in result.verdicts] == [Outcome.UNDECIDED]


@pytest.mark.parametrize("limit", [{"message_ttl": 0}, {"max_length": 0}])
def test_queue_that_need_not_deliver_is_listed_as_untested(limit):
    orders = queue("orders", dead_letter_exchange="dlx", dead_letter_routing_key="paid", **limit)

    result = follow(*DEAD, orders, fate=DeadLetter(False))

    assert not result.verdicts
    assert "could not be rejected" in result.untested


def test_dead_letter_that_no_purge_removes_has_the_stack_rebuilt():
    holding = queue("orders", dead_letter_exchange="dlx", dead_letter_routing_key="paid", **AT_LEAST_ONCE)

    assert follow(*DEAD, holding, fate=DeadLetter(True)).stage.lease.is_rebuild_requested
    assert not follow(*DEAD, holding).stage.lease.is_rebuild_requested


def list_outcomes(result):
    return [verdict.outcome for verdict in result.verdicts]


@pytest.mark.parametrize(
    ("arguments", "fate"),
    [({}, None), (AT_LEAST_ONCE, None), ({"message_ttl": 0}, DeadLetter(False))],
    ids=["rejected", "would be held", "not delivered"],
)
@pytest.mark.parametrize(
    ("name", "rule"), [("dlx", UNBOUND_ROUTE), ("", UNBOUND_ROUTE), ("amq.default", RESERVED_EXCHANGE)]
)
def test_broken_route_fails_even_if_no_message_can_be_rejected(name, rule, arguments, fate):
    orders = queue("orders", dead_letter_exchange=name, dead_letter_routing_key="gone", **arguments)

    result = follow(*DEAD, orders, fate=fate)

    (verdict,) = result.verdicts
    assert verdict.outcome is Outcome.BROKEN
    assert {location.rule for location in verdict.locations} == {rule}
    assert ("amq.default" in verdict.reason) == (name == "amq.default")
    assert not verdict.depends_on_timing
    assert not result.stage.lease.is_rebuild_requested


def test_reserved_exchange_fails_for_a_queue_that_the_run_has_made_up():
    def follow_policy(name):
        return follow(policy("dlx", "^orders", **{"dead-letter-exchange": name}), undeclared=[queue("orders")])

    assert list_outcomes(follow_policy("amq.default")) == [Outcome.BROKEN]
    assert list_outcomes(follow_policy("dlx")) == []


def test_route_that_a_skipped_script_may_bind_is_undecided():
    reserved = queue("orders", dead_letter_exchange="amq.default")

    assert list_outcomes(follow(*DEAD, UNBOUND, unread="the effect of setup.sh")) == [Outcome.UNDECIDED]
    assert list_outcomes(follow(reserved, unread="the effect of setup.sh")) == [Outcome.BROKEN]


VOIDED = policy("dlx", "^orders", **{"dead-letter-exchange": "dlx", "max-age": "7D"})


@pytest.mark.parametrize("others", [[], [policy("fallback", "^orders", **{"max-length": 10**6})]])
def test_dead_letter_policy_that_the_broker_ignores_fails_at_the_key_that_voids_it(others):
    result = follow(*DEAD, queue("orders"), *others, ignored=[VOIDED])

    (verdict,) = result.verdicts
    assert verdict.subjects.failed == ("queue orders in vhost shop",)
    assert '"max-age"' in result.lines[verdict.locations[0].line - 1]


def test_policies_that_are_each_meant_for_one_type_are_no_failure():
    route = {"dead-letter-exchange": "dlx", "dead-letter-routing-key": "paid"}
    mirroring = policy("mirrors", "^orders.old", **{"ha-mode": "all"})
    quorum = policy("quorum", "^orders", **route, **{"delivery-limit": 5})

    result = follow(*DEAD, queue("orders"), queue("orders.old", "classic"), mirroring, quorum)

    assert list_outcomes(result) == [Outcome.HELD]


def test_pass_names_each_queue_that_it_has_left_out():
    route = {"dead_letter_exchange": "", "dead_letter_routing_key": "log"}
    others = [
        queue("audited", **route),
        queue("metrics", **route),
        queue("temporary", "classic", durable=False, **route),
    ]

    result = follow(*DEAD, ORDERS, queue("log", "stream"), *others, lossy=[LossyQueues("^metrics", "by design")])

    (verdict,) = result.verdicts
    assert verdict.outcome is Outcome.HELD
    assert verdict.subjects.passed == ("queue orders in vhost shop",)
    assert all(name in verdict.reason for name in ("audited", "metrics", "temporary"))


def test_pass_names_the_queues_without_dead_lettering_and_says_whose_policy_is_hidden():
    section, hidden = policy("dlx", "^scans", **{"dead-letter-exchange": "dlx"})
    cap = policy("cap", "^scans", **{"max-length": 10**6})

    result = follow(*DEAD, ORDERS, queue("scans"), cap, ignored=[(section, {**hidden, "priority": 0})])

    (verdict,) = result.verdicts
    assert verdict.outcome is Outcome.HELD
    assert "queue dead " in verdict.reason
    assert "not followed: queue scans" in verdict.reason
