"""Which brokers the partition scenarios cut off, and which they ask, in clusters of three and five."""

import contextlib
import math
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.brokers import isolation, pauses
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload
from suites.partitions import cuts, isolated_backend
from suites.partitions import test_isolated_broker as chapter
from tests.support.doubles.fakes import Answer, FakeClock, World
from tests.support.stages import make_stage, stub


@pytest.fixture(params=[3, 5])
def world(request):
    return World(size=request.param)


@pytest.fixture(autouse=True)
def _without_user_backlog(monkeypatch):
    """Leave out the clients of the user's backlog, which have tests of their own."""
    monkeypatch.setattr(cuts, "add_user_backlog", MagicMock())


@pytest.fixture(autouse=True)
def _pausing(monkeypatch):
    let_broker_pause_after(monkeypatch, 3.0)


def let_broker_pause_after(monkeypatch, duration):
    for module in (isolation, cuts):
        monkeypatch.setattr(module, "await_pause", lambda *_: duration)


@pytest.fixture
def workload():
    workload = MagicMock(spec=Workload, history=History(streams=()), queues=(), additions=[])

    @contextlib.contextmanager
    def running():
        with contextlib.ExitStack() as additions:
            for begin in workload.additions:
                additions.enter_context(begin())
            yield

    workload.running.side_effect = running
    workload.count_messages.return_value = (0, 0)
    return workload


@pytest.fixture
def injected():
    """Provide the titles of the faults, which the stage lists instead of injecting them."""
    return []


@pytest.fixture
def stage(world, workload, injected, monkeypatch):
    """Provide a stage on which every broker has clients, and whose fault was injected and healed long ago."""

    @contextlib.contextmanager
    def inject(fault):
        injected.append(fault.title)
        stage.chaos._confirmed.append(fault)
        yield

    FakeClock().install(monkeypatch)
    world.timeline.add(EventKind.FAULT_INJECTED, "cut", at=0.0)
    world.timeline.add(EventKind.FAULT_HEALED, "cut", at=0.0)
    let_brokers_print(world, "60")

    stage = make_stage(world, balancers=())
    stub(stage, "workload", return_value=workload)
    stub(stage, "workload_led_by", return_value=workload)
    stub(stage, "verify_service")
    stub(stage, "verify_safety")
    stub(stage, "add_backlog")
    stub(stage, "quorum")
    stub(stage, "mirrored")
    stub(stage, "place_publishers", return_value=("placed.1",))
    stub(stage, "find_serving_brokers", return_value=world.nodes)
    stub(stage.chaos, "inject", side_effect=inject)
    return stage


def let_brokers_print(world, output):
    world.containers.says = lambda _service, _command: Answer(out=output)


def test_whole_majority_must_answer_in_a_clean_isolation(world, stage, workload, injected):
    scenario = chapter.test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere

    scenario(stage)
    workload.additions.clear()

    assert injected == [f"rmq{len(world.nodes)} cleanly cut off from its peers"]
    world.apis[-2].mute = True
    with pytest.raises(InvariantNotUpheld, match="not every broker in the majority"):
        scenario(stage)


def test_whole_majority_must_answer_in_a_silent_isolation(world, stage, injected):
    assert cuts.isolate_broker_silently(stage).pause.others_answered
    assert injected == ["rmq2 silently cut off from its peers"]
    world.apis[-1].mute = True
    assert not cuts.isolate_broker_silently(stage).pause.others_answered


def test_clean_isolation_cuts_off_the_only_broker_with_clients(world, stage, injected):
    stage.find_serving_brokers.return_value = (world.nodes[0],)
    world.apis[0].mute = True

    chapter.test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere(stage)

    assert injected == ["rmq1 cleanly cut off from its peers"]


def test_silent_isolation_cuts_off_the_only_broker_with_clients(world, stage, injected):
    stage.find_serving_brokers.return_value = (world.nodes[0],)
    world.apis[0].mute = True

    assert cuts.isolate_broker_silently(stage).pause.others_answered
    assert injected == ["rmq1 silently cut off from its peers"]
    assert stage.workload_led_by.call_args.args == (world.nodes[1],)


@pytest.fixture(params=["clean", "silent"])
def isolate(request):
    """Provide a function that runs one of the two isolations of P2 on a stage. The broker pauses."""
    if request.param == "silent":
        return cuts.isolate_broker_silently
    return chapter.test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere


def test_isolation_is_undecided_without_a_client_on_the_broker(isolate, stage, injected):
    stage.place_publishers.return_value = ()

    with pytest.raises(NoVerdict, match="none would have had to move"):
        isolate(stage)
    assert injected == []


def test_isolation_fails_if_only_the_clients_of_other_brokers_are_served(isolate, stage, workload):
    def await_progress(*, streams=(), **_options):
        if "elsewhere.1" in streams:
            raise InvariantNotUpheld("clients are not served")

    stage.place_publishers.return_value = ("elsewhere.1",)
    workload.await_progress = await_progress

    with pytest.raises(InvariantNotUpheld, match="clients are not served"):
        isolate(stage)


