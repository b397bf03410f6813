"""The steady-state check reports each kind of problem, and none for a healthy stack."""

from __future__ import annotations

import dataclasses
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fakes import Answer, FakeClock, World

A, B, C = "rabbit@host1", "rabbit@host2", "rabbit@host3"


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def steady(world: World) -> SteadyState:
    return SteadyState(world.cluster, world.balancers, world.vip, world.links)


def describe_problems(steady: SteadyState) -> list[str]:
    return [problem.text for problem in steady.problems()]


def mirrored(**changes: Any) -> dict[str, Any]:
    return {
        "type": "classic",
        "state": "running",
        "node": A,
        "slave_nodes": [B, C],
        "synchronised_slave_nodes": [B, C],
        "effective_policy_definition": {"ha-mode": "all"},
        "arguments": {},
        **changes,
    }


def quorum(**changes: Any) -> dict[str, Any]:
    online = [A, B, C]
    return {"type": "quorum", "state": "running", "leader": A, "members": online, "online": online, **changes}


def test_healthy_stack_has_no_problems(world: World, steady: SteadyState) -> None:
    world.has_queue("m", **mirrored())
    world.has_queue("q", **quorum())
    world.has_queue("plain", type="classic", state="running", node=B)

    assert steady.problems() == []


def test_single_broker_is_steady() -> None:
    world = World(size=1)
    world.has_queue("m", **mirrored(slave_nodes=[], synchronised_slave_nodes=[]))

    assert SteadyState(world.cluster, (), None, None).problems() == []


# members


@pytest.mark.parametrize("state", ["exited", "paused", "restarting"])
def test_stopped_container_is_reported(world: World, steady: SteadyState, state: str) -> None:
    world.containers.states["rmq2"] = state

    assert describe_problems(steady) == [f"the container of rmq2 is {state}"]


def test_missing_peer_is_reported(world: World, steady: SteadyState) -> None:
    world.apis[2].seen[A]["running"] = False

    assert describe_problems(steady) == [f"rmq3: sees {B} and {C} running instead of {A}, {B} and {C}"]


def test_unknown_peer_is_reported(world: World, steady: SteadyState) -> None:
    world.apis[0].seen["rabbit@odd"] = {**world.apis[0].seen[A], "name": "rabbit@odd"}

    assert describe_problems(steady) == [f"rmq1: sees {A}, {B}, {C} and rabbit@odd running instead of {A}, {B} and {C}"]


def test_partition_is_reported(world: World, steady: SteadyState) -> None:
    world.apis[0].seen[B]["partitions"] = [C]

    assert describe_problems(steady) == [f"rmq1: sees {B} partitioned from {C}"]


@pytest.mark.parametrize("alarm", ["mem", "disk_free"])
def test_alarm_is_reported(world: World, steady: SteadyState, alarm: str) -> None:
    world.apis[1].seen[C][f"{alarm}_alarm"] = True

    assert describe_problems(steady) == [f"rmq2: sees a {'memory' if alarm == 'mem' else 'disk'} alarm on {C}"]


# queues


@pytest.mark.parametrize(
    ("queue", "problems"),
    [
        (mirrored(state="down", mute=True), [f"queue q in vhost / does not respond (state down, leader {A})"]),
        (
            {name: value for name, value in quorum(mute=True).items() if name != "state"},
            [f"queue q in vhost / does not respond (state unknown, leader {A})"],
        ),
        (
            {name: value for name, value in mirrored(mute=True).items() if name != "state"},
            [f"queue q in vhost / does not respond (state unknown, leader {A})"],
        ),
        (
            quorum(leader="rabbit@gone"),
            ["queue q in vhost / has no running leader (state running, last leader rabbit@gone)"],
        ),
        (mirrored(synchronised_slave_nodes=[B]), [f"queue q in vhost / is not synchronised on {C}"]),
        (quorum(online=[A]), [f"queue q in vhost / is not synchronised on {B} and {C}"]),
        (quorum(online=[A], raft={A: "follower", B: "leader", C: "follower"}), []),  # an isolated leader's old report
        (
            quorum(online=[A], raft={A: "leader", B: "noproc", C: "follower"}),
            [f"queue q in vhost / is not synchronised on {B}"],
        ),
        (mirrored(slave_nodes=[B], synchronised_slave_nodes=[B]), ["queue q in vhost / has 2 replicas instead of 3"]),
        (quorum(members=[A], online=[A]), ["queue q in vhost / has 1 replica instead of 3"]),
        (
            mirrored(slave_nodes=[], effective_policy_definition={"ha-mode": "exactly", "ha-params": 2}),
            ["queue q in vhost / has 1 replica instead of 2"],
        ),
    ],
)
def test_degraded_queue_is_reported(
    world: World, steady: SteadyState, queue: dict[str, Any], problems: list[str]
) -> None:
    world.has_queue("q", **queue)

    assert describe_problems(steady) == problems


