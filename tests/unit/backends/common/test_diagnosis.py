"""A mistake on one host: the message names that host, quotes it, and points at its files only."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.common.diagnosis import diagnose
from pytest_rmqha.backends.common.quotes import BalancerState, quote_haproxy
from pytest_rmqha.backends.containers.startup.exits import ExitMonitor
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.vip import find_slow_balancer
from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.text.differences import compare
from tests.mutation.edits import Added, Mode, OwnCopy, Removed, Replaced, Shared
from tests.mutation.mutant import write_reference
from tests.support.doubles.fakes import Answer, FakeClock, FakeStack, World
from tests.support.inputs.read_folders import read

KEEPALIVED = "lb2/keepalived.conf"
PASSING = ("VRRP_Script(chk_haproxy) succeeded", "(rabbitmq) Entering MASTER STATE")
FAILING = ("VRRP_Script(chk_haproxy) failed (exited with status 7)", "(rabbitmq) Entering FAULT STATE")


def keepalived_log(*lines):
    return [f"Thu Jan  1 10:00:00 2026: {line}" for line in ("Starting Keepalived v2.2.7 (01/16,2022)", *lines)]


def change(host, name, old, new):
    return OwnCopy(host, name), Replaced(f"{host}/{name}", old, new)


@pytest.fixture
def world():
    world = World()
    world.containers.lines = {host: keepalived_log(*PASSING) for host in ("lb1", "lb2")}
    return world


@pytest.fixture
def configure(tmp_path):
    def configure(*edits):
        folder = write_reference("4.3", tmp_path / "config")
        for edit in edits:
            edit.apply(folder)
        return read(folder, line="4.3")[1]

    return configure


@pytest.fixture
def explain(world, configure):
    """Return the evidence and the places. Without arguments, the steady state supplies them."""

    def explain(edits, measures=None, hosts=(), *, faulted="", kind=FaultKind.HOST, after_repair=()):
        timeline = Timeline()
        if faulted:
            timeline.add(EventKind.FAULT_INJECTED, "a fault", targets=(faulted,), kinds=(kind,))
            timeline.add(EventKind.FAULT_HEALED, "a fault", targets=(faulted,))

        def logs(host, since, until=None):
            lines = [*world.containers.lines.get(host, ()), *(() if until else after_repair)]
            return "".join(f"2026-01-01T10:00:00.123Z {line}\n" for line in lines)

        if measures is None:
            with pytest.raises(StackNotUp) as raised:
                FakeStack(world).steady.wait(within=seconds(0), error=StackNotUp, what="steady state")
            measures, hosts = raised.value.symptoms, raised.value.hosts
        files = configure(*edits)
        stack = SimpleNamespace(
            config_files=files.members, imported=files.imported, topology=files.topology, services=files.services,
            series=Series("4.3"), nodes=world.nodes, balancers=world.balancers, timeline=timeline,
            engine=SimpleNamespace(logs=logs, clock=world.containers.clock), configuration=files,
        )  # fmt: skip
        diagnosis = diagnose(stack, measures, hosts, clean)
        return "".join(f"; {finding}" for finding in diagnosis.findings), tuple(map(str, diagnosis.locations))

    return explain


def locations(places):
    return [place.partition(": ")[0] for place in places]


def test_server_down_on_one_balancer_points_at_that_balancer(world, explain):
    world.pages["lb2"].servers["amqp/rmq2"] = "DOWN"
    world.containers.lines["lb2"].append("Server amqp/rmq2 is DOWN, reason: Layer4 timeout, check duration: 1001ms.")

    evidence, places = explain(change("lb2", "haproxy.cfg", "40.41:5672", "40.51:5672"))

    assert evidence == "; on lb2, HAProxy reports amqp/rmq2 as DOWN (L4CON: connection failed)"
    assert locations(places) == ["lb2/haproxy.cfg:42"]


def test_broker_down_on_every_balancer_is_diagnosed(world, explain):
    for page in world.pages.values():
        page.servers["amqp/rmq2"] = "DOWN"
    world.containers.lines["rmq2"] = ["[error] <0.9.0> Listener failed"]

    evidence, places = explain([Added("rmq2/rabbitmq-env.conf", "SERVER_START_ARGS=-x\n")])

    assert evidence.startswith("; on rmq2, RabbitMQ logged “Listener failed”")
    assert "on lb1 and lb2, HAProxy reports amqp/rmq2" in evidence
    assert places == ("rmq2/rabbitmq-env.conf:1: SERVER_START_ARGS=-x (not on rmq1)",)


def test_check_that_always_passes_is_diagnosed(world, explain):
    world.containers.lines["lb1"] += keepalived_log(*FAILING)  # just rebooted; its HAProxy is still starting

    evidence, places = explain(change("lb2", "check_haproxy.sh", "exec curl", "true curl"), ["take-over"], ["lb2"])

    assert evidence == f"; on lb2, keepalived logged “{' | '.join(PASSING)}”"
    assert locations(places) == ["lb2/check_haproxy.sh:3"]


@pytest.mark.parametrize("named", ["lb1", "lb2"])
def test_a_check_that_always_fails_is_found_even_if_the_partner_kept_the_vip(world, explain, named):
    world.containers.lines["lb2"] = keepalived_log(*FAILING)

    evidence, places = explain(change("lb2", "check_haproxy.sh", "8405", "8406"), ["take-over"], [named])

    assert evidence == f"; on lb2, keepalived logged “{' | '.join(FAILING)}”"
    assert locations(places) == ["lb2/check_haproxy.sh:3"]


def test_check_that_fails_on_the_standby_too_is_named_with_the_log_before_the_repair(world, explain):
    world.containers.lines = {host: keepalived_log(*PASSING, *FAILING) for host in ("lb1", "lb2")}
    edits = [Replaced("check_haproxy.sh", "127.0.0.1", "198.18.40.51")]

    evidence, places = explain(edits, ["take-over"], ["lb1"], faulted="lb1", after_repair=keepalived_log(*PASSING))

    assert evidence == f"; on lb2, keepalived logged “{' | '.join(FAILING)}”"
    assert locations(places) == ["check_haproxy.sh:3"]
    assert "failed on the standby too" in places[0]


@pytest.mark.parametrize(("faulted", "expected"), [("lb1", ["check_haproxy.sh:3"]), ("rmq1", [])])
def test_failed_check_explains_unserved_clients_only_after_a_balancers_fault(world, explain, faulted, expected):
    world.containers.lines["lb2"] = keepalived_log(*PASSING, *FAILING)
    symptoms = [Symptom.CONNECTIONS_SERVED]

    _, places = explain([], symptoms, ["lb2"], faulted=faulted, after_repair=keepalived_log(*PASSING))

    assert locations(places) == expected


def test_new_holder_whose_check_failed_for_a_while_explains_a_second_move(world, explain):
    world.containers.lines["lb2"] = keepalived_log(*PASSING, *FAILING, *PASSING)
    edits = [Replaced("check_haproxy.sh", "127.0.0.1", "198.18.40.51")]

    evidence, places = explain(edits, [Symptom.RETURN], ["lb1"], faulted="lb1")

    assert evidence == f"; on lb2, keepalived logged “{' | '.join(FAILING)}”"
    assert locations(places) == ["check_haproxy.sh:3"]


def test_check_of_a_returning_balancer_does_not_explain_a_second_move(world, explain):
    world.containers.lines["lb1"] = keepalived_log(*FAILING, *PASSING)  # its HAProxy was still starting

    evidence, places = explain([], [Symptom.RETURN], ["lb1"], faulted="lb1")

    assert evidence == f"; on lb1, keepalived logged “{' | '.join(PASSING)}”"
    assert places == ()


def test_check_that_passes_without_its_haproxy_is_named_and_a_maintenance_switch_is_not(world, explain):
    switch = 'vrrp_script maintenance {\n    script "/usr/bin/test ! -e /run/maintenance"\n}\n'
    edits = [Replaced("check_haproxy.sh", "127.0.0.1", "198.18.40.51")]
    for host in ("lb1", "lb2"):
        edits.append(Replaced(f"{host}/keepalived.conf", "vrrp_instance ", f"{switch}vrrp_instance "))
        edits.append(Replaced(f"{host}/keepalived.conf", "track_script {", "track_script {\n        maintenance"))
    world.containers.lines["lb2"] = keepalived_log("VRRP_Script(maintenance) succeeded", *PASSING)

    _, places = explain(edits, ["take-over"], ["lb2"], faulted="lb2", kind=FaultKind.HAPROXY)

    assert locations(places) == ["check_haproxy.sh:3"]
    assert "did not see this check fail" in places[0]


@pytest.mark.parametrize(
    ("kind", "log"),
    [(FaultKind.HAPROXY, (*PASSING, *FAILING)), (FaultKind.HAPROXY, ()), (FaultKind.KEEPALIVED, PASSING)],
    ids=["it failed", "no log", "HAProxy ran"],
)
def test_check_of_the_faulted_balancer_is_not_named_without_evidence(world, explain, kind, log):
    world.containers.lines["lb2"] = keepalived_log(*log)

    _, places = explain([], ["take-over"], ["lb2"], faulted="lb2", kind=kind)

    assert places == ()


def test_check_that_fails_only_on_the_faulted_balancer_is_not_blamed(world, explain):
    world.containers.lines["lb1"] = keepalived_log(*PASSING, *FAILING)

    _, places = explain([], ["take-over"], ["lb2"], faulted="lb1")

    assert not [place for place in places if "standby too" in place]


def test_shared_check_that_never_passes_is_blamed_first(world, explain):
    world.containers.lines = {host: keepalived_log(*FAILING) for host in ("lb1", "lb2")}

    _, places = explain([Replaced("lb1/keepalived.conf", "advert_int 1", "advert_int 2")], ["take-over"], ["lb1"])

    assert places[0].startswith("check_haproxy.sh: the check has never passed on any balancer")


def test_rules_do_not_point_at_the_healthy_balancer(world, explain):
    world.containers.lines["lb2"] = keepalived_log(PASSING[1])
    untracked = Replaced(KEEPALIVED, "    track_script {\n        chk_haproxy\n    }\n", "")

    evidence, places = explain(
        [untracked, Replaced("lb1/keepalived.conf", "advert_int 1", "advert_int 2")], ["take-over"], ["lb2"]
    )

    assert "no script result" in evidence
    assert "track_script" in places[0]
    assert all(place.startswith("lb2/") for place in places)


@pytest.mark.parametrize("on_partner", ["killall -0 haproxy", "pidof haproxy"])
def test_defect_that_the_partner_has_too_is_listed_for_both(explain, on_partner):
    check = "/etc/keepalived/check_haproxy.sh"
    edits = [Replaced("lb1/keepalived.conf", check, on_partner), Replaced(KEEPALIVED, check, "killall -0 haproxy")]

    _, places = explain(edits, ["take-over"], ["lb2"])

    blamed = [place for place in places if "only looks for a process" in place]
    assert locations(blamed) == ["lb2/keepalived.conf:9", "lb1/keepalived.conf:9"]


def test_a_wrong_bind_is_found_when_no_host_is_named(world, explain):
    ports, original = {"lb1": (5672, 15672), "lb2": (5673, 15672)}, world.containers.says
    tables = {host: "".join(f"LISTEN 0 4096 0.0.0.0:{port} 0.0.0.0:*\n" for port in ports[host]) for host in ports}
    world.containers.says = lambda host, command: (
        Answer(out=tables[host]) if command[0] == "ss" else original(host, command)
    )

    evidence, places = explain(change("lb2", "haproxy.cfg", "0.0.0.0:5672", "0.0.0.0:5673"), [])

    assert evidence == "; on lb2, nothing listens on 198.18.40.46:5672"
    assert places == ("lb2/haproxy.cfg:24: bind 0.0.0.0:5673 (lb1 has bind 0.0.0.0:5672)",)


@pytest.mark.parametrize(
    ("old", "new", "hosts"),
    [("40.43", "40.53", {"lb2"}), ("40.46", "40.47", {"lb2"}), ("id 111", "id 112", {"lb1", "lb2"})],
    ids=["peer", "VIP", "router id"],
)
def test_two_vip_holders_are_diagnosed(world, explain, old, new, hosts):
    world.holders.append("lb2")

    _, places = explain([Replaced(KEEPALIVED, old, new)])

    assert {place.partition("/")[0] for place in places} == hosts


def test_returning_balancer_is_not_blamed_for_its_partners_wrong_peer(explain):
    _, places = explain([Replaced(KEEPALIVED, "40.43", "40.53")], ["return"], ["lb1"])

    assert places[0].startswith("lb2/keepalived.conf:") and "unicast_peer" in places[0]
    assert len(places) == 1


def test_difference_is_no_second_cause_beside_a_defect_of_that_file_alone(explain):
    edits = [Replaced(KEEPALIVED, "40.46", "40.47"), Replaced(KEEPALIVED, "    nopreempt\n", "")]

    _, places = explain(edits, ["take-over"], ["lb2"])

    assert len(places) == 1
    assert "no other balancer has this address" in places[0]


def test_defect_of_both_balancers_hides_no_difference(explain):
    edits = [Replaced(f"{host}/keepalived.conf", "advert_int 1", "advert_int 5") for host in ("lb1", "lb2")]

    _, places = explain([*edits, Replaced(KEEPALIVED, "check_haproxy.sh", "check.sh")], ["take-over"], ["lb2"])

    assert any("advert_int 5" in place for place in places)
    assert any("(lb1 has script" in place for place in places)


def test_haproxy_that_exited_is_quoted_with_secrets_masked(world, explain):
    world.pages["lb2"].servers = None
    world.holders.clear()
    world.containers.lines["lb2"].append("[ALERT]    (8) : cannot use stats auth admin:hunter2")

    evidence, places = explain(change("lb2", "haproxy.cfg", "maxconn 8000", "maxconn 80000000"))

    assert evidence == "; on lb2, HAProxy logged “cannot use stats auth admin:***”"
    assert locations(places) == ["lb2/haproxy.cfg:3"]


def test_keepalived_that_exited_is_quoted_while_the_brokers_still_boot(world, explain):
    world.stopped.add(("lb2", "keepalived"))
    world.pages["lb2"].servers["amqp/rmq1"] = "DOWN"
    world.containers.lines["lb2"] = keepalived_log("Non-existent interface specified in configuration")

    evidence, places = explain([Replaced(KEEPALIVED, "interface eth0", "interface eth9")], [], ["lb2"])

    assert "Non-existent interface" in evidence
    assert places == ("lb2/keepalived.conf:22: interface eth9 (lb1 has interface eth0)",)


def test_broker_that_does_not_join_is_diagnosed(world, explain):
    world.loses(world.nodes[2])
    common = "2026-01-01 10:00:00.1+00:00 [warning] <0.1.0> Few file handles"
    world.containers.lines |= {"rmq1": [common], "rmq3": [common, "\x1b[38;5;214m [warning] <0.2.0> No peers\x1b[0m"]}

    world.containers.lines["rmq3"].append("[warning] <0.3.0> client unexpectedly closed TCP connection")

    evidence, places = explain(change("rmq3", "rabbitmq.conf", "= classic_config", "= dns"))

    assert evidence == "; on rmq3, RabbitMQ logged “No peers”"
    assert locations(places) == ["rmq3/rabbitmq.conf:4"]


def test_setting_that_a_failed_boot_names_comes_first(world, explain):
    world.loses(world.nodes[2])
    exit_line = "start-broker: the broker ended with 1 by itself"
    world.containers.lines["rmq3"] = ["Error during startup: {error,", '    {enoent,"/srv/key.pem"}}', exit_line]

    evidence, places = explain(change("rmq3", "rabbitmq.conf", "= classic_config", "= dns\nkeyfile = /srv/key.pem"))

    assert "enoent" in evidence
    assert locations(places)[0] == "rmq3/rabbitmq.conf:5"


def test_a_failed_recovery_is_diagnosed_for_the_host_that_stayed_down(world):
    stack, dead = FakeStack(world), world.stopped
    fault = Fault(
        "x",
        lambda: dead.add(("lb2", "keepalived")),
        list,
        lambda: bool(dead),
        bool,
        gone_within=seconds(0),
        undone=lambda: True,
    )
    stack.diagnose = lambda _, hosts, since: Diagnosis(findings=(f"on {hosts}",))

    with (
        pytest.raises(InvariantNotUpheld) as raised,
        lease(stack, "x", lambda: Chaos(stack.timeline)) as stage,
        stage.chaos.inject(fault),
    ):
        pass

    assert str(raised.value).endswith("; on ('lb2',)")


@pytest.mark.parametrize(
    ("edits", "expected"),
    [
        ([], []),
        ([Replaced(KEEPALIVED, "fall 2\n    rise 2", "rise   2 # moved\n fall 2")], []),
        ([Replaced(KEEPALIVED, "    nopreempt\n", "")], ['"nopreempt" is missing (present on lb1)']),
        ([OwnCopy("lb2", "notify.sh"), Replaced("lb2/notify.sh", "echo", "exit\necho")], ["exit (not on lb1)"]),
        ([OwnCopy("lb2", "notify.sh"), Mode("lb2/notify.sh", 0o644)], ["not executable (executable on lb1)"]),
        (
            [
                Replaced(f"lb{n}/keepalived.conf", "include /etc/keepalived/auth_pass.conf", f"auth_pass p{n}")
                for n in "12"
            ],
            ["auth_pass *** (lb1 has another value)"],
        ),
        (
            [
                Replaced(KEEPALIVED, "fall 2", "@lb1 fall 2\n@lb2 fall 9"),
                Shared("lb2", "keepalived.conf"),
                Removed("lb1/keepalived.conf"),
            ],
            ["fall 9 (lb1 has fall 2)"],
        ),
    ],
    ids=["expected", "layout", "missing", "extra", "mode", "secret", "conditions"],
)
def test_differences_between_hosts_are_reported(configure, edits, expected):
    assert [
        str(difference.location).partition(": ")[2] for difference in compare(configure(*edits).members, "lb2", "lb1")
    ] == expected


@pytest.mark.parametrize(
    ("edits", "symptom", "hosts"),
    [
        (change("rmq2", "rabbitmq.conf", "heartbeat = 20", "heartbeat = 19"), "cold start", []),
        (change("lb2", "haproxy.cfg", "frontend alive", "frontend living"), "haproxy runs", ["lb1", "lb2"]),
    ],
)
def test_difference_is_no_suspect_without_a_healthy_partner(explain, edits, symptom, hosts):
    _evidence, places = explain(edits, [symptom], hosts)

    assert places == ()


@pytest.mark.parametrize(
    ("released", "acquired", "slow"), [(99, 99, "lb1"), (13, 14, "lb1"), (2, 14, "lb2"), (12, 21, "lb2")]
)
def test_slow_failover_points_at_the_slow_balancer(released, acquired, slow):
    timeline = Timeline()
    timeline.add("fault.injected", "fault", at=1)
    timeline.add("vip", "vip", "not held", released, member="lb1")
    timeline.add("vip", "vip", "held", acquired, member="lb2")
    timeline.add("fault.healed", "fault", at=20)

    assert find_slow_balancer(timeline.events, "vip", "lb1", "lb2") == slow


@pytest.mark.parametrize("program", ["haproxy", "keepalived"])
def test_bring_up_stops_waiting_for_a_program_that_exited(world, monkeypatch, program):
    fake_clock = FakeClock(stride=1)
    fake_clock.hold(monkeypatch, "stack.steady")
    began, monitor = fake_clock.now(), ExitMonitor(world.nodes, world.balancers, fake_clock.now)
    world.holders.clear()
    world.stopped.add(("lb2", program))
    world.containers.lines["lb2"].append("[ALERT]    (8) : cannot bind socket")

    with pytest.raises(StackNotUp, match=f"^{program} exited on lb2(: cannot bind socket)?$") as raised:
        FakeStack(world).steady.wait(within=seconds(60), error=StackNotUp, what="steady state", check=monitor.check)

    assert raised.value.hosts == ("lb2",)
    assert fake_clock.now() - began < 10


def test_a_program_that_is_restarted_or_not_yet_started_has_not_exited(world):
    monitor = ExitMonitor(world.nodes, world.balancers, iter(range(0, 99, 3)).__next__)
    world.stopped.add(("lb1", "haproxy"))
    for _ in range(6):
        world.stopped ^= {("lb2", "keepalived")}
        monitor.check()


def test_orderly_stop_of_haproxy_is_not_quoted_as_the_cause():
    log = (
        "[ALERT]    (12) : Current worker (14) exited with code 143 (Terminated)\n[ALERT]    (8) : cannot bind socket\n"
    )

    assert [*quote_haproxy(BalancerState(log), BalancerState(""))] == [("HAProxy logged", "cannot bind socket")]


def test_check_that_withholds_the_vip_is_named_first(world, explain):
    world.holders = []
    world.containers.lines = {host: keepalived_log(*FAILING) for host in ("lb1", "lb2")}

    _, places = explain([])

    assert locations(places)[0] == "check_haproxy.sh:3"
    assert "the check has never passed on any balancer" in places[0]


def test_failing_check_is_not_blamed_if_haproxy_has_no_server_up(world, explain):
    world.holders = []
    world.containers.lines = {host: keepalived_log(*FAILING) for host in ("lb1", "lb2")}
    for page in world.pages.values():
        page.servers = dict.fromkeys(page.servers, "DOWN")

    _, places = explain([], [Symptom.NO_HOLDER], ["lb1", "lb2"])

    assert not any("never passed" in place for place in places)


def test_standby_that_cannot_preempt_is_not_listed_with_the_balancer_that_does(explain):
    edits = [Replaced(f"{host}/keepalived.conf", "    nopreempt\n", "") for host in ("lb1", "lb2")]

    _, places = explain(edits, [Symptom.RETURN], ["lb1"], faulted="lb1")

    assert [place.partition(":")[0] for place in places] == ["lb1/keepalived.conf"]
