"""Real hosts with small listeners in place of brokers: their life cycle, their network and its seal."""

from __future__ import annotations

import contextlib
import ipaddress
import re
import secrets
import socket
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from docker.types import IPAMConfig, IPAMPool

from pytest_rmqha.backends.clients import address_monitor, tunnel
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.engine import SERVICE, Engine
from pytest_rmqha.backends.containers.network.addresses import render_hosts_file
from pytest_rmqha.backends.containers.network.hosts import SWITCH, ContainerHosts, Host
from pytest_rmqha.backends.containers.network.netfilter import PacketFilter
from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.topology import HostSpec, Topology
from pytest_rmqha.stack.cluster import Node
from tests.contract.small_run import SmallRun, free_subnet, owned
from tests.support.doubles.fakes import FakeApi, FakeContainers, FakeHosts

SEALED = ipaddress.IPv4Network("198.18.199.0/24")
"""``free_subnet`` never chooses this subnet, so no other test gives the machine a route for it."""
PORTS = {"rmq1": 25672, "beside": 5672, "rmq2": 25672}

LISTEN = """
import contextlib, socket, sys
server = socket.create_server(("", int(sys.argv[1])))
while True:
    with server.accept()[0] as connection, contextlib.suppress(OSError):
        connection.sendall(sys.argv[2].encode())
"""
READ = "import socket, sys; print(socket.create_connection(sys.argv[1].split(':'), 5).recv(99).decode(), end='')"
MULTICAST = """
import contextlib, socket, sys
group, wire = "224.0.0.18", socket.socket(type=socket.SOCK_DGRAM)
wire.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
if sys.argv[1] == "answer":
    wire.bind(("", 9))
    wire.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group) + bytes(4))
    wire.sendto(b"x", wire.recvfrom(1)[1])
    sys.exit()
wire.settimeout(0.1)
for _ in range(100):
    wire.sendto(b"x", (group, 9))
    with contextlib.suppress(TimeoutError):
        print(wire.recvfrom(1)[1][0])
        break
"""
ASK_RESOLVER = r"""
import socket
wire = socket.socket(type=socket.SOCK_DGRAM)
wire.settimeout(5)
wire.sendto(b"id\1\0\0\1\0\0\0\0\0\0\5host2\0\0\1\0\1", ("127.0.0.11", 53))
print(socket.inet_ntoa(wire.recv(512)[-4:]))
"""
DECOY = """
import select, socket
tcp, udp = socket.create_server(("", 5672)), socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", 53))
print("ready", flush=True)
while True:
    for ready in select.select([tcp, udp], [], [])[0]:
        kind, (_, sender) = ("tcp", tcp.accept()) if ready is tcp else ("udp", udp.recvfrom(512))
        print("arrived", kind, sender[0], flush=True)
"""
CALL_DECOY = """
import os, socket, sys
socket.socket(type=socket.SOCK_DGRAM).sendto(b"x", (sys.argv[1], 53))
if open("/etc/resolv.conf").read().split() == ["nameserver", sys.argv[1]]:
    os.environ["RES_OPTIONS"] = "timeout:1 attempts:1"
    try:
        socket.gethostbyname("ldap.invalid.")
    except socket.gaierror:
        print("unresolved")
try:
    socket.create_connection((sys.argv[1], 5672), 0.5)
    print("open")
except OSError:
    print("silent")
"""