@pytest.mark.parametrize(
    "queue",
    [
        mirrored(
            slave_nodes=[B],
            synchronised_slave_nodes=[B],
            effective_policy_definition={"ha-mode": "exactly", "ha-params": 2},
        ),
        mirrored(effective_policy_definition={"ha-mode": "exactly", "ha-params": 9}),
        quorum(members=[A], online=[A], arguments={"x-quorum-initial-group-size": 1}),
        mirrored(slave_nodes=[], effective_policy_definition=None, arguments=None),
    ],
)
def test_queue_with_its_requested_replicas_is_steady(world: World, steady: SteadyState, queue: dict[str, Any]) -> None:
    world.has_queue("q", **queue)

    assert steady.problems() == []


@pytest.mark.parametrize(
    ("vhost", "queue", "measure"),
    [
        ("/", mirrored(synchronised_slave_nodes=[B]), Symptom.SYNCHRONISED),
        ("/", mirrored(slave_nodes=[B], synchronised_slave_nodes=[B]), Symptom.REPLICAS),
        ("/", quorum(online=[A]), ""),
        ("rmqha.test-x", mirrored(synchronised_slave_nodes=[B]), ""),
        ("rmqha.test-x", quorum(members=[A], online=[A]), ""),
    ],
)
def test_files_are_blamed_only_for_their_own_queues(
    world: World, steady: SteadyState, vhost: str, queue: dict[str, Any], measure: str
) -> None:
    world.has_queue("q", vhost=vhost, **queue)

    assert [problem.symptom for problem in steady.problems()] == [measure]


def test_quorum_queue_on_five_brokers_needs_only_three_members() -> None:
    world = World(size=5)
    world.has_queue("q", **quorum())
    steady = SteadyState(world.cluster, (), None, None)

    assert steady.problems() == []

    world.has_queue("wide", **quorum(arguments={"x-quorum-initial-group-size": 5}))
    world.has_queue("poor", **quorum(members=[A, B], online=[A, B]))

    assert describe_problems(steady) == [
        "queue wide in vhost / has 3 replicas instead of 5",
        "queue poor in vhost / has 2 replicas instead of 3",
    ]


def test_small_quorum_queue_does_not_stop_the_start_but_must_keep_its_members(world, steady) -> None:
    world.has_queue("small", **quorum(members=[A, B], online=[A, B]))

    started = steady.await_start(within=seconds(0), what="the start")

    assert started.problems() == []
    world.has_queue("small", **quorum(members=[A], online=[A]))
    world.has_queue("later", **quorum(members=[A, B], online=[A, B]))
    assert describe_problems(started) == [
        "queue small in vhost / has 1 replica instead of 2",
        "queue later in vhost / has 2 replicas instead of 3",
    ]


def test_rebuilt_stack_must_give_a_quorum_queue_the_members_that_it_first_had(world, steady) -> None:
    world.has_queue("q", **quorum())
    started = steady.await_start(within=seconds(0), what="the start")
    world.has_queue("q", **quorum(members=[A], online=[A]))

    with pytest.raises(StackNotUp, match="1 replica instead of 3"):
        started.await_start(within=seconds(0), what="the rebuild")


def test_start_waits_for_a_quorum_queue_that_the_brokers_grow(world, steady) -> None:
    world.has_queue("q", **quorum(members=[A], online=[A]))

    with pytest.raises(StackNotUp, match="1 replica instead of 3"):
        steady.await_start(within=seconds(0), what="the start", queues_grow=True)


def test_stack_has_not_started_while_a_member_of_a_quorum_queue_is_offline(world, steady) -> None:
    world.has_queue("q", **quorum(members=[A, B], online=[A]))

    with pytest.raises(StackNotUp, match="is not synchronised"):
        steady.await_start(within=seconds(0), what="the start")


