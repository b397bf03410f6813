"""G16 and G17 on the reference's files with further ports. Balancers and brokers are simulated."""

from __future__ import annotations

import contextlib
import socket
import ssl
import subprocess
import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.members.certificate import generate_pem
from pytest_rmqha.base import dialling
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.audit.certificates import read_chain
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.deployment.copy.site_settings import SiteSettings
from pytest_rmqha.errors import FaultNotInjected, InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.listeners import ports_closed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.topology import DEFAULT_SERVICES, HostSpec
from pytest_rmqha.probes.ports import certificates
from pytest_rmqha.probes.ports.advertised_addresses import AdvertisedAddresses
from pytest_rmqha.probes.ports.port_survey import PortSurvey
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.workload.workload import Access
from suites.general import test_entry_ports
from tests.support.inputs.certificates import make_pem
from tests.support.stages import make_stage, stub

VIP, STANDBY, BROKERS = "198.18.0.100", "198.18.0.12", ("rmq1", "rmq2", "rmq3")
NOW = datetime.now(UTC)
MAIN = "listen mq\n  bind :5672\n  server a 198.18.0.1:5672\n"
TLS = "listen tls\n  bind {}:5671 ssl crt /certs/bus.pem\n  server a 198.18.0.1:5672\n"


class Member(SimpleNamespace):
    __hash__ = object.__hash__

    def __str__(self):
        return self.service


def make_file(name, content, target):
    return ConfigFile(Path(name).name, Path("mine", name), target, content, 0o644)


class Simulation:
    """A stack and its workload. ``backends`` maps (host, port) to the brokers behind it, which are all by default."""

    def __init__(self, first, second=None, backends=None, *, notices=True):
        self.backends, self.notices, self.down, self.faults = backends or {}, notices, set(), []
        self.access = Access(VIP, "user", "password")
        self.timeline = Timeline()
        self.listeners = []
        api = SimpleNamespace(get=lambda *_: {"listeners": self.listeners})
        nodes = [Member(service=name, name=name, address="", services=DEFAULT_SERVICES, api=api) for name in BROKERS]
        for node in nodes:
            node.kill = None
            node.has_start_script = False
            node.answers = lambda: True
        self.cluster = Cluster(tuple(nodes), self.timeline)
        page = {"in_service": self._states, "servers_of": lambda node: {node.service}}
        self.balancers = tuple(Member(service=f"lb{n}", address=f"198.18.0.1{n}", **page) for n in (1, 2))
        self.vip = SimpleNamespace(address=VIP, holders=lambda: self.balancers[:1])
        self.configuration = SimpleNamespace(site=SiteSettings(), topology=SimpleNamespace(balancers=()))
        self.guard = None
        self.config_files = {name: [] for name in BROKERS}
        for name, text in (("lb1", first), ("lb2", second or first)):
            self.config_files[name] = [make_file(f"{name}/haproxy.cfg", text.encode(), "/etc/haproxy/haproxy.cfg")]
        specs = [SimpleNamespace(service=name, environment=()) for name in BROKERS]
        self.topology = SimpleNamespace(brokers=specs, member=lambda _: specs[0])
        self.disposable = None
        self.front = VIP
        self.services = DEFAULT_SERVICES
        self.other_vips = ()
        self.entry_proxies = self.balancers
        self.prepare = self.open = self.status = lambda: None

    def lease(self):
        stage = make_stage(nodes=self.cluster.nodes, objectives=lambda *_: 0)
        stage.stack = self
        stub(stage, "workload", return_value=self)
        stub(stage.chaos, "inject", side_effect=self.inject)
        return stage

    def _states(self):
        return {name: "DOWN" if name in self.down and self.notices else "UP" for name in BROKERS}

    @contextlib.contextmanager
    def inject(self, fault):
        self.down = {*fault.targets}
        self.faults.append(fault.title)
        yield
        self.down = set()

    def declare(self, *_, **__):
        if not {*self.backends.get((self.access.host, self.access.port), BROKERS)} - self.down:
            raise ToolFailed("the connection was closed")


