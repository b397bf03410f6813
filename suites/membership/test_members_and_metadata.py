"""Membership and metadata: every node must agree on both after a fault."""

from collections.abc import Mapping

import pytest

from pytest_rmqha.probes.brokers.cluster_name import ClusterName
from pytest_rmqha.probes.brokers.cookies import await_refusal
from pytest_rmqha.probes.brokers.exports import find_missing_names
from pytest_rmqha.probes.brokers.members import (
    await_replicas_removed,
    count_queues_on,
    list_members,
    list_replicas,
    time_manual_join,
)
from pytest_rmqha.probes.brokers.start_alone import watch_excluded
from pytest_rmqha.probes.ports.logins import LOGIN_NOT_TESTED
from pytest_rmqha.probes.ports.port_gaps import require_no_gap
from pytest_rmqha.testing import (
    BROKER_KILL,
    REJOIN,
    EventKind,
    Verdict,
    another_cookie,
    check,
    check_time,
    find_event,
    format_count,
    format_groups,
    format_names,
    format_remaining,
    judge,
    left_by_reset,
    read_end_time,
    require,
    require_confirmed,
    running_by_itself,
    scenario,
    seconds,
)

from ..node_failure.leader_killed import kill_leader_node
from ..restart.whole_cluster import restart_cluster_in_reverse_order
from .refused_join import REFUSED, misconfigure_cookie_and_host_names, reason_of

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


NO_NAME = ""  # the cluster name that is recorded for the entry point if no login succeeded in time
ALLOW_FAILED_START = pytest.mark.rmq_allows_log(
    r"the broker ended with (1|137) by itself|Crash dump is being written",
    reason="a broker does not start if its cookie file is readable by others; the service manager restarts it",
)


@scenario(
    "C9",
    title="definitions declared while a node is down reach every node",
    situation="definitions declared while a node is down",
    traits=["dead_broker", "kills_broker"],
    on_servers=True,
    observes=[kill_leader_node],
)
def test_definitions_declared_while_a_node_is_down_reach_every_node(rmq_observe, rmq_topology):
    """A queue, an exchange, a binding, a policy and a user are declared between a node's SIGKILL and its restart."""
    kill = rmq_observe(kill_leader_node)

    exports = kill.exports_after
    declared = kill.declared_during
    missing = find_missing_names(declared, exports)

    all_have_exported = len(exports) == len(rmq_topology.brokers)
    has_every_kind = all(declared.values())
    is_complete = all_have_exported and has_every_kind and not any(missing.values())
    reason = (
        f"every broker must export what was declared during the outage ({format_groups(declared)}); "
        f"missing: {format_groups(missing)}"
    )
    judge(check("definitions_reach_every_node", is_complete, reason))
    rmq_observe.verify_safety(kill.history)


@scenario(
    "C14",
    title="the cluster name is the same on every node and through the entry point after a restart",
    situation="cluster renamed and restarted",
    requires=["all_disc"],
    observes=[restart_cluster_in_reverse_order],
)
def test_every_node_reports_the_same_cluster_name_after_restart(rmq_observe, rmq_note):
    """The cluster is renamed through the management API; all nodes then get SIGTERM and start in reverse order.
    The new name must remain, unless the configuration sets ``cluster_name``, which each boot restores."""
    cold_start = rmq_observe(restart_cluster_in_reverse_order)

    if cold_start.name.is_kept_out:
        rmq_note(LOGIN_NOT_TESTED)
    judge(check_cluster_name(cold_start.name))
    require_no_gap(cold_start.name.gaps)


