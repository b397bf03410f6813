"""What is on the servers besides the stack stops a run, leaves scenarios out, or shows in the final audit."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from tests.servers.imitation import BALANCERS, PASSWORD
from tests.servers.observations import ADMIN, await_statistics, count_commands, read_boot_ids, read_latest_manifest

HAPROXY_SOCKET = "socat - /run/haproxy/admin.sock"
PUBLISH = f"{ADMIN} publish routing_key=nowhere payload=x"
START_PUBLISHER = f"systemd-run -u publisher timeout 300 sh -c 'while sleep 1; do {PUBLISH}; done'"
MANUAL_MIRRORS = f"""\
rabbitmqctl set_policy -p orders manual '^manual' '{{"ha-mode": "all"}}'
{ADMIN} declare queue name=manual; {ADMIN} publish routing_key=manual payload=x; sleep 11"""


@contextlib.contextmanager
def changed(servers, hosts, change, undo):
    try:
        for host in hosts:
            servers.run(host, change)
        yield
    finally:
        for host in hosts:
            servers.run(host, undo)


@pytest.mark.parametrize(
    ("hosts", "change", "undo", "message"),
    [
        pytest.param(
            BALANCERS,
            "systemctl stop keepalived",
            "systemctl start keepalived; sleep 5",
            "keepalived is configured, but not running",
            id="stopped keepalived",
        ),
        pytest.param(
            ["edge2"],
            f"echo 'set server amqp/mq2 state maint' | {HAPROXY_SOCKET}",
            f"echo 'set server amqp/mq2 state ready' | {HAPROXY_SOCKET}; sleep 3",
            "server amqp/mq2 is set to “state maint",
            id="server in maintenance",
        ),
        pytest.param(
            ["edge2"],
            "systemctl stop haproxy; systemd-run -u manager sh -c 'haproxy -db -f /etc/haproxy/haproxy.cfg; true'",
            "systemctl stop manager; systemctl start haproxy; sleep 3",
            "haproxy is not the main process of a systemd service: it runs in manager.service",
            id="another manager",
        ),
        pytest.param(
            ["mq2"],
            START_PUBLISHER,
            "systemctl stop publisher; sleep 11",
            "other clients",
            id="publisher over HTTP",
        ),
        pytest.param(
            ["mq1"],
            MANUAL_MIRRORS,
            f"{ADMIN} delete queue name=manual; rabbitmqctl clear_policy -p orders manual",
            "queue manual in vhost orders hold messages, and would not synchronise again",
            id="manual mirrors",
        ),
    ],
)
def test_run_is_refused_before_any_change(request, servers, collect, accept, hosts, change, undo, message):
    before = count_commands(servers)

    with changed(servers, hosts, change, undo):
        run = accept("--scenario=N2", at=collect(request.node.callspec.id.replace(" ", "-")))

    assert run.returncode == 4 and message in run.stdout
    assert count_commands(servers) == before


def test_second_haproxy_gets_no_fault_and_is_not_mistaken_for_the_first(servers, accept):
    configuration = "global\n stats socket /run/a.sock\nfrontend other\n bind 127.0.0.1:7000\n timeout client 1s\n"
    start = f"printf '{configuration}' >/run/other.cfg; haproxy -D -f /run/other.cfg -p /run/other.pid"

    with changed(servers, BALANCERS, start, "kill $(cat /run/other.pid)"):  # this fails if the run has killed it
        accept("--scenario=V4,V5")

    assert [record["outcome"] for record in read_latest_manifest(servers)["scenarios"]] == ["passed", "passed"]


def test_unexplained_address_and_declined_reboots_leave_the_run_incomplete(servers, accept):
    address, boots = servers.subnet[200], read_boot_ids(servers)

    with changed(servers, ["edge1"], f"ip addr add {address}/24 dev eth0", f"ip addr del {address}/24 dev eth0"):
        run = accept("--scenario=H2,V6", "--no-reboot")

    final_line = run.stdout.rpartition("\nINCOMPLETE")[2]
    assert f"no file explains the address {address} on edge1" in final_line
    assert "1 scenario was left out to protect the servers (H2)" in final_line
    assert read_boot_ids(servers) == boots


def test_queue_with_a_delivery_limit_is_spared_even_if_clients_are_allowed(servers, accept):
    timers = count_commands(servers)[:-1]

    run = accept("--scenario=N2,V4", "--allow-clients")

    assert "queue work.a in vhost orders has a delivery limit" in run.stdout
    assert run.returncode == 3
    assert count_commands(servers)[:-1] == timers


def test_one_member_fails_at_a_time_beside_another_client(servers, collect, accept):
    start = f"rabbitmqctl clear_policy -p orders work; {START_PUBLISHER}"
    stop = """systemctl stop publisher; rabbitmqctl set_policy -p orders work ^work '{"delivery-limit": 50}'"""

    with changed(servers, ["mq1"], start, stop):
        run = accept("--scenario=N2,V1,B7", "--allow-clients", at=collect("in-use"))

    manifest = read_latest_manifest(servers)
    assert {record["ids"][0]: record["outcome"] for record in manifest["scenarios"]} == {"N2": "passed", "V1": "passed"}
    assert "\nINCOMPLETE" in run.stdout


def test_audit_notices_a_change_of_each_kind(servers, collect, accept):
    """This comes last, because it leaves the changes in place."""
    arguments = '{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1}'
    servers.run("mq1", f"{ADMIN} declare queue name=single arguments='{arguments}'")
    servers.run("mq3", "systemd-run -u worker sleep 600")
    await_statistics()
    changes = {
        "the user orders-app has changed: its password": ("mq1", f"rabbitmqctl change_password orders-app {PASSWORD}2"),
        '{"delivery-limit": 50} and is {"delivery-limit": 7}': (
            "mq1",
            """rabbitmqctl set_policy -p orders work ^work '{"delivery-limit": 7}'""",
        ),
        "the queue single in vhost orders had replicas on rabbit@mq1 and has": (
            "mq1",
            "rabbitmq-queues add_member --vhost orders single rabbit@mq2",
        ),
        "server amqp/mq1 was “state ready, weight 1” and is “state ready, weight 2”": (
            "edge1",
            f"echo 'set server amqp/mq1 weight 2' | {HAPROXY_SOCKET}",
        ),
        f"{servers.database_vip} was on no host and is on edge2": (
            "edge2",
            f"ip addr add {servers.database_vip}/24 dev eth0",
        ),
        "on mq3, worker.service no longer runs": ("mq3", "systemctl stop worker"),
        "the firewall of mq2 has gained": (
            "mq2",
            "nft 'table inet local { chain input { type filter hook input priority 0; tcp dport 23 drop; }; }'",
        ),
    }

    def list_users():
        return servers.run("mq1", "rabbitmqctl list_users")

    with ThreadPoolExecutor() as pool:
        running = pool.submit(accept, "--scenario=G1", at=collect("before-the-changes"))
        await_match(list_users, lambda users: "rmqha-load" in users, what="the run", within=seconds(120), every=3)
        for host, change in changes.values():
            servers.run(host, change)
    run = running.result()

    differences = read_latest_manifest(servers)["servers"]["differences"]
    assert len(differences) == len(changes)
    for text in changes:
        assert any(text in difference["text"] and difference["restore"] for difference in differences), text
    assert run.returncode == 3 and "\nUNDECIDED: no scenario failed, but the servers are not as they were" in run.stdout