def test_small_default_size_applies_only_to_queues_that_do_not_state_theirs(world) -> None:
    cluster = replace(world.cluster, quorum_size=2)
    world.has_queue("theirs", **quorum(members=[A, B], online=[A, B]))
    world.has_queue("stated", **quorum(members=[A, B], online=[A, B], arguments={"x-quorum-initial-group-size": 3}))

    assert describe_problems(SteadyState(cluster, (), None, None)) == [
        "queue stated in vhost / has 2 replicas instead of 3"
    ]


@pytest.mark.parametrize(("default_size", "stated_size"), [(2, 3), (3, None)])
def test_own_quorum_queue_states_its_size_if_the_default_is_small(world, default_size, stated_size) -> None:
    put_queue = world.apis[0].put_queue = Mock()

    replace(world.cluster, quorum_size=default_size).declare("q", x_queue_type="quorum")

    _vhost, _name, arguments = put_queue.call_args.args
    assert arguments.get("x-quorum-initial-group-size") == stated_size


def test_no_queue_needs_more_replicas_than_there_are_brokers(world: World, steady: SteadyState) -> None:
    world.has_queue("q", **quorum(arguments={"x-quorum-initial-group-size": 5}))

    assert steady.problems() == []


# metadata, the VIP, backends, links


def test_differing_definitions_are_reported(world: World, steady: SteadyState) -> None:
    world.apis[1].exported = {"users": [{"name": "extra"}]}

    (problem,) = describe_problems(steady)
    assert problem.startswith("definitions differ between nodes: rmq1 ")
    assert ", rmq2 " in problem


@pytest.mark.parametrize(
    ("holders", "expected"), [([], "no balancer holds"), (["lb1", "lb2"], "lb1 and lb2 both hold")]
)
def test_vip_without_exactly_one_holder_is_reported(
    world: World, steady: SteadyState, holders: list[str], expected: str
) -> None:
    world.holders[:] = holders

    assert describe_problems(steady) == [f"{expected} the VIP {world.vip.address}"]


def test_backends_that_are_not_up_are_reported(world: World, steady: SteadyState) -> None:
    world.pages["lb1"].servers = {"amqp/rmq1": "UP", "amqp/rmq3": "DOWN", "amqp/rmq2": "NOLB"}
    world.pages["lb2"].servers = {}

    assert describe_problems(steady) == ["lb1 reports amqp/rmq2 and amqp/rmq3 as not UP", "lb2 has no backends"]


def test_servers_of_other_services_are_not_judged(world: World, steady: SteadyState) -> None:
    """A run does not start those services."""
    world.pages["lb1"].servers = {"amqp/rmq1": "UP", "shop/a": "DOWN", "amqp/sorry": "no"}
    first, second = world.balancers
    with_other_services = dataclasses.replace(first, elsewhere=frozenset({"shop/a", "amqp/sorry"}))

    assert dataclasses.replace(steady, balancers=(with_other_services, second)).problems() == []
    assert len(steady.problems()) == 2


def test_server_may_be_disabled_but_must_have_an_address(world: World, steady: SteadyState) -> None:
    world.pages["lb1"].servers = {"amqp/rmq1": "UP", "amqp/rmq2": "MAINT", "amqp/rmq3": "DRAIN"}
    world.pages["lb2"].servers = {"amqp/rmq1": "UP", "amqp/rmq2": "MAINT (resolution)"}
    assert describe_problems(steady) == ["lb2 cannot resolve the address of amqp/rmq2"]

    world.pages["lb2"].servers = {"amqp/rmq1": "MAINT"}
    assert describe_problems(steady) == ["lb2 has no backends in service"]


def test_cut_or_slowed_link_is_reported(world: World, steady: SteadyState) -> None:
    first, second = world.links.all[:2]
    first.close()
    second.delay(100)

    assert describe_problems(steady) == [
        f"the link from {link.source} to {link.target} is still cut or slowed" for link in (first, second)
    ]


# a probe that fails


def test_unresponsive_node_is_reported_without_raising(world: World, steady: SteadyState) -> None:
    world.apis[1].mute = True

    assert describe_problems(steady) == ["rmq2: no answer", "no answer"]


