"""A scenario that follows the manual's commands for a broker that is alone. test_empty_disk.py runs it."""

import itertools
import re
from pathlib import Path

from pytest_rmqha.faults.membership import grow_replicas, running_by_itself
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from pytest_rmqha.probes.brokers.empty_disk import (
    BACKLOG,
    BACKLOG_SIZE,
    Arrival,
    await_arrival,
    await_replicas,
    copy_login_and_queue,
    count_replicas,
    returned_empty,
)

MANUAL = Path(__file__).resolve().parents[3] / "docs/health-checks.md"
STRAY_QUEUE_TYPES = ("classic", "quorum", "stream")
BOOT_QUEUES = ("boot.classic", "boot.quorum")
LOST = "on.the.lost.disk"
CLASSIC_PROCESS = "[pid_to_list(amqqueue:get_pid(Q)) || Q <- rabbit_amqqueue:list_by_type(rabbit_classic_queue)]."
CLASSIC_HOSTS = "[node(amqqueue:get_pid(Q)) || Q <- rabbit_amqqueue:list_by_type(rabbit_classic_queue)]."
STORE_LEADER = "ra_leaderboard:lookup_leader(rabbitmq_metadata)"
DELAYED_TABLE = (
    "register(holder, spawn(fun() -> ets:insert(ets:new(rabbit_delayed_message_test, [named_table]), {key}), "
    "receive stop -> ok end end))."
)
PUBLISH_LOCALLY = (
    'Exchange = rabbit_misc:r(<<"{}">>, exchange, <<>>), '
    'Content = rabbit_basic:build_content(rabbit_basic:properties([]), <<"order">>), '
    '{{ok, Message}} = mc_amqpl:message(Exchange, <<"boot.classic">>, Content), '
    "rabbit_queue_type:publish_at_most_once(Exchange, Message)."
)


def run_script(node, peer, *options, failing_command=""):
    (script,) = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    if failing_command:
        script = script.replace(f" {failing_command} ", " no_such_command ")
    node.write_file("/tmp/rejoin.sh", script)
    return node.try_run("sh", "/tmp/rejoin.sh", peer.name, *options, user="root", within=180)


def publish(node, vhost, queue):
    message = {"properties": {}, "routing_key": queue, "payload": "order", "payload_encoding": "string"}
    assert node.api.ask("POST", f"exchanges/{vhost}/amq.default/publish", message, timeout=15)["routed"]


def leave_messages(stage, node):
    """Put one message into a queue of each type on the broker, and one into a table like the delay plugin's."""
    vhost = stage.cluster.vhost
    for queue_type in STRAY_QUEUE_TYPES:
        name = f"stray.{queue_type}"
        node.api.put_queue(vhost, name, {"x-queue-type": queue_type}, durable=True, node=None)
        publish(node, vhost, name)
    node.evaluate(DELAYED_TABLE)


def expect_refusal_while_it_holds_messages(stage, victim, keeper, boot_vhost):
    copy_login_and_queue(stage, "empty", source=keeper, target=victim)
    leave_messages(stage, victim)
    refused = run_script(victim, keeper, "--delete-queues")
    assert refused.code == 1, refused
    for holder in ("stray.classic", "stray.quorum", "stray.stream", "rabbit_delayed_message_test"):
        assert holder in refused.err
    assert running_by_itself(victim) == {victim.name}

    victim.run("rabbitmqctl", "resume_listeners")
    assert stage.cluster.depth("stray.classic", via=victim) == 1
    for queue_type in STRAY_QUEUE_TYPES:
        victim.api.delete_queue(stage.cluster.vhost, f"stray.{queue_type}")
    victim.evaluate("holder ! stop.")
    if "boot.quorum" in refused.err:  # it has a copy of the cluster's message, which must outlast this
        victim.run("rabbitmqctl", "purge_queue", "--vhost", boot_vhost, "boot.quorum")


def expect_refusal_while_its_boot_queue_holds_a_message(victim, keeper, vhost):
    victim.evaluate(PUBLISH_LOCALLY.format(vhost))
    refused = run_script(victim, keeper, "--delete-queues")
    assert refused.code == 1, refused
    assert "was not reset" in refused.err
    assert "boot.classic" in refused.err

    victim.run("rabbitmqctl", "resume_listeners")
    victim.run("rabbitmqctl", "purge_queue", "--vhost", vhost, "boot.classic")


