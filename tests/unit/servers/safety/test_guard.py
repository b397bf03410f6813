"""A fault that could harm something else is withheld before anything is injected."""

from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultWithheld, NoVerdict, ToolFailed
from pytest_rmqha.faults import cluster as cluster_faults
from pytest_rmqha.faults import network, node, service
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.protocols import UnitDescription
from pytest_rmqha.servers import management_agent
from pytest_rmqha.servers.collect.processes import PROCESSES_SCRIPT
from pytest_rmqha.servers.safety.footprint.standby import STATE_CHANGES_SCRIPT
from pytest_rmqha.servers.safety.guard import ServerGuard
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fake_servers import BROKERS, NODES
from tests.support.doubles.fake_site import OTHER_VIP, VIP, FakeSite, format_instance, make_queue
from tests.support.doubles.fakes import FakeClock

QUORUM = {"type": "quorum", "members": NODES, "online": NODES}
STARTED = "Starting Keepalived v2.2.7 (01/16,2022)"
CHECK_FAILED = "VRRP_Script(chk) failed (exited with status 7)"
FAULT = "(rabbitmq) Entering FAULT STATE"
BACKUP = "(rabbitmq) Entering BACKUP STATE"


def make_guard(site, users=("rmqha-load",), timeline=None, **options):
    inspection = site.inspect(**options)
    api = SimpleNamespace(get=lambda *_: [{"user": user} for user in users])
    broker = SimpleNamespace(api=api, evaluate=inspection.hosts[0].survey.evaluate)
    guard = ServerGuard(inspection, None, SimpleNamespace(any_answering=lambda: broker), timeline or Timeline(), Mock())
    guard.servers = inspection.policy.servers
    return guard


def make_fault(kind, *targets):
    return Fault("it", Mock(), Mock(), lambda: False, lambda: True, targets=targets, kinds=(FaultKind(kind),))


@pytest.fixture
def fake_clock(monkeypatch):
    clock = FakeClock()
    clock.install(monkeypatch)
    return clock


@pytest.fixture
def shared_site(site):
    site.keepalived = format_instance("db", 52, OTHER_VIP)
    site.add_frontend("postgres", f"{OTHER_VIP}:5432")
    return site


def test_withheld_fault_is_neither_injected_nor_healed(shared_site):
    fault = make_fault("keepalived", "edge1")
    chaos = Chaos(Timeline(), permit=make_guard(shared_site).before_fault)

    with pytest.raises(FaultWithheld, match="“it”, because it would also reach vrrp:db"), chaos.inject(fault):
        pytest.fail("the fault was injected")
    assert not fault.inject.called and not fault.heal.called


@pytest.mark.parametrize(
    ("agreed", "permitted"),
    [
        (None, {"vrrp"}),
        ("vrrp:db", {"vrrp", "keepalived"}),
        ("frontend:postgres", {"vrrp", "haproxy"}),
        ("vrrp:db, frontend:postgres", {"vrrp", "keepalived", "haproxy", "host", "reboot"}),
    ],
)
def test_each_affected_service_needs_consent(shared_site, agreed, permitted):
    guard = make_guard(shared_site, also_affect=agreed)
    kinds = ("vrrp", "keepalived", "haproxy", "host", "reboot")

    assert {kind for kind in kinds if not guard.explain_refusal(make_fault(kind, "edge1"))} == permitted
    assert guard.explain_refusal(make_fault("reboot", "mq1")) == ""


def test_fault_of_unknown_kind_may_reach_anything_on_its_host(shared_site):
    unknown = Fault("own", Mock(), Mock(), Mock(), Mock(), targets=("edge1",))
    combined = together(make_fault("vrrp", "edge1"), unknown)
    assert "frontend:postgres, vrrp:db" in make_guard(shared_site).explain_refusal(combined)


@pytest.mark.parametrize(
    ("router_id", "kind", "match"),
    [(51, "vrrp", "ip protocol 112 @th,8,8 51"), (None, "keepalived", "meta l4proto 112")],
)
def test_vrrp_fault_is_narrowed_to_the_router_of_the_vip(router_id, kind, match):
    balancer = Mock(service="edge1")
    fault = vip_faults.vrrp_dropped(balancer, Vip(VIP, (balancer,), router_id))

    fault.inject()

    [rules] = balancer.filter.drop.call_args.args
    assert fault.kinds == (kind,) and {("input", match), ("output", match)} <= set(rules)
    assert router_id is None or all(rule.endswith(" 51") for _, rule in rules)


def test_footprint_is_read_again_before_each_fault(site):
    guard = make_guard(site)
    site.hosts["mq2"].start(900, "postgres", "postgresql.service", listen="*:5432")
    assert "service:postgresql" in guard.explain_refusal(make_fault("reboot", "mq2"))

    guard.servers["mq2"].ssh.answers[PROCESSES_SCRIPT] = Unreachable("mq2: no answer")
    with pytest.raises(NoVerdict, match="its footprint is unknown"):
        guard.explain_refusal(make_fault("broker", "mq2"))


