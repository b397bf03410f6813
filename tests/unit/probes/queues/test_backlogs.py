"""The backlogs that the faults put at risk, in the test's queues and in the user's."""

import contextlib
import math
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.backlog import divide_within
from pytest_rmqha.model.findings.notes import NOT_TESTED
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.probes.queues import user_backlog
from pytest_rmqha.scenarios import backlog as backlog_module
from pytest_rmqha.scenarios.user_queues import declared_queues
from tests.support.inputs.definitions import inventory, queue
from tests.support.stages import make_stage

VICTIM = Mock(address="198.18.0.1")
KEEPER = Mock(address="198.18.0.2")


@pytest.mark.parametrize(
    ("total", "limits", "shares"),
    [
        (10, [math.inf, math.inf, math.inf], [3, 3, 4]),
        (100, [math.inf, 10, math.inf], [45, 10, 45]),
        (100, [20.5, 30], [20, 30]),
        (100, [], []),
    ],
)
def test_backlog_is_divided_evenly_within_the_limits(total, limits, shares):
    assert divide_within(total, limits) == shares


def make_workload(*, held):
    workload = MagicMock()
    workload.status.return_value = {
        "streams": {"victim.q": {"confirmed": 1}, "keeper.q": {"confirmed": 1}},
        "roles": {"held.victim.q": {"held": held}, "held.keeper.q": {"held": 100}},
    }
    return workload


def test_both_sides_have_clients_and_none_opens_a_channel_on_the_victim_again():
    workload = make_workload(held=100)

    with backlog_module.LeaderBacklog(workload, ["q"], VICTIM, KEEPER).at_risk():
        consumers = [(call.kwargs["host"], call.kwargs["hold"]) for call in workload.consume.call_args_list]

    publishers = [(call.kwargs["host"], call.kwargs["reconnect"]) for call in workload.publish.call_args_list]
    assert consumers == [(VICTIM.address, True), (KEEPER.address, True)]
    assert publishers == [(VICTIM.address, False), (KEEPER.address, True)]
    assert workload.consume.call_args.kwargs["role"] == "reader.q"
    workload.require_messages_at_risk.assert_called_once()


def test_backlog_gets_a_reader_even_if_the_block_fails():
    workload = make_workload(held=100)

    with pytest.raises(NoVerdict), backlog_module.LeaderBacklog(workload, ["q"], VICTIM, KEEPER).at_risk():
        raise NoVerdict("a wait has failed")

    assert [call.kwargs["role"] for call in workload.consume.call_args_list].count("reader.q") == 1


def test_fault_is_withheld_unless_the_victims_consumer_holds_its_messages(monkeypatch):
    monkeypatch.setattr(backlog_module, "READY_WITHIN", seconds(0))
    backlog = backlog_module.LeaderBacklog(make_workload(held=0), ["q"], VICTIM, KEEPER)

    with pytest.raises(NoVerdict, match=r"held\.victim\.q"), backlog.at_risk():
        pytest.fail("the block must not run")


@pytest.mark.parametrize(("confirmed", "is_late"), [(150, False), (151, True)])
def test_confirms_of_messages_that_were_already_sent_are_not_late(confirmed, is_late):
    before = {"streams": {"s": {"confirmed": 100, "waiting": 50}}}
    after = {"streams": {"s": {"confirmed": confirmed, "waiting": 0}}}
    workload = Mock(status=Mock(side_effect=[before, after, after]))

    assert backlog_module.await_further_confirms(workload, ["s"], 1, seconds(0)) is is_late