def test_cluster_that_does_not_answer_is_reported(world: World, steady: SteadyState) -> None:
    for api in world.apis:
        api.mute = True

    problems = describe_problems(steady)
    assert "no broker's management API responds (tried rmq1, rmq2 and rmq3)" in problems
    assert {"rmq1: no answer", "rmq3: no answer"} < set(problems)


def test_unresponsive_statistics_page_is_reported(world: World, steady: SteadyState) -> None:
    world.pages["lb2"].servers = None

    assert describe_problems(steady) == ["no page"]


def test_missing_key_in_an_api_response_is_reported(world: World, steady: SteadyState) -> None:
    world.apis[0].found.append({"vhost": "/"})

    assert describe_problems(steady) == ["not found: name"]


def test_harness_error_is_not_a_problem_of_the_stack(
    world: World, steady: SteadyState, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(world.apis[0], "queues", lambda: [None])

    with pytest.raises((TypeError, AttributeError)):
        steady.problems()


# waiting


@pytest.mark.parametrize("error", [StackNotUp, InvariantNotUpheld])
def test_timeout_names_the_remaining_problems(
    world: World, steady: SteadyState, monkeypatch: pytest.MonkeyPatch, error: type[Exception]
) -> None:
    FakeClock(stride=5).hold(monkeypatch, "stack.steady")
    world.holders.clear()

    with pytest.raises(error, match=r"^the stack did not become healthy within 20 s: no balancer holds the VIP"):
        steady.wait(within=seconds(20), error=error, what="steady state after x")


def test_wait_ends_at_steady_state(steady: SteadyState) -> None:
    steady.wait(within=seconds(0), error=StackNotUp, what="steady state")


def test_node_without_a_partition_report_is_not_steady(world: World, steady: SteadyState) -> None:
    del world.apis[0].seen["rabbit@host2"]["partitions"]

    assert describe_problems(steady) == ["rmq1: has not yet reported partitions and alarms for rabbit@host2"]


def test_dead_keepalived_on_the_standby_is_reported(world: World, steady: SteadyState) -> None:
    world.stopped.add(("lb2", "keepalived"))

    assert describe_problems(steady) == ["keepalived is not running on lb2"]


def test_servers_that_haproxy_has_not_checked_are_reported(world: World, steady: SteadyState) -> None:
    world.pages["lb2"].check = "INI"

    assert describe_problems(steady) == ["lb2 has not finished its first health check of amqp/rmq1 and amqp/rmq2"]


@pytest.mark.parametrize("state", ["syncing", "down", None])
def test_responding_queue_has_a_leader_despite_stale_statistics(
    world: World, steady: SteadyState, state: str | None
) -> None:
    queue = world.has_queue("q", **mirrored(state=state))
    if state is None:
        del queue["state"]

    assert steady.problems() == []


@pytest.mark.parametrize(("answer", "is_whole"), [("true", True), ("false", False)])
def test_brokers_with_late_statistics_are_queried_directly(
    world: World, steady: SteadyState, answer: str, is_whole: bool
) -> None:
    before = world.containers.says
    world.containers.says = lambda service, command: (
        Answer(out=f"{answer}\n") if command[0] == "rabbitmqctl" else before(service, command)
    )
    del world.apis[0].seen[B]["partitions"]

    assert (steady.problems() == []) == is_whole
    world.holders.clear()
    assert len(steady.problems()) == 2, "while something else is amiss nobody is asked"


def test_each_address_that_the_balancers_move_has_one_holder(world: World) -> None:
    """``World`` simulates only its own VIP, so the other one has no holder."""
    other = Vip("198.18.2.101", world.balancers)
    steady = SteadyState(world.cluster, world.balancers, world.vip, world.links, (other,))

    assert describe_problems(steady) == ["no balancer holds the VIP 198.18.2.101"]


def test_start_does_not_wait_for_a_health_check_that_is_not_configured(world, steady, monkeypatch) -> None:
    FakeClock(stride=1).hold(monkeypatch, "stack.steady")
    world.pages["lb1"].servers = {"amqp_brokers/rmq1": "no"}

    with pytest.raises(StackNotUp, match=r"lb1 has no health check .*; the wait ended after \d s"):
        steady.await_start(within=seconds(60), what="the start")