def test_reboots_can_be_declined(site):
    guard = make_guard(site, no_reboot=True)
    assert guard.explain_refusal(make_fault("reboot", "mq1")) == "--no-reboot rules it out"
    assert guard.explain_refusal(make_fault("broker", "mq1")) == ""


def test_jump_host_is_not_rebooted(site):
    site.hosts["mq2"].peer_address = site.hosts["edge2"].addresses[0]
    guard = make_guard(site)

    assert "reaches other hosts through edge2" in guard.explain_refusal(make_fault("reboot", "edge2"))
    assert guard.explain_refusal(make_fault("reboot", "edge1")) == ""
    assert guard.explain_refusal(make_fault("haproxy", "edge2")) == ""


@pytest.mark.parametrize("targets", [(), ("client",)])
def test_fault_must_name_members(site, targets):
    with pytest.raises(NoVerdict, match="must name the members"):
        make_guard(site).before_fault(make_fault("broker", *targets), ())


@pytest.mark.parametrize("users", [["shop"], []])
def test_new_foreign_clients_stop_all_further_faults(site, users):
    guard = make_guard(site, users)
    if not users:
        site.counters = [["the virtual host shop", "mq1", 1]]

    with pytest.raises(NoVerdict, match=r"other clients use the cluster: the (user|virtual host) shop") as raised:
        guard.before_fault(make_fault("broker", "mq1"), ())
    assert guard._stop_faults.called and not isinstance(raised.value, FaultWithheld)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "kind", "target", "refusal"),
    [
        ({}, "broker", "mq1", ""),
        ({}, "haproxy", "edge1", ""),
        ({"brokers": 2}, "broker", "mq1", "a majority of the brokers must remain"),
        ({"brokers": 2}, "haproxy", "edge1", ""),
        ({"balancers": 1}, "haproxy", "edge1", "clients must keep an entry point"),
        ({"balancers": 1}, "keepalived", "edge1", "clients must keep an entry point"),
        ({"balancers": 1}, "reboot", "edge1", "clients must keep an entry point"),
        ({"balancers": 1}, "broker", "mq1", ""),
    ],
)
def test_allowing_clients_protects_the_majority_and_an_entry_point(tmp_path, size, kind, target, refusal):
    site, fault = FakeSite(tmp_path, **size), make_fault(kind, target)

    assert make_guard(site, allow_clients=True).explain_refusal(fault).removeprefix("with --allow-clients, ") == refusal
    assert make_guard(site).explain_refusal(fault) == ""


def test_allowing_clients_protects_the_only_broker_of_a_balancer(site):
    for name in ("mq2", "mq3"):
        site.hosts["edge1"].add_server(f"amqp/{name}", f"{BROKERS[name]}:5672", status="MAINT", flags=0x05)
        site.hosts["edge1"].add_server(f"ui/{name}", f"{BROKERS[name]}:15672")
    guard = make_guard(site, allow_clients=True)

    assert "entry point" in guard.explain_refusal(make_fault("broker", "mq1"))
    assert guard.explain_refusal(make_fault("broker", "mq2")) == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("log", "reason"),
    [
        ([BACKUP, FAULT], FAULT),
        ([BACKUP, CHECK_FAILED], CHECK_FAILED),  # a weighted check only lowers the priority
        ([BACKUP, STARTED, "(db) Entering BACKUP STATE"], STARTED),
        ([], "the journal of edge2 lacks the state of rabbitmq"),
    ],
)
def test_allowing_clients_spares_the_holder_unless_a_standby_is_ready(site, fake_clock, log, reason):
    site.keepalived = 'vrrp_script chk {\n script "/bin/false"\n}\n'
    site.own_instance = " track_script {\n  chk\n }\n"
    guard = make_guard(site, allow_clients=True)
    site.hosts["edge1"].keepalived_log = []
    site.hosts["edge2"].keepalived_log = log

    for kind in ("haproxy", "keepalived", "host", "reboot"):
        assert reason in guard.explain_refusal(make_fault(kind, "edge1"))
        assert guard.explain_refusal(make_fault(kind, "edge2")) == ""
    assert guard.explain_refusal(make_fault("broker", "mq1")) == ""
    assert make_guard(site).explain_refusal(make_fault("haproxy", "edge1")) == ""


@pytest.mark.parametrize("status", ["dead 0 0", "running 42 0 T"])
def test_standby_without_a_running_keepalived_is_not_ready(site, fake_clock, status):
    guard = make_guard(site, allow_clients=True)
    guard.servers["edge2"].ssh.answers["SubState,MainPID"] = status

    assert "keepalived is not running on edge2" in guard.explain_refusal(make_fault("haproxy", "edge1"))


