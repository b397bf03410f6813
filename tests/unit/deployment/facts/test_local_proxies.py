"""Clients reach a proxy on loopback from its own host, unless that host has a VIP or a broker."""

import pytest
import yaml

from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.backends.containers.network.hosts import ROUTE_TO_LOOPBACK, _render_nft_commands
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.local_proxies import ASSUMPTION
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.capacity.judging import describe_limits
from pytest_rmqha.rules.capacity.stack import read_client_limits
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.suspects import find_suspects
from tests.mutation.shapes import AMQP_VIP, THREE_BROKERS, Haproxy, Keepalived, Shape, Vip
from tests.support.compositions import ENGINE, IMAGES

APPS = ("app1", "app2")
APP1 = "198.19.40.51"


def load(folder, bind="127.0.0.1:5673", management_bind="", balancers=APPS, keepalived=None):
    haproxy = Haproxy(bind=bind, management_bind=management_bind)
    Shape(id="", description="", balancers=balancers, haproxy=haproxy, keepalived=keepalived).write(folder)
    return Configuration.of_deployment(load_deployment(folder))


def is_bind_suspect(files):
    facts = TopologyFacts.of_topology(files.topology)
    suspects = find_suspects([Symptom.CONNECTIONS_SERVED], files.balancers.values(), facts=facts)
    return any(suspect.rule == "haproxy.bind-misses-vip" for suspect in suspects)


def test_local_proxy_is_an_assumption_and_no_suspect(tmp_path):
    files = load(tmp_path)

    assert f"app1, app2: {ASSUMPTION}" in files.deployment.assumptions
    assert not is_bind_suspect(files)


@pytest.mark.parametrize(
    "layout",
    [{"balancers": THREE_BROKERS}, {"keepalived": Keepalived(vips=(Vip("amqp", AMQP_VIP, (2, 1)),))}],
    ids=["beside a broker", "behind a VIP"],
)
def test_loopback_bind_is_a_defect_elsewhere(tmp_path, layout):
    files = load(tmp_path, **layout)

    assert files.site.loopback_ports == {}
    assert is_bind_suspect(files)


@pytest.mark.parametrize(
    ("bind", "management_bind", "expected"),
    [
        ("localhost:5672", "", {5672: "127.0.0.1"}),
        ("[::1]:5672,127.0.0.2:5672", "", {5672: "127.0.0.2"}),
        ("127.0.0.1:5672", "127.0.0.1:15672", {5672: "127.0.0.1", 15672: "127.0.0.1"}),
        ("127.0.0.1:5672", ":15672", {5672: "127.0.0.1"}),
        ("127.0.0.1:5672,:5673", "127.0.0.1:15672", None),
    ],
)
def test_only_ports_that_clients_need_are_passed_on(tmp_path, bind, management_bind, expected):
    site = load(tmp_path, bind, management_bind).site

    assert site.loopback_ports.get("app1") == expected
    assert site.obstacles == []


def test_ipv6_loopback_is_an_obstacle(tmp_path):
    assert load(tmp_path, "[::1]:5672").site.obstacles[0].text == "bind [::1]:5672"


def test_clients_send_the_header_that_a_local_proxy_expects(tmp_path):
    assert (APP1, 5672) in load(tmp_path, "127.0.0.1:5672 accept-proxy").site.expect_proxy


@pytest.mark.parametrize(("published", "forwarded"), [([], {5672: "127.0.0.1"}), (["5672:5672"], None)])
def test_nginx_can_be_a_local_proxy_unless_it_publishes_ports(tmp_path, published, forwarded):
    config = Shape(id="", description="", balancers=APPS, is_compose=True).write(tmp_path) / "nginx.conf"
    config.write_text(config.read_text().replace("listen 5672", "listen 127.0.0.1:5672"))
    project = yaml.safe_load((tmp_path / "compose.yaml").read_text())
    project["services"]["app1"]["ports"] = published
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump(project))

    files = Configuration.of_deployment(load_deployment(tmp_path))

    assert files.site.loopback_ports.get("app1") == forwarded


def test_only_the_proxys_host_redirects_to_loopback(tmp_path):
    files = load(tmp_path)
    source = {"services": {name: {} for name in files.members}}

    hosts = Composition(ENGINE, files, source, IMAGES, {}).hosts

    command = "\n".join(_render_nft_commands(hosts.find("app1")))
    assert f"hook prerouting priority -100; ip daddr {APP1} tcp dport 5673 dnat to 127.0.0.1;" in command
    assert ROUTE_TO_LOOPBACK in hosts.find("app1").spec.sysctls
    assert ROUTE_TO_LOOPBACK not in hosts.find("hare1").spec.sysctls


def test_client_limit_is_read_and_cites_the_users_path(tmp_path):
    statement = describe_limits(read_client_limits(load(tmp_path)))

    assert statement.startswith("16,000 connections with one broker down, set by app1/etc/haproxy/haproxy.cfg:3")
