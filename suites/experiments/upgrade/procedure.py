"""The operator's procedure for each kind of step, carried out under load."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from experiments.maintenance.rolling_upgrade import await_healthy, await_quorum_without
from experiments.maintenance.rollout import MAX_HOLD
from experiments.maintenance.step_checks import to_runbook
from experiments.upgrade.application import WatchedApplication
from experiments.upgrade.failed_boot import remove_cause
from experiments.upgrade.record import StepRecord
from pytest_rmqha.backends.protocol import UpgradeControl
from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.faults.upgrade import drained_and_upgraded, flags_enabled
from pytest_rmqha.model.expectations.series import KHEPRI_FLAG, find_series
from pytest_rmqha.procedures.rollout.steps import RolloutStep, plan_replacement
from pytest_rmqha.procedures.rollout.timers import time_health_checks
from pytest_rmqha.procedures.upgrade.commands import format_broker_upgrade, format_on_broker
from pytest_rmqha.procedures.upgrade.machine_versions import CHECK_MACHINE_VERSIONS, describe_outdated_queues
from pytest_rmqha.results.model import RunbookStep
from pytest_rmqha.stack.features import list_pending, read_flags, would_migrate
from pytest_rmqha.testing import (
    Fault,
    InvariantNotUpheld,
    Node,
    Stage,
    Verdict,
    Workload,
    await_match,
    check,
    check_vip_stays,
    killed,
    require,
    seconds,
    watch_for,
)

MAX_WORKAROUNDS = 2
SERVED_WITHIN = seconds(30)
MACHINES_UPGRADED_WITHIN = seconds(60)  # a leader asks its members for their versions at each tick of 5 s
FAILED_BOOT = AllowedLog(re.compile("the broker ended|Crash dump is being written|BOOT FAILED"), "it is a finding")


@dataclass
class Procedure:
    stage: Stage
    control: UpgradeControl
    workload: Workload
    application: WatchedApplication
    files: Configuration
    """The files that the brokers have before the next step."""
    can_return: bool = True
    """Whether every broker still has its original version and metadata store."""

    def enable_stable_flags(self, record: StepRecord) -> None:
        """Enable the flags that the next version may require."""
        flags = read_flags(self.stage.cluster.nodes[0])
        pending = list_pending(flags)
        if pending:
            self._await_machine_versions(record)
            with record.acting(self._describe_flags("enable the stable feature flags", pending)):
                self._enable(pending)
        elif self.can_return and not would_migrate(flags):
            # The copy has nothing to enable, but the real cluster may.
            self._await_machine_versions(record)
            with record.acting(self._describe_flags("make sure that all stable feature flags are enabled", ["all"])):
                self.stage.cluster.nodes[0].run("rabbitmqctl", "enable_feature_flag", "all")

    def migrate_to_khepri(self, record: StepRecord) -> None:
        entry = self._describe_flags("migrate the metadata to Khepri", [KHEPRI_FLAG])
        with record.acting(self._mark_irreversible(entry)):
            self._enable([KHEPRI_FLAG])
        self._await_health_checks()
        self.application.check(record, "after the migration to Khepri")

    def upgrade_brokers(self, record: StepRecord) -> None:
        """Upgrade one broker, kill a queue leader in the mixed cluster, upgrade the others, and enable new flags."""
        stage = self.stage
        old_versions = {node: node.version for node in stage.cluster.nodes}
        holder = stage.find_vip_holder()
        earlier_moves = stage.count_vip_moves()

        first, *others = stage.cluster.nodes
        self._upgrade_broker(record, first)
        self._await_health_checks()
        self._kill_leader(record)
        for node in others:
            self._upgrade_broker(record, node)
        self.files = self.control.get_files(record.step)
        self.enable_stable_flags(record)
        self._await_health_checks()
        self.application.check(record, "after the last broker's upgrade")

        versions = {str(node): (old_version, node.version) for node, old_version in old_versions.items()}
        record.verdicts.append(check_versions(versions, record.step.after.name))
        record.verdicts += check_vip_stays((holder, stage.find_vip_holder()), stage.count_vip_moves() - earlier_moves)

    def _upgrade_broker(self, record: StepRecord, node: Node) -> None:
        stage = self.stage
        change = plan_replacement(self.files, self.control.get_files(record.step), node.service)
        with record.acting(self._describe_upgrade(change, node, record.step.after.version)):
            await_quorum_without(stage, node)
            self.control.install(change)
            fault = drained_and_upgraded(stage.cluster, node, stage.upgrade)
            with stage.chaos.inject(fault):
                self._await_service(record, f"while {node} was being upgraded", node)
                self._start_upgraded(record, node, fault)
            await_healthy(stage)
            self.workload.await_progress(within=SERVED_WITHIN)

    def _start_upgraded(self, record: StepRecord, node: Node, fault: Fault) -> None:
        """Start the new version, and again after each cause of a failed boot that the copy can work around."""
        for _ in range(MAX_WORKAROUNDS):
            try:
                self.stage.chaos.heal(fault)
                return
            except InvariantNotUpheld:
                self.stage.allow_logs(FAILED_BOOT)
                has_timed_out = fault not in self.stage.chaos.active
                if has_timed_out or not remove_cause(self.stage, record, node, self.application):
                    raise
        self.stage.chaos.heal(fault)

    def _kill_leader(self, record: StepRecord) -> None:
        stage = self.stage
        cluster = stage.cluster
        queue = self.workload.queue
        leader = cluster.leader_of(queue)
        versions = {node.version for node in cluster.nodes}
        require(len(versions) > 1, "the brokers did not run different versions when a queue leader was to be killed")

        with stage.chaos.inject(killed(cluster, leader)):
            cluster.await_leader(queue, other_than=leader, within=SERVED_WITHIN)
            self._await_service(record, f"with {leader} killed in the mixed cluster", leader)
        await_healthy(stage)
        self.application.check(record, "in the mixed cluster")

    def _await_service(self, record: StepRecord, when: str, stopped: Node) -> None:
        self.application.check(record, when, stopped=stopped)
        self.workload.await_progress(within=SERVED_WITHIN)

    def _await_health_checks(self) -> None:
        """Give the balancers' checks the time to fail on the new version, and require every broker to be UP."""
        duration = min(time_health_checks(self.control.tested.configuration), MAX_HOLD)
        if duration:
            with self.stage.timeline.waiting("the balancers' health checks"):
                watch_for(duration, "the balancers' health checks")
            await_healthy(self.stage)

    def _await_machine_versions(self, record: StepRecord) -> None:
        """Wait until enabling a feature flag cannot make a quorum queue lose messages."""
        if not record.step.after.flags_change_queue_commands:
            return
        node = self.stage.cluster.nodes[0]
        what = "every quorum queue to run the current version of its state machine"
        command = format_on_broker(self.files, node.service, shlex.join(CHECK_MACHINE_VERSIONS))
        entry = RunbookStep(f"wait for {what}", host=node.hostname, commands=(f"until {command}; do sleep 2; done",))
        with record.acting(entry), self.stage.timeline.waiting(what):
            await_match(
                lambda: describe_outdated_queues(node),
                lambda outdated: not outdated,
                what=what,
                within=MACHINES_UPGRADED_WITHIN,
                every=2,
                error=InvariantNotUpheld,
            )

    def _enable(self, flags: Sequence[str]) -> None:
        cluster = self.stage.cluster
        with self.stage.chaos.inject(flags_enabled(cluster, flags)):
            self.workload.await_progress(within=SERVED_WITHIN)
        await_healthy(self.stage)

    def _describe_flags(self, action: str, flags: Sequence[str]) -> RunbookStep:
        node = self.stage.cluster.nodes[0]
        commands = [f"rabbitmqctl enable_feature_flag {shlex.quote(flag)}" for flag in flags]
        typed = tuple(format_on_broker(self.files, node.service, command) for command in commands)
        return RunbookStep(action, host=node.hostname, commands=typed)

    def _describe_upgrade(self, change: RolloutStep, node: Node, version: str) -> RunbookStep:
        commands = format_broker_upgrade(self.files, node.service, version)
        entry = replace(
            to_runbook(change), action=f"upgrade {node} to {version}", host=node.hostname, commands=commands
        )
        return self._mark_irreversible(entry)

    def _mark_irreversible(self, entry: RunbookStep) -> RunbookStep:
        """Make the first irreversible action the point of no return. RabbitMQ supports no downgrade."""
        marked = replace(entry, is_point_of_no_return=self.can_return)
        self.can_return = False
        return marked


def check_versions(versions: Mapping[str, tuple[str, str]], series: str) -> Verdict:
    """Check each broker's version before and after: all must have changed to the same one, of this release series."""
    changes = ", ".join(f"{name} went from {before} to {after}" for name, (before, after) in versions.items())
    new_versions = {after for _, after in versions.values()}
    are_new = all(before != after for before, after in versions.values())
    is_target = len(new_versions) == 1 and all(find_series(version) == series for version in new_versions)
    return check("every_broker_runs_the_new_version", are_new and is_target, f"{changes}; expected {series}")
