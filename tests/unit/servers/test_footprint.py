"""What each kind of fault reaches besides the stack."""

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.faults.fault import FaultKind
from tests.support.doubles.fake_servers import BROKERS
from tests.support.doubles.fake_site import OTHER_VIP, VIP, format_instance

CHECK = 'vrrp_script check {\n script "/bin/true"\n}\n'
TRACKED = " track_script {\n  check\n }\n"


def read_footprint(site, host):
    """Return the kinds of faults that reach each thing."""
    policy = site.inspect().policy
    reached = {}
    server = policy.servers[host]
    for kind in policy.footprints[server].keys() - {FaultKind.HOST}:
        for thing in policy.list_affected([kind], [server]):
            reached.setdefault(thing.name, set()).add(kind.value)
    return {name: " ".join(sorted(kinds)) for name, kinds in reached.items()}


@pytest.mark.parametrize("host", ["mq1", "edge1"])
def test_dedicated_host_has_no_footprint(site, host):
    site.hosts[host].start(60, "chronyd", "chrony.service", listen="0.0.0.0:123")
    site.hosts[host].start(61, "exim4", "exim4.service", listen="[::1]:25")
    site.hosts[host].listeners["[::]:22"] = 1

    assert read_footprint(site, host) == {}


@pytest.mark.parametrize(
    ("configuration", "kinds"),
    [
        (format_instance("db", 52, OTHER_VIP), "keepalived reboot"),
        (CHECK + format_instance("db", 52, OTHER_VIP, TRACKED), "haproxy keepalived reboot"),
        (format_instance("db", 51, OTHER_VIP), "haproxy keepalived reboot vrrp"),
        (
            "vrrp_sync_group both {\n group {\n  db\n  rabbitmq\n }\n}\n" + format_instance("db", 52, OTHER_VIP),
            "haproxy keepalived reboot vrrp",
        ),
    ],
    ids=["independent", "with a check", "same router id", "sync group"],
)
def test_other_vrrp_instance_is_in_the_footprint(site, configuration, kinds):
    site.keepalived = configuration
    assert read_footprint(site, "edge1") == {"vrrp:db": kinds}


def test_other_address_of_the_own_instance_moves_with_the_vip(site):
    site.own_instance = f" virtual_ipaddress_excluded {{\n  {OTHER_VIP}\n }}\n"
    assert read_footprint(site, "edge1") == {f"address:{OTHER_VIP}": "haproxy keepalived reboot vrrp"}


def test_virtual_server_and_static_address_stop_with_keepalived(site):
    site.keepalived = f"static_ipaddress {{\n {OTHER_VIP}/24\n}}\nvirtual_server {OTHER_VIP} 53 {{\n lb_algo rr\n}}\n"
    expected = {f"address:{OTHER_VIP}": "keepalived reboot", f"virtual-server:{OTHER_VIP}:53": "keepalived reboot"}
    assert read_footprint(site, "edge1") == expected


@pytest.mark.parametrize(
    ("bind", "has_other_vip", "connections", "is_at_vip"),
    [
        (f"{OTHER_VIP}:5432", True, [], False),
        (f"{VIP}:5432", True, [], True),
        ("*:5432", True, [], False),
        ("*:5432", True, [f"{VIP}:5432"], True),
        ("*:5432", False, [], True),
        ("127.0.0.1:5432", False, [], False),
    ],
)
def test_other_frontend_is_reached_by_a_move_of_the_vip_that_its_clients_use(
    site, bind, has_other_vip, connections, is_at_vip
):
    site.add_frontend("postgres", bind)
    site.keepalived = format_instance("db", 52, OTHER_VIP) if has_other_vip else ""
    site.hosts["edge1"].connections = connections

    kinds = read_footprint(site, "edge1")["frontend:postgres"]

    assert kinds == ("haproxy keepalived reboot vrrp" if is_at_vip else "haproxy reboot")


@pytest.mark.parametrize(
    ("server", "is_foreign"),
    [(f"{BROKERS['mq1']}:15672", False), (f"{BROKERS['mq1']}:3306", True), ("abns@inner", False)],
    ids=["management", "database on a broker's host", "chain to the AMQP frontend"],
)
def test_frontend_belongs_to_the_stack_if_it_leads_to_a_broker_port(site, server, is_foreign):
    site.haproxy = "frontend inner\n  bind abns@inner\n  default_backend amqp\n"
    site.add_frontend("more", "*:7000", server)
    assert ("frontend:more" in read_footprint(site, "edge1")) == is_foreign


def test_frontend_with_one_foreign_backend_is_foreign(site):
    site.haproxy = (
        "frontend web\n  bind *:80\n  use_backend shop if { path_beg /shop }\n  default_backend ui\n"
        f"backend ui\n  server mq1 {BROKERS['mq1']}:15672\nbackend shop\n  server web1 198.18.70.60:8080\n"
    )
    site.hosts["edge1"].frontends |= {"web": "OPEN", "not-in-any-file": "OPEN"}
    assert read_footprint(site, "edge1").keys() == {"frontend:web", "frontend:not-in-any-file"}