def check_cluster_name(renaming: ClusterName) -> Verdict:
    """Check that every node reports the name that was set, or the configured name, which each boot restores."""
    names = renaming.reported
    expected = renaming.configured or {renaming.set_to}
    if renaming.management_at_the_vip:
        sources = "all nodes and the entry point"
        source_count = renaming.brokers + 1
    else:
        sources = "all nodes"
        source_count = renaming.brokers
    all_responded = len(names) == source_count
    is_one_expected_name = len(set(names)) == 1 and expected.issuperset(names)
    all_agree = all_responded and is_one_expected_name

    # A slow machine may be to blame if a name is missing, but not if one is wrong.
    given_names = set(names) - {NO_NAME}
    others_agree = len(given_names) == 1 and given_names <= expected
    is_only_late = NO_NAME in names and others_agree

    reason = f"the cluster name was set to {renaming.set_to}"
    if renaming.configured:
        reason += f"; each boot restores {format_names(expected)} from the configuration"
    responses = format_names({name or "no name" for name in names})
    reason += f"; {sources} must report it ({len(names)} of {source_count} responded: {responses})"
    return check("one_cluster_name", all_agree, reason, timed=is_only_late)


@scenario(
    "C4",
    title="a broker can leave the cluster by reset and rejoin under load",
    situation="broker reset and rejoined",
    profile="nightly",
    requires=["three_nodes", "links", "all_disc", "disposable"],
    seconds=31,
    faults=[left_by_reset],
)
def test_a_broker_leaves_by_reset_and_joins_again_by_hand_under_load(rmq_stage):
    """A broker is reset and joined with ``join_cluster``. Members and replicas must be as they were before."""
    cluster = rmq_stage.cluster
    keeper, third, leaver = cluster.nodes
    can_start_alone = rmq_stage.series.forms_alone_in_time  # otherwise the reset broker cannot be queried
    workload = rmq_stage.workload_led_by(keeper)
    members_before = list_members(cluster.nodes)
    replicas_before = list_replicas(cluster, workload.queues)

    with workload.running():
        with rmq_stage.chaos.inject(left_by_reset(cluster, rmq_stage.links, leaver, through=keeper)):
            workload.await_progress(within=seconds(15))
            members_while_out = list_members((keeper, third))
            if can_start_alone:
                leaver_view = running_by_itself(leaver)
            replicas_while_out = await_replicas_removed(cluster, workload.queues, without=leaver)
            joined_after = time_manual_join(rmq_stage, leaver, keeper, workload.queues)
        members_after = list_members(cluster.nodes)
        replicas_after = list_replicas(cluster, workload.queues)

    everyone = {node.name for node in cluster.nodes}
    remaining = {keeper.name, third.name}
    was_fully_replicated = all(nodes == everyone for nodes in replicas_before.values())
    require(was_fully_replicated, "a queue had too few replicas at first")
    if can_start_alone:
        require(
            leaver_view == {leaver.name}, f"before it rejoined, {leaver.name} saw {format_names(leaver_view)} running"
        )

    judge(
        check_groups("only_the_reset_node_leaves", "members after the reset", members_while_out, remaining),
        check_groups("replicas_stay_on_remaining_nodes", "replicas after the reset", replicas_while_out, remaining),
        check_groups("membership_was_complete", "members before the reset", members_before, everyone),
        check_groups("membership_is_restored", "members after the rejoin", members_after, everyone),
        check_groups("replicas_are_restored", "replicas after the rejoin", replicas_after, everyone),
    )

    limit = rmq_stage.budget.of(REJOIN, "recovery")
    judge(check_time("joined_again", joined_after, limit, leaver.name, "rejoin the cluster"))
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL)


def check_groups(name: str, subject: str, groups: Mapping[str, frozenset[str]], expected: set[str]) -> Verdict:
    """Check that every node or queue lists exactly the expected nodes."""
    reason = f"{subject}: {format_groups(groups)}; expected {format_names(expected)} for each"
    return check(name, all(nodes == expected for nodes in groups.values()), reason)


