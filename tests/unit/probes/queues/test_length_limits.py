"""G18: which queues are filled, and the verdicts on full queues."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.checkers.audit.ignored_settings import IgnoredSetting, find_ignored_settings
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.overflow import EXCESS, list_bounded, plan_fills
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.definitions.full_queues import list_fill_coverage
from pytest_rmqha.probes.queues.queue_checks import QueueChecks, list_dropping_queues
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.node import Node
from pytest_rmqha.workload.history import History, Stream
from suites.general import test_healthy_stack
from tests.support.inputs.definitions import export, inventory, policy, queue
from tests.support.stages import make_stage, stub

DEAD_LETTERS = {"dead_letter_exchange": "", "dead_letter_routing_key": "z"}
AT_LEAST_ONCE = {**DEAD_LETTERS, "dead_letter_strategy": "at-least-once"}
FALLBACK = (
    "[warning] <0.9.0> Falling back to dead-letter-strategy at-most-once for queue 'q' in vhost 'shop' because "
    "configured dead-letter-strategy at-least-once is incompatible with effective overflow strategy drop-head."
)
NO_EXCHANGE = (
    "[warning] <0.9.0> Disabling dead-lettering for queue 'q' in vhost 'shop' despite configured "
    "dead-letter-routing-key 'z' because dead-letter-exchange is not configured."
)
OVERFLOW_LINE = '"x-overflow": "reject-publish-dlx"'


def prepare(*entries):
    """Return the checks of these definitions, and their first queue."""
    file = ConfigFile("definitions.json", Path("mine/d.json"), "", json.dumps(export(*entries), indent=1).encode(), 0)
    stack = SimpleNamespace(
        suspects=lambda _: (), configuration=SimpleNamespace(definitions=[file]), series=Series("4.3")
    )
    return QueueChecks(stack), make_plan(inventory(*entries)).targets[0]


def stream(confirmed, *, lost=0, nacked=0):
    sent, kept = Bitmap.first(confirmed + nacked), Bitmap.first(confirmed)
    return Stream("backlog.0", "q", confirmed + nacked, kept, sent - kept, delivered=kept - Bitmap.first(lost))


def quoted(verdict):
    return [location.text for location in verdict.locations]


@pytest.mark.parametrize(
    ("settings", "fills"),
    [
        ({"max_length": 20_000}, [(20_000, 64)]),
        ({"max_length": 20_001}, []),
        ({"max_length": 2999}, []),
        ({"max_length_bytes": 640_000}, [(10_000, 64)]),
        ({"max_length_bytes": 10 * 2**20}, [(10_240, 1024)]),
        ({"max_length_bytes": 2**30}, []),
        ({"max_length": 5000, "message_ttl": 1000}, []),
        ({}, []),
    ],
)
def test_fill_exceeds_a_limit_within_reach(settings, fills):
    planned = plan_fills(make_plan(inventory(queue("q", **settings))))

    assert [(fill.count - EXCESS, fill.size) for fill in planned] == fills


def test_shortest_queue_of_a_kind_is_filled():
    plan = make_plan(inventory(queue("a", max_length=10**6), queue("b", max_length=9000), queue("c", max_length=4000)))

    assert [fill.target.queue.name for fill in plan_fills(plan)] == ["c"]


@pytest.mark.parametrize("limit", [50, 5000])
def test_queue_that_drops_instead_of_rejecting_fails_naming_the_line(limit):
    checks, target = prepare(queue("q", max_length=limit, overflow="reject-publish-dlx"))

    verdict = checks.check_full_queues([(target, stream(limit + 100, lost=100))])

    assert (verdict.outcome, verdict.measured, quoted(verdict)[0]) == (Outcome.BROKEN, 100, OVERFLOW_LINE)


def test_policy_that_overrides_rejection_is_named_too():
    entries = queue("q", max_length=5000, overflow="reject-publish"), policy("p", "q", overflow="drop-head")
    checks, target = prepare(*entries)

    assert '"overflow": "drop-head"' in quoted(checks.check_full_queues([(target, stream(5500, lost=500))]))


@pytest.mark.parametrize(
    ("settings", "messages", "outcome"),
    [
        ({"overflow": "reject-publish"}, stream(5000, nacked=500), Outcome.HELD),
        ({"overflow": "reject-publish"}, stream(0, nacked=500), Outcome.UNDECIDED),
        (DEAD_LETTERS, stream(5500, lost=500), Outcome.BROKEN),
    ],
)
def test_full_queue_is_judged_by_its_definition(settings, messages, outcome):
    checks, target = prepare(queue("q", max_length=5000, **settings), queue("z"))

    assert checks.check_full_queues([(target, messages)]).outcome is outcome


def test_queue_that_is_defined_to_drop_messages_gets_no_verdict_on_loss():
    checks, target = prepare(queue("q", max_length=5000))

    assert checks.check_full_queues([(target, stream(5500, lost=500))]) is None


@pytest.mark.parametrize(("settings", "load"), [({}, None), ({"overflow": "reject-publish"}, Load(rate=2001))])
def test_headroom_gets_no_verdict_without_a_load_or_a_dropping_queue(settings, load):
    checks, target = prepare(queue("q", max_length=40_000, **settings))

    assert checks.check_headroom([target], load, 20) is None


@pytest.mark.parametrize(("settings", "lines"), [({}, [OVERFLOW_LINE]), (DEAD_LETTERS, [])])
def test_warning_fails_a_limit_out_of_reach_unless_dead_letters_are_kept(settings, lines):
    checks, target = prepare(queue("q", max_length=10**6, overflow="reject-publish-dlx", **settings), queue("z"))

    verdict = checks.check_overflow_settings([target], [IgnoredSetting("shop", "q", "Invalid overflow strategy")])

    assert (verdict.outcome is Outcome.BROKEN, quoted(verdict)) == (bool(lines), lines)


@pytest.mark.parametrize(
    ("settings", "load", "lines"),
    [
        ({"max_length": 40_000}, Load(rate=2001), ['"x-max-length": 40000']),
        ({"max_length": 40_000}, Load(rate=2000), []),
        ({"max_length_bytes": 10**7}, Load(message_size=4096), ['"x-max-length-bytes": 10000000']),
    ],
)
def test_limit_must_outlast_a_failover_under_the_stated_load(settings, load, lines):
    checks, target = prepare(queue("q", **settings))

    verdict = checks.check_headroom([target], load, 20)

    assert (verdict.outcome is Outcome.BROKEN, quoted(verdict)) == (bool(lines), lines)


@pytest.mark.parametrize(("limit", "lasts"), [(4500, "30 s"), (90_000, "10 min"), (2_000_000, "3.7 h")])
def test_note_says_how_long_the_limit_lasts(limit, lasts):
    _, target = prepare(queue("q", max_length=limit))

    (note,) = list_dropping_queues([target], Load())

    assert (note.kind, note.names) == ("condition", ("queue q in vhost shop",))
    assert f"after {lasts} without consumers" in note.text


def make_load(checks, target, *, statistics=None, ready=0):
    """Return a load on a queue that has ``ready`` messages, although its ``statistics`` may say otherwise."""
    stage = make_stage(version="4.3")
    stage.stack.configuration = checks.stack.configuration
    api = stage.cluster.any_answering().api
    stub(api, "queue", return_value=statistics)
    stub(api, "counts", return_value=(ready, 0))

    load = QueueLoad(stage, [target])
    stub(load.workload, "status", return_value={"streams": {"backlog.0": {"alive": False}}})
    return load


def test_check_of_the_lease_names_the_queue_and_its_line():
    load = make_load(*prepare(queue("q", max_length=5000, overflow="reject-publish-dlx")))
    load.overfill(load.targets[0], "backlog", 5500, 64)

    verdict = load.workload.check_loss(History((stream(5500, lost=500),)))

    assert "500 in queue q in vhost shop" in verdict.reason
    assert quoted(verdict) == [OVERFLOW_LINE]


@pytest.mark.parametrize(("error", "holds"), [("RESOURCE_LOCKED - cannot obtain access", False), ("timed out", True)])
def test_empty_queue_with_a_single_active_consumer_counts_as_drained(error, holds):
    load = make_load(*prepare(queue("q")), statistics={"messages": 0})
    load.stage.cluster.any_answering().api.counts.side_effect = ToolFailed(error)

    assert load.workload.holds(["q"]) == holds


@pytest.mark.parametrize("ready", [0, 7])
def test_late_statistics_do_not_hide_that_a_filled_queue_is_drained(ready):
    load = make_load(*prepare(queue("q", max_length=5000)), statistics={"messages": 5000}, ready=ready)
    load.overfill(load.targets[0], "backlog", 5500, 64)

    assert load.workload.holds(["q"]) == bool(ready)


@pytest.mark.parametrize(("kind", "outcome"), [("quorum", Outcome.BROKEN), ("classic", Outcome.HELD)])
def test_unsupported_overflow_in_a_policy_fails_without_a_warning_in_the_log(kind, outcome):
    checks, target = prepare(queue("q", kind, max_length=10**6), policy("p", "q", overflow="reject-publish-dlx"))

    assert checks.check_overflow_settings([target], []).outcome is outcome


@pytest.mark.parametrize(("ready", "holds"), [(1319, False), (1300, True)])
def test_stale_count_of_ready_messages_does_not_hide_a_loss(ready, holds):
    load = make_load(*prepare(queue("q")), statistics={"messages": 1319, "messages_ready": ready})

    assert load.workload.holds(["q"]) is holds


@pytest.mark.parametrize(("in_channels", "in_queue", "holds"), [(0, 0, False), (2, 0, True), (0, 2, True)])
def test_stale_count_of_unacknowledged_messages_does_not_hide_a_loss(monkeypatch, in_channels, in_queue, holds):
    load = make_load(*prepare(queue("q", "quorum")), statistics={"messages": 2, "messages_unacknowledged": 2})
    monkeypatch.setattr(Node, "evaluate", lambda _node, query: str(in_queue if "rabbit_fifo" in query else in_channels))

    assert load.workload.holds(["q"]) is holds


def test_overflow_setting_of_a_shovel_source_is_checked():
    entries = queue("q", max_length=5000), policy("p", "q", overflow="reject-publish-dlx")
    checks, source = prepare(*entries)
    plan = make_plan(replace(inventory(*entries), consumed={source.queue}))

    verdict = checks.check_overflow_settings(list_bounded(plan, ()), [])

    assert plan_fills(plan) == []
    assert verdict.outcome is Outcome.BROKEN


def test_low_limit_of_a_shovel_source_is_listed_as_not_tested():
    _, target = prepare(queue("q", max_length=50))

    assert list(list_fill_coverage([target], [], consumed=())) == []
    assert [note.kind for note in list_fill_coverage([target], [], consumed={target.queue})] == ["not_tested"]


@pytest.mark.parametrize(
    ("entries", "log", "lines"),
    [
        ([queue("q", **AT_LEAST_ONCE)], FALLBACK, ['"x-dead-letter-strategy": "at-least-once"']),
        ([queue("q", **AT_LEAST_ONCE)], "", ['"x-dead-letter-strategy": "at-least-once"']),
        ([queue("q", **AT_LEAST_ONCE), policy("p", "q", overflow="reject-publish")], FALLBACK, []),
        (
            [queue("q", overflow="reject-publish", **AT_LEAST_ONCE), policy("p", "q", overflow="drop-head")],
            FALLBACK,
            ['"x-dead-letter-strategy": "at-least-once"'],
        ),
        ([queue("q", dead_letter_routing_key="z")], NO_EXCHANGE, ['"x-dead-letter-routing-key": "z"']),
    ],
)
def test_weakened_dead_lettering_fails_without_a_length_limit(entries, log, lines):
    checks, target = prepare(*entries, queue("z"))

    verdict = checks.check_overflow_settings([], find_ignored_settings(log), [target.queue])

    assert (verdict.outcome is Outcome.BROKEN, quoted(verdict)) == (bool(lines), lines)


def run_promise(monkeypatch, *entries, log="[info] started"):
    """Run G18 on brokers with this log, where each planned fill is rejected at the limit."""
    checks, _ = prepare(*entries)
    plan = make_plan(inventory(*entries))
    full = SimpleNamespace(
        judged=plan.inventory.queues,
        bounded=list_bounded(plan, ()),
        filled=[(fill, stream(fill.count - EXCESS, nacked=EXCESS)) for fill in plan_fills(plan)],
        consumed=(),
        stated_load=None,
    )
    monkeypatch.setattr(test_healthy_stack, "fill_bounded_queues", lambda *_: full)
    monkeypatch.setattr(test_healthy_stack, "deselect", lambda _item, reason, _notes: pytest.skip(reason))
    stage = Mock(**{"cluster.nodes": [Mock(**{"read_whole_log.return_value": log})]})
    test_healthy_stack.test_full_queue_behaves_as_defined(Mock(), stage, checks, Mock())


@pytest.mark.parametrize("settings", [{}, {"max_length": 500_000, "overflow": "reject-publish"}])
def test_promise_does_not_apply_if_nothing_was_filled(monkeypatch, settings):
    with recording() as verdicts, pytest.raises(pytest.skip.Exception, match="requires a queue"):
        run_promise(monkeypatch, queue("q", **settings))

    assert verdicts == []


def test_promise_passes_for_a_filled_queue(monkeypatch):
    with recording() as verdicts:
        run_promise(monkeypatch, queue("q", max_length=5000, overflow="reject-publish"))

    assert [verdict.checker for verdict in verdicts] == ["nothing_confirmed_is_lost", "overflow_settings_apply"]


def test_promise_fails_for_a_warning_even_if_nothing_was_filled(monkeypatch):
    with pytest.raises(InvariantNotUpheld, match="at-most-once dead-lettering for queue q in vhost shop"):
        run_promise(monkeypatch, queue("q", **AT_LEAST_ONCE), queue("z"), log=FALLBACK)
