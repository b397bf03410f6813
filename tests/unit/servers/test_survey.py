"""What a host reports about itself, and whether the hosts are one cluster."""

import pytest

from pytest_rmqha.adapters.ssh import Unreachable
from pytest_rmqha.backends.servers.survey import Program, on_each, require_one_cluster, survey_host
from pytest_rmqha.errors import UserInputError
from tests.support.fake_servers import FakeConnection, encode, format_facts, make_broker, make_facts

BROKER = "name mq1\nprogram rabbitmq rabbitmq-server.service 1000\n"


def make_host(name, report, facts=""):
    return FakeConnection(name, {"os-release": report, "rabbitmqctl": facts})


def test_report_is_parsed():
    arguments = encode("haproxy\0-f\0/a b.cfg")
    report = f"Welcome!\n{BROKER}name MQ1.example\nsystem Debian 12\naddress 198.18.0.1 ens3\nversion haproxy 2.6\n"
    report += f"program haproxy haproxy.service 7 {arguments}\n"

    found = survey_host(make_host("a", report, f"a warning\n{format_facts(make_facts())}"))

    assert (found.name, found.system, found.addresses) == ("mq1", "Debian 12", {"198.18.0.1": "ens3"})
    assert found.programs["haproxy"] == Program("haproxy.service", 7, ("haproxy", "-f", "/a b.cfg"))
    assert (found.node, found.cluster) == ("rabbit@mq1", "orders")
    assert found.versions == {"haproxy": "2.6", "rabbitmq": "3.10.8", "erlang": "25"}


def test_all_problems_of_all_hosts_are_in_one_message():
    hosts = [
        make_host("a", Unreachable("a: Permission denied")),
        make_host("b", "name b\nmissing nft\nmissing ss\nprogram haproxy - 7"),
        make_host("c", "name ../c"),
        make_host("d", "name d\nprogram haproxy x;reboot.service 7\nprogram rabbitmq docker.service 7"),
        make_host("e", BROKER, "Error"),
        make_host("sound", "name sound"),
    ]
    with pytest.raises(UserInputError, match="problems on 5 of 6") as raised:
        on_each(hosts, survey_host)

    no_unit = "does not run as a systemd service of its own"
    assert str(raised.value).splitlines()[1:6] == [
        "  - a: Permission denied",
        f"  - b: nft is not installed; ss is not installed; haproxy {no_unit}",
        "  - c: its host name is not a valid one",
        f"  - d: haproxy {no_unit}; rabbitmq {no_unit}",
        "  - e: rabbitmqctl eval gave an unexpected answer",
    ]


@pytest.mark.parametrize(
    ("names", "message"),
    [("mq1 mq2", "every member.*rabbit@mq3"), ("mq1 mq1 mq2", "each host once"), ("", "on no host")],
)
def test_hosts_must_be_the_whole_cluster(names, message):
    with pytest.raises(UserInputError, match=message):
        require_one_cluster([make_broker(name).survey for name in names.split()])
