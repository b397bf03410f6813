"""The final audit notices each kind of change, and tells the expected ones apart."""

import copy
import shutil
import subprocess

import pytest

from pytest_rmqha.backends.clients.management import hash_password
from pytest_rmqha.servers.safety.comparison import compare
from pytest_rmqha.servers.safety.foreign_state import IPTABLES, parse_iptables, read_foreign_state
from tests.support.doubles.fake_servers import NODES
from tests.support.doubles.fake_site import OTHER_VIP, VIP, format_instance, make_queue

DEFINITIONS = {
    "users": [
        {"name": "shop", "password_hash": hash_password("first"), "hashing_algorithm": "rabbit_password_hashing_sha256"}
    ],
    "policies": [{"vhost": "/", "name": "ttl", "definition": {"message-ttl": 60000}}],
    "parameters": [{"vhost": "/", "component": "shovel", "name": "out", "value": {"uri": "amqp://a:first@b"}}],
    "queues": [{"vhost": "/", "name": "jobs"}, {"vhost": "/", "name": "replies"}, {"vhost": "/", "name": "mirrored"}],
}
FILTER = """\
table inet filter {
\tchain input {
\t\ttype filter hook input priority filter; policy drop;
\t\ttcp dport 22 accept
\t\ttcp dport 5672 accept
\t}
}
"""
EMPTY_TABLE = "table ip nat {\n\tchain OUTPUT {\n\t\ttype nat hook output priority -100; policy accept;\n\t}\n}\n"


@pytest.fixture
def site(site):
    site.definitions = copy.deepcopy(DEFINITIONS)
    site.queues = [
        make_queue(type="quorum", messages=500, members=NODES, online=NODES),
        make_queue(name="replies", auto_delete=True),
        make_queue(name="mirrored", slave_nodes=NODES[1:2], synchronised_slave_nodes=NODES[1:2]),
    ]
    site.keepalived = format_instance("db", 52, OTHER_VIP)
    site.hosts["edge1"].addresses.append(OTHER_VIP)
    site.hosts["mq1"].ruleset = FILTER
    site.hosts["mq1"].start(900, "java", "worker.service")
    site.hosts["mq1"].units["firewalld.service"] = {"BusName": "org.example", "UnitFileState": "enabled"}
    return site


def audit(inspection):
    return compare(inspection.state, read_foreign_state(inspection.hosts), inspection.expectations)


def move(site, address):
    site.hosts["edge1"].addresses.remove(address)
    site.hosts["edge2"].addresses.append(address)


def change_firewall(site, old, new):
    site.hosts["mq1"].ruleset = FILTER.replace(old, new)


UNEXPECTED = {
    "the queue jobs in vhost / had 500 messages and has 499": (
        lambda site: site.queues[0].update(messages=499),
        "publish them again",
    ),
    "the queue jobs in vhost / had 500 messages and has no count": (
        lambda site: site.queues[0].pop("messages"),
        "publish",
    ),
    "on mq1, firewalld.service no longer runs": (
        lambda site: site.hosts["mq1"].units.pop("firewalld.service"),
        "systemctl start firewalld.service",
    ),
    "has gained “-A INPUT -j DROP” in iptables-save filter INPUT": (
        lambda site: setattr(site.hosts["mq2"], "iptables", "*iptables-save filter\n-A INPUT -j DROP\n"),
        "delete the others",
    ),
    "the user shop has changed: its password": (
        lambda site: site.definitions["users"][0].update(password_hash=hash_password("second")),
        "rabbitmqctl import_definitions",
    ),
    'the policy ttl in vhost / has changed: definition was {"message-ttl": 60000} and is {"message-ttl": 5}': (
        lambda site: site.definitions["policies"][0].update(definition={"message-ttl": 5}),
        "definitions.json",
    ),
    "the parameter shovel/out in vhost / has changed: its value": (
        lambda site: site.definitions["parameters"][0].update(value={"uri": "amqp://a:second@b"}),
        "definitions.json",
    ),
    "the queue jobs in vhost / is gone": (lambda site: site.definitions["queues"].pop(0), "definitions.json"),
    "the user old is new": (lambda site: site.definitions["users"].append({"name": "old"}), "delete it"),
    "the queue jobs in vhost / had replicas on rabbit@mq1, rabbit@mq2, rabbit@mq3 and has": (
        lambda site: site.queues[0].update(members=NODES[:2], online=NODES[:2]),
        "rabbitmq-queues add_member --vhost / jobs rabbit@mq3",
    ),
    "(not synchronised: rabbit@mq2)": (
        lambda site: site.queues[2].update(synchronised_slave_nodes=[]),
        "rabbitmqctl sync_queue --vhost / mirrored",
    ),
    "on edge2, HAProxy's server amqp/mq1 was “state ready, weight 1” and is “state drain, weight 1”": (
        lambda site: site.hosts["edge2"].add_server("amqp/mq1", "198.18.70.11:5672", flags=0x08),
        "over HAProxy's socket",
    ),
    f"the address {OTHER_VIP} was on edge1 and is on edge2": (lambda site: move(site, OTHER_VIP), "put it on edge1"),
    f"the address {VIP} was on edge1 and is on edge1 and edge2": (
        lambda site: site.hosts["edge2"].addresses.append(VIP),
        "put it on edge1",
    ),
    "on mq1, worker.service no longer runs": (
        lambda site: site.hosts["mq1"].units.pop("worker.service"),
        "systemctl start worker.service",
    ),
    "on mq2, standby.service has started": (
        lambda site: site.hosts["mq2"].start(900, "postgres", "standby.service"),
        "systemctl stop standby.service",
    ),
    "the firewall of mq1 has lost “tcp dport 5672 accept” in table inet filter chain input": (
        lambda site: change_firewall(site, "\t\ttcp dport 5672 accept\n", ""),
        "add the lost rules",
    ),
    "the firewall of mq1 has another order of rules": (
        lambda site: change_firewall(site, "22 accept\n\t\ttcp dport 5672", "5672 accept\n\t\ttcp dport 22"),
        "where a boot loads it",
    ),
}
EXPECTED = {
    "the firewall of mq1 bans other addresses": lambda site: change_firewall(
        site, "policy drop;\n", "policy drop;\n\t\tjump f2b-sshd\n"
    ),
    f"the address {VIP} was on edge1 and is on edge2": lambda site: move(site, VIP),
    "the queue replies in vhost / is gone": lambda site: site.definitions["queues"].pop(1),
    "has replicas on rabbit@mq1, rabbit@mq3": lambda site: site.queues[2].update(
        slave_nodes=NODES[2:], synchronised_slave_nodes=NODES[2:]
    ),
    "fwupd.service has started; it runs on demand": lambda site: site.hosts["mq1"].units.update(
        {"fwupd.service": {"UnitFileState": "static", "BusName": "org.freedesktop.fwupd", "FragmentPath": "/lib/x"}}
    ),
}


