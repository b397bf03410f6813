"""Which losses in a power cut an agreed recovery point accepts.

Ten messages a second were published for 10 s before it.
"""

import contextlib
from dataclasses import replace
from datetime import date

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms, apply_deviations
from pytest_rmqha.base import clock
from pytest_rmqha.checkers.messages.delivery import LOSS
from pytest_rmqha.checkers.verdict import judge, recording
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.execution.safety import check_safety
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.verdict import RECOVERY_POINT, Outcome
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.model.queues.queue import RecoveryPoint
from pytest_rmqha.probes.power_cuts.counter_samples import PublishedSoFar
from pytest_rmqha.probes.power_cuts.loss import check_loss
from pytest_rmqha.probes.power_cuts.power_cut import PowerCut, PowerCutWatch
from pytest_rmqha.probes.power_cuts.recovery_points import await_exposure, split_by_recovery_point
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from tests.support.doubles.fakes import FakeClock, World
from tests.support.inputs.definitions import inventory, queue
from tests.support.stages import make_stage

PLAN = make_plan(inventory(queue("log", "stream"), queue("orders")))
TARGETS = {target.queue.name: target for target in PLAN.targets}
MESSAGE_COUNT = 120  # in each queue, of which 100 were published before the cut
LAST_3_S = range(70, 100)


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch):
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


class FakeDisks:
    """The brokers' disks, which record when they were synced."""

    def __init__(self):
        self.obstacle = ""
        self.synced_at = []

    def sync(self):
        self.synced_at.append(clock.now())


def make_point(seconds, pattern="^log$", vhost=""):
    return RecoveryPoint(pattern, "replayed", vhost, seconds)


def make_stage_with_disks(*points, world=None):
    """Return a stage whose brokers have fake disks, and whose agreement has these recovery points."""
    world = world or World()
    disks = FakeDisks()
    nodes = [replace(node, disks=disks) for node in world.nodes]
    return make_stage(world, nodes=nodes, vhost="rmqha.test", started=clock.now(), recovery_points=points)


def run_workload(stage, lost_by_queue):
    """Publish to each queue, and return the history. The brokers confirm every message, and lose the given ones."""
    workload = stage.workload(holds=lambda _queues: False)
    for name, target in TARGETS.items():
        workload.publish(name, stream=name, vhost=target.queue.vhost)
        ledger = stage.wire.ledger.streams[name]
        for _ in range(MESSAGE_COUNT):
            number = ledger.attempt()
            ledger.confirm(number)
            if number not in lost_by_queue.get(name, ()):
                ledger.deliver(number, redelivered=False)
    return workload.collect()


def observe(stage, **lost_by_queue):
    """Return the observation of a power cut that lost the messages with these numbers."""
    progress = [PublishedSoFar(10.0 - second, dict.fromkeys(TARGETS, 10 * second)) for second in range(10)]
    return PowerCut(
        history=run_workload(stage, lost_by_queue),
        targets=TARGETS,
        progress=progress,
        published_at_cut=dict.fromkeys(TARGETS, 100),
        healthy_after=1,
        is_served=True,
    )


def judge_loss(stage, observation):
    """Return the scenario's verdicts, after the agreement has seen them."""
    agreement = AgreementTerms(recovery_points=stage.recovery_points)
    with (
        recording(accept=lambda verdict: apply_deviations(agreement, ["G20"], verdict, date.min)) as verdicts,
        contextlib.suppress(InvariantNotUpheld, NoVerdict),
    ):
        judge(*check_loss(stage, observation))
    return verdicts


def list_outcomes(verdicts):
    return [(verdict.word, verdict.checker) for verdict in verdicts]


def list_lease_outcomes(stage):
    """Return the outcomes of the lease's own checks for loss that did not pass."""
    return [verdict.outcome for verdict in check_safety(stage) if verdict.checker == LOSS]


def test_no_loss_passes_without_a_condition():
    stage = make_stage_with_disks(make_point(3))

    verdicts = judge_loss(stage, observe(stage))

    assert list_outcomes(verdicts) == [("HELD", LOSS)]
    assert list_lease_outcomes(stage) == []


def test_loss_within_the_recovery_point_is_accepted_for_that_queue_only():
    stage = make_stage_with_disks(make_point(3))

    verdicts = judge_loss(stage, observe(stage, log=LAST_3_S))

    assert list_outcomes(verdicts) == [("ACCEPTED", RECOVERY_POINT), ("HELD", LOSS)]
    assert list_lease_outcomes(stage) == []
    assert "lost 30 of 120 messages, published up to 3.0 s before the cut; accepted up to 3 s" in verdicts[0].reason
    assert (verdicts[0].measured, verdicts[1].total) == (3, 120)


@pytest.mark.parametrize(
    ("lost", "points", "message"),
    [
        (LAST_3_S, [], "published up to 3.0 s before the cut"),
        (LAST_3_S, [make_point(2.9)], "(agreed: 2.9 s)"),
        (range(69, 100), [make_point(3)], "published up to 4.0 s before the cut"),
        (LAST_3_S, [make_point(60), make_point(1, "lo")], "(agreed: 1 s)"),
        (LAST_3_S, [make_point(60, vhost="other"), make_point(60, "^orders$")], "lost 30 of 120"),
        (range(100), [make_point(999)], "back to the first"),
        (range(70, 101), [make_point(999)], "published after the cut"),
    ],
)
def test_any_other_loss_fails_the_scenario_and_the_lease(lost, points, message):
    stage = make_stage_with_disks(*points)

    verdicts = judge_loss(stage, observe(stage, log=lost))

    assert list_outcomes(verdicts) == [("BROKEN", LOSS)]
    assert list_lease_outcomes(stage) == [Outcome.BROKEN]
    assert message in verdicts[0].reason
    assert "recovery_points" in verdicts[0].fix


