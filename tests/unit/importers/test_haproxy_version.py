"""Takes the version of HAProxy from rmqha.yaml, from servers.yaml or from an image's tag."""

import pytest
import yaml

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.balancer_system import BalancerSystem
from pytest_rmqha.model.haproxy_series import NEWEST_PACKAGED
from tests.support.advice import write_files

HAPROXY_CFG = "listen amqp\n bind :5672\n server mq mq:5672\n"
KEEPALIVED_CONF = "vrrp_instance a {\n interface eth0\n virtual_ipaddress {\n 198.18.7.100\n }\n}\n"
SERVERS = {"haproxy.cfg": "listen amqp\n bind :5672\n server mq1 198.18.7.5:5672\n"}


def load_project(folder, proxy, files=None, **others):
    proxy = {**proxy, "volumes": ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
    services = {"mq": {"image": "rabbitmq:4.1-management"}, "lb": proxy, **others}
    compose = yaml.safe_dump({"services": services})
    write_files(folder, {"compose.yaml": compose, "haproxy.cfg": HAPROXY_CFG, **(files or {})})
    return load_deployment(folder)


def format_record(*versions):
    hosts = {
        f"lb{number}": {"ssh": "lb", "address": "", "versions": {"haproxy": version}}
        for number, version in enumerate(versions)
    }
    return yaml.safe_dump({"cluster": "a", "hosts": hosts})


@pytest.mark.parametrize(
    ("image", "version"),
    [
        ("haproxy:2.8.14-alpine3.21", "2.8.14"),
        ("registry.example:5000/haproxytech/haproxy-ubuntu:3.0", "3.0"),
        ("haproxy:custom", ""),
        ("acme/edge:latest", ""),
        ("acme/edge:1.4", ""),
        ("acme/haproxy-edge:1.4", ""),
    ],
)
def test_tag_of_an_haproxy_image_states_the_version(tmp_path, image, version):
    assert load_project(tmp_path, {"image": image}).haproxy_version == version


def test_base_of_a_dockerfile_counts_although_our_image_replaces_it(tmp_path):
    files = {"lb/Dockerfile": "FROM haproxy:3.2\n", "keepalived.conf": KEEPALIVED_CONF}
    mount = "./keepalived.conf:/etc/keepalived/keepalived.conf"
    sidecar = {"image": "osixia/keepalived:2.0.20", "network_mode": "service:lb", "volumes": [mount]}

    deployment = load_project(tmp_path, {"build": "lb"}, files, vrrp=sidecar)

    assert not deployment.services["lb"].build
    assert deployment.haproxy_version == "3.2"


@pytest.mark.parametrize(
    ("files", "version"),
    [
        ({}, ""),
        ({"servers.yaml": format_record("unknown")}, ""),
        ({"servers.yaml": format_record("2.10.1", "unknown", "2.8.14")}, "2.8.14"),
        ({"servers.yaml": format_record("2.8.14"), "rmqha.yaml": "haproxy_version: 2.10"}, "2.10"),
        ({"rmqha.yaml": "haproxy_version: 3.0"}, "3.0"),
    ],
)
def test_stated_version_wins_over_the_oldest_collected_one(tmp_path, files, version):
    write_files(tmp_path, SERVERS | files)

    assert load_deployment(tmp_path).haproxy_version == version


@pytest.mark.parametrize("value", ["latest", "3", "[2.8]", "2.8 or 3.0", "2.8.5.1"])
def test_malformed_version_is_refused(tmp_path, value):
    write_files(tmp_path, SERVERS | {"rmqha.yaml": f"haproxy_version: {value}"})

    with pytest.raises(UserInputError, match=r"yaml:1: haproxy_version: .*such as 2.8 or 2.8.14"):
        load_deployment(tmp_path)


@pytest.mark.parametrize(
    ("tag", "series"), [("", "3.5"), (":latest", "3.5"), (":alpine", "3.5"), (":lts", "3.4"), (":lts-alpine", "3.4")]
)
def test_moving_tag_stands_for_its_current_series(tmp_path, tag, series):
    assert load_project(tmp_path, {"image": f"haproxy{tag}"}).haproxy_version == series


@pytest.mark.parametrize("image", ["haproxy:lts-alpine3.21", "haproxy:bookworm"])
def test_tag_that_may_have_stopped_moving_stands_for_the_newest_packaged_version(tmp_path, image):
    assert load_project(tmp_path, {"image": image}).haproxy_version == NEWEST_PACKAGED


@pytest.mark.parametrize(
    ("printed", "version", "system"),
    [
        ("v2.8", "2.8", ()),
        ("2.4.22-f8e3218", "2.4.22", ()),
        ("3.3-dev4", "3.3", ()),
        ("2.8.9-1ppa1~jammy", "2.8.9", ()),
        ("2.8.5-1ubuntu3", "2.8.5", ("Ubuntu 24.04", "2.2.8")),
        ("2.4.24-0ubuntu0.22.04.1", "2.4.24", ("Ubuntu 22.04", "2.2.4")),
        ("3.0.8-1ubuntu1", "3.0.8", ("Ubuntu",)),
        ("2.8.5-1~bpo12+1", "2.8.5", ("Debian 12", "2.2.7")),
        ("HAProxy version 2.6.12-1+deb12u1 2023/12/16 - https://haproxy.org/", "2.6.12", ("Debian 12", "2.2.7")),
        ("HA-Proxy version 1.8.27-493ce0b 2020/11/06", "1.8.27", ()),
    ],
)
def test_version_is_accepted_as_haproxy_prints_it(tmp_path, printed, version, system):
    write_files(tmp_path, SERVERS | {"rmqha.yaml": f"haproxy_version: {printed}"})

    (balancer,) = load_deployment(tmp_path).topology.balancers

    assert balancer.haproxy_version == version
    assert balancer.system == BalancerSystem(*system)


@pytest.mark.parametrize(("version", "is_assumed"), [("3.5", False), ("3.6", True)])
def test_version_that_is_newer_than_any_known_one_is_an_assumption(tmp_path, version, is_assumed):
    write_files(tmp_path, SERVERS | {"rmqha.yaml": f"haproxy_version: {version}"})

    assumptions = load_deployment(tmp_path).assumptions

    assert any(f"HAProxy {version} is not a known series" in text for text in assumptions) == is_assumed