def test_own_objects_and_irrelevant_changes_are_ignored(site):
    inspection = site.inspect()
    site.definitions["users"].append({"name": "rmqha-admin"})
    site.queues[0]["node"] = "rabbit@mq2"
    site.hosts["mq1"].ruleset = EMPTY_TABLE + FILTER.replace("inet filter", "ip keepalived") + FILTER
    site.hosts["mq1"].start(901, "systemd", "user@1000.service")

    assert audit(inspection) == []


@pytest.mark.slow
@pytest.mark.parametrize("text", UNEXPECTED)
def test_unexpected_change_is_reported_with_its_remedy_and_without_secrets(site, text):
    change, remedy = UNEXPECTED[text]
    inspection = site.inspect()
    change(site)

    [difference] = audit(inspection)

    assert text in difference.text and remedy in difference.restore and not difference.is_expected
    for secret in ("first", "second", site.definitions["users"][0]["password_hash"]):
        assert secret not in str(difference)


@pytest.mark.parametrize("text", EXPECTED)
def test_expected_change_is_listed_as_such(site, text):
    inspection = site.inspect()
    EXPECTED[text](site)

    [difference] = audit(inspection)

    assert text in difference.text and difference.is_expected


def test_vip_that_the_operator_has_named_may_move(site):
    inspection = site.inspect(also_affect="vrrp:db")
    move(site, OTHER_VIP)
    assert [difference.is_expected for difference in audit(inspection)] == [True]


@pytest.mark.parametrize(("password", "is_expected"), [("first", True), ("second", False)])
def test_password_in_a_boot_file_gets_a_new_salt_at_each_import(site, password, is_expected):
    site.import_at_boot({"users": [{"name": "shop", "password": "first"}]})
    inspection = site.inspect()
    site.definitions["users"][0]["password_hash"] = hash_password(password)

    assert [difference.is_expected for difference in audit(inspection)] == [is_expected]


@pytest.mark.parametrize(
    ("program", "code"),
    [
        ("echo '*filter'", 0),
        ("echo '*filter'; echo 'v1.8.9 (nf_tables)'; exit 4", 0),
        ("echo 'v1.8.9 (legacy)'; exit 1", 1),
    ],
)
def test_firewall_that_cannot_be_read_is_not_taken_for_an_empty_one(tmp_path, program, code):
    (tmp_path / "iptables-save").write_text(f"#!/bin/sh\n{program}\n")
    (tmp_path / "iptables-save").chmod(0o755)
    for tool in ("grep", "sed"):
        (tmp_path / tool).symlink_to(shutil.which(tool))

    run = subprocess.run(["/bin/sh", "-c", IPTABLES], env={"PATH": str(tmp_path)}, capture_output=True, text=True)

    assert run.returncode == code
    assert ("*iptables-save filter" in run.stdout) == (code == 0)


def test_iptables_is_read_without_its_counters_and_dates():
    saved = (
        "# Generated on Monday\n*iptables-save filter\n:INPUT DROP [3:180]\n:OUTPUT ACCEPT [9:9]\n-A INPUT -j ACCEPT\n"
    )
    assert parse_iptables(saved) == {"iptables-save filter INPUT": ["policy DROP", "-A INPUT -j ACCEPT"]}
