"""G22 on simulated brokers and balancers. Each test states which brokers answer behind a port."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.deployment.copy.site_settings import SiteSettings
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.topology import DEFAULT_SERVICES, BalancerSpec, BrokerSpec, Topology
from pytest_rmqha.probes.ports.greetings import GreetingFailure
from pytest_rmqha.probes.ports.port_survey import check_survey, list_coverage, list_limits
from pytest_rmqha.workload.workload import Access, Workload
from suites.general.entry_ports import try_ports_without_each_broker
from tests.support.stages import make_stage, stub

VIP, STANDBY = "198.18.0.100", "198.18.0.12"
ADDRESSES = {"rmq1": "198.18.0.1", "rmq2": "198.18.0.2", "rmq3": "198.18.0.3"}
LISTENERS = {5672: "amqp", 15672: "http", 25672: "clustering", 15692: "http/prometheus"}
MQTT = {1883: "mqtt"}
STREAM = {5552: "stream"}


def list_servers(port, brokers=ADDRESSES, options="check"):
    return "".join(f"  server {name} {ADDRESSES[name]}:{port} {options}\n" for name in brokers)


def listen(bind, port, brokers=ADDRESSES, options="check"):
    return f"listen port{bind.split()[0]}\n  bind :{bind}\n{list_servers(port, brokers, options)}"


def make_file(name, text):
    return ConfigFile(name, Path("mine", name), f"/etc/{name}", text.encode(), 0o644)


class Member(SimpleNamespace):
    __hash__ = object.__hash__

    def __str__(self):
        return self.service


class Simulation:
    """A stack. ``behind`` maps a port, or (address, port), to the brokers behind it, which are all by default."""

    def __init__(self, proxy, listeners, *, behind=None, standby=None, settings=None, program="haproxy"):
        self.behind, self.settings = behind or {}, settings or {}
        self.down, self.faults, self.greeted = set(), [], []
        self.notices, self.closes = True, True
        self.loopback_ports, self.refuses = set(), False
        self.listeners = {name: {**LISTENERS, **listeners} for name in ADDRESSES}

        page = {"in_service": self._read_states, "servers_of": lambda node: {node.service}}
        self.entry_proxies = tuple(Member(service=f"lb{n}", address=f"198.18.0.1{n}", **page) for n in (1, 2) if proxy)
        self.balancers = self.entry_proxies if program == "haproxy" else ()
        self.vip = SimpleNamespace(address=VIP, holders=lambda: self.entry_proxies[:1]) if proxy else None
        self.services = DEFAULT_SERVICES if proxy else replace(DEFAULT_SERVICES, amqp_at_vip=None)

        file_name = "haproxy.cfg" if program == "haproxy" else "nginx.conf"
        self.configuration = SimpleNamespace(site=SiteSettings(), topology=SimpleNamespace(balancers=()))
        self.guard = None
        self.config_files = {name: [] for name in ADDRESSES}
        self.config_files |= {"lb1": [make_file(file_name, proxy)], "lb2": [make_file(file_name, standby or proxy)]}
        self.topology = Topology(
            name="test",
            brokers=tuple(BrokerSpec(name, name, address) for name, address in ADDRESSES.items()),
            balancers=tuple(BalancerSpec(p.service, p.service, p.address, program=program) for p in self.entry_proxies),
            vip=VIP if proxy else None,
            subnet="198.18.0.0/24",
            gateway="198.18.0.254",
            network="test",
        )
        self.front = VIP
        self.other_vips = ()
        self.timeline = Timeline()

    def lease(self):
        stage = make_stage(nodes=[self._make_node(name) for name in ADDRESSES], objectives=lambda *_: 0)
        stage.stack = self
        self.cluster = stage.cluster
        stub(stage, "workload", return_value=Mock(spec=Workload, access=Access(VIP, "user", "password")))
        stub(stage.chaos, "inject", side_effect=self.inject)
        return stage

    def _make_node(self, name):
        def evaluate(_):
            settings = {"stream,host": name, "stream,port": 5552, "stream,tls_port": 5551}
            settings |= self.settings.get("all", {}) | self.settings.get(name, {})
            return ",\n".join(f'{{rabbitmq_{key},"{value}"}}' for key, value in settings.items())

        return Member(
            service=name,
            name=f"rabbit@{name}",
            address=ADDRESSES[name],
            services=self.services,
            api=SimpleNamespace(get=lambda *_: {"listeners": list(self._list_listeners())}),
            answers=lambda: True,
            evaluate=evaluate,
            kill=None,
            has_start_script=False,
        )

    def _list_listeners(self):
        for name, listeners in self.listeners.items():
            for port, protocol in listeners.items():
                address = "127.0.0.1" if port in self.loopback_ports else "::"
                yield {"node": f"rabbit@{name}", "port": port, "protocol": protocol, "ip_address": address}

    def _read_states(self):
        return {name: "DOWN" if name in self.down and self.notices else "UP" for name in ADDRESSES}

    @contextlib.contextmanager
    def inject(self, fault):
        self.down = {*fault.targets}
        self.faults.append(fault.title)
        yield
        self.down = set()

    def answers(self, address, port, greeting):
        self.greeted.append((address, port, greeting))
        brokers = self.behind.get((address, port), self.behind.get(port, ADDRESSES))
        if address in ADDRESSES.values():
            brokers = [name for name in ADDRESSES if ADDRESSES[name] == address and port in self.listeners[name]]
        if callable(brokers):
            brokers = ADDRESSES if brokers(greeting) else ()
        return bool({*brokers} - self.down)


@pytest.fixture
def run(monkeypatch):
    """Provide a function that runs the experiment, and returns its failed checks and its notes."""
    monkeypatch.setattr("pytest_rmqha.probes.ports.port_survey.WATCH_WITHOUT_FAULT", seconds(0))
    monkeypatch.setattr("pytest_rmqha.probes.ports.amqp_ports.NOTICED_WITHIN", seconds(0))

    def run_experiment(stack):
        def greet(*arguments):
            return None if stack.answers(*arguments) else GreetingFailure("closed", is_refused=stack.refuses)

        monkeypatch.setattr("pytest_rmqha.probes.ports.plugin_ports.greet", greet)
        monkeypatch.setattr(dialling, "probe", lambda *_: "refused" if stack.closes else "open")
        survey = try_ports_without_each_broker(stack.lease()).plugins
        verdicts = check_survey(survey)
        notes = [*list_limits(survey), *list_coverage(survey)]
        return SimpleNamespace(
            checks=[verdict.checker for verdict in verdicts],
            failed={verdict.checker: verdict for verdict in verdicts if verdict.outcome is not Outcome.HELD},
            noted=lambda kind: [note.names[0] for note in notes if note.kind == kind],
        )

    return run_experiment


def test_sound_port_passes_on_both_balancers_without_a_kill(run):
    stack = Simulation(listen("1883", 1883), MQTT)

    result = run(stack)

    assert (result.checks, result.failed) == (["every_port_answers"], {})
    assert result.noted("tested") == ["MQTT port 1883 of the entry point", "MQTT port 1883 of the standby lb2"]
    assert stack.faults == [f"ports of {name} closed" for name in ADDRESSES]


def test_port_with_one_broker_fails_at_its_line(run):
    result = run(Simulation(listen("1883", 1883, ["rmq2"]), MQTT, behind={1883: ["rmq2"]}))

    verdict = result.failed["every_port_answers"]
    assert verdict.reason.startswith("MQTT port 1883 of the entry point did not answer within 0 s while rmq2 was down")
    assert [location.line for location in verdict.locations] == [2, 3]


@pytest.mark.parametrize("first", [1884, 11883])
def test_sibling_ports_are_meant_for_one_broker_but_the_usual_port_is_not(run, first):
    behind = {first + index: [name] for index, name in enumerate(ADDRESSES)} | {1883: ["rmq1"]}
    haproxy = "".join(listen(str(port), 1883, brokers) for port, brokers in behind.items())

    reason = run(Simulation(haproxy, MQTT, behind=behind)).failed["every_port_answers"].reason

    assert {problem.split()[2] for problem in reason.split("; ")} == {"1883"}


@pytest.mark.parametrize("host", [VIP, "mq.example.test"])
@pytest.mark.parametrize(("advertiser", "failed"), [("rmq1", []), ("rmq2", ["every_port_answers"])])
def test_advertised_port_must_lead_to_the_broker_that_advertises_it(run, host, advertiser, failed):
    settings = {advertiser: {"stream,host": host, "stream,port": 5561}}
    stack = Simulation(listen("5561", 5552, ["rmq1"]), STREAM, behind={5561: ["rmq1"]}, settings=settings)

    if failed and host == VIP:  # a name from outside is not known to be the proxy
        failed = [*failed, "advertised_addresses_answer"]

    assert list(run(stack).failed) == failed


def test_default_advertised_port_does_not_excuse_a_single_server(run):
    stack = Simulation(listen("5552", 5552, ["rmq1"]), STREAM, behind={5552: ["rmq1"]})

    assert list(run(stack).failed) == ["every_port_answers"]


@pytest.mark.parametrize(("key", "listeners"), [("host", STREAM), ("tls_host", {5551: "stream/ssl"})])
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "::1"])
def test_advertised_loopback_fails_at_its_line_and_is_not_dialled(run, key, listeners, host):
    stack = Simulation(listen("5672", 5672), listeners, settings={"all": {f"stream,{key}": host}})
    settings = make_file("rabbitmq.conf", f"\nstream.advertised_{key} = {host}\n")
    stack.config_files |= {name: [replace(settings, target="/etc/rabbitmq/rabbitmq.conf")] for name in ADDRESSES}

    verdict = run(stack).failed["advertised_addresses_answer"]

    assert [location.position for location in verdict.locations] == ["mine/rabbitmq.conf:2"]
    assert stack.greeted == []


@pytest.mark.parametrize("host", ["198.18.0.77", "rmq1.example.test", "localhost-mq.example.test"])
def test_advertised_address_outside_the_stack_is_listed_and_not_dialled(run, host):
    stack = Simulation(listen("5672", 5672), STREAM, settings={"all": {"stream,host": host}})

    result = run(stack)

    assert (result.checks, stack.greeted) == ([], [])
    assert result.noted("not_tested")[0] == f"stream address {host}:5552, which rmq1 advertises"


@pytest.mark.parametrize("port", [5553, 25672])
def test_advertised_address_of_the_stack_must_answer(run, port):
    stack = Simulation(listen("5672", 5672), STREAM, settings={"rmq2": {"stream,port": port}})

    assert run(stack).failed["advertised_addresses_answer"].reason.startswith(f"rmq2 advertises rmq2:{port} ")
    assert 25672 not in {port for _, port, _ in stack.greeted}


def test_other_services_are_not_dialled(run):
    haproxy = "".join(listen(str(port), port) for port in (4369, 25672, 15692, 5432))
    stack = Simulation(haproxy + "listen mosquitto\n  bind :1883\n  server a 198.18.0.77:1883\n", MQTT)

    assert (run(stack).checks, stack.greeted) == ([], [])


def test_management_port_is_only_a_known_risk(run):
    result = run(Simulation(listen("15672", 15672, ["rmq1"]), {}, behind={15672: ["rmq1"]}))

    assert result.checks == []
    assert result.noted("known_risk")[0].startswith("management port 15672 of the entry point")


@pytest.mark.parametrize(
    ("options", "listeners", "expects_proxy", "why"),
    [
        ("check send-proxy-v2", MQTT, "false", "the MQTT listener of rmq1 expects no PROXY header"),
        ("check", MQTT, "true", "the MQTT listener of rmq1 expects a PROXY header"),
        ("check", {}, "false", "rmq1 has no MQTT listener on port 1883"),
    ],
)
def test_dead_port_names_the_mismatch(run, options, listeners, expects_proxy, why):
    settings = {"all": {"mqtt,proxy_protocol": expects_proxy}}
    stack = Simulation(listen("1883", 1883, options=options), listeners, behind={1883: []}, settings=settings)

    assert run(stack).failed["every_port_answers"].locations[1].why == why


def test_port_that_the_standby_lacks_fails(run):
    stack = Simulation(listen("1883", 1883), MQTT, standby=listen("5672", 5672), behind={(STANDBY, 1883): []})

    assert run(stack).failed["every_port_answers"].locations[0].why == "the standby lb2 lacks this port"


@pytest.mark.parametrize(
    "haproxy",
    [
        listen("1883 ssl crt a.pem verify required", 1883),
        listen("1883", 1883) + "  tcp-request connection reject if !{ src 198.18.9.0/24 }\n",
    ],
)
def test_port_that_may_refuse_the_test_client_is_listed(run, haproxy):
    result = run(Simulation(haproxy, MQTT, behind={1883: []}))

    assert (result.checks, len(result.noted("not_tested"))) == ([], 2)


CHAIN = "listen a\n  bind :443\n  server b abns@b send-proxy\nlisten b\n  bind abns@b accept-proxy ssl crt a.pem\n"
WEB = "frontend web\n  mode http\n  bind :443\n  use_backend ws if {}\nbackend ws\n" + list_servers(15675)


@pytest.mark.parametrize(
    ("haproxy", "expected"),
    [
        (listen("443 accept-proxy", 1884), {"tls": False, "sends_proxy": True}),
        (listen("443 ssl crt a.pem", 1884), {"tls": True, "sends_proxy": False}),
        (listen("443", 8883), {"tls": True}),
        (listen("443", 8883, options="check ssl"), {"tls": False}),
        (listen("440-449", "+1441"), {"protocol": "MQTT"}),
        (CHAIN + list_servers(1884), {"tls": True, "sends_proxy": False}),
        (listen("443", 15675), {"protocol": "Web MQTT", "path": "/socket"}),
        (WEB.format("{ path_beg /mqtt/ }"), {"path": "/mqtt/socket"}),
        (WEB.format("{ hdr(host) -i mq.test }"), {"server_name": "mq.test", "path": "/socket"}),
    ],
)
def test_greeting_suits_the_route(run, haproxy, expected):
    def suits(greeting):
        return all(getattr(greeting, name) == value for name, value in expected.items())

    listeners = {1884: "mqtt", 8883: "mqtt/ssl", 15675: "http/web-mqtt"}
    settings = {"all": {"web_mqtt,ws_path": "/socket"}}

    result = run(Simulation(haproxy, listeners, behind={443: suits}, settings=settings))

    assert (result.failed, len(result.noted("tested"))) == ({}, 2)


@pytest.mark.parametrize(("brokers", "failed"), [(ADDRESSES, []), (["rmq1"], ["every_port_answers"])])
def test_brokers_listeners_are_the_entry_point_without_a_proxy(run, brokers, failed):
    stack = Simulation("", {})
    for name in brokers:
        stack.listeners[name] |= MQTT

    result = run(stack)

    assert (list(result.failed), result.noted("tested")) == (failed, ["MQTT port 1883 of the brokers"])


NGINX = """stream {
  upstream mqtt { server rmq1:1883; server rmq2:1883; server rmq3:1883; }
  server { listen 8883 ssl proxy_protocol; proxy_pass mqtt; }
  server { listen 5432; proxy_pass db:5432; }
}
http { server {
  listen 80;
  location /ws { proxy_pass http://rmq1:15675; }
} }"""


def test_ports_of_nginx_are_greeted(run):
    behind = {8883: lambda greeting: greeting.tls and greeting.sends_proxy, 80: ["rmq1"]}

    result = run(Simulation(NGINX, MQTT | {15675: "http/web-mqtt"}, behind=behind, program="nginx"))

    assert [location.line for location in result.failed["every_port_answers"].locations] == [7, 8]
    assert "MQTT port 8883 with TLS of the entry point" in result.noted("tested")
    assert result.noted("not_tested")[0].startswith("port 5432 ")


def test_broker_is_killed_if_its_plugins_keep_listening(run):
    stack = Simulation(listen("1883", 1883), MQTT)
    stack.closes = False

    run(stack)

    assert len([title for title in stack.faults if "killed" in title]) == 3


def test_broker_is_killed_if_health_checks_miss_its_closed_ports(run):
    stack = Simulation(listen("1883", 1883), MQTT, behind={1883: ["rmq2"]})
    stack.notices = False

    assert list(run(stack).failed) == ["every_port_answers"]
    assert [title for title in stack.faults if "killed" in title] == ["rmq2 killed (SIGKILL)"]


PORTS_BY_BROKER = {"rmq1": 5561, "rmq2": 5562, "rmq3": 5563}


def simulate_port_per_broker(settings):
    behind = {port: [name] for name, port in PORTS_BY_BROKER.items()}
    haproxy = listen("5552", 5552) + "".join(listen(str(port), 5552, brokers) for port, brokers in behind.items())
    return Simulation(haproxy, STREAM, behind=behind, settings=settings)


@pytest.mark.parametrize(("host", "port"), [("rmq1", 5552), (VIP, 5561)])
def test_brokers_must_not_advertise_another_broker(run, host, port):
    result = run(simulate_port_per_broker({"all": {"stream,host": host, "stream,port": port}}))

    assert result.failed["advertised_addresses_answer"].reason.split("; ") == [
        f"{name} advertises {host}:{port} to stream clients, which leads only to rmq1" for name in ("rmq2", "rmq3")
    ]


@pytest.mark.parametrize("ports", [PORTS_BY_BROKER, dict.fromkeys(ADDRESSES, 5552)])
def test_brokers_may_advertise_their_own_port_or_a_balanced_one(run, ports):
    settings = {name: {"stream,host": VIP, "stream,port": port} for name, port in ports.items()}

    result = run(simulate_port_per_broker(settings))

    assert result.failed == {}
    assert "advertised_addresses_answer" in result.checks


OFFICE_ONLY = "  tcp-request connection reject if !{ src 198.18.9.0/24 }\n"
RATE_LIMIT = "  tcp-request connection reject if { src_conn_rate gt 5000 }\n"


@pytest.mark.parametrize(
    ("haproxy", "listeners"),
    [
        (listen("1883", 8883, options="check send-proxy"), {8883: "mqtt/ssl"}),
        (listen("1883", 1883) + OFFICE_ONLY, {}),
        (listen("1883", 1883) + RATE_LIMIT, MQTT),
    ],
    ids=["PROXY header", "no listener", "rule that is not met"],
)
def test_dead_port_has_no_excuse(run, haproxy, listeners):
    stack = Simulation(haproxy, listeners, behind={1883: []}, settings={"all": {"mqtt,verify": "verify_peer"}})

    assert list(run(stack).failed) == ["every_port_answers"]


def test_refused_connection_has_no_excuse(run):
    stack = Simulation(listen("1883 ssl crt a.pem verify required", 1883), MQTT, behind={1883: []})
    stack.refuses = True

    assert list(run(stack).failed) == ["every_port_answers"]


@pytest.mark.parametrize(
    "haproxy",
    [
        listen("1883", 15675) + "  http-request deny if { path_beg /ws }\n",
        listen("1883", 1883, options="check send-proxy no-send-proxy") + OFFICE_ONLY,
    ],
)
def test_rule_that_may_be_met_excuses_a_route_that_fits(run, haproxy):
    stack = Simulation(haproxy, MQTT | {15675: "http/web-mqtt"}, behind={1883: []})
    del stack.listeners["rmq3"][1883]  # only a known risk while other brokers have it

    result = run(stack)

    assert (result.checks, len(result.noted("not_tested"))) == ([], 2)


def test_nginx_server_inherits_the_proxy_header(run):
    nginx = "stream { proxy_protocol on; server { listen 1883; deny all; proxy_pass rmq1:1883; } }"
    settings = {"all": {"mqtt,proxy_protocol": "true"}}

    result = run(Simulation(nginx, MQTT, behind={1883: []}, settings=settings, program="nginx"))

    assert (result.checks, len(result.noted("not_tested"))) == ([], 2)


NGINX_AMQP = "upstream mq { server rmq1:5672; server rmq2:5672; } server { listen 5672; proxy_pass mq; }"
NGINX_UI = (
    "upstream mq { server rmq1:15672; server rmq2:15672; } server { listen 80; location / { proxy_pass http://mq; } }"
)


@pytest.mark.parametrize(
    "texts",
    [
        ["stream { " + NGINX_AMQP + " } http { " + NGINX_UI + " }"],
        ["stream { " + NGINX_AMQP + " }", NGINX_UI],
        [NGINX_AMQP, NGINX_UI],
        [NGINX_UI, NGINX_AMQP],
    ],
)
def test_nginx_upstreams_of_one_name_are_told_apart(run, texts):
    stack = Simulation(texts[0], {}, program="nginx")
    files = [make_file(f"{number}.conf", text) for number, text in enumerate(texts)]
    stack.config_files |= {"lb1": files, "lb2": files}

    run(stack)

    assert {port for _, port, _ in stack.greeted} == {80}


@pytest.mark.parametrize(
    ("program", "proxy"),
    [
        ("nginx", "stream { server { listen 5552; proxy_pass $up; } }"),
        ("haproxy", "listen a\n  bind :5552\n  server-template mq 3 mq.example.test:5552 check\n"),
        ("haproxy", "frontend a\n  bind :5552\n  use_backend %[dst_port]\n"),
    ],
)
def test_advertised_port_with_an_unread_route_is_listed(run, program, proxy):
    stack = Simulation(proxy, STREAM, settings={"all": {"stream,host": VIP}}, program=program)

    result = run(stack)

    assert (result.checks, stack.greeted) == ([], [])
    assert f"stream address {VIP}:5552, which rmq1 advertises" in result.noted("not_tested")


@pytest.mark.parametrize("server", ["rmq1:5672", "db:5432", "198.18.0.77:5552"])
def test_advertised_port_that_ends_elsewhere_fails(run, server):
    stack = Simulation(f"listen a\n  bind :5552\n  server a {server}\n", STREAM, settings={"all": {"stream,host": VIP}})

    assert "where another service listens" in run(stack).failed["advertised_addresses_answer"].reason
    assert stack.greeted == []


@pytest.mark.parametrize(("proxied", "failed"), [(5551, []), (5552, ["advertised_addresses_answer"])])
def test_loopback_listener_is_advertised_only_if_a_proxy_leads_to_it(run, proxied, failed):
    settings = {"all": {"stream,port": 5599}}  # nothing answers there
    stack = Simulation(listen("5550", proxied), STREAM | {5551: "stream/ssl"}, settings=settings)
    stack.loopback_ports = {5552}

    result = run(stack)

    assert list(result.failed) == failed
    assert "stream address rmq1:5551 with TLS, which rmq1 advertises" in result.noted("tested")