def test_standby_is_ready_although_another_instance_has_failed(site):
    site.hosts["edge2"].keepalived_log = [BACKUP, "VRRP_Script(postgres) failed", "(db) Entering FAULT STATE"]

    assert make_guard(site, allow_clients=True).explain_refusal(make_fault("haproxy", "edge1")) == ""


def test_standby_whose_check_is_still_rising_is_awaited(site, fake_clock):
    guard = make_guard(site, allow_clients=True)
    ready_at = fake_clock.now() + 3
    guard.servers["edge2"].ssh.answers[STATE_CHANGES_SCRIPT] = lambda *_: (
        FAULT if fake_clock.now() < ready_at else BACKUP
    )

    assert guard.explain_refusal(make_fault("haproxy", "edge1")) == ""


def test_unready_standby_is_known_before_the_operator_consents(site):
    site.hosts["edge2"].keepalived_log = [FAULT]
    policy = site.inspect(allow_clients=True).policy

    assert FAULT in policy.explain_refusal([FaultKind.HAPROXY], [policy.servers["edge1"]])


def test_allowing_clients_withholds_a_second_concurrent_fault(site):
    guard = make_guard(site, allow_clients=True)
    with pytest.raises(FaultWithheld, match="one member fails at a time"):
        guard.before_fault(make_fault("broker", "mq2"), (make_fault("broker", "mq1"),))


@pytest.mark.parametrize(
    ("strategy", "allow_clients", "refusal"),
    [("ignore", False, "would stay split"), ("autoheal", True, "may restart the other brokers")],
)
def test_partition_needs_a_strategy_that_ends_it(site, strategy, allow_clients, refusal):
    site.strategy = strategy
    assert refusal in make_guard(site, allow_clients=allow_clients).explain_refusal(make_fault("links", "mq1"))


@pytest.mark.parametrize(
    ("brokers", "kind", "target", "is_withheld"),
    [(3, "broker", "mq1", True), (3, "broker", "mq2", False), (3, "links", "mq2", True), (2, "broker", "mq2", True)],
)
def test_transient_messages_are_protected_on_every_broker_that_may_pause(tmp_path, brokers, kind, target, is_withheld):
    site = FakeSite(tmp_path, brokers)
    guard = make_guard(site)
    site.queues = [make_queue(durable=False, messages=5)]

    assert ("queue jobs in vhost / is transient" in guard.explain_refusal(make_fault(kind, target))) == is_withheld


def test_queue_with_a_short_ttl_withholds_every_fault_while_it_has_clients(site):
    site.queues = [make_queue(**QUORUM)]
    guard = make_guard(site, allow_clients=True)
    faults = [make_fault("links", "mq1"), make_fault("broker", "mq2"), make_fault("vrrp", "edge1")]
    assert not any(map(guard.explain_refusal, faults))

    site.queues[0]["arguments"] = {"x-message-ttl": 5000}
    assert all("queue jobs in vhost / has a message TTL of 5 s" in guard.explain_refusal(fault) for fault in faults)


def test_fault_that_the_scenario_did_not_heal_is_undone_and_gives_no_verdict(site):
    guard = make_guard(site)
    guard.after_scenario()
    server = guard.servers["mq1"]
    server.inject("rabbitmq", "the fault", "the undo")

    with pytest.raises(ToolFailed, match="rabbitmq on mq1 ended before"):
        guard.after_scenario()
    assert server.ssh.changes[-1].startswith("systemctl start rmqha-undo-rabbitmq.service")
    assert not server.ssh.timers


@pytest.mark.parametrize(("kind", "subjects"), [("links", ["rabbit@mq3"]), ("broker", [])])
def test_management_agent_that_a_partition_has_crashed_is_started_again(site, monkeypatch, kind, subjects):
    monkeypatch.setattr(management_agent, "RETRY_INTERVAL", 0)
    timeline = Timeline()
    guard = make_guard(site, timeline=timeline)
    guard.before_fault(make_fault(kind, "mq2"), ())
    site.crashed_agents = [["rabbit@mq3"], ["rabbit@mq3"]]

    guard.after_scenario()

    assert [event.subject for event in timeline.events] == subjects
    assert bool(site.crashed_agents) != bool(subjects)


def test_heal_starts_a_crashed_agent_but_leaves_a_stopped_broker_to_fail_the_scenario(site, monkeypatch):
    monkeypatch.setattr(management_agent, "RETRY_INTERVAL", 0)
    timeline = Timeline()
    guard = make_guard(site, timeline=timeline)
    guard.before_fault(make_fault("links", "mq2"), ())
    site.crashed_agents = [["rabbit@mq3"]]
    site.stopped_brokers = [["rabbit@mq2"]]

    guard.after_heal()

    assert [event.subject for event in timeline.events] == ["rabbit@mq3"]
    assert site.stopped_brokers == [["rabbit@mq2"]]


