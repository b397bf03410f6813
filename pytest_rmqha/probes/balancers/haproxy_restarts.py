"""Notices if something else starts a killed HAProxy before the heal, as a check script or Puppet may."""

from __future__ import annotations

from dataclasses import dataclass, replace

from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer, list_processes


@dataclass
class RestartWatch:
    """Watches the HAProxy process of one balancer while it is killed."""

    stage: Stage
    balancer: Balancer
    was_restarted: bool = False  # set by the heal

    def watch(self, kill: Fault) -> Fault:
        """Return the same kill, which also counts as having taken effect if a new process has replaced the old one."""
        killed_pid = None

        def inject() -> object:
            nonlocal killed_pid
            killed_pid = self._read_pid()
            return kill.inject()

        def was_replaced() -> bool:
            return killed_pid is not None and self._read_pid() not in (0, killed_pid)

        def in_effect() -> bool:
            # A restart may come before the first probe, which then never sees HAProxy down.
            return kill.in_effect() or was_replaced()

        def heal() -> None:
            try:
                self.was_restarted = was_replaced()
            finally:
                kill.heal()

        return replace(kill, inject=inject, in_effect=in_effect, heal=heal)

    def _read_pid(self) -> int:
        if self.stage.is_disposable:
            return int(next(iter(list_processes(self.balancer, "haproxy")), 0))
        return self.stage.manager.describe_unit(self.balancer.service, "haproxy").main_pid
