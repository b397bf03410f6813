"""A scenario that follows the manual's commands for a broker that is alone. test_empty_disk.py runs it."""

import itertools
import re
from pathlib import Path

from pytest_rmqha.faults.membership import grow_replicas, running_by_itself
from suites.membership.empty_disk import (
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


def run_script(node, peer, *options):
    (script,) = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)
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


def expect_refusal_while_it_holds_messages(stage, victim, keeper):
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
    keeper, third, victim = cluster.nodes
    workload = rmq_stage.workload(rmq_stage.quorum(BACKLOG, home=victim))
    workload.prepare()
    workload.publish_some(BACKLOG, BACKLOG_SIZE)
    (boot_vhost,) = [queue["vhost"] for queue in keeper.api.queues() if queue["name"] == "boot.quorum"]
    for node in cluster.nodes:
        grow_replicas(node, keeper)  # a queue that is declared at boot may have a single replica
    keeper.api.put_permissions(boot_vhost, keeper.api.get("whoami")["name"])
    for queue in BOOT_QUEUES:
        publish(keeper, boot_vhost, queue)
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
        else:
            expect_refusal_while_it_holds_messages(rmq_stage, victim, keeper)
        rejoined = run_script(victim, keeper, "--delete-queues")
        assert rejoined.code == 0, rejoined

        assert await_replicas(rmq_stage, victim, keeper, replicas) == []
        for queue in BOOT_QUEUES:
            assert keeper.api.counts(boot_vhost, queue) == (1, 0), queue
        assert keeper.evaluate(CLASSIC_PROCESS) == classic_process
    workload.consume(BACKLOG)
    workload.collect()
