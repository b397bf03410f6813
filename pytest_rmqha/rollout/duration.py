"""Estimates how long a rollout and its rollback take, from their steps."""

from __future__ import annotations

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.stack_timers import read_stack_timers
from pytest_rmqha.model.objectives import LATEST
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, RolloutStep, plan_steps
from pytest_rmqha.rollout.timers import MAX_HOLD, MIN_HOLD, time_step

# These seconds are fitted to runs on two cores.
START_OF_DEPLOYED_FILES = 30.0
BACKLOG_AND_STATES = 15.0
IMPORT = 2.0
RELOAD = 2.0
PROXY_RESTART = 6.0
BROKER_STOP = 8.0
BROKER_BOOT = 10.0

PASSES = 2


def estimate_rollout(old: Configuration, new: Configuration) -> float:
    """Return the seconds of both passes, with the start of the stack on which they run."""
    steps = plan_steps(old, new)
    one_pass = sum(_estimate_step(step, old, new) for step in steps)

    mixed_brokers = sum(step.phase == BROKERS for step in steps) - 1  # they agree again after the last step
    tick_times = {read_stack_timers(old).tick_time, read_stack_timers(new).tick_time}
    if len(tick_times) > 1:
        one_pass += max(mixed_brokers, 0) * min(LATEST * min(tick_times), MAX_HOLD)
    return START_OF_DEPLOYED_FILES + BACKLOG_AND_STATES + PASSES * one_pass


def _estimate_step(step: RolloutStep, old: Configuration, new: Configuration) -> float:
    timers = time_step(step, old, new)
    if step.phase == BROKERS:
        return BROKER_STOP + BROKER_BOOT + _limit_hold(timers.next_check - BROKER_BOOT)
    hold = _limit_hold(max(timers.next_check, timers.keepalived))
    if step.phase == DEFINITIONS:
        return IMPORT + hold
    return (RELOAD if step.reloads else PROXY_RESTART) + hold


def _limit_hold(seconds: float) -> float:
    return min(max(seconds, MIN_HOLD), MAX_HOLD)