@scenario(
    "C7",
    title="a broker with a different Erlang cookie is rejected, and its peers log the reason",
    situation="broker restarted with another cookie",
    profile="nightly",
    requires=["disposable"],
    seconds=35,
    faults=[another_cookie],
)
@pytest.mark.rmq_allows_log(
    r"the broker ended with 1 by itself|Crash dump is being written",
    reason="a broker that every peer refuses may give up; the service manager restarts it",
)
def test_a_broker_with_another_cookie_is_kept_out_and_its_peers_say_why(rmq_stage):
    """A broker restarts with another Erlang cookie. It must serve no client, and a peer must log the refusal."""
    keeper, *others, outsider = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(keeper)

    with workload.running(), rmq_stage.chaos.inject(another_cookie(rmq_stage.cluster, outsider)):
        injected = find_event(rmq_stage.events, EventKind.FAULT_INJECTED)
        with rmq_stage.timeline.waiting("a peer to refuse the wrong cookie"):
            await_refusal(outsider, (keeper, *others), injected.at)
        workload.await_progress(within=seconds(15))
        exclusion = watch_excluded(outsider, read_end_time(injected), rmq_stage.series)
        running = {str(node): node.running_peers() for node in (keeper, *others)}

    views = f"running nodes: {format_groups(running)}"
    is_out = all(outsider.name not in peers for peers in running.values())
    is_whole = all(len(peers) == len(running) for peers in running.values())
    ports = f"a refused broker must serve no client; open ports: {format_names(exclusion.served)}"
    judge(
        check("refused_node_stays_out", is_out, f"{outsider.name} must not join; {views}"),
        check("other_nodes_stay_clustered", is_whole, f"the cluster must not split; {views}"),
        check("refused_node_serves_no_clients", not exclusion.served, ports),
    )
    require(exclusion.proves_exclusion, f"only {format_count(exclusion.polls, 'poll')} in {exclusion.lasted:.0f} s")
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL)


@scenario(
    "C15",
    title="a wrong cookie, cookie file mode or host name is rejected with a reason",
    situation="wrong cookie, file mode or host name",
    profile="weekly",
    requires=["disposable"],
    observes=[misconfigure_cookie_and_host_names],
)
@ALLOW_FAILED_START
def test_bad_cookie_permissions_and_wrong_cookie_are_reported(rmq_observe):
    """A node restarts with its Erlang cookie file world-readable, and then unreadable. Its log must name each cause.
    ``rabbitmqctl`` with a wrong ``--erlang-cookie`` must fail with ``Erlang distribution failed``."""
    attempts = rmq_observe(misconfigure_cookie_and_host_names)

    require(attempts.admitted.code == 0, f"rabbitmqctl with the correct cookie exited with {attempts.admitted.code}")

    code = attempts.refused.code
    text = attempts.refused.out + attempts.refused.err
    reason = f"rabbitmqctl with a wrong cookie must fail and say why; it exited with {code}: {to_one_line(text)}"

    # too_open and unreadable hold what the broker logged about each cookie file, if anything.
    not_logged = "the broker's log must name the cookie file, but does not"
    judge(
        check("a_broker_says_why_it_does_not_start", attempts.too_open, attempts.too_open or not_logged),
        check("a_broker_says_that_it_cannot_read_its_cookie", attempts.unreadable, attempts.unreadable or not_logged),
        check("the_command_line_says_why_it_is_refused", code != 0 and REFUSED in text, reason),
    )
    rmq_observe.verify_service(attempts.history, situation=BROKER_KILL)


def to_one_line(text: str) -> str:
    return " ".join(text.split())


@scenario("C15", profile="weekly", requires=["disposable"], observes=[misconfigure_cookie_and_host_names])
@ALLOW_FAILED_START
def test_join_cluster_reports_an_unknown_host(rmq_observe):
    """After ``stop_app``, ``join_cluster`` names a host that does not exist. It must fail and report it unreachable."""
    attempts = rmq_observe(misconfigure_cookie_and_host_names)

    code = attempts.misspelt.code
    text = attempts.misspelt.out + attempts.misspelt.err
    cause = reason_of(text)
    output = cause or to_one_line(text)
    reason = f"join_cluster {attempts.unknown_node} must fail and say why; it exited with {code}: {output}"
    judge(check("a_misspelt_host_is_refused_with_a_reason", code != 0 and bool(cause), reason))