def test_broker_that_has_not_resumed_after_a_partition_is_started(site, monkeypatch):
    monkeypatch.setattr(management_agent, "RETRY_INTERVAL", 0)
    timeline = Timeline()
    guard = make_guard(site, timeline=timeline)
    guard.before_fault(make_fault("links", "mq2"), ())
    site.stopped_brokers = [["rabbit@mq2"]]

    guard.after_scenario()

    assert [event.subject for event in timeline.events] == ["rabbit@mq2"]


def test_management_agent_that_does_not_stay_up_gives_no_verdict(site, monkeypatch):
    monkeypatch.setattr(management_agent, "RESTART_WITHIN", seconds(0))
    guard = make_guard(site)
    guard.before_fault(make_fault("links", "mq2"), ())
    site.crashed_agents = [["rabbit@mq3"]] * 5

    with pytest.raises(ToolFailed, match="agent of rabbit@mq3 has crashed, and could not be started again"):
        guard.after_scenario()


def test_management_agent_that_has_recovered_is_not_named_in_the_error(site, monkeypatch):
    guard = make_guard(site)
    guard.before_fault(make_fault("links", "mq2"), ())
    site.crashed_agents = [["rabbit@mq1", "rabbit@mq3"]] + [["rabbit@mq3"]] * 5
    FakeClock(stride=100).hold(monkeypatch, "servers.management_agent")

    with pytest.raises(ToolFailed, match="agent of rabbit@mq3 has crashed"):
        guard.after_scenario()


def test_outage_of_the_brokers_reaches_the_vips_whose_check_depends_on_them(shared_site):
    faults = [make_fault("broker", *BROKERS), make_fault("links", "mq1", "mq2"), make_fault("broker", "mq1")]
    assert not any(map(make_guard(shared_site).explain_refusal, faults))

    shared_site.haproxy += "frontend ready\n  bind :8406\n  monitor-uri /\n  monitor fail if { nbsrv(amqp) eq 0 }\n"
    guard = make_guard(shared_site)
    assert [bool(guard.explain_refusal(fault)) for fault in faults] == [True, True, False]


def test_haproxy_is_not_restarted_once_a_server_was_set_to_maintenance(site):
    guard = make_guard(site)
    site.hosts["edge1"].servers["amqp/mq2"].flags = 0x01

    assert "server amqp/mq2 is set to “state maint" in guard.explain_refusal(make_fault("haproxy", "edge1"))
    assert guard.explain_refusal(make_fault("keepalived", "edge1")) == ""


def test_broker_that_pause_if_all_down_depends_on_keeps_running_for_clients(site):
    site.strategy = "{pause_if_all_down,[rabbit@mq1],ignore}\n"
    guard = make_guard(site, allow_clients=True)

    assert "may pause the other brokers" in guard.explain_refusal(make_fault("broker", "mq1"))
    assert guard.explain_refusal(make_fault("broker", "mq2")) == ""
    assert "would stay split" in make_guard(site).explain_refusal(make_fault("links", "mq2"))


def test_traffic_after_a_restart_has_reset_the_counter_is_noticed(site):
    site.counters = [["the virtual host shop", "mq1", 100_000]]
    guard = make_guard(site)
    site.counters = [["the virtual host shop", "mq1", 40]]

    with pytest.raises(NoVerdict, match="shop has had traffic"):
        guard.explain_refusal(make_fault("broker", "mq1"))


def test_shipped_faults_declare_their_kinds():
    cluster, member, links = (MagicMock() for _ in range(3))
    vip = Vip("198.18.0.9", ())
    cluster.nodes = (member,)
    manager = Mock(describe_unit=lambda *_: UnitDescription("unit", "running", 7), read_boot=lambda _: ("boot", True))
    faults = {
        "broker": [
            *(make(cluster, member) for make in (node.killed, node.stopped, node.frozen)),
            cluster_faults.killed_whole(cluster),
            service.crashed(manager, "mq1", "rabbitmq", None),
        ],
        "links": [network.isolated(cluster, links, member), network.pair_cut(cluster, links, member, member)],
        "haproxy": [vip_faults.haproxy_killed(member, vip), vip_faults.haproxy_frozen(member, vip)],
        "keepalived": [vip_faults.keepalived_stopped(member, vip), service.crashed(manager, "a", "keepalived", None)],
        "reboot": [service.rebooted(manager, ["mq1"], None)],
        "host": [node.host_killed(cluster, member), network.unplugged("mq1", Mock(), gone=Mock())],
    }

    for kind, examples in faults.items():
        assert {fault.kinds for fault in examples} == {(kind,)}