def test_loss_in_a_stream_has_the_remedy_of_the_plan_which_accepts_it(tmp_path):
    stage = make_stage_with_disks()
    (failure,) = judge_loss(stage, observe(stage, log=range(100)))
    remedy, _, entry = failure.fix.partition(" To accept it, add: ")
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text(entry)

    stage = make_stage_with_disks(*read_agreement(agreement, ()).recovery_points)
    verdicts = judge_loss(stage, observe(stage, log=range(10, 100)))

    assert remedy == RULES_BY_ID["definitions.unsynced-stream"].fix
    assert list_outcomes(verdicts) == [("ACCEPTED", RECOVERY_POINT), ("HELD", LOSS)]


@pytest.mark.parametrize(("lost", "points"), [(range(70, 101), []), (range(100), [make_point(60)])])
def test_no_entry_is_offered_for_a_loss_that_it_would_not_accept(lost, points):
    stage = make_stage_with_disks(*points)

    (failure,) = judge_loss(stage, observe(stage, log=lost))

    assert "To accept it" not in failure.fix


def test_accepted_loss_does_not_excuse_another_queue():
    stage = make_stage_with_disks(make_point(3))

    verdicts = judge_loss(stage, observe(stage, log=LAST_3_S, orders=[99]))

    assert list_outcomes(verdicts) == [("ACCEPTED", RECOVERY_POINT), ("BROKEN", LOSS)]
    assert list_lease_outcomes(stage) == [Outcome.BROKEN]
    assert verdicts[1].measured == 1 and "A quorum queue syncs" in verdicts[1].fix


def test_queue_that_was_not_read_to_its_end_is_undecided():
    stage = make_stage_with_disks(make_point(3))
    observation = observe(stage, log=LAST_3_S)
    observation = replace(observation, history=observation.history.with_more_in(["log"]))

    verdicts = judge_loss(stage, observation)

    assert list_outcomes(verdicts) == [("UNDECIDED", LOSS)]
    assert "queue log in vhost shop could not be read to the end" in verdicts[0].reason


@pytest.mark.parametrize(
    ("agreed", "load_time", "sync_times"), [(None, 2, []), (10, 12, []), (35, 37, [2]), (600, 37, [2])]
)
def test_only_a_recovery_point_beyond_the_default_writeback_syncs_the_load(agreed, load_time, sync_times):
    stage = make_stage_with_disks(make_point(agreed)) if agreed else make_stage_with_disks()
    disks = stage.cluster.nodes[0].get_disks()

    await_exposure(stage, PLAN.targets)

    assert clock.now() - stage.started == pytest.approx(load_time, abs=0.5)
    assert [moment - stage.started for moment in disks.synced_at] == pytest.approx(sync_times, abs=0.3)


def test_queue_with_a_recovery_point_does_not_represent_one_without():
    (kind,) = make_plan(inventory(queue("log", "stream"), queue("ledger", "stream"), queue("trail", "stream"))).kinds

    groups = split_by_recovery_point(make_stage_with_disks(make_point(60)), kind)

    names = [sorted(target.queue.name for target in group) for group in groups]
    assert sorted(names) == [["ledger", "trail"], ["log"]]


def make_broker_kill(node):
    return Fault(
        f"kill {node}",
        inject=node.kill,
        heal=node.start,
        in_effect=lambda: node.service_control.state(node.service) == "exited",
        is_gone=lambda: node.service_control.state(node.service) == "running",
        targets=(node.service,),
    )


@pytest.mark.parametrize("answers", [False, True])
def test_unhealthy_queue_is_read_back_if_its_leader_answers(fake_clock, answers):
    fake_clock.stride = 5
    # The description of the problem then names both queues, so it must not decide which one is unhealthy.
    unhealthy = f"unlike {TARGETS['orders'].queue}"
    world = World()
    world.has_queue("orders", vhost="shop", node=world.names[0], state="running")
    world.has_queue(unhealthy, vhost="shop", node=world.names[0], state="running", slave_nodes=[world.names[1]])

    def count(_vhost, name):
        if name == unhealthy and not answers:
            raise ToolFailed("the queue does not answer")
        return 0, 0

    for api in world.apis:
        api.counts = count
    stage = make_stage_with_disks(world=world)
    targets = make_plan(inventory(queue("orders", "classic"), queue(unhealthy, "classic"))).targets
    kill = make_broker_kill(world.nodes[1])
    watch = PowerCutWatch(stage, kill, targets)

    with watch.publishing(), stage.chaos.inject(kill):
        watch.observe_outage()

    observation = watch.result
    read = [request["queue"] for request in stage.wire.arguments("consume")]
    assert {problem.queue for problem in observation.problems} == {("shop", unhealthy)}
    assert read == (["orders", unhealthy] if answers else ["orders"])
    assert observation.lacks_only_replicas is answers
