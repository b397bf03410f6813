"""Loads the balancers of ``balancer_pair`` as servers, or as a Compose project, for the tests of their copy."""

import yaml

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.rules.keepalived.scripts.balancer_scripts import list_balancer_scripts
from pytest_rmqha.settings.image_spec import specify_balancer
from tests.support.inputs.balancer_pair import (
    COMMAND,
    EAST,
    HAPROXY,
    HAPROXY_TEXT,
    KEEPALIVED_TEXT,
    write_pair,
)

SHIPPED_IMAGE = specify_balancer("3.0").tag
OWN_IMAGE = "team/balancer:1"
SCRIPT = "east/etc/keepalived/probe.sh"
NOTIFY_SCRIPT = "east/etc/keepalived/notify.sh"
COLLECTED = ("servers.yaml", "", "cluster: bus\nhosts: {east: {ssh: east, address: 198.18.5.21}}\n")
"""The change that makes the folder one that ``rmqha collect`` has written."""
SCRIPT_SECURITY = (EAST, "", "global_defs {\n    enable_script_security\n}\n")


def with_check(command):
    return (EAST, COMMAND, command)


def with_global(line):
    """Return the change that makes this the second line of haproxy.cfg, in place of its maxconn."""
    return (HAPROXY, "maxconn 4000", line)


def with_notify_script(text):
    return [(EAST, "nopreempt", "nopreempt\n    notify /etc/keepalived/notify.sh"), (NOTIFY_SCRIPT, "", text)]


def with_version(haproxy_version):
    return ("rmqha.yaml", "", f'haproxy_version: "{haproxy_version}"\n')


def load_folder(folder):
    return Configuration.of_deployment(load_deployment(folder))


def load_servers(folder, *changes):
    return load_folder(write_pair(folder, changes))


def load_project(folder, *changes, image="haproxy:lts", **settings):
    """Load a project whose only balancer, east, has a sidecar for keepalived, so that our image replaces both."""
    haproxy = {"image": image, "volumes": [f"./{HAPROXY}:/usr/local/etc/haproxy/haproxy.cfg"], **settings}
    keepalived = {
        "image": "team/keepalived:1",
        "network_mode": "service:east",
        "cap_add": ["NET_ADMIN"],
        "volumes": ["./east/etc/keepalived:/etc/keepalived"],
    }
    brokers = {name: {"image": "rabbitmq:3.13-management", "hostname": name} for name in ("mq1", "mq2", "mq3")}
    compose = yaml.safe_dump({"services": {**brokers, "east": haproxy, "vrrp": keepalived}})
    files = {"compose.yaml": compose, HAPROXY: HAPROXY_TEXT, EAST: KEEPALIVED_TEXT}
    return load_folder(write_pair(folder, changes, files))


def get_east(configuration):
    """Return the first balancer and its files."""
    return configuration.topology.member("east"), configuration.members["east"]


def get_scripts(configuration):
    return next(scripts for scripts in list_balancer_scripts(configuration) if scripts.balancer.service == "east")