def survey_no_ports(_stage, within):
    brokers = dict.fromkeys(BROKERS, SimpleNamespace(messaging_listeners={}))
    return PortSurvey(brokers=brokers, within=within, advertised=AdvertisedAddresses(), notes=[])


@pytest.fixture(autouse=True)
def without_waits(monkeypatch):
    monkeypatch.setattr("pytest_rmqha.probes.ports.entry_survey.seconds", lambda _: seconds(0))
    monkeypatch.setattr("pytest_rmqha.probes.ports.entry_survey.WATCH_SELECTIVE_PORT", seconds(0))
    monkeypatch.setattr("pytest_rmqha.probes.ports.entry_survey.survey_ports", survey_no_ports)
    monkeypatch.setattr("pytest_rmqha.probes.ports.amqp_ports.NOTICED_WITHIN", seconds(0))


def run(stack):
    scenario = test_entry_ports.test_every_amqp_port_serves_clients_while_each_broker_is_down
    notes = []
    with recording() as verdicts, contextlib.suppress(InvariantNotUpheld):
        scenario(lambda experiment: experiment(stack.lease()), lambda *new_notes: notes.extend(new_notes))
    (verdict,) = verdicts
    return verdict, [note.names[0] for note in notes if note.kind == "not_tested"]


def test_sound_ports_pass_without_a_kill():
    stack = Simulation(MAIN + TLS.format(""))

    verdict, untested = run(stack)

    assert (verdict.outcome, untested) == (Outcome.HELD, [])
    assert stack.faults == [f"ports of {name} closed" for name in BROKERS]


@pytest.mark.parametrize(("host", "name"), [(VIP, "the entry point"), (STANDBY, "the standby lb2")])
@pytest.mark.parametrize("broker", BROKERS)
def test_port_that_leads_to_one_broker_fails(host, name, broker):
    verdict, _ = run(Simulation(MAIN + TLS.format(""), backends={(host, 5671): [broker]}))

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason == f"port 5671 with TLS of {name} did not serve clients within 0 s while {broker} was down"
    assert verdict.locations[-1].position == "mine/lb2/haproxy.cfg:5"


def test_starvation_excuses_a_port_only_if_no_other_served():
    single_port = {(VIP, 5671): BROKERS[:1]}
    all_ports = {(host, port): BROKERS[:1] for host in (VIP, STANDBY) for port in (5671, 5672)}

    verdicts = [run(Simulation(MAIN + TLS.format(""), backends=backends))[0] for backends in (single_port, all_ports)]

    assert [(v.outcome, v.depends_on_timing) for v in verdicts] == [(Outcome.BROKEN, False), (Outcome.BROKEN, True)]


def test_port_that_the_standby_lacks_fails():
    verdict, _ = run(Simulation(MAIN + TLS.format(""), MAIN, {(STANDBY, 5671): []}))

    assert verdict.reason.startswith("port 5671 with TLS of the standby lb2 did not serve clients although")


@pytest.mark.parametrize(
    ("more", "backends", "name"),
    [
        (TLS.format(VIP), {(STANDBY, 5671): []}, "the standby lb2"),
        (TLS.format("") + "  tcp-request connection reject if !office\n", {(VIP, 5671): []}, "the entry point"),
    ],
)
def test_port_that_cannot_be_dialled_is_listed_and_not_blamed(more, backends, name):
    verdict, untested = run(Simulation(MAIN + more, backends=backends))

    assert (verdict.outcome, untested) == (Outcome.HELD, [f"port 5671 with TLS of {name}"])


def test_broker_is_killed_if_health_checks_miss_its_closed_ports():
    stack = Simulation(MAIN, backends={(VIP, 5672): ["rmq2"]}, notices=False)

    verdict, _ = run(stack)

    assert verdict.outcome is Outcome.BROKEN
    assert [title for title in stack.faults if "killed" in title] == ["rmq2 killed (SIGKILL)"]