@pytest.mark.parametrize(
    ("host", "unit", "process", "kinds"),
    [
        ("mq1", "rabbitmq-server.service", {}, "broker reboot"),
        ("edge1", "haproxy.service", {"parent": 200}, "haproxy reboot"),
        ("edge1", "keepalived.service", {"age": 0}, "keepalived reboot"),
    ],
)
def test_other_process_in_the_unit_is_in_the_footprint(site, host, unit, process, kinds):
    site.hosts[host].start(900, "my, agent", unit, **process)
    assert read_footprint(site, host) == {"process:my__agent": kinds}


def test_units_that_stop_with_the_program_are_followed(site):
    host = site.hosts["mq1"]
    host.start(900, "java", "worker.service")
    host.start(901, "java", "mailer.service")
    host.units["rabbitmq-server.service"]["RequiredBy"] = "worker.service stopped.service"
    host.units["worker.service"]["BoundBy"] = "mailer.service"

    assert read_footprint(site, "mq1") == {"service:worker": "broker reboot", "service:mailer": "broker reboot"}


def test_keepalived_that_is_bound_to_haproxy_widens_its_footprint(site):
    site.keepalived = format_instance("db", 52, OTHER_VIP)
    site.hosts["edge1"].units["haproxy.service"]["BoundBy"] = "keepalived.service"
    assert read_footprint(site, "edge1") == {"vrrp:db": "haproxy keepalived reboot"}


def test_reboot_reaches_every_other_listener_and_container(site):
    host = site.hosts["mq1"]
    host.start(900, "postgres", "postgresql@15-main.service", listen="127.0.0.1:5432")
    host.start(901, "python3", "session-4.scope", listen="[::ffff:198.18.70.11]:8000")
    host.start(902, "master", "postfix.service", listen="0.0.0.0:25")
    host.start(903, "redis-server", "docker-1f.scope", namespace=2)
    host.listeners |= {"0.0.0.0:2049": 0, "*:9090": 1}

    names = {"service:postgresql@15-main", "service:python3", "service:postfix", "container:redis-server"}
    assert read_footprint(site, "mq1") == dict.fromkeys(names | {"port:2049", "port:9090"}, "reboot")


def test_other_service_on_the_vip_is_reached_by_its_move(site):
    site.hosts["edge1"].start(900, "named", "named.service", listen=f"{VIP}%eth0:53")
    assert read_footprint(site, "edge1") == {"service:named": "haproxy keepalived reboot vrrp"}


def test_other_erlang_node_depends_on_the_same_epmd(site):
    site.hosts["mq1"].facts["erlang_nodes"] += ["couchdb", "rabbitmqcli-77-rabbit", "c17"]
    assert read_footprint(site, "mq1") == {"erlang:couchdb": "broker links reboot"}


def test_epmd_that_does_not_answer_needs_consent(site):
    site.hosts["mq1"].facts["erlang_nodes"] = None
    assert read_footprint(site, "mq1") == {"erlang:unknown": "broker links reboot"}


def test_address_that_no_file_explains_is_named(site):
    site.hosts["edge2"].unexplained = ["198.18.70.200"]

    assert site.inspect().unexplained == ("198.18.70.200 on edge2",)
    assert read_footprint(site, "edge2") == {"address:198.18.70.200": "reboot"}


def test_vip_in_two_instances_cannot_be_identified(site):
    site.keepalived = format_instance("again", 52, VIP)
    with pytest.raises(UserInputError, match="does not belong to exactly one vrrp_instance"):
        site.inspect()


def test_reboot_reaches_a_service_that_would_not_start_again(site):
    host = site.hosts["mq1"]
    host.start(900, "java", "worker.service")
    host.start(901, "sshd", "triggered.service")
    host.start(902, "qemu-system-x86", "machine-qemu-1.scope")
    host.units["worker.service"]["UnitFileState"] = "disabled"
    host.units["triggered.service"] |= {"UnitFileState": "disabled", "TriggeredBy": "triggered.socket"}
    host.units["triggered.socket"] = {}
    host.units["rabbitmq-server.service"]["UnitFileState"] = "disabled"

    assert read_footprint(site, "mq1") == {"service:worker": "reboot", "container:qemu-system-x86": "reboot"}


def test_cluster_manager_on_the_host_may_react_to_any_fault(site):
    site.hosts["edge1"].start(900, "pacemakerd", "pacemaker.service")
    assert read_footprint(site, "edge1") == {"manager:pacemaker": "haproxy keepalived reboot vrrp"}


def test_ssh_sessions_through_the_vip_are_reached_by_its_move(site):
    site.hosts["edge1"].connections = [f"{VIP}:22"]
    assert read_footprint(site, "edge1") == {"service:ssh": "haproxy keepalived reboot vrrp"}


def test_log_forwarder_is_a_frontend(site):
    site.haproxy = "log-forward syslog\n  bind 127.0.0.1:514\n"
    assert read_footprint(site, "edge1") == {"frontend:syslog": "haproxy reboot"}