def fail_and_start_again(victim, keeper, command):
    failed = run_script(victim, keeper, "--delete-queues", failing_command=command)
    assert "no_such_command" in failed.err, failed
    started = victim.try_run("rabbitmqctl", "start_app", within=120)
    assert started.code == 0, started


def make_it_follow_the_cluster(victim, *members):
    """Hold elections until the cluster's term exceeds that of the victim, whose writes then go to the cluster."""
    for member in itertools.islice(itertools.cycle(members), 8):
        member.evaluate(f"ra:transfer_leadership({STORE_LEADER}, {{rabbitmq_metadata, node()}}).")
        leader = victim.evaluate(f"{STORE_LEADER}.")
        if any(other.name in leader for other in members):
            return
    raise AssertionError(f"{victim} does not follow the cluster")


def test_commands_restore_the_broker_but_refuse_to_discard_messages(rmq_stage):
    cluster = rmq_stage.cluster
    rmq_stage.allow_logs(BOOT_RACE)  # the first boot with an empty disk can fail, before the script runs
    classic_host = cluster.nodes[0].evaluate(CLASSIC_HOSTS)  # any broker, if they have booted together
    keeper, third, victim = sorted(cluster.nodes, key=lambda node: node.name not in classic_host)
    workload = rmq_stage.workload(rmq_stage.quorum(BACKLOG, home=victim))
    workload.prepare()
    workload.publish_some(BACKLOG, BACKLOG_SIZE)
    (boot_vhost,) = [queue["vhost"] for queue in keeper.api.queues() if queue["name"] == "boot.quorum"]
    for node in cluster.nodes:
        grow_replicas(node, keeper)  # a queue that is declared at boot may have a single replica
    keeper.api.put_permissions(boot_vhost, keeper.api.get("whoami")["name"])
    for queue in BOOT_QUEUES:
        publish(keeper, boot_vhost, queue)
    assert victim.take_leadership(boot_vhost, "boot.quorum")  # its successor's term will exceed that of the new queue
    replicas = count_replicas(keeper)
    classic_process = keeper.evaluate(CLASSIC_PROCESS)
    has_khepri = rmq_stage.series.metadata_needs_majority
    locator = {"x-queue-leader-locator": "client-local"} if has_khepri else {}  # the default for 3.x
    victim.api.put_queue(boot_vhost, LOST, {"x-queue-type": "classic", **locator})
    rmq_stage.discard_stack()

    with rmq_stage.chaos.inject(returned_empty(rmq_stage, victim)):
        assert await_arrival(rmq_stage, victim) is Arrival.ALONE

        on_a_member = run_script(third, keeper)
        assert on_a_member.code == 1
        assert "Nothing was changed" in on_a_member.err

        without_consent = run_script(victim, keeper)
        assert without_consent.code == 1
        assert LOST in without_consent.err
        assert "boot.classic" not in without_consent.err

        if has_khepri:  # Khepri is often stuck here, and accepts no queue
            make_it_follow_the_cluster(victim, keeper, third)
            assert victim.name in victim.evaluate(CLASSIC_HOSTS), "it has followed too early to have a queue of its own"
            expect_refusal_while_its_boot_queue_holds_a_message(victim, keeper, boot_vhost)
        else:
            expect_refusal_while_it_holds_messages(rmq_stage, victim, keeper, boot_vhost)
        for command in ("forget_cluster_node", "join_cluster"):
            fail_and_start_again(victim, keeper, command)
        if running_by_itself(victim) == {victim.name}:
            rejoined = run_script(victim, keeper, "--delete-queues")
            assert rejoined.code == 0, rejoined
        else:  # by peer discovery
            victim.run("rabbitmq-queues", "grow", victim.name, "even")

        assert await_replicas(rmq_stage, victim, keeper, replicas) == []
        for queue in BOOT_QUEUES:
            assert keeper.api.counts(boot_vhost, queue) == (1, 0), queue
        assert keeper.evaluate(CLASSIC_PROCESS) == classic_process
    workload.consume(BACKLOG)
    workload.collect()
