"""A stack that does not start is reported in one line, with the observation and the suspect lines."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.clients.management import Unauthorised
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, StackNotUp
from pytest_rmqha.model.findings.finding import WARNING, Finding
from pytest_rmqha.model.findings.problems import Problem, Symptom, blaming
from pytest_rmqha.plugin.lifecycle.start_failure import blame_configuration
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.stack.steady import SteadyState
from tests.mutation.blame import THE_LINE, classify_first_suspect
from tests.mutation.edits import Edit, Replaced, write_edited
from tests.mutation.harmless import HARMLESS
from tests.mutation.mutant import Harmless, write_reference
from tests.mutation.mutants import BY_ID
from tests.mutation.public_stacks import PUBLIC_STACKS
from tests.support.doubles.fakes import FakeClock, World
from tests.support.inputs.read_folders import locate_suspects

SEEN = "waited in vain for the stack in steady state (60.0 s of 60 s); last seen: ['198.18.40.46 has 2 holders']\nmore"
CONF, CFG, NOTIFY = "rabbitmq.conf", "haproxy.cfg", "notify.sh"
LINES = ("3.10", "4.0", "4.3")
UNHEALTHY = [
    Symptom[name]
    for name in (
        "CLUSTER_FORMATION",
        "HEALED",
        "MEMORY",
        "DISK",
        "REPLICAS",
        "SYNCHRONISED",
        "HELD_ONCE",
        "HAPROXY",
        "NOT_MARKED_UP",
        "CHECKED",
    )
]
SOUND = [change for change in (*HARMLESS, *PUBLIC_STACKS) if isinstance(change, Harmless)]


def make_failure(
    error: StackNotUp, lint_findings: list[Finding], suspects: Sequence[Location] = ()
) -> InvariantNotUpheld:
    return blame_configuration(error, lint_findings, Diagnosis(tuple(suspects)))


def findings(*members: str) -> list[Finding]:
    return [
        Finding(f"/tmp/x/config/{member}/keepalived.conf", 22, WARNING, "virtual_router_id differs")
        for member in members
    ]


def test_first_line_has_the_observation_and_the_suspect_lines() -> None:
    suspects = [Location(f"{host}/keepalived.conf", 22, "virtual_router_id 7") for host in ("lb1", "lb2")]

    first, _, rest = str(make_failure(StackNotUp(SEEN), findings("lb1", "lb2", "lb3"), suspects)).partition("\n")

    assert "2 holders" in first and "lb2/keepalived.conf:22: virtual_router_id differs" in first and "lb3" not in first
    assert rest == "more"


def test_only_a_timeout_keeps_the_symptoms_from_which_its_link_is_found():
    error = StackNotUp(SEEN)
    error.symptoms = (Symptom.HELD_ONCE,)
    assert make_failure(error, []).symptoms == ()

    error.__context__ = BudgetSpent(SEEN)
    assert make_failure(error, []).symptoms == (Symptom.HELD_ONCE,)


def test_missing_setting_has_no_line_number() -> None:
    finding = Finding("/tmp/x/config/lb1/keepalived.conf", 0, WARNING, "unicast_peer names nobody")
    suspect = Location("lb1/keepalived.conf", text="unicast_peer is not set")

    failure = make_failure(StackNotUp(SEEN), [finding], [suspect])

    assert "; see lb1/keepalived.conf: unicast_peer names nobody\n" in str(failure)


def test_no_location_is_shown_without_findings() -> None:
    assert "; see" not in str(make_failure(StackNotUp(SEEN), []))


def test_suspects_follow_the_findings_without_duplicates() -> None:
    suspects = [
        Location("lb1/keepalived.conf", 22, "virtual_router_id 7", "must fit"),
        Location("lb1/keepalived.conf", 2, "auth_pass ***", "…"),
    ]

    first = str(make_failure(StackNotUp(SEEN), findings("lb1"), suspects)).partition("\n")[0]

    assert first.endswith(
        "; see lb1/keepalived.conf:22: virtual_router_id differs, lb1/keepalived.conf:2: auth_pass *** (…)"
    )


def test_line_blamed_by_the_bring_up_is_not_truncated() -> None:
    line = Location("b/rabbitmq.conf", 2, "listeners.tcp.default = 5673", "clients cannot connect")
    error = StackNotUp(f"broker b runs, {'and runs, ' * 20}and nobody reaches it on 5672")
    error.locations = (line,)

    failure = make_failure(error, [])

    assert failure.locations == (line,) and "; see" not in failure.args[0]
    assert str(failure).endswith(f"on 5672; see {line}")


# from what was seen to the line


def raise_disk_alarm(world: World) -> None:
    for api in world.apis:
        api.seen["rabbit@host1"]["disk_free_alarm"] = True


def raise_memory_alarm(world: World) -> None:
    world.apis[1].seen["rabbit@host1"]["mem_alarm"] = True


def mark_broker_down(world: World) -> None:
    world.pages["lb1"].servers = {"amqp_brokers/rmq1": "DOWN", "management_brokers/rmq1": "UP"}


def remove_health_check(world: World) -> None:
    world.pages["lb1"].servers = {"amqp_brokers/rmq1": "no", "management_brokers/rmq1": "UP"}


def release_vip(world: World) -> None:
    world.holders.clear()


def duplicate_vip(world: World) -> None:
    world.holders[:] = ["lb1", "lb2"]


def silence_statistics_page(world: World) -> None:
    world.pages["lb2"].servers = None


def report_partition(world: World) -> None:
    world.apis[0].seen["rabbit@host2"]["partitions"] = ["rabbit@host3"]


def report_missing_peer(world: World) -> None:
    world.apis[0].seen["rabbit@host2"]["running"] = False


def catch_steady_error(break_stack: Callable[[World], None], patch: pytest.MonkeyPatch) -> StackNotUp:
    """Return the error of the wait for steady state on a stack with this problem."""
    world = World()
    break_stack(world)
    FakeClock(stride=30).hold(patch, "stack.steady")
    with pytest.raises(StackNotUp) as raised:
        SteadyState(world.cluster, world.balancers, world.vip, world.links).wait(
            within=seconds(60), error=StackNotUp, what="the stack in steady state"
        )
    return raised.value


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mutant", "break_stack", "line"),
    [
        (
            "R11",
            raise_disk_alarm,
            "disk_free_limit.absolute = 500000GB (the broker blocks publishers while less disk space than this is free",
        ),
        (
            "R22",
            mark_broker_down,
            "proxy_protocol = true (the broker expects the PROXY protocol, but not every balancer sends it)",
        ),
        ("H03", mark_broker_down, "inter 60s fall 5"),
        ("H01", remove_health_check, "server rmq1 198.18.40.40:5672 (this server has no health check)"),
        (
            "K25",
            release_vip,
            (
                "notify.sh:6: *) pkill -TERM -x haproxy ;; "
                "(stops HAProxy, and a balancer without HAProxy cannot take the VIP"
            ),
        ),
        ("K25", silence_statistics_page, "pkill -TERM -x haproxy"),
        (
            "R13",
            report_missing_peer,
            "nodes.1 = rabbit@rqm1 (a new broker may not find or join its peers with this setting)",
        ),
        ("R01", report_partition, "cluster_partition_handling = ignore (the cluster stays split after a partition)"),
        ("R04", report_partition, "pause_if_all_down.nodes.1 = rabbit@rqm1 (no broker has this node name"),
        ("K05", duplicate_vip, "lb2/keepalived.conf:25: advert_int 3 (VRRP version 2 ignores a peer"),
        ("K20", duplicate_vip, "unicast_peer { 198.18.40.45 }"),
        ("K01", duplicate_vip, "auth_pass *** (is inconsistent with the other balancer)"),
    ],
)
def test_problem_is_traced_to_the_faulty_line(
    mutant: str, break_stack: Callable[[World], None], line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    error = catch_steady_error(break_stack, monkeypatch)

    failure = make_failure(error, [], locate_suspects(BY_ID[mutant].write(tmp_path / "config"), error.symptoms))

    assert line in str(failure).partition("\n")[0]
    assert classify_first_suspect(BY_ID[mutant], failure.locations) == THE_LINE


def test_unclustered_brokers_point_at_their_peer_lists(monkeypatch: pytest.MonkeyPatch) -> None:
    FakeClock(stride=30).hold(monkeypatch, "backends.containers.startup.bring_up")
    views = [SimpleNamespace(name=name, service=name, running_peers=lambda name=name: {name}) for name in ("a", "b")]
    stack: Any = SimpleNamespace(nodes=views)

    with pytest.raises(StackNotUp, match="all brokers to join the cluster") as raised:
        bring_up.import_topology(stack)
    assert raised.value.hosts == ("a", "b")
    assert raised.value.symptoms == (Symptom.CLUSTER_FORMATION,)


@pytest.mark.parametrize(
    ("rejecting", "message", "hosts"),
    [
        ("c", "join the cluster: a user that was added on a is unknown on c", ("c",)),
        ("bc", "join the cluster: a user that was added on a is unknown on b, c", ("a",)),
        ("abc", "the management API of every broker", ()),
    ],
)
def test_a_broker_that_alone_rejects_the_administrator_is_in_another_cluster(rejecting, message, hosts, monkeypatch):
    FakeClock(stride=30).hold(monkeypatch, "backends.containers.startup.bring_up")
    nodes = [Mock(service=name, answers=lambda name=name: name not in rejecting) for name in "abc"]
    for node in nodes:
        node.api.get.side_effect = None if node.answers() else Unauthorised("401", 401)

    with pytest.raises(StackNotUp, match=message) as raised:
        bring_up.await_statistics(SimpleNamespace(nodes=nodes))
    assert raised.value.hosts == hosts


@pytest.mark.parametrize("line", LINES)
def test_reference_has_no_suspect_for_any_problem(line: str, tmp_path: Path) -> None:
    assert locate_suspects(write_reference(line, tmp_path / "config"), UNHEALTHY, line) == []


@pytest.mark.slow
@pytest.mark.parametrize("change", SOUND, ids=lambda change: change.id)
def test_harmless_stacks_have_no_suspect(change: Harmless, tmp_path: Path) -> None:
    assert locate_suspects(change.write(tmp_path / "config"), UNHEALTHY, change.series) == []


@pytest.mark.parametrize(
    ("measure", "edit"),
    [
        (Symptom.DISK, Replaced(CONF, "disk_free_limit.absolute = 500MB", "disk_free_limit.absolute = 2GiB")),
        (Symptom.MEMORY, Replaced(CONF, "high_watermark.absolute = 1GB", "high_watermark.relative = 0.4")),
        (Symptom.HAPROXY, Replaced(NOTIFY, "echo", "pkill -HUP haproxy; killall -0 haproxy\necho")),
        (Symptom.HAPROXY, Replaced(NOTIFY, "echo", "systemctl stop haproxy-exporter; service haproxy reload\necho")),
        (
            Symptom.HAPROXY,
            Replaced("lb1/keepalived.conf", "    notify ", "    notify_stop 'killall haproxy'\n    notify "),
        ),
        (Symptom.CHECKED, Replaced(CFG, "frontend alive", "backend shop\n    server a 192.0.2.9:80\nfrontend alive")),
    ],
)
def test_a_harmless_line_is_not_named(measure: str, edit: Edit, tmp_path: Path) -> None:
    assert (
        locate_suspects(
            write_edited(write_reference("3.10", tmp_path / "sound"), tmp_path / "config", (edit,)), [measure]
        )
        == []
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("measure", "edit", "line"),
    [
        (Symptom.DISK, Replaced(CONF, "disk_free_limit.absolute = 500MB", "disk_free_limit.relative = 9.0"), "= 9.0"),
        (Symptom.MEMORY, Replaced(CONF, "high_watermark.absolute = 1GB", "high_watermark.absolute = 64MiB"), "64MiB"),
        (
            Symptom.MEMORY,
            Replaced(CONF, "high_watermark.absolute = 1GB", "high_watermark.relative = 0"),
            "relative = 0",
        ),
        (
            Symptom.HAPROXY,
            Replaced(NOTIFY, "echo", "[ $3 = MASTER ] || systemctl stop haproxy\necho"),
            "systemctl stop",
        ),
        (Symptom.HAPROXY, Replaced(NOTIFY, "echo", "kill $(cat /run/haproxy.pid)\necho"), "kill $(cat"),
        (
            Symptom.HAPROXY,
            Replaced(
                "lb1/keepalived.conf", "    notify ", '    notify_backup "/usr/sbin/service haproxy stop"\n    notify '
            ),
            "notify_backup",
        ),
        (Symptom.CHECKED, Replaced(CFG, "40:15672 check", "40:15672"), "server rmq1 198.18.40.40:15672"),
        (
            Symptom.NOT_MARKED_UP,
            Replaced(CFG, "40:15672 check", "40:15673 check"),
            "40:15673 check (no broker listens on this port)",
        ),
        (
            Symptom.NOT_MARKED_UP,
            Replaced(CFG, "40:5672 check", "40:5672 check port 5673"),
            "check port 5673 (no broker listens",
        ),
        (
            Symptom.NOT_MARKED_UP,
            Replaced(CFG, "connect port 5672", "connect port 5673"),
            "tcp-check connect port 5673 (no broker",
        ),
        (
            Symptom.HEALED,
            Replaced(CONF, "cluster_partition_handling = pause_minority\n", ""),
            "cluster_partition_handling is not set",
        ),
    ],
)
def test_harmful_line_is_named(measure: str, edit: Edit, line: str, tmp_path: Path) -> None:
    (place,) = locate_suspects(
        write_edited(write_reference("3.10", tmp_path / "sound"), tmp_path / "config", (edit,)), [measure]
    )

    assert line in str(place)


def test_each_symptom_has_rules() -> None:
    assert {*Symptom} <= RULES.keys()


def test_error_lists_each_failed_symptom_once() -> None:
    problems = [
        Problem("a", Symptom.DISK),
        Problem("b"),
        Problem("c", Symptom.DISK),
        Problem("d", Symptom.NOT_MARKED_UP),
    ]

    with pytest.raises(InvariantNotUpheld) as raised, blaming(problem.symptom for problem in problems):
        raise InvariantNotUpheld("not whole")
    assert raised.value.symptoms == (Symptom.DISK, Symptom.NOT_MARKED_UP)
    assert problems[0].as_reported_by("rmq1") == Problem("rmq1: a", Symptom.DISK, ("rmq1",))


@pytest.mark.parametrize("suspects", [(), (Location("config/rabbitmq.conf", 9, "disk_free_limit.absolute = 9TB"),)])
def test_unrelated_finding_is_not_a_suspect(suspects) -> None:
    assert make_failure(StackNotUp(SEEN), findings("lb1"), suspects).locations == suspects
