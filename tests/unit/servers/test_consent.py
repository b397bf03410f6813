"""Whether a run may begin is decided by reading only."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.servers.consent import require_consent
from pytest_rmqha.errors import UserInputError
from tests.support.fake_servers import BROKERS, NODES, make_broker

CLIENTS = {"clients": ["shop from 198.18.0.9"] * 2}


def ask(confirm="orders", allow_clients=False, answers=None, **facts):
    """Return the refusal, or "". Only the last broker has the ``answers`` and ``facts``."""
    servers = {name: make_broker(name, **(facts if name == "mq3" else {})) for name in BROKERS}
    servers["mq3"].ssh.answers |= answers or {}
    brokers = [SimpleNamespace(service=name, address=address) for name, address in BROKERS.items()]
    settings = SimpleNamespace(servers="stack", confirm=confirm, allow_clients=allow_clients)
    try:
        require_consent(servers, SimpleNamespace(brokers=brokers, balancers=(), vip=None), settings)
    except UserInputError as error:
        return str(error)
    finally:
        assert not any(server.changes or server.ssh.changes for server in servers.values())
    return ""


def test_confirmed_cluster_may_be_tested():
    assert ask() == ask(allow_clients=True, **CLIENTS) == ""


def test_without_consent_the_commands_of_each_host_are_printed():
    refusal = ask(confirm=None)
    for command in ("systemctl kill --signal=STOP rabbitmq-server.service", "systemctl reboot", "tcp dport 22 accept"):
        assert refusal.count(command) == 3
    assert "no timer can undo a reboot" in refusal and "Add --confirm orders" in refusal


@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"confirm": "Orders"}, "got 'Orders'; expected the name of their cluster"),
        (CLIENTS, "other clients: shop from 198.18.0.9 (2)"),
        ({"running": NODES[1:]}, "mq3 does not see rabbit@mq1"),
        ({"partitions": NODES[:1]}, "mq3 is partitioned from rabbit@mq1"),
        ({"alarms": 1}, "mq3 sees a resource alarm"),
        ({"users": ["rmqha-admin"]}, "the user rmqha-admin"),
        ({"vhosts": ["rmqha.g4"]}, "the virtual host rmqha.g4"),
        ({"answers": {"nft list": "the nftables table rmqha_links"}}, "rmqha_links on mq3"),
        ({"answers": {"systemctl show": "dead 0 0"}}, "the stopped rabbitmq on mq3"),
    ],
)
def test_unfit_cluster_is_refused(state, message):
    assert message in ask(**state)
