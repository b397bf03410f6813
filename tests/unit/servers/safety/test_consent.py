"""Whether a run may begin is decided by reading only."""

import pytest

from pytest_rmqha.backends.clients.management import hash_password
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.servers.safety.consent import require_no_traffic
from pytest_rmqha.servers.safety.proposal import propose
from tests.support.doubles.fake_servers import NODES, encode
from tests.support.doubles.fake_site import OTHER_VIP, format_instance, make_queue

CLIENTS = {"clients": ["shop from 198.18.0.9"] * 2}
USER = {"name": "shop", "password_hash": hash_password("new"), "hashing_algorithm": "rabbit_password_hashing_sha256"}
POLICY = {"vhost": "/", "name": "ttl", "pattern": "^a", "definition": {"message-ttl": 1000}}
LIVE = {
    "users": [USER | {"tags": ["management", "monitoring"]}],
    "policies": [POLICY | {"priority": 0, "apply-to": "all"}],
    "queues": [{"vhost": "/", "name": "jobs", "durable": True, "arguments": {"x-queue-type": "classic"}}],
}
TAGS = {"tags": "monitoring, management"}


def get_refusal(site, **options):
    with pytest.raises(UserInputError) as raised:
        site.inspect(**options)
    return str(raised.value)


def test_confirmed_cluster_may_be_tested(site):
    assert site.inspect().router_id == 51
    site.hosts["mq3"].facts |= CLIENTS
    assert site.inspect(allow_clients=True).cluster == "orders"


def test_dry_run_states_the_bytes_of_the_backlog(site, tmp_path):
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text("load: {backlog: 10000, message_size: 2000}")

    summary = propose(site.inspect(confirm=None, agreement=agreement)).summary

    assert "a backlog of up to 29 MB waits, for which a broker may need 164 MB" in summary


def test_agreed_backlog_that_could_raise_an_alarm_is_refused(site, tmp_path):
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text("load: {backlog: 400000, message_size: 400}")

    refusal = get_refusal(site, agreement=agreement)

    assert "mq1 has 1,000 MB left before its memory alarm" in refusal
    assert "state a smaller load in the agreement" in refusal


def test_broker_without_a_disk_alarm_has_room(site):
    site.hosts["mq3"].facts["disk_before_alarm"] = None

    assert site.inspect().cluster == "orders"


def test_wrong_name_is_refused(site):
    assert "got 'Orders'; expected the name of their cluster" in get_refusal(site, confirm="Orders")


@pytest.mark.parametrize(
    ("facts", "message"),
    [
        (CLIENTS, "other clients: shop from 198.18.0.9 (2)"),
        ({"running": NODES[1:]}, "mq3 does not see rabbit@mq1"),
        ({"partitions": NODES[:1]}, "mq3 is partitioned from rabbit@mq1"),
        ({"alarms": 1}, "mq3 sees a resource alarm"),
        ({"memory_before_alarm": 50_000_000}, "mq3 has 50 MB left before its memory alarm"),
        ({"disk_before_alarm": 50_000_000}, "mq3 has 50 MB left before its disk alarm"),
        ({"users": ["rmqha-admin"], "user_tags": {"rmqha-admin": []}}, "the user rmqha-admin"),
        ({"vhosts": ["rmqha.g4"]}, "the virtual host rmqha.g4"),
    ],
)
def test_unfit_cluster_is_refused(site, facts, message):
    site.hosts["mq3"].facts |= facts
    assert message in get_refusal(site)


@pytest.mark.parametrize(
    ("command", "answer", "message"),
    [
        ("nft list tables", "the nftables table rmqha_links", "rmqha_links on mq1"),
        ("SubState,MainPID", "dead 0 0", "the stopped rabbitmq on mq1"),
        ("SubState,MainPID", "running 42 0 T", "the frozen rabbitmq on mq1"),
    ],
)
def test_trace_of_another_run_is_refused(site, command, answer, message):
    site.hosts["mq1"].answers[command] = answer
    assert message in get_refusal(site)


def test_only_a_brokers_server_must_be_up(site):
    site.add_frontend("mysql", "*:3306", "198.18.70.11:3306")
    site.hosts["edge1"].servers["mysql/one"].status = "DOWN"
    site.inspect()

    site.hosts["edge1"].servers["amqp/mq2"].status = "DOWN"
    assert "edge1 reports amqp/mq2 as DOWN" in get_refusal(site)


def test_traffic_without_a_connection_is_noticed(site):
    site.counters = [["the virtual host shop", "mq1", 70], ["the virtual host idle", "mq1", 5]]
    inspection = site.inspect()
    require_no_traffic(inspection)

    # The restart of mq1 has reset its counters, which must not hide the traffic on mq2.
    site.counters = [["the virtual host shop", "mq2", 1]]
    with pytest.raises(UserInputError, match=r"through the virtual host shop; expected .*--allow-clients"):
        require_no_traffic(inspection)


def test_cluster_without_counters_is_not_known_to_be_unused(site):
    site.blind_nodes = NODES[:1]
    assert "no message statistics on rabbit@mq1" in get_refusal(site)