def test_broker_that_does_not_pause_leaves_messages_on_each_side(isolate, world, stage, workload, monkeypatch):
    let_broker_pause_after(monkeypatch, math.inf)
    monkeypatch.setattr(chapter, "judge", lambda *_: None)
    let_brokers_print(world, "ignore")
    monkeypatch.setattr(Cluster, "tick_time", lambda _cluster: 60)
    stage.find_serving_brokers.return_value = (world.nodes[2],)
    workload.await_progress.side_effect = InvariantNotUpheld("clients are not served")

    isolate(stage)

    publishes = workload.publish_some.call_args_list
    assert [call.kwargs["host"] for call in publishes] == [world.nodes[2].address, world.nodes[0].address]
    assert publishes[0].args[0] == publishes[1].args[0]


def test_partial_partition_affects_the_only_broker_with_clients(world, stage, injected, monkeypatch):
    let_brokers_print(world, "pause_minority")
    stage.find_serving_brokers.return_value = (world.nodes[0],)
    monkeypatch.setattr(pauses, "await_pair_paused", lambda _cluster: frozenset({"rmq1", "rmq3"}))

    chapter.test_cluster_recovers_from_partial_partition(stage)

    assert injected == ["link rmq3–rmq1 cleanly cut"]
    homes = {call.args[0]: call.kwargs["home"] for call in stage.quorum.call_args_list}
    assert homes == {"quorum.load": world.nodes[1], "quorum.backlog": world.nodes[0]}


def test_partial_partition_must_pause_exactly_its_two_brokers(world, stage, injected, monkeypatch):
    let_brokers_print(world, "pause_minority")
    paused = {"rmq2", "rmq3"}
    monkeypatch.setattr(pauses, "await_pair_paused", lambda _cluster: frozenset(paused))

    chapter.test_cluster_recovers_from_partial_partition(stage)

    assert injected == ["link rmq2–rmq3 cleanly cut"]
    paused.add("rmq1")
    with pytest.raises(InvariantNotUpheld, match="between rmq2 and rmq3 was cut"):
        chapter.test_cluster_recovers_from_partial_partition(stage)


@pytest.mark.parametrize(("role", "silently", "victim"), [("leader", True, "rmq2"), ("follower", False, "rmq3")])
def test_backend_is_chosen_by_its_role_in_the_metadata_store(
    world, stage, injected, monkeypatch, role, silently, victim
):
    monkeypatch.setattr(isolated_backend, "find_unconfirmed", lambda *_: ())
    let_brokers_print(world, "{rabbitmq_metadata,rabbit@host2}")
    stage.stack.series = Series("4.3")

    assert isolated_backend.isolate_backend(stage, role, silently=silently).victim == victim
    assert injected == [f"{victim} {'silently' if silently else 'cleanly'} cut off from its peers"]


@pytest.mark.parametrize(
    ("silently", "leads_queue", "expected_steps"),
    [(True, ["rmq2"], ["cut", "channel on rmq1", "confirmed"]), (False, [], ["channel on rmq2", "cut", "confirmed"])],
)
def test_ordinary_publisher_meets_a_silent_leader_or_stays_on_an_isolated_follower(
    world, stage, monkeypatch, silently, leads_queue, expected_steps
):
    monkeypatch.setattr(isolated_backend, "find_unconfirmed", lambda *_: ())
    let_brokers_print(world, "{rabbitmq_metadata,rabbit@host2}")
    stage.stack.series = Series("4.3")
    steps = []
    cut = Fault("a cut", inject=lambda: steps.append("cut"), heal=list, in_effect=bool, is_gone=bool)
    monkeypatch.setattr(isolated_backend, "isolated", lambda *_, **__: cut)
    stub(stage, "connect_ordinary_publisher", side_effect=lambda node: steps.append(f"channel on {node}"))
    stub(stage, "aim_ordinary_clients")

    @contextlib.contextmanager
    def inject(fault):
        fault.inject()
        steps.append("confirmed")
        yield

    stage.chaos.inject.side_effect = inject

    isolated_backend.isolate_backend(stage, "leader", silently=silently)

    assert steps == expected_steps
    assert [str(call.args[0]) for call in stage.aim_ordinary_clients.call_args_list] == leads_queue


@pytest.mark.parametrize(("drained_after", "state"), [(None, "was never marked DOWN"), (6.4, "went DOWN after 6.4 s")])
def test_new_clients_that_wait_are_counted_beside_the_brokers_state(drained_after, state):
    observed = SimpleNamespace(victim="rmq3", led_the_metadata=True, drained_after=drained_after, waiting=("new.0",))

    assert (
        chapter.describe_new_clients(observed)
        == f"1 of 12 new clients were not served while rmq3, which led the metadata store, was isolated; it {state}"
    )
