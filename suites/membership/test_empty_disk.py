"""Membership: a broker returns with an empty disk, while its peers still list it as a member."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.probes.brokers.empty_disk import (
    BACKLOG,
    BACKLOG_SIZE,
    MESSAGES_PER_CLIENT,
    NEW_CLIENT_PREFIX,
    NEW_CLIENTS,
    Arrival,
    SecondCluster,
    await_arrival,
    await_replicas,
    choose_victim,
    count_replicas,
    probe_second_cluster,
    publish_as_new_clients,
    returned_empty,
)
from pytest_rmqha.testing import (
    CONDITION,
    TESTED,
    Count,
    Diagnoser,
    Node,
    Note,
    Severity,
    Symptom,
    Verdict,
    check,
    count_confirmed,
    format_list,
    judge,
    require_confirmed,
    scenario,
)

OUTCOMES = {
    Arrival.REJOINED: "it returned with an empty disk, and rejoined by itself",
    Arrival.ALONE: "it returned with an empty disk, and became a cluster of one",
    Arrival.STAYED_DOWN: "it returned with an empty disk, and did not start",
}
ALONE_UNTIL_JOINED = "with an empty disk, it may accept clients as a cluster of one until its start script joins it"
WITHOUT_HAPROXY = (
    "Put HAProxy with a membership check before the brokers, or let them rejoin (see 'Health checks' in the manual)."
)
OTHER_PROTOCOLS = "HAProxy sends their clients to a broker that has returned with an empty disk, as a cluster of one"


@scenario(
    "C17",
    title="a broker that returns with an empty disk rejoins with its replicas, or gets no clients",
    situation="broker returning with an empty disk",
    traits=["empty_disk"],
    profile="nightly",
    requires=["majority", "quorum", "disposable"],
    seconds=45,
    faults=[returned_empty],
    symptoms=[Symptom.SECOND_CLUSTER],
)
@pytest.mark.rmq_fresh_cluster  # it discards the stack, so it comes after the tests that judge the whole run
@pytest.mark.rmq_allows_log(
    r"the broker ended with \d+ by itself|Crash dump is being written",
    reason="a broker that its peers reject may fail to boot, and then gets no clients",
)
@pytest.mark.parametrize("position", ["first", "last"])
def test_broker_with_an_empty_disk_rejoins_or_gets_no_clients(rmq_stage, rmq_note, position):
    """A broker is killed, loses its data directory and is started again. New clients then publish.
    No confirmed message may go to a second cluster, and a broker that rejoins must regain its replicas."""
    victim = choose_victim(rmq_stage, position)
    keeper = rmq_stage.cluster.others(victim)[0]
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=keeper))
    rmq_stage.quorum(BACKLOG, home=victim)
    workload.prepare()
    workload.publish_some(BACKLOG, BACKLOG_SIZE, stream=BACKLOG)
    replicas = count_replicas(keeper)

    rmq_stage.discard_stack()  # whatever had its only replica on that disk is gone
    verdicts = []
    with rmq_stage.chaos.inject(returned_empty(rmq_stage, victim)):
        arrival = await_arrival(rmq_stage, victim)
        if arrival is Arrival.ALONE:
            second_cluster = probe_second_cluster(rmq_stage, workload, victim, keeper)
            verdicts += check_second_cluster(victim, second_cluster, rmq_stage.diagnose)
            victim.kill()  # so that the consumers read from the real cluster
        else:
            publish_as_new_clients(workload)
        if arrival is Arrival.REJOINED:
            verdicts.append(check_replicas(victim, await_replicas(rmq_stage, victim, keeper, replicas)))
    workload.consume(BACKLOG, host=keeper.address)
    workload.consume(workload.queue, host=keeper.address)
    history = workload.collect()

    rmq_note(Note(TESTED, OUTCOMES[arrival], (str(victim),)))
    if arrival is Arrival.REJOINED and victim.has_start_script:
        rmq_note(Note(CONDITION, ALONE_UNTIL_JOINED, (str(victim),)))
    if arrival is Arrival.ALONE and second_cluster.other_servers:
        rmq_note(Note(CONDITION, OTHER_PROTOCOLS, second_cluster.other_servers))
    if arrival is Arrival.ALONE and second_cluster.messages:
        rmq_stage.expect_loss(f"{NEW_CLIENT_PREFIX}*", reason="the scenario's own check reports it, with the cause")
    require_confirmed(count_confirmed(history, BACKLOG), BACKLOG_SIZE)
    if verdicts:
        judge(*verdicts)
    rmq_stage.verify_safety(history)


def check_second_cluster(victim: Node, second_cluster: SecondCluster, diagnose: Diagnoser) -> list[Verdict]:
    """Check that a broker that is alone is out of service, and has confirmed nothing."""
    servers = second_cluster.amqp_servers
    messages = second_cluster.messages
    diagnosis = diagnose(Symptom.SECOND_CLUSTER) if servers or messages else None
    alone = f"{victim} became a cluster of one"

    verdicts = []
    if messages is not None:
        published = NEW_CLIENTS * MESSAGES_PER_CLIENT
        reason = f"{alone}, and took {messages} of the {published} messages of new clients (limit 0)"
        count = Count(messages, "messages")
        verdicts.append(
            check("second_cluster_confirms_nothing", not messages, reason, diagnosis, count, severity=Severity.LOSS)
        )

    reason = f"{alone}, so no balancer may have it UP; UP: {format_list(servers) or 'none'}"
    verdicts.append(check("second_cluster_is_out_of_service", not servers, reason, diagnosis, severity=Severity.OUTAGE))
    if diagnosis and not diagnosis.locations:
        return [replace(verdict, fix=WITHOUT_HAPROXY) for verdict in verdicts]
    return verdicts


def check_replicas(victim: Node, missing: Sequence[str]) -> Verdict:
    state = format_list(missing, separator="; ") or "none is missing"
    reason = f"{victim} rejoined, and every queue must regain its replicas: {state}"
    count = Count(len(missing), "queues")
    return check(
        "empty_broker_regains_its_replicas", not missing, reason, count=count, timed=True, severity=Severity.RISK
    )
