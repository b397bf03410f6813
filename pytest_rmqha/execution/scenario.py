"""Puts a scenario's lease together: the audit and safety checks, the watch for starvation, and the stated load."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.backends.slow_boot import BootExtender
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.execution.judge import Judge
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.execution.mirroring import detect_mirroring
from pytest_rmqha.execution.overload import (
    MemoryKillWatch,
    describe_overload_so_far,
    watch_for_overload,
)
from pytest_rmqha.execution.stated_load import carry_load, judge_load
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.releases import MIRRORS_MISS_BOOTING_BROKERS
from pytest_rmqha.report.allure import allure
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.missed_mirrors import start_missed_mirrors

AFTER_REPAIR: list[Callable[[], None]] = []
"""These are called when a dirty stack has been rebuilt with its usual files. They restart background clients."""


def prepare_stack(stack: ManagedStack, variant: str | None = None, *, is_fresh: bool = False) -> None:
    """Rebuild the cluster if it is dirty or a fresh one is required, and switch to the variant."""
    if stack.needs_rebuild or (is_fresh and stack.leases):
        require_disposable(stack.disposable).rebuild(variant)
        if variant is None and not is_fresh:
            for restart in AFTER_REPAIR:
                restart()
    elif stack.disposable is not None or variant is not None:
        require_disposable(stack.disposable).enter_variant(variant)


@contextlib.contextmanager
def open_stage(
    stack: ManagedStack, settings: Settings, name: str, allowed_logs: Sequence[AllowedLog], *, is_loaded: bool
) -> Iterator[Stage]:
    """Lease the stack and watch for starvation. The caller must give ``stage.lease.safety`` to the ``Judge``."""
    queues = stack.steady.queue_count
    chaos = partial(Chaos, stack.timeline, on_step=allure.step, queue_count=queues)
    if stack.guard:
        # A server may have a watchdog that restarts a partitioned broker.
        chaos = partial(chaos, permit=stack.guard.before_fault, may_end_early=False)
    else:  # on servers, a slow boot is a finding about those servers
        chaos = partial(chaos, extend_recovery=BootExtender(stack.cluster.nodes, stack.timeline))
    if upkeep := stack.upkeep:
        chaos = partial(chaos, permit=upkeep.before_fault, repair=upkeep.repair, review=upkeep.after_fault)
    leased = lease(stack, name, chaos, allowed_logs)
    kills = MemoryKillWatch(stack)
    with watch_for_overload(leased, queues, is_loaded=is_loaded, describe_kills=kills.describe) as stage:
        stage.clean_up.callback(stage.chaos.close)
        stage.application_file = settings.app
        stage.demonstrates = settings.is_reference
        misses_mirrors = settings.series.has_mirrors and MIRRORS_MISS_BOOTING_BROKERS.is_in(settings.series.name)
        if misses_mirrors and stack.disposable is not None:  # on servers, the queues are not the run's to repair
            stage.chaos.after_recovery.append(partial(_complete_cold_start, stage))
        yield stage


def _complete_cold_start(stage: Stage, fault: Fault) -> None:
    if fault.stops_cluster and not stage.chaos.active:
        with warn_on_error("start the missing mirrors"):  # the audit reports a queue that still lacks one
            start_missed_mirrors(stage.cluster)


class OpenStack:
    """A running stack outside pytest. ``managed`` is the back end's own handle."""

    def __init__(self, managed: ManagedStack, settings: Settings) -> None:
        self.managed = managed
        self.settings = settings

    @contextlib.contextmanager
    def lease(self, name: str, load: Load | None = None, allowed_logs: Sequence[AllowedLog] = ()) -> Iterator[Stage]:
        """Lease the stack to one scenario. Raise InvariantNotUpheld or NoVerdict unless its safety checks pass."""
        stack = self.managed
        settings = self.settings
        stage = None
        prepare_stack(stack)
        try:
            with open_stage(stack, settings, name, allowed_logs, is_loaded=load is not None) as stage:
                stage.objectives = Objectives({}, settings.is_reference, len(stack.cluster.nodes))
                stage.may_mirror = detect_mirroring(stack, settings)
                with carry_load(stage, load), recording(describe_overload=partial(describe_overload_so_far, stage)):
                    yield stage
        except BaseException as error:
            if stage is not None and (failure := Judge().conclude(stage.lease.safety, error).error):
                raise failure from error
            raise

        if failure := Judge().conclude(stage.lease.safety).error:
            raise failure
        if stage.load:
            judge_load(stage.load, ())