class Run:
    """Two hosts: rmq1 and a service beside it on the first, rmq2 on the second, which uses ``nameservers``."""

    def __init__(
        self, image: str, subnet: ipaddress.IPv4Network, *nameservers: str, kind: type[ContainerHosts] = ContainerHosts
    ) -> None:
        self.image, self.subnet = image, subnet
        self.engine = Engine(f"contract-{secrets.token_hex(3)}")
        self.engine.helper_labels = owned(self.engine.run)
        self.first, self.second, gateway = str(subnet[11]), str(subnet[12]), str(subnet[1])
        names = render_hosts_file("", (("host1", self.first), ("host2", self.second)))
        hosts = [
            Host(HostSpec("host1", self.first, "ens192"), ("rmq1", "beside"), names),
            Host(HostSpec("host2", self.second, nameservers=nameservers), ("rmq2",), names),
        ]
        topology = Topology("contract", (), (), None, str(subnet), gateway, "stack")
        self.hosts = kind(self.engine, image, topology, hosts, [str(subnet[200]), gateway])

    @contextlib.contextmanager
    def running(self, *services: str, with_uplink: bool = False) -> Iterator[Run]:
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(leftovers.take_down, self.engine.run)
            assert not with_uplink or self.hosts.create_uplink(str(self.subnet[197]))
            self.hosts.start(with_uplink=with_uplink)
            self.tunnel = tunnel.Tunnel(self.engine.open_streams(SWITCH, *tunnel.COMMAND))
            cleanup.callback(self.tunnel.close)
            for service in services:
                self.start(service, LISTEN, str(PORTS[service]), self.greeting(service))
            for service in services:
                self.await_greeting(service)
            yield self

    def start(self, service: str, program: str, *arguments: str, on: str = "") -> None:
        self.engine.client.containers.create(
            self.image,
            entrypoint=["python3", "-c", program, *arguments],
            network_mode=self.hosts.network_mode(on or service),
            labels={**self.engine.helper_labels, SERVICE: service},
            init=True,
        ).start()

    def execute(self, service: str, program: str, *arguments: str) -> list[str]:
        return self.engine.must(service, "python3", "-c", program, *arguments).split()

    def greeting(self, service: str) -> str:
        return f"{service}@{self.engine.run}"

    def await_greeting(self, service: str) -> str:
        """Return what the service's listener sends through this run's tunnel."""

        def read() -> str:
            address = self.tunnel.locate(self.hosts.find(service).spec.address, PORTS[service], 1)
            with socket.create_connection(address, 5) as connection:
                return connection.recv(99).decode()

        return await_match(read, bool, what=f"{service} to listen", within=seconds(15), every=0.05, ignore=(OSError,))


@pytest.fixture(scope="module")
def decoy(small_run: SmallRun) -> Iterator[tuple[SmallRun, str, str]]:
    """A Docker network of its own, with the addresses of the decoy and of the control that calls it."""
    engine = Engine(f"contract-{secrets.token_hex(3)}")
    engine.helper_labels, subnet = owned(engine.run), free_subnet(engine)
    try:
        network = engine.client.networks.create(
            f"rmqha-{engine.run}",
            internal=True,
            ipam=IPAMConfig(pool_configs=[IPAMPool(subnet=str(subnet))]),
            labels=dict(engine.helper_labels),
        )
        run = replace(small_run, engine=engine, network=network, addresses=iter([subnet[10], subnet[11]]))
        address = run.member("decoy", "client", "-c", DECOY, entrypoint=["python3"])
        control = run.member("control", "client", "600", entrypoint=["sleep"])
        await_match(lambda: "ready" in engine.logs("decoy"), bool, what="the decoy to listen", within=seconds(15))
        yield run, address, control
    finally:
        leftovers.take_down(engine.run)


@pytest.fixture(scope="module")
def sealed(small_run: SmallRun, decoy: tuple[SmallRun, str, str]) -> Iterator[Run]:
    with Run(small_run.images["client"], SEALED, decoy[1]).running(*PORTS) as run:
        yield run


@pytest.fixture(scope="module")
def uplinked(small_run: SmallRun, decoy: tuple[SmallRun, str, str]) -> Iterator[Run]:
    subnet = free_subnet(small_run.engine)
    with Run(small_run.images["client"], subnet, decoy[1]).running("rmq2", with_uplink=True) as run:
        yield run


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def broker(request: pytest.FixtureRequest) -> Node:
    if request.param == "fake":
        containers = FakeContainers("rmq1")
        return Node("rmq1", "host1", str(SEALED[1]), FakeApi(["rmq1"]), containers, FakeHosts(containers))
    run: Run = request.getfixturevalue("sealed")
    dialling.use_tunnel(run.tunnel.locate)
    return Node("rmq1", "host1", run.first, FakeApi(["rmq1"]), run.engine, run.hosts)