def test_fault_is_not_confirmed_if_ports_stay_open(monkeypatch):
    monkeypatch.setattr(dialling, "probe", lambda *_: "open")
    node = Member(service="rmq1", address="", services=DEFAULT_SERVICES, evaluate=str, answers=lambda: True)

    with pytest.raises(FaultNotInjected), Chaos(Timeline()).inject(replace(ports_closed(node), within=seconds(0))):
        pass


def pem(days):
    return make_pem(NOW - timedelta(days=100), NOW + timedelta(days=days))


@pytest.fixture
def serve(tmp_path, monkeypatch):
    """Provide ``serve(address, pem)``, which answers one TLS handshake on loopback. Other addresses refuse."""
    places = {}

    def locate(host, _port, _timeout):
        if host not in places:
            raise ConnectionRefusedError
        return places[host]

    def start(address, content):
        (tmp_path / "served.pem").write_bytes(content)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tmp_path / "served.pem")
        listener = socket.create_server(("127.0.0.1", 0))
        places[address] = listener.getsockname()

        def answer():
            with listener, contextlib.suppress(OSError):
                context.wrap_socket(listener.accept()[0], server_side=True).close()

        threading.Thread(target=answer, daemon=True).start()

    monkeypatch.setattr(dialling, "locate", locate)
    return start


def judge_certificates(stack):
    ports = certificates.read_tls_ports(stack.lease())
    return certificates.check_certificates(ports, NOW), list(certificates.list_certificate_notes(ports, NOW))


@pytest.mark.parametrize("host", ["", VIP])
def test_expired_certificate_of_the_standby_fails_naming_file_and_date(serve, host):
    stack, valid, expired = Simulation(MAIN + TLS.format(host)), pem(400), pem(-10)
    stack.config_files["lb1"].append(make_file("lb1/bus.pem", valid, "/certs/bus.pem"))
    stack.config_files["lb2"].append(make_file("lb2/bus.pem", expired, "/certs/bus.pem"))
    serve(*((VIP, valid) if host else (STANDBY, expired)))

    verdict, notes = judge_certificates(stack)

    assert (verdict.outcome, verdict.measured, notes) == (Outcome.BROKEN, 1, [])
    assert f"mine/lb2/bus.pem (port 5671 of lb2) expired on {NOW - timedelta(days=10):%Y-%m-%d}" in verdict.reason


@pytest.mark.parametrize(("days", "outcome", "kinds"), [(-1, Outcome.BROKEN, []), (29, Outcome.HELD, ["known_risk"])])
def test_served_certificate_counts_even_if_no_file_has_it(serve, days, outcome, kinds):
    stack = Simulation(MAIN)
    stack.listeners.append({"node": "rmq2", "protocol": "amqp/ssl", "port": 5671})
    stack.cluster.nodes[1].address = "198.18.0.2"
    stack.config_files["rmq2"].append(make_file("rmq2/unused.pem", pem(-50), "/certs/unused.pem"))
    serve("198.18.0.2", pem(days))

    verdict, notes = judge_certificates(stack)

    assert (verdict.outcome, [note.kind for note in notes]) == (outcome, kinds)
    assert "unused" not in verdict.reason


def test_brokers_file_stands_in_for_a_failed_handshake(serve):
    stack, content = Simulation(MAIN), make_pem(NOW + timedelta(days=2), NOW + timedelta(days=400))
    stack.listeners.append({"node": "rmq1", "protocol": "amqp/ssl", "port": 5671})
    settings = make_file("rabbitmq.conf", b"ssl_options.certfile = /certs/a.pem\n", "/etc/rabbitmq/rabbitmq.conf")
    stack.config_files["rmq1"] += [settings, make_file("a.pem", content, "/certs/a.pem")]

    verdict, _ = judge_certificates(stack)

    assert f"is not valid before {read_chain(content)[0].not_before:%Y-%m-%d}" in verdict.reason


