"""The shipped balancer image as a server: its systemctl, its programs, and the neighbour that answers its pings."""

import ipaddress
import secrets

import pytest

from pytest_rmqha.backends.containers.differences.balancer_copy import SERVER_FILE
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.engine import SERVICE, Engine
from pytest_rmqha.backends.containers.network.hosts import ContainerHosts, Host, Neighbour
from pytest_rmqha.backends.containers.network.netfilter import PacketFilter
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.model.topology import HostSpec, Topology
from tests.contract.small_run import owned

SUBNET = ipaddress.IPv4Network("198.18.198.0/24")
OWN, VIP, DEAD_MEMBER, GATEWAY, SWITCH = (str(SUBNET[number]) for number in (11, 10, 12, 1, 200))
HAPROXY_CFG = b"frontend alive\n  mode http\n  timeout client 5s\n  bind 127.0.0.1:8405\n  monitor-uri /alive\n"
KEEPALIVED_CONF = f"""\
vrrp_instance one {{
    interface eth0
    virtual_router_id 1
    priority 100
    virtual_ipaddress {{
        {SUBNET[99]}
    }}
}}
""".encode()
SOURCE_BUILD = "/usr/local/haproxy/sbin/haproxy"


class Server:
    def __init__(self, engine):
        self.engine = engine

    def run(self, command, user=""):
        return self.engine.exec("lb", "sh", "-c", command, user=user)

    def succeeds(self, command, user=""):
        return self.run(command, user).code == 0

    def read_main_pid(self, unit):
        return self.run(f"systemctl show -p MainPID --value {unit}").out.strip()

    def await_success(self, command):
        await_match(lambda: self.succeeds(command), bool, what=command, within=seconds(10))


@pytest.fixture(scope="module")
def server(small_run):
    engine = Engine(f"contract-{secrets.token_hex(3)}")
    engine.helper_labels = owned(engine.run)
    neighbour = Neighbour(SWITCH, excluded=(OWN, VIP, DEAD_MEMBER))
    host = Host(HostSpec("lb", OWN), ("lb",), "127.0.0.1 localhost\n", neighbour=neighbour)
    topology = Topology("contract", (), (), None, str(SUBNET), GATEWAY, "stack")
    hosts = ContainerHosts(engine, small_run.images["client"], topology, [host], [SWITCH, GATEWAY])
    try:
        hosts.start(with_uplink=False)
        container = engine.client.containers.create(
            small_run.images["balancer"],
            network_mode=hosts.network_mode("lb"),
            cap_add=["NET_ADMIN", "NET_RAW"],
            init=True,
            labels={**engine.helper_labels, SERVICE: "lb"},
        )
        files = [
            FileToPut("/etc/haproxy/haproxy.cfg", HAPROXY_CFG),
            FileToPut("/etc/keepalived/keepalived.conf", KEEPALIVED_CONF),
            FileToPut(SERVER_FILE, f"{SOURCE_BUILD}\n/opt/bin/unheard-of\n".encode()),
        ]
        engine.put("lb", files)
        container.start()
        yield Server(engine)
    finally:
        leftovers.take_down(engine.run)


@pytest.fixture
def running(server):
    server.await_success("pgrep -x keepalived && systemctl is-active haproxy")
    yield server
    server.run("systemctl reset-failed haproxy keepalived; systemctl start haproxy keepalived")


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["haproxy", "keepalived"])
@pytest.mark.parametrize(
    "template", ["systemctl {verb} {unit}.service", "service {unit} {verb}", "/etc/init.d/{unit} {verb}"]
)
def test_each_interface_stops_and_starts_the_real_program(running, template, unit):
    assert running.succeeds(template.format(verb="stop", unit=unit))
    assert not running.succeeds(f"pgrep -x {unit}")
    assert running.run(template.format(verb="status", unit=unit)).code == 3

    assert running.succeeds(template.format(verb="start", unit=unit))
    assert running.succeeds(f"pgrep -x {unit}")
    assert "active (running)" in running.run(template.format(verb="status", unit=unit)).out


@pytest.mark.slow
def test_reload_keeps_the_master_and_replaces_the_worker(running):
    master = running.read_main_pid("haproxy")
    worker = running.run("pgrep -n -x haproxy").out.strip()

    assert running.succeeds("systemctl reload haproxy")

    running.await_success(f"test $(pgrep -n -x haproxy) != {worker} && ! kill -0 {worker}")
    assert running.read_main_pid("haproxy") == master


@pytest.mark.slow
def test_only_programs_of_the_image_appear_at_other_paths(running):
    assert running.succeeds(f"{SOURCE_BUILD} -v")
    assert not running.succeeds("test -e /opt/bin/unheard-of")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("address", "answers"),
    [(GATEWAY, True), (str(SUBNET[77]), True), ("198.19.7.7", True), (VIP, False), (DEAD_MEMBER, False)],
)
def test_neighbour_answers_for_all_but_the_stack(running, address, answers):
    assert running.succeeds(f"ping -c 1 -W 1 {address}", user="nobody") == answers


@pytest.mark.slow
def test_neighbour_does_not_answer_a_host_that_is_cut_off(running):
    cable = PacketFilter(running.engine, "lb")
    cable.drop([("input", 'iifname != "lo"'), ("output", 'oifname != "lo"')])
    try:
        assert not running.succeeds("ping -c 1 -W 1 198.19.7.7")
    finally:
        cable.lift()


@pytest.mark.slow
def test_copy_of_a_container_has_no_programs_of_a_server(small_run):
    small_run.member("plain", "balancer", "-c", "supply-server; exec sleep infinity", entrypoint=["sh"])
    try:
        lookup = "for program in curl systemctl ping nc wget; do command -v $program; done"
        assert small_run.engine.exec("plain", "sh", "-c", lookup).out == "/usr/bin/curl\n"
    finally:
        small_run.remove("plain")
