"""Servers with the defaults and habits of an ordinary installation can be signed off."""

import shlex
from concurrent.futures import ThreadPoolExecutor

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.servers.management_agent import restart_stopped_brokers
from tests.servers.observations import count_commands, read_state

SITE = "plain"
SILENT_PARTITION = "silently_isolated or isolated_mnesia_node"
CRASH_AGENT = "rabbitmqctl eval 'catch exit(whereis(rabbit_mgmt_agent_sup), kill).'"
FIND_AGENT = "rabbitmqctl eval 'whereis(rabbit_mgmt_agent_sup).'"


def test_version_is_that_of_the_running_binary(folder):
    assert "haproxy: 2.6." in (folder / "servers.yaml").read_text()


def test_plain_servers_keep_every_other_promise_and_are_unchanged(servers, accept):
    before = read_state(servers)

    run = accept("-k", f"not ({SILENT_PARTITION})")

    assert "\nINCOMPLETE: nothing failed, but 2 scenarios were deselected on the command line (P2 P3)." in run.stdout
    assert "weakness: edge1: a balancer that returns takes the VIP back" in run.stdout
    assert read_state(servers) == before


def test_silent_partition_fails_only_by_a_bug_of_the_version_and_leaves_the_servers_unchanged(servers, accept):
    """Whether RabbitMQ 3.10.8 resumes depends on a socket from before the partition (docs/known-behaviour.md)."""
    before = read_state(servers)

    run = accept("-k", SILENT_PARTITION)

    if "did not resume" in run.stdout:
        assert "because of a bug in this RabbitMQ version, not the configuration" in run.stdout
        assert "Set net_ticktime" not in run.stdout
    else:
        assert "2 tests: 2 passed" in run.stdout and "\nINCOMPLETE: nothing failed" in run.stdout
    assert "The final audit found no trace of the run" in run.stdout
    assert read_state(servers) == before


def test_management_agent_that_crashes_in_a_partition_runs_again(servers, accept):
    brokers = ("mq2", "mq3")  # at least one of them is not the broker that pauses

    with ThreadPoolExecutor() as pool:
        running = pool.submit(accept, "--scenario=P2", "-k", "cleanly_isolated")
        await_match(
            lambda: "".join(servers.run(host, "nft list tables") for host in ("mq1", *brokers)),
            lambda tables: "rmqha_" in tables,
            what="the partition",
            within=seconds(300),
            every=1,
        )
        for host in brokers:
            servers.run(host, CRASH_AGENT)

    assert "1 passed" in running.result().stdout
    timeline = max((servers.folder / "reports").glob("2*/timeline.jsonl")).read_text()
    assert "its management agent had crashed, and was started again" in timeline
    assert all(servers.run(host, FIND_AGENT).startswith("<") for host in brokers)


def test_broker_that_has_not_resumed_is_started_through_a_peer(servers):
    def evaluate(expression):
        return servers.run("mq1", f"rabbitmqctl eval {shlex.quote(expression)}")

    servers.run("mq2", "rabbitmqctl stop_app")

    started = restart_stopped_brokers(evaluate)

    assert started == ["rabbit@mq2"]
    assert servers.run("mq2", "rabbitmqctl eval 'rabbit:is_running().'").strip() == "true"


def test_unnamed_cluster_is_cleaned_through_another_broker_than_the_first(servers, folder, rmqha):
    servers.run("mq1", "rabbitmqctl add_user rmqha-admin example-only; systemctl stop rabbitmq-server")

    with ThreadPoolExecutor() as pool:
        cleaning = pool.submit(rmqha, "clean", "--servers", folder, "--ssh-config", servers.config)
        await_match(
            lambda: servers.run("mq2", "rabbitmqctl list_users"),
            lambda users: "rmqha-admin" not in users,
            what="the run's user to be deleted",
            within=seconds(60),
            every=2,
        )
        servers.run("mq1", "systemctl start rabbitmq-server")

    assert cleaning.result().returncode == 0


def test_password_that_the_boot_file_would_restore_stops_the_run_before_any_change(servers, collect, accept):
    servers.run("mq1", "rabbitmqctl change_password orders-app example-only-changed")
    before = count_commands(servers)

    run = accept(at=collect("changed-password"))

    assert run.returncode == 4
    assert "would change the password of the user orders-app" in run.stdout
    assert count_commands(servers) == before
