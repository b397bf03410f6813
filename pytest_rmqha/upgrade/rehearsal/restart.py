"""The site functions that stop, back up, install and start one broker of the copy."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.maintenance import drained, revived_unless_stopped
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.faults.upgrade import upgraded_and_booted
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.upgrade.control import get_upgrade
from pytest_rmqha.upgrade.rehearsal.application import WatchedApplication
from pytest_rmqha.upgrade.rehearsal.failed_boot import remove_cause
from pytest_rmqha.upgrade.rehearsal.record import StepRecord
from pytest_rmqha.workload.workload import Workload

MAX_WORKAROUNDS = 2
SERVED_WITHIN = seconds(30)
FAILED_BOOT = AllowedLog(re.compile("the broker ended|Crash dump is being written|BOOT FAILED"), "it is a finding")


@dataclass
class BrokerRestart:
    """The stop is a fault that ``cleanup`` heals if the script ends early. Calls in an unsafe order are refused."""

    stage: Stage
    record: StepRecord
    node: Node
    workload: Workload
    application: WatchedApplication
    cleanup: contextlib.ExitStack
    is_upgrade: bool
    is_complete: bool = False
    _is_backed_up: bool = False
    _is_installed: bool = False
    _fault: Fault = field(init=False)

    def __post_init__(self) -> None:
        # The fault reads the version from the management API, which a drained broker has closed.
        cluster = self.stage.cluster
        node = self.node
        if self.is_upgrade:
            stop = upgraded_and_booted(cluster, node, lambda _node: self.install())
            title = f"{node} drained and upgraded"
        else:
            stop = stopped(cluster, node)
            title = f"{node} drained and backed up"
        self._fault = replace(revived_unless_stopped(node, stop), title=title)

    def stop(self, broker: str) -> None:
        node = self.node
        require(broker == node.service and drained(node).in_effect(), f"the script did not drain {broker}")
        self.cleanup.enter_context(self.stage.chaos.inject(self._fault))
        self.application.check(self.record, f"while {node} was being upgraded", stopped=node)
        self.workload.await_progress(within=SERVED_WITHIN)

    def back_up(self, _broker: str, _name: str, *paths: str) -> None:
        """Read the data as a backup does, and discard the archive. This fails if the broker is running."""
        self.node.offline("tar", "-chf", "/dev/zero", *paths)  # tar would read nothing for /dev/null
        self._is_backed_up = True

    def install(self, *_arguments: str) -> None:
        if not self._is_installed:
            get_upgrade(self.stage).install_next(self.node.service)
            self._is_installed = True

    def start(self, broker: str) -> None:
        is_ready = self._is_backed_up and self._is_installed == self.is_upgrade
        require(is_ready, f"the script started {broker} without its backup or its new version")
        self._heal()
        self.is_complete = True

    def _heal(self) -> None:
        """Start the broker, and a new version again after each cause of a failed boot that the copy can work around."""
        stage = self.stage
        for _ in range(MAX_WORKAROUNDS if self.is_upgrade else 0):
            try:
                stage.chaos.heal(self._fault)
                return
            except InvariantNotUpheld:
                stage.allow_logs(FAILED_BOOT)
                has_timed_out = self._fault not in stage.chaos.active
                if has_timed_out or not remove_cause(stage, self.record, self.node, self.application):
                    raise
        stage.chaos.heal(self._fault)