def test_a_dead_service_is_refused_and_a_dead_host_is_silent_until_they_return(broker: Node) -> None:
    answers = []
    for end in (broker.kill, broker.stop, broker.kill_host):
        end()
        answers.append(broker.dialled())
        broker.start()
        await_match(broker.dialled, "open".__eq__, what="the service to return", within=seconds(15), every=0.05)

    assert answers == ["refused", "refused", "silent"]


@pytest.mark.slow
def test_real_address_monitor_reports_changes_and_leaves_no_process(sealed: Run) -> None:
    changed = threading.Event()

    def is_monitoring() -> bool:
        return sealed.engine.run_on_host("rmq1", "pgrep -x ip").code == 0

    monitor = address_monitor.AddressMonitor(sealed.hosts.open_streams("rmq1", address_monitor.COMMAND), changed.set)
    with contextlib.closing(monitor):
        await_match(is_monitoring, bool, what="the monitor to start", within=seconds(15))
        assert not changed.wait(0.3)
        for verb in ("add", "del"):
            changed.clear()
            sealed.engine.run_on_host("rmq1", f"ip addr {verb} {SEALED[46]}/32 dev ens192").require(verb)
            assert changed.wait(15)
        assert monitor.is_running

    await_match(is_monitoring, lambda is_alive: not is_alive, what="the monitor to end", within=seconds(15))


@pytest.mark.slow
def test_real_host_stops_and_restarts_all_of_its_services(sealed: Run) -> None:
    sealed.hosts.power_off("rmq1")
    states = [sealed.engine.state(service) for service in PORTS]
    sealed.hosts.power_on("rmq1")
    sealed.engine.start("rmq1")

    assert states == ["exited", "exited", "running"]
    assert [sealed.await_greeting(service) for service in PORTS] == [sealed.greeting(service) for service in PORTS]


@pytest.mark.slow
def test_real_services_are_in_the_namespaces_of_their_hosts(sealed: Run) -> None:
    assert sealed.hosts.list_misplaced(list(PORTS)) == []
    assert sealed.hosts.list_misplaced([SWITCH]) == [SWITCH]
    assert f"{sealed.first}/24" in sealed.engine.must("rmq1", "ip", "-4", "addr", "show", "ens192")
    assert sealed.execute("rmq1", ASK_RESOLVER) == [sealed.second]


@pytest.mark.slow
def test_real_multicast_passes_between_hosts(sealed: Run) -> None:
    sealed.start("receiver", MULTICAST, "answer", on="rmq2")

    assert sealed.execute("rmq1", MULTICAST, "ask") == [sealed.second]


@pytest.mark.slow
def test_the_real_switch_keeps_its_mac_address_when_a_port_is_added(sealed: Run) -> None:
    """A bridge adopts the lowest MAC address of its ports, and hosts use the old one until their ARP entry expires."""
    script = (
        "cat /sys/class/net/br0/address; ip link add lowest address 02:00:00:00:00:00 type veth peer name other; "
        "ip link set lowest master br0; cat /sys/class/net/br0/address; ip link del lowest"
    )

    before, after = sealed.engine.run_on_host("rmqha-switch", script).require("adding a port").split()

    assert before == after


@pytest.mark.slow
def test_real_rules_are_set_on_the_host_of_a_service(sealed: Run) -> None:
    target = f"{sealed.second}:{PORTS['rmq2']}"
    drops = PacketFilter(sealed.engine, "rmq2")
    dialling.use_tunnel(sealed.tunnel.locate)

    with contextlib.ExitStack() as cleanup:
        cleanup.callback(drops.lift)
        drops.drop([("input", f"tcp dport {PORTS['rmq2']}")])

        assert dialling.probe(sealed.second, PORTS["rmq2"], 0.3) == "silent"
        assert drops.dropped()
    assert sealed.execute("rmq1", READ, target) == [sealed.greeting("rmq2")]


