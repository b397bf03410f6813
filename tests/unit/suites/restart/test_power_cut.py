"""Which losses in a power cut an agreed recovery point accepts.

Ten messages a second were published for 10 s before it.
"""

import contextlib
import importlib
from dataclasses import replace
from datetime import date
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.checkers.delivery import LOSS, RECOVERY_POINT
from pytest_rmqha.checkers.verdict import HOOKS, Outcome, install_hook, judge, recording
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.config.agreement.terms import AgreementTerms, apply_deviations
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.execution.safety import check_safety
from pytest_rmqha.model.expectations.problems import Problem
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.queues.queue import RecoveryPoint
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History, Stream
from tests.mutation.scenarios import SUITES
from tests.support.definitions import inventory, queue

TARGETS = {one.queue.name: one for one in make_plan(inventory(queue("log", "stream"), queue("orders"))).targets}
LAST_3_S = range(70, 100)


@pytest.fixture(autouse=True)
def suites(monkeypatch):
    monkeypatch.syspath_prepend(str(SUITES))


def module(name="power_cut"):
    return importlib.import_module(f"experiments.restart.{name}")


def observe(**lost):
    sent = Bitmap.first(120)
    streams = (Stream(name, name, 120, sent, delivered=sent - Bitmap.of(*lost.get(name, ()))) for name in TARGETS)
    return module().PowerCut(
        history=History(tuple(streams)),
        targets=TARGETS,
        progress=[module().PublishedSoFar(10.0 - second, dict.fromkeys(TARGETS, 10 * second)) for second in range(10)],
        published_at_cut=dict.fromkeys(TARGETS, 100),
        healthy_after=1,
        is_served=True,
    )


def decide(observation, *points):
    """Return the scenario's verdicts, and the outcomes of the lease's own checks."""
    stack = Mock(timeline=Timeline(), configuration=Mock(definitions=()), suspects=lambda _: [])
    stack.cluster.vhost = "rmqha.test"
    stage = Stage("test", stack, stack.cluster, Mock(), 0.0, recovery_points=points)
    batch = SimpleNamespace(history=observation.history, vhosts=dict.fromkeys(TARGETS, "shop"), swept={*TARGETS})
    stage.workloads.append(SimpleNamespace(batches=[batch], check_loss=None))
    agreement = AgreementTerms(recovery_points=points)
    with (
        install_hook(HOOKS.accept, lambda verdict: apply_deviations(agreement, ["G20"], verdict, date.min)),
        recording() as verdicts,
        contextlib.suppress(InvariantNotUpheld, NoVerdict),
    ):
        judge(*module("power_cut_loss").check_loss(stage, observation))
    return verdicts, [one.outcome for one in check_safety(stage) if one.checker == LOSS]


def point(seconds, pattern="^log$", vhost=""):
    return RecoveryPoint(pattern, "replayed", vhost, seconds)


def list_outcomes(verdicts):
    return [(one.word, one.checker) for one in verdicts]


def test_no_loss_passes_without_a_condition():
    verdicts, lease = decide(observe(), point(3))

    assert (list_outcomes(verdicts), lease) == ([("HELD", LOSS)], [])


def test_loss_within_the_recovery_point_is_accepted_for_that_queue_only():
    verdicts, lease = decide(observe(log=LAST_3_S), point(3))

    assert (list_outcomes(verdicts), lease) == ([("ACCEPTED", RECOVERY_POINT), ("HELD", LOSS)], [])
    assert "lost 30 of 120 messages, published up to 3.0 s before the cut; accepted up to 3 s" in verdicts[0].reason
    assert (verdicts[0].measured, verdicts[1].total) == (3, 120)


@pytest.mark.parametrize(
    ("lost", "points", "message"),
    [
        (LAST_3_S, [], "published up to 3.0 s before the cut"),
        (LAST_3_S, [point(2.9)], "(agreed: 2.9 s)"),
        (range(69, 100), [point(3)], "published up to 4.0 s before the cut"),
        (LAST_3_S, [point(60), point(1, "lo")], "(agreed: 1 s)"),
        (LAST_3_S, [point(60, vhost="other"), point(60, "^orders$")], "lost 30 of 120"),
        (range(100), [point(999)], "back to the first"),
        (range(70, 101), [point(999)], "published after the cut"),
    ],
)
def test_any_other_loss_fails_the_scenario_and_the_lease(lost, points, message):
    verdicts, lease = decide(observe(log=lost), *points)

    assert (list_outcomes(verdicts), lease) == ([("BROKEN", LOSS)], [Outcome.BROKEN])
    assert message in verdicts[0].reason and verdicts[0].fix == module("power_cut_loss").REMEDY


def test_accepted_loss_does_not_excuse_another_queue():
    verdicts, lease = decide(observe(log=LAST_3_S, orders=[99]), point(3))

    assert (list_outcomes(verdicts), lease) == ([("ACCEPTED", RECOVERY_POINT), ("BROKEN", LOSS)], [Outcome.BROKEN])
    assert verdicts[1].measured == 1 and "A quorum queue syncs" in verdicts[1].fix


def test_queue_that_was_not_read_to_its_end_is_undecided():
    observation = observe(log=LAST_3_S)

    verdicts, _ = decide(replace(observation, history=observation.history.with_more_in(["log"])), point(3))

    assert list_outcomes(verdicts) == [("UNDECIDED", LOSS)]


@pytest.mark.parametrize(
    ("agreed", "expected"), [(None, [2]), (10, [2, 10]), (35, [2, "sync", 35]), (600, [2, "sync", 35])]
)
def test_only_a_recovery_point_beyond_the_default_writeback_syncs_the_load(monkeypatch, agreed, expected):
    steps, node = [], Mock()
    stage = Mock(recovery_points=[point(agreed)] if agreed else [], cluster=Mock(nodes=[node]), timeline=Timeline())
    node.get_disks().sync = lambda: steps.append("sync")
    monkeypatch.setattr(module("recovery_points"), "watch_for", lambda duration, _: steps.append(duration))

    module("recovery_points").await_exposure(stage, list(TARGETS.values()))

    assert steps == expected


def test_queue_with_a_recovery_point_does_not_stand_for_one_without():
    (kind,) = make_plan(inventory(queue("log", "stream"), queue("ledger", "stream"), queue("trail", "stream"))).kinds

    parts = module("recovery_points").split_by_recovery_point(Mock(recovery_points=[point(60)]), kind)

    assert sorted(sorted(one.queue.name for one in part) for part in parts) == [["ledger", "trail"], ["log"]]


def test_unhealthy_queue_is_not_read_back_whatever_the_wording():
    log, orders = TARGETS["log"].queue, TARGETS["orders"].queue
    load = Mock(readable=[log, orders], collect=lambda: (None, None))
    problem = Problem(f"unlike {orders} it is down", queue=(log.vhost, log.name))

    module()._read_back(load, [problem.as_reported_by("rmq1")])

    assert load.readable == [orders]