@pytest.mark.parametrize(
    "stated",
    [
        {"users": [USER | TAGS]},
        {"users": [{"name": "shop", "password": "new"} | TAGS]},
        {"policies": [POLICY], "queues": [{"vhost": "/", "name": "jobs", "durable": True}]},
        {"queues": [{"vhost": "/", "name": "replies", "auto_delete": True}], "rabbit_version": "3.8.2"},
        {"exchanges": [{"vhost": "/", "name": "amq.topic"}]},
    ],
)
def test_boot_file_that_agrees_is_accepted(site, stated):
    site.definitions = LIVE
    site.import_at_boot(stated)
    assert len(site.inspect().expectations.boot_files) == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stated", "change"),
    [
        ({"users": [USER | TAGS | {"password_hash": hash_password("old")}]}, "change the password of the user shop"),
        ({"users": [{"name": "shop", "password": "old-secret"} | TAGS]}, "change the password of the user shop"),
        ({"users": [USER | {"tags": "administrator"}]}, "change the tags of the user shop"),
        ({"users": [USER | {"name": "dismissed"}]}, "create the user dismissed"),
        ({"policies": [POLICY | {"definition": {}}]}, "change the definition of the policy ttl in vhost /"),
        ({"queues": [{"vhost": "/", "name": "retired"}]}, "create the queue retired in vhost /"),
    ],
)
def test_boot_file_that_contradicts_the_live_definitions_is_refused(site, stated, change):
    site.definitions = LIVE
    site.import_at_boot(stated)

    refusal = get_refusal(site)

    assert f"/etc/rabbitmq/boot.json is imported at each boot of mq1, mq2, mq3, and would {change}" in refusal
    assert "old-secret" not in refusal and USER["password_hash"] not in refusal
    site.boot["skips_unchanged"] = True
    assert site.inspect().expectations.boot_files == []


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ({"has_url": True}, "from a URL"),
        ({"files": [["/a.json", None]]}, "cannot read it"),
        ({"files": [["/a.json", encode("[")]]}, "not a JSON object"),
    ],
)
def test_boot_definitions_that_cannot_be_compared_are_refused(site, source, message):
    site.boot |= source
    assert message in get_refusal(site)


def test_mirror_that_would_not_synchronise_is_refused(site):
    mirrored = make_queue(slave_nodes=NODES[1:], synchronised_slave_nodes=NODES[1:])
    automatic = {"effective_policy_definition": {"ha-sync-mode": "automatic"}}
    site.queues = [mirrored, mirrored | automatic | {"name": "safe", "messages": 5}]
    site.inspect()

    mirrored["messages"] = 5
    assert "the mirrors of queue jobs in vhost / hold messages, and would not synchronise" in get_refusal(site)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"flags": 0x01}, "“state maint, weight 1”, and would return to “state ready, weight 1”"),
        ({"flags": 0x08}, "“state drain, weight 1”"),
        ({"flags": 0x04}, "“state ready, weight 1”, and would return to “state maint, weight 1”"),
        ({"weight": 0}, "“state ready, weight 0”"),
    ],
)
def test_haproxy_state_that_was_set_over_the_socket_is_refused(site, state, message):
    site.hosts["edge2"].add_server("amqp/mq3", "198.18.70.13:5672", flags=0x05)  # disabled in haproxy.cfg
    site.inspect()

    site.hosts["edge2"].add_server("amqp/mq3", "198.18.70.13:5672", **state)
    assert f"on edge2, HAProxy's server amqp/mq3 is set to {message}" in get_refusal(site)


def test_haproxy_state_matters_only_if_haproxy_may_be_restarted(site):
    site.add_frontend("postgres", "*:5432")
    site.hosts["edge1"].frontends["postgres"] = "PAUSED"
    site.inspect()

    assert "frontend postgres is set to “disabled”" in get_refusal(site, also_affect="frontend:postgres")


def test_name_that_is_in_no_footprint_is_refused(site):
    site.add_frontend("postgres", "*:5432")
    assert "To do: write frontend:postgres" in get_refusal(site, also_affect="frontend:postgress")


def test_dry_run_begins_with_a_summary_and_then_lists_the_commands(site):
    proposal = propose(site.inspect(confirm=None))

    assert "5 hosts:" in proposal.summary and "systemctl" not in proposal.summary
    assert (
        "REBOOT: mq1, mq2, mq3, edge1, edge2" in proposal.summary and "No timer can undo a reboot" in proposal.summary
    )
    assert "LEFT OUT" not in proposal.summary and "reach nothing outside the stack" in proposal.summary
    assert proposal.commands.count("systemctl kill --signal=STOP rabbitmq-server.service") == 3
    assert "stop keepalived.service" in proposal.commands
    assert proposal.commands.count("systemctl reboot") == 5
    assert proposal.commands.count("ip protocol 112 @th,8,8 51 counter drop") == 2
    assert str(proposal).startswith("Dry run") and str(proposal).endswith("Add --confirm orders to go ahead.")


def test_dry_run_names_the_footprint_and_lists_no_command_that_is_left_out(site):
    site.keepalived = format_instance("db", 52, OTHER_VIP)

    proposal = propose(site.inspect(confirm=None, no_reboot=True))

    assert "LEFT OUT, so the run is INCOMPLETE: kill and stop keepalived: edge1, edge2" in proposal.summary
    assert f"vrrp:db on edge1, edge2 (a VRRP instance with {OTHER_VIP}): spared" in proposal.summary
    assert "add --also-affect vrrp:db" in proposal.summary
    assert "stop keepalived.service" not in proposal.commands and "reboot" not in proposal.commands