@pytest.fixture
def load_user_queues(monkeypatch):
    """Return a function that runs a ``UserBacklog``. It returns that, and the most messages for each queue by role."""

    def run(*queues, agreed=None, confirmed=10**6):
        plan = make_plan(inventory(*queues))
        spill = SimpleNamespace(queue=Mock(capacity=lambda _size: math.inf), route=None)
        spill.queue.name = "test queue"
        load = MagicMock()
        load.workload.progress.return_value = {"backlog": (confirmed, 0)}

        def make_load(stage, targets, **_options):
            stage.workloads.append(load.workload)
            load.targets = targets
            return load

        monkeypatch.setattr(user_backlog, "user_queues", lambda _stage: contextlib.nullcontext(Mock(notes=())))
        monkeypatch.setattr(user_backlog, "plan_load", lambda *_: plan)
        monkeypatch.setattr(user_backlog, "choose_victim", lambda *_: (VICTIM, []))
        monkeypatch.setattr(user_backlog, "declare_test_queue", lambda *_: spill)
        monkeypatch.setattr(user_backlog, "QueueLoad", make_load)
        monkeypatch.setattr(user_backlog, "load_access", MagicMock())
        monkeypatch.setattr(user_backlog.UserBacklog, "_await_recovery", Mock())

        stage = make_stage(agreed_load=agreed)
        workload = stage.workload("q")
        backlog = user_backlog.add_user_backlog(stage, workload, VICTIM, "a partition")
        with workload.running():
            calls = load.publish.call_args_list
        assert stage.history is workload.history, "the reports must show the scenario's own workload"
        return backlog, {(call.args[0].queue.name, call.args[1]): call.kwargs["limit"] for call in calls}

    return run


def test_agreed_backlog_stays_within_the_length_limits(load_user_queues):
    queues = (queue("orders"), queue("mail", max_length=1000), queue("images", max_length_bytes=400_000))

    _, limits = load_user_queues(*queues, agreed=Load(backlog=10_000, message_size=1000))

    assert limits["mail", "backlog"] + limits["mail", "live"] < 1000
    assert limits["images", "backlog"] + limits["images", "live"] < 400
    assert sum(count for (_, role), count in limits.items() if role == "backlog") == 10_000


def test_without_an_agreed_backlog_the_messages_are_small(load_user_queues):
    _, limits = load_user_queues(queue("orders", max_length_bytes=10**6), agreed=Load(rate=20, message_size=262_144))

    assert limits["orders", "backlog"] == 2000


def test_queue_whose_share_is_nothing_gets_no_unlimited_publisher(load_user_queues):
    _, limits = load_user_queues(queue("orders"), queue("mail", max_length=1000), agreed=Load(backlog=1))

    assert [count for (_, role), count in limits.items() if role == "backlog"] == [1]


def test_test_queue_takes_what_the_users_queues_cannot_hold(load_user_queues):
    _, limits = load_user_queues(queue("mail", max_length=1000), agreed=Load(backlog=10_000))

    assert (limits["mail", "backlog"], limits["test queue", "backlog"]) == (250, 9750)


def test_backlog_that_falls_short_of_the_agreement_is_undecided(load_user_queues):
    with pytest.raises(NoVerdict, match="only 9000 of the agreed backlog of 10000"):
        load_user_queues(queue("orders"), agreed=Load(backlog=10_000), confirmed=9000)


@pytest.mark.parametrize("limit", [{"message_ttl": 30_000}, {"expires": 300_000}, {"max_length": 10}])
def test_queue_that_would_drop_the_backlog_by_design_is_listed_instead_of_loaded(load_user_queues, limit):
    backlog, limits = load_user_queues(queue("orders", message_ttl=3_600_000), queue("brief", **limit))

    assert {name for name, _ in limits} == {"orders"}
    untested = [note.names for note in backlog.traffic.notes if note.kind == NOT_TESTED]
    assert untested == [("queue brief in vhost shop",)]


def test_kind_is_represented_by_a_queue_whose_ttl_is_long_enough(load_user_queues):
    _, limits = load_user_queues(queue("brief", message_ttl=60_000), queue("orders", message_ttl=3_600_000))

    assert {name for name, _ in limits} == {"orders"}


def test_on_servers_only_look_alikes_are_loaded():
    stage = make_stage(vhost="rmqha.b3", is_disposable=False)
    vhosts = ["shop", "rmqha.b3", "rmqha.b3.ordinary", "rmqha.b3.load", "rmqha.b3.like.shop"]

    is_loadable = declared_queues._get_loadable_filter(stage)

    assert [vhost for vhost in vhosts if is_loadable({"vhost": vhost})] == ["rmqha.b3.like.shop"]
