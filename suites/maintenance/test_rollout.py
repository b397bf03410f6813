"""Planned maintenance: the rollout of a change to the running stack (``--rmq-rollout``).

One experiment makes two passes: ``forward`` applies the new files step by step, and ``back`` restores the old ones.
Each step is *held* for a while, so that a timer in the new files can expire before the next step begins.

Every run collects this module, so a function imports the feature only when it runs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from pytest_rmqha.testing import (
    INTEGRITY_CHECKERS,
    KNOWN_RISK,
    NOT_TESTED,
    Note,
    Stage,
    drained_and_stopped,
    experiment,
    haproxy_reloaded,
    judge,
    keepalived_reloaded,
    kept_down,
    nothing_confirmed_is_lost,
    proxy_stopped,
    require,
    scenario,
    together,
)

if TYPE_CHECKING:
    from pytest_rmqha.rollout.round_trip import RolloutAndRollback

pytestmark = [
    pytest.mark.rmq_requires("rollout", "majority", "all_disc"),
    pytest.mark.rmq_fresh_cluster,
]


@experiment(
    seconds=150,
    faults=[drained_and_stopped, proxy_stopped, kept_down, haproxy_reloaded, keepalived_reloaded, together],
    under_load=True,
)
def roll_out_and_back(stage: Stage) -> RolloutAndRollback:
    """Roll the tested files out under load, roll them back, and compare each end state with a fresh boot."""
    from pytest_rmqha.rollout import round_trip

    return round_trip.roll_out_and_back(stage)


@scenario(
    "R7",
    title="the change rolls out to the running stack, one host at a time, without loss or a long outage",
    situation="change rolled out and back",
    observes=[roll_out_and_back],
)
def test_every_step_of_the_rollout_keeps_the_service(rmq_observe, rmq_note, request):
    """New files are applied under load: the definitions, then each changed proxy (standby first), then each broker.
    Each step must end healthy, within the outage limits and with one VIP holder; no confirmed message may be lost."""
    from pytest_rmqha.rollout.round_trip_checks import check_steps, list_short_holds, record_runbook
    from pytest_rmqha.rollout.step_checks import check_backlogs

    rollout = rmq_observe(roll_out_and_back)

    record_runbook(request.node, rollout, rollout.forward)
    rmq_note(*rollout.notes, *list_short_holds(rollout.forward))

    standard_history = rollout.history.only(lambda name: name in rollout.standard_streams)
    safety = [nothing_confirmed_is_lost(rollout.history)]
    safety += [checker(standard_history) for checker in INTEGRITY_CHECKERS]
    steps = check_steps(rollout, rollout.forward, rmq_observe.budget, "rollout")
    judge(*steps, *safety, check_backlogs(rollout.backlogs))


@scenario(
    "R10",
    title="the rolled-out stack is like a fresh boot of the new files, apart from what they retire",
    situation="change rolled out and back",
    observes=[roll_out_and_back],
)
def test_the_rollout_ends_like_a_fresh_boot(rmq_observe, rmq_note):
    """After new files are applied host by host, the running settings and definitions must match a fresh boot."""
    from pytest_rmqha.rollout.round_trip_checks import check_applied, list_compared

    rollout = rmq_observe(roll_out_and_back)

    require(rollout.applied is not None, "the rollout stopped before its end (R7)")
    rmq_note(*list_compared(rollout.forward, rollout.applied))
    judge(check_applied(rollout.applied))


@scenario(
    "R11",
    title="the change rolls back, one host at a time, without a long outage",
    situation="change rolled out and back",
    observes=[roll_out_and_back],
)
def test_every_step_of_the_rollback_keeps_the_service(rmq_observe, rmq_note, request):
    """After a rollout, the old files are restored under load: each changed broker, each proxy, then the definitions.
    Each step must end healthy and, if the rollout was complete, stay within the outage limits with one VIP holder."""
    from pytest_rmqha.rollout.rollout_pass import check_healthy
    from pytest_rmqha.rollout.round_trip_checks import BY_HAND, check_steps, record_runbook

    rollout = rmq_observe(roll_out_and_back)

    record_runbook(request.node, rollout, rollout.back)
    if rollout.restored and rollout.restored.differences:
        differences = tuple(str(difference) for difference in rollout.restored.differences)
        rmq_note(Note(KNOWN_RISK, f"the rollback does not restore this. {BY_HAND}", differences))

    has_stopped_early = rollout.forward.state is None
    if has_stopped_early:  # the outage of the failed step lasts into its rollback
        rmq_note(Note(NOT_TESTED, "the outages of the rollback, which undid only the steps up to the failed one"))
        judge(check_healthy(rollout.back, "rollback"))
    else:
        judge(*check_steps(rollout, rollout.back, rmq_observe.budget, "rollback"))
