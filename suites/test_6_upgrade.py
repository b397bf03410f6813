"""Chapter 6, planned maintenance: a rolling upgrade of the brokers under load.

See https://www.rabbitmq.com/docs/rolling-upgrade, https://www.rabbitmq.com/docs/upgrade and
docs/from-mirrored-to-quorum.md.
"""

from __future__ import annotations

from collections.abc import Mapping

import pytest
from experiments.maintenance.rolling_upgrade import await_healthy, await_quorum_without
from experiments.workloads.user_queues import EFFECTIVE_POLICY, with_policies

from pytest_rmqha.expectations.series import find_series
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.testing import (
    BROKER_KILL,
    History,
    InvariantNotUpheld,
    NoVerdict,
    Stage,
    Verdict,
    build_checkers,
    check,
    check_vip_stays,
    count_confirmed,
    experiment,
    format_list,
    judge,
    require,
    seconds,
    upgraded,
    verify,
)

pytestmark = [pytest.mark.rmq_safety_checks, pytest.mark.rmq_requires("upgrade", "majority", "quorum", "all_disc")]


QUORUM = "upgrade.quorum"
MIRRORED = "upgrade.mirrored"
PARKED = "upgrade.parked"  # an unreplicated queue, whose messages wait there throughout the upgrade
MESSAGES = 500


@pytest.mark.rmq_fresh_cluster()
@pytest.mark.rmq_scenario("R9")
@experiment(seconds=180)
def test_rolling_upgrade_reaches_the_new_version_without_loss(rmq_stage, rmq_budget, rmq_diagnose):
    """Feature flags are enabled before and after the brokers' upgrade. Messages wait in an unreplicated queue."""
    cluster = rmq_stage.cluster
    target = rmq_stage.upgrade_series
    home, other, *_ = cluster.nodes
    if rmq_stage.series.has_mirrors and not target.has_mirrors:
        _refuse_mirrors(rmq_stage)
    queues = [rmq_stage.quorum(QUORUM, home=home)]
    if rmq_stage.series.has_mirrors and target.has_mirrors:
        queues.append(rmq_stage.mirrored(MIRRORED, home=other))
    cluster.declare(PARKED, home=home)
    workload = rmq_stage.workload(*queues)
    workload.prepare()
    workload.publish_some(PARKED, MESSAGES, stream=PARKED)
    old_versions = {str(node): node.version for node in cluster.nodes}
    holder = rmq_stage.find_vip_holder()

    with workload.running():
        home.run("rabbitmqctl", "enable_feature_flag", "all")
        for node in cluster.nodes:
            await_quorum_without(rmq_stage, node)
            with rmq_stage.chaos.inject(upgraded(cluster, node, rmq_stage.upgrade)):
                workload.await_progress(within=seconds(30))
            await_healthy(rmq_stage)
        home.run("rabbitmqctl", "enable_feature_flag", "all")
        await_healthy(rmq_stage)
        versions = {str(node): (old_versions[str(node)], node.version) for node in cluster.nodes}
        remaining = cluster.settled_messages(PARKED, home)
        workload.consume(PARKED)
    moves = rmq_stage.count_vip_moves()
    holders = (holder, rmq_stage.find_vip_holder())

    judge(
        check_versions(versions, target.name),
        check_parked(workload.history, remaining),
        *check_vip_stays(holders, moves),
    )
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


def check_versions(versions: Mapping[str, tuple[str, str]], series: str) -> Verdict:
    """Check each broker's version before and after: all must have changed to the same one, of this release series."""
    changes = ", ".join(f"{name} went from {before} to {after}" for name, (before, after) in versions.items())
    new_versions = {after for _, after in versions.values()}
    are_new = all(before != after for before, after in versions.values())
    is_target = len(new_versions) == 1 and all(find_series(version) == series for version in new_versions)
    return check("every_broker_runs_the_new_version", are_new and is_target, f"{changes}; expected {series}")


def check_parked(history: History, remaining: int) -> Verdict:
    confirmed = count_confirmed(history, PARKED).get(PARKED, 0)
    require(confirmed == MESSAGES, f"{confirmed} of {MESSAGES} messages were confirmed before the upgrade")
    reason = f"{remaining} of {MESSAGES} messages in an unreplicated queue survived the upgrade; all are required"
    return check("unreplicated_queue_keeps_its_messages", remaining == MESSAGES, reason)


def _refuse_mirrors(stage: Stage) -> None:
    """Raise InvariantNotUpheld if a user queue is mirrored: the upgrade would leave it with a single replica."""
    queues = with_policies(stage.cluster, lambda queue: not queue["vhost"].startswith(VHOST_PREFIX))
    unknown = [queue["name"] for queue in queues if EFFECTIVE_POLICY not in queue]
    if unknown:
        raise NoVerdict(
            f"cannot determine whether queues are mirrored: no broker reported the policies of {format_list(unknown)}"
        )

    mirrored = []
    for queue in queues:
        policy = queue[EFFECTIVE_POLICY] or {}
        if "ha-mode" in policy:
            mirrored.append(f"{queue['name']} in {queue['vhost']}")
    if mirrored:
        raise InvariantNotUpheld(
            f"RabbitMQ {stage.upgrade_series.name} has no mirrored queues and would leave a single copy of "
            f"{format_list(mirrored)}: move them to quorum queues first (docs/from-mirrored-to-quorum.md)"
        )