@scenario("C15", profile="weekly", requires=["disposable"], observes=[misconfigure_cookie_and_host_names])
@ALLOW_FAILED_START
def test_rabbitmqctl_reports_a_wrong_address_in_etc_hosts(rmq_observe):
    """A peer's name resolves to a third node, so ``status`` for it must fail with ``Erlang distribution failed``."""
    attempts = rmq_observe(misconfigure_cookie_and_host_names)

    require(attempts.admitted.code == 0, f"rabbitmqctl with the correct address exited with {attempts.admitted.code}")

    code = attempts.misdirected.code
    text = attempts.misdirected.out + attempts.misdirected.err
    reason = f"rabbitmqctl with a wrong address must fail and say why; it exited with {code}: {to_one_line(text)}"
    judge(check("a_wrong_address_in_hosts_is_refused_with_a_reason", code != 0 and REFUSED in text, reason))


UNREPLICATED = "on.one.broker"
REPLICATED = "on.every.broker"
MESSAGES = 100  # in each of these two queues


@scenario(
    "C10",
    kind="demonstration",
    title="resetting a broker loses the data held only on that broker",
    situation="broker reset",
    profile="weekly",
    requires=["three_nodes", "links", "mnesia", "all_disc", "disposable"],
    seconds=45,
    faults=[left_by_reset],
)
def test_node_reset_deletes_its_unreplicated_queues(rmq_stage):
    """``rabbitmqctl reset`` deletes a queue that only that broker hosts. A replicated queue keeps its messages."""
    cluster = rmq_stage.cluster
    keeper, _, leaver = cluster.nodes
    can_start_alone = rmq_stage.series.forms_alone_in_time  # otherwise the reset broker cannot be queried
    queues = cluster.declare(UNREPLICATED, home=leaver), rmq_stage.replicated(REPLICATED, home=leaver)
    workload = rmq_stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    rmq_stage.expect_loss(UNREPLICATED, reason="they were in an unreplicated queue, whose broker was reset")
    confirmed = rmq_stage.fill_queues(workload, queues, MESSAGES)

    queues_before = count_queues_on(leaver)
    with rmq_stage.chaos.inject(left_by_reset(cluster, rmq_stage.links, leaver, through=keeper)):
        if can_start_alone:
            queues_after = count_queues_on(leaver)
        after_reset = {queue: cluster.count_remaining(queue, keeper) for queue in queues}
    after_rejoin = {queue: cluster.count_remaining(queue, leaver) for queue in queues}
    workload.read_back(after_rejoin)

    require_confirmed(confirmed, MESSAGES)
    require(
        queues_before >= len(confirmed), f"{leaver} had only {format_count(queues_before, 'queue')} before its reset"
    )

    if can_start_alone:
        had = format_count(queues_before, "queue")
        blank_reason = f"{leaver} had {had} before its reset and {queues_after} after; expected 0"
        judge(check("the_broker_is_blank", queues_after == 0, blank_reason))
    judge(*check_queues_after_reset(after_reset, after_rejoin))


def check_queues_after_reset(
    after_reset: Mapping[str, int | None], after_rejoin: Mapping[str, int | None]
) -> tuple[Verdict, ...]:
    """Check the message counts of both queues. The count of a queue that does not exist is None."""
    is_deleted = after_reset[UNREPLICATED] is None and after_rejoin[UNREPLICATED] is None
    counts = f"after the reset: {format_remaining(after_reset)}; after the rejoin: {format_remaining(after_rejoin)}"
    kept_reason = f"{REPLICATED} must keep {MESSAGES} messages; {counts}"
    return (
        check("unreplicated_queue_is_deleted", is_deleted, f"{UNREPLICATED} must be gone; {counts}"),
        check("replicated_queue_is_kept", after_reset[REPLICATED] == after_rejoin[REPLICATED] == MESSAGES, kept_reason),
    )