@pytest.mark.parametrize(("haproxy", "applies"), [(MAIN, False), (MAIN + TLS.format(""), True)])
def test_certificate_check_applies_only_with_a_tls_port(serve, haproxy, applies):
    ports = certificates.read_tls_ports(Simulation(haproxy).lease())

    assert bool(certificates.explain_nothing_to_check(ports)) is not applies
    assert certificates.check_certificates(ports, NOW).outcome is Outcome.UNDECIDED


def test_unreadable_certificate_is_listed(serve):
    _, notes = judge_certificates(Simulation(MAIN + TLS.format("")))

    assert [(note.kind, *note.names) for note in notes] == [("not_tested", f"port 5671 of lb{n}") for n in (1, 2)]


def test_promise_is_undecided_if_no_certificate_can_be_read(serve):
    verdict, _ = judge_certificates(Simulation(MAIN + TLS.format("")))

    assert verdict.outcome is Outcome.UNDECIDED
    assert "port 5671 of lb1" in verdict.reason


def supply_certificate(stack, folder, content):
    """Make the stack a copy whose members have /certs/bus.pem. Return what their commands print."""
    (folder / "bus.pem").write_bytes(content)
    outputs = []

    def try_run(*command):
        words = [word.replace("/certs", str(folder)) for word in command]
        outputs.append(subprocess.run(words, capture_output=True, text=True, check=False).stdout)
        return SimpleNamespace(out=outputs[-1])

    stack.disposable = object()
    for member in (*stack.balancers, *stack.cluster.nodes):
        member.try_run = try_run
    return outputs


def test_generated_certificate_is_recognised_on_a_standby_that_binds_only_the_vip(serve, tmp_path):
    stack = Simulation(MAIN + TLS.format(VIP))
    outputs = supply_certificate(stack, tmp_path, generate_pem())
    serve(VIP, generate_pem())

    reason = certificates.explain_nothing_to_check(certificates.read_tls_ports(stack.lease()))

    assert reason.endswith("the run generated those on port 5671 of lb1, port 5671 of lb2")
    assert ["PRIVATE KEY" in output for output in outputs] == [False]


def test_generated_certificate_is_recognised_on_a_broker_that_refuses_the_handshake(serve, tmp_path):
    stack = Simulation(MAIN)
    stack.listeners.append({"node": "rmq1", "protocol": "amqp/ssl", "port": 5671})
    settings = make_file("rabbitmq.conf", b"ssl_options.certfile = /certs/bus.pem\n", "/etc/rabbitmq/rabbitmq.conf")
    stack.config_files["rmq1"].append(settings)
    supply_certificate(stack, tmp_path, generate_pem())

    assert "the run generated" in certificates.explain_nothing_to_check(certificates.read_tls_ports(stack.lease()))


def test_certificate_that_only_the_image_has_is_judged(serve, tmp_path):
    stack = Simulation(MAIN + TLS.format(VIP))
    supply_certificate(stack, tmp_path, pem(-1))

    verdict, _ = judge_certificates(stack)

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 2)


def test_certificate_is_read_at_a_vip_that_is_bound_by_its_name(serve):
    stack = Simulation(MAIN + TLS.format("bus.test"))
    stack.topology.vip = VIP
    stack.topology.members = ()
    stack.topology.hosts = [HostSpec("lb1", "198.18.0.11", hosts_file=f"{VIP} bus.test\n")]
    serve(VIP, pem(-1))

    verdict, _ = judge_certificates(stack)

    assert verdict.reason.startswith("the certificate on port 5671 of lb1 expired")