@pytest.mark.slow
def test_two_real_runs_with_identical_addresses_each_reach_their_own_hosts(sealed: Run) -> None:
    with Run(sealed.image, SEALED).running("rmq2") as twin:
        assert [run.await_greeting("rmq2") for run in (sealed, twin)] == [
            sealed.greeting("rmq2"),
            twin.greeting("rmq2"),
        ]


def has_route(subnet: ipaddress.IPv4Network) -> bool:
    rows = Path("/proc/net/route").read_text().splitlines()[1:]
    return any(ipaddress.IPv4Address(int(row.split()[1], 16).to_bytes(4, sys.byteorder)) in subnet for row in rows)


@pytest.mark.slow
def test_the_real_machine_has_a_route_only_to_a_run_with_an_uplink(sealed: Run, uplinked: Run) -> None:
    assert [(run.hosts.has_uplink(), has_route(run.subnet)) for run in (sealed, uplinked)] == [
        (False,) * 2,
        (True,) * 2,
    ]
    assert sealed.engine.clashing_networks(str(SEALED)) == ()
    with socket.create_connection((uplinked.second, PORTS["rmq2"]), 5) as connection:
        assert connection.recv(99).decode() == uplinked.greeting("rmq2")


@pytest.mark.slow
def test_a_second_real_run_on_a_used_subnet_gets_no_uplink(uplinked: Run) -> None:
    second = Run(uplinked.image, uplinked.subnet)
    try:
        assert not second.hosts.create_uplink(str(uplinked.subnet[197]))
    finally:
        leftovers.take_down(second.engine.run)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["sealed", "uplinked"])
def test_no_real_connection_or_dns_query_reaches_the_decoy(
    request: pytest.FixtureRequest, decoy: tuple[SmallRun, str, str], name: str
) -> None:
    run: Run = request.getfixturevalue(name)
    outside, address, control = decoy

    def list_arrivals() -> list[tuple[str, str]]:
        return re.findall(r"arrived (\w+) (\S+)", outside.engine.logs("decoy"))

    def call_from_its_own_network() -> None:
        expected = len(list_arrivals()) + 2
        assert outside.engine.must("control", "python3", "-c", CALL_DECOY, address).split() == ["open"]
        await_match(list_arrivals, lambda arrivals: len(arrivals) >= expected, what="the control", within=seconds(10))

    earlier = len(list_arrivals())
    call_from_its_own_network()
    assert sorted(list_arrivals()[earlier:]) == [("tcp", control), ("udp", control)]

    assert run.execute("rmq2", CALL_DECOY, address) == ["unresolved", "silent"]
    dialling.use_tunnel(run.tunnel.locate)
    assert dialling.probe(address, 5672, 0.5) == "silent"

    call_from_its_own_network()  # anything that had leaked would be logged before this
    assert sorted(list_arrivals()[earlier:]) == [("tcp", control)] * 2 + [("udp", control)] * 2


@pytest.mark.slow
def test_real_hosts_with_a_planted_interface_or_route_are_refused(small_run: SmallRun) -> None:
    plants = {
        "host1": "ip link add extra0 type veth peer name extra1; ip link set extra0 up",
        "host2": f"ip route add 198.19.0.0/16 via {SEALED[2]}",
    }

    class Planted(ContainerHosts):
        def _up_script(self, host: Host) -> list[str]:
            return [*super()._up_script(host), plants[host.spec.name]]

    leaks = f"host host1 has the interface extra0; host host2 has a route to 198.19.0.0/16 through {SEALED[2]}."
    with (
        pytest.raises(ToolFailed, match=re.escape(leaks)),
        Run(small_run.images["client"], SEALED, kind=Planted).running(),
    ):
        pass
