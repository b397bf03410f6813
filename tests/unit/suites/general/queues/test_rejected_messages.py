"""G26: the messages that are rejected, and the verdicts on where they went."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.finding import WARNING, Finding
from pytest_rmqha.model.findings.notes import CONDITION, NOT_TESTED
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.probes import DeadLetter
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.rules.definitions.routes import UNBOUND_ROUTE
from suites.general.queues import dead_letters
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


def follow(*entries, fate=None, findings=(), defects=()):
    broker = Broker(inventory(*entries), fate)
    stage = make_stage(nodes=[broker])
    text = json.dumps(export(*entries), indent=1)
    files = [ConfigFile("definitions.json", Path("definitions.json"), "", text.encode(), 0o644)]
    stage.stack.configuration = SimpleNamespace(definitions=files)

    letters = dead_letters.follow_dead_letters(stage)
    verdicts, conditions = dead_letters.check_dead_letters(letters, findings, defects, files)
    untested = " ".join(note.text for note in letters.notes if note.kind == NOT_TESTED)
    return SimpleNamespace(
        broker=broker, stage=stage, verdicts=verdicts, conditions=conditions, untested=untested, lines=text.splitlines()
    )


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
    finding = Finding("definitions.json", 3, WARNING, "unbound", rule=UNBOUND_ROUTE, subject=UNBOUND_NAME)
    defect = Verdict(Outcome.BROKEN, "defect", "unbound", defect=UNBOUND_ROUTE).about([UNBOUND_NAME])

    result = follow(*DEAD, UNBOUND, findings=[finding], defects=[defect, defect.about(["another route"])])

    assert result.verdicts == [defect]
    assert not result.conditions


def test_risk_of_the_plan_stays_a_condition_and_covers_no_other_route():
    risk = Finding("f", 3, WARNING, "unbound", rule=UNBOUND_ROUTE, subject=UNBOUND_NAME, depends_on="an application")

    named = follow(*DEAD, UNBOUND, findings=[risk])
    other = follow(*DEAD, UNBOUND, findings=[replace(risk, subject="exchange other in vhost shop")])

    assert not named.verdicts
    assert [note.kind for note in named.conditions] == [CONDITION]
    assert [verdict.outcome for verdict in other.verdicts] == [Outcome.BROKEN]


@pytest.mark.parametrize(
    ("entries", "why"),
    [
        ([*DEAD, queue("log", "stream"), bind("dlx", "log", "paid"), ORDERS], "a stream would keep"),
        ([*DEAD, queue("orders", dead_letter_exchange="dlx")], "the files do not show"),
        ([exchange("dlx"), queue("orders", dead_letter_exchange="dlx", **AT_LEAST_ONCE)], "hold for good"),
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


def test_finding_without_a_verdict_or_a_doubt_excuses_no_loss():
    finding = Finding("definitions.json", 3, WARNING, "unbound", rule=UNBOUND_ROUTE, subject=UNBOUND_NAME)

    result = follow(*DEAD, UNBOUND, findings=[finding])

    assert [verdict.outcome for verdict in result.verdicts] == [Outcome.BROKEN]


def test_pass_beside_a_condition_says_that_a_message_has_vanished():
    risk = Finding("f", 3, WARNING, "unbound", rule=UNBOUND_ROUTE, subject=UNBOUND_NAME, depends_on="an application")
    bound = queue("bills", dead_letter_exchange="dlx", dead_letter_routing_key="paid")

    (verdict,) = follow(*DEAD, UNBOUND, bound, findings=[risk]).verdicts

    assert verdict.reason.endswith("from 1 kind of queue, and none from 1 kind whose route the plan reports")


def test_dead_letter_that_no_purge_removes_has_the_stack_rebuilt():
    holding = queue("orders", dead_letter_exchange="dlx", dead_letter_routing_key="paid", **AT_LEAST_ONCE)

    assert follow(*DEAD, holding, fate=DeadLetter(True)).stage.is_rebuild_requested
    assert not follow(*DEAD, holding).stage.is_rebuild_requested
