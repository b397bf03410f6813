"""The names of services that the copy leaves out resolve for the proxies, and lead nowhere."""

import pytest
import yaml

from pytest_rmqha.backends.containers.preflight.preflight import check_in_images
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.common.network import NOWHERE
from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import write_files

AMQP = "listen amqp\n bind :5672\n server mq mq:5672 check\n"
CHARTS = "listen charts\n bind :3000\n server web {} check port 3000\n"


def load(folder, more, other=None, proxy=None, files=None):
    mount = "./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"
    services = {
        "mq": {"image": "rabbitmq:4.1-management"},
        "lb": {"image": "haproxy:3.0", "volumes": [mount], **(proxy or {})},
        "grafana": {"image": "grafana/grafana", **(other or {})},
        "prometheus": {"image": "prom/prometheus"},
    }
    compose = yaml.safe_dump({"services": services, "networks": {"other": {}}})
    write_files(folder, {"compose.yaml": compose, "haproxy.cfg": AMQP + more, **(files or {})})
    return Configuration.of_deployment(load_deployment(folder))


def get_hosts_file(files):
    return next(host.hosts_file for host in files.topology.hosts if host.name == "lb")


@pytest.mark.parametrize(
    ("name", "other", "proxy"),
    [
        ("grafana", {}, {}),
        ("charts-1", {"container_name": "charts-1"}, {}),
        ("host.docker.internal", {}, {"extra_hosts": ["host.docker.internal:host-gateway"]}),
    ],
)
def test_name_leads_nowhere_and_its_server_need_not_be_up(tmp_path, name, other, proxy):
    files = load(tmp_path, CHARTS.format(name), other, proxy)

    assert get_hosts_file(files) == f"{NOWHERE} {name}\n"
    assert files.servers_elsewhere("lb") == {"charts/web"}
    assert f"{name} is not part of the stack; its name leads nowhere." in files.deployment.substitutions


def test_ignored_broker_need_not_be_up(tmp_path):
    files = load(tmp_path, " server old old.example:5672 check\n", files={"rmqha.yaml": "roles: {old.example: ignore}"})

    assert get_hosts_file(files) == f"{NOWHERE} old.example\n"
    assert files.servers_elsewhere("lb") == {"amqp/old"}


@pytest.mark.parametrize(
    ("name", "other"), [("grafanna", {}), ("grafana", {"profiles": ["charts"]}), ("grafana", {"networks": ["other"]})]
)
def test_name_that_compose_would_not_resolve_is_not_supplied(tmp_path, name, other):
    assert get_hosts_file(load(tmp_path, CHARTS.format(name), other)) == ""


def test_preflight_resolves_the_names_of_the_balancers_host(tmp_path, monkeypatch):
    files = load(tmp_path, CHARTS.format("grafana"))
    containers = []
    monkeypatch.setattr(
        "pytest_rmqha.backends.containers.preflight.preflight._check_member",
        lambda container, *_: containers.append(container) or [],
    )

    check_in_images(files.topology, {"balancer": "l"}, files.members, {}, roles=["balancer"], client=object())

    assert f"{NOWHERE} grafana" in containers[0].environment["RMQHA_HOSTS"].splitlines()