def test_served_intermediate_counts_although_the_certificates_file_lacks_it(serve):
    stack, leaf, (root, intermediate) = Simulation(MAIN), pem(400), make_expired_intermediate()
    stack.listeners.append({"node": "rmq1", "protocol": "amqp/ssl", "port": 5671})
    stack.cluster.nodes[0].address = "198.18.0.1"
    files = {"leaf.pem": leaf, "ca.pem": root + intermediate}
    stack.config_files["rmq1"] += [make_file(name, content, f"/certs/{name}") for name, content in files.items()]
    serve("198.18.0.1", leaf + intermediate)

    verdict, _ = judge_certificates(stack)

    assert verdict.reason.startswith("a certificate in mine/ca.pem (port 5671 of rmq1) expired on")


def make_expired_intermediate():
    """Return a root, and a certificate with another issuer than its subject. Nothing verifies its signature."""
    root = read_chain(make_pem(NOW - timedelta(days=9), NOW - timedelta(days=1), "root"))[0].der
    return [ssl.DER_cert_to_PEM_cert(der).encode() for der in (root, root.replace(b"root", b"else", 1))]


def test_filter_of_another_frontend_does_not_excuse_a_dead_port():
    stats = "listen stats\n  bind :8404\n  tcp-request connection reject if !office\n"

    verdict, untested = run(Simulation(MAIN + TLS.format("") + stats, backends={(VIP, 5671): []}))

    assert (verdict.outcome, untested) == (Outcome.BROKEN, [])


NGINX = b"""stream {
  upstream all { server a:5672; server b:5672; }
  server { listen 5672; proxy_pass all; }
  server { listen 8443 ssl; proxy_pass a:5672; }
  server { listen 15672; proxy_pass a:15672; }
  server { listen 127.0.0.1:5000; proxy_pass all; }
  # server { listen 5001; proxy_pass all; }
}"""


def behind_nginx(content, backends=None):
    stack = Simulation(MAIN, backends=backends)
    stack.entry_proxies, stack.balancers = stack.balancers[:1], ()
    stack.config_files["lb1"] = [make_file("nginx.conf", content, "/etc/nginx/nginx.conf")]
    return stack


@pytest.mark.parametrize(
    ("brokers", "outcome", "names"),
    [
        (BROKERS, Outcome.HELD, []),
        (["rmq1"], Outcome.BROKEN, []),
        ([], Outcome.HELD, ["port 8443 with TLS of the entry point"]),
    ],
)
def test_further_port_of_nginx_is_tried(brokers, outcome, names):
    others = {(VIP, port): ["rmq1"] for port in (15672, 5000, 5001)}

    verdict, untested = run(behind_nginx(NGINX, {(VIP, 8443): brokers, **others}))

    assert (verdict.outcome, untested) == (outcome, names)


def test_proxy_whose_files_are_not_read_is_listed():
    assert run(behind_nginx(b""))[1] == ["lb1"]


def test_certificate_on_a_further_port_of_nginx_is_read(serve):
    serve("198.18.0.11", pem(-1))

    verdict, _ = judge_certificates(behind_nginx(NGINX))

    assert verdict.reason.startswith("the certificate on port 8443 of lb1 expired")


@pytest.mark.parametrize(("crl_check", "outcome"), [("peer", Outcome.HELD), ("false", Outcome.BROKEN)])
def test_brokers_tls_port_is_not_blamed_for_a_revocation_check(crl_check, outcome):
    stack = Simulation(MAIN, backends={(VIP, 5671): []})
    stack.cluster.nodes[0].services = replace(DEFAULT_SERVICES, amqp_at_vip=None)
    stack.balancers = ()
    stack.entry_proxies = ()
    stack.listeners.append({"port": 5671, "ip_address": "::"})
    text = f"listeners.ssl.1 = 5671\nssl_options.crl_check = {crl_check}\n".encode()
    stack.config_files["rmq1"] = [make_file("rabbitmq.conf", text, "/etc/rabbitmq/rabbitmq.conf")]

    assert run(stack)[0].outcome is outcome
