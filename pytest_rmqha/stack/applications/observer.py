"""Observes a running application through its containers and the brokers, and quotes its logs in failures.

The *judged* services are those under test, which the user has labelled ``rmqha.role: app``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from typing import Protocol

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import Budget, await_match
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.model.findings.verdict import MOST_EVIDENCE, Outcome, Verdict
from pytest_rmqha.stack.applications.activity import (
    OWN_USER,
    Activity,
    read_activity,
)
from pytest_rmqha.stack.applications.output import (
    RECEIVED,
    OutputLedger,
)
from pytest_rmqha.stack.applications.profile import ActivitySample, is_judged
from pytest_rmqha.stack.cluster import Cluster, Node

POLL_INTERVAL = 0.5  # seconds
STATISTICS_LAG = 6.0
"""Seconds by which the management API's statistics may be out of date."""


class ApplicationContainers(Protocol):
    """The containers of one instance, addressed by the service names in the user's file."""

    judged: tuple[str, ...]
    """The services that are under test."""
    notes: tuple[str, ...]
    """What the run has assumed or changed in the user's file."""
    ledger: OutputLedger

    def copy_definitions(self) -> None:
        """Give the instance's vhost the policies, exchanges, queues and bindings of the user's."""

    def create(self) -> None: ...
    def start(self) -> None: ...
    def find_exit_code(self, service: str) -> int | None:
        """Return the exit code of a service that has ended and will not be restarted."""

    def count_restarts(self, service: str) -> int: ...
    def count_attempts(self, service: str) -> int:
        """Return how many connections to the entry point or a broker the service has attempted."""

    def count_sockets(self, service: str) -> int:
        """Return how many such connections the service holds open."""

    def remove(self) -> None: ...
    def delete_users(self) -> None: ...


@dataclass(frozen=True)
class ApplicationObserver:
    """The queries and waits that all checks of an application share."""

    containers: ApplicationContainers
    cluster: Cluster

    def read(self, avoiding: Node | None = None, *, with_state: bool = False) -> Activity:
        """Return what the brokers other than ``avoiding`` see of the judged services."""
        activity = self.sample(avoiding, with_state=with_state).activity
        return activity.select(lambda connection: is_judged(connection.service, self.containers.judged))

    def sample(self, avoiding: Node | None = None, *, with_state: bool = False) -> ActivitySample:
        """Return what the brokers other than ``avoiding`` see of all services, and what those have logged."""
        excluded = (avoiding,) if avoiding else ()
        via = self.cluster.any_answering(excluded)
        activity = read_activity(via, self.cluster.others(*excluded), with_state=with_state)
        counts = self.containers.ledger.counts
        return ActivitySample(now(), activity, {name: counts[name, RECEIVED] for name in self.containers.judged})

    def list_ended(self) -> list[str]:
        """Return the judged services that have exited and will not be restarted."""
        return [service for service in self.containers.judged if self.containers.find_exit_code(service) is not None]

    def wait_at_most(self, condition: Callable[[], object], what: str, within: Budget) -> None:
        """Wait until the condition holds or the time is up, which is no error: the caller judges what is left.

        Raise ToolFailed if the brokers could not be asked at the end.
        """
        try:
            with self.cluster.timeline.waiting(what):
                await_match(condition, bool, what=what, within=within, every=POLL_INTERVAL, ignore=(ToolFailed,))
        except BudgetSpent:
            condition()  # this time, ToolFailed is not ignored

    def attach_logs(self, verdict: Verdict, *services: str) -> Verdict:
        """Attach the last log lines of these services to a verdict that has not passed."""
        if verdict.outcome is Outcome.HELD:
            return verdict

        ledger = self.containers.ledger
        identified = [service for service in services if not service.startswith(OWN_USER)]
        quoted = identified or self.containers.judged
        lines = []
        for service in quoted:
            line_count = max(1, MOST_EVIDENCE // len(quoted))
            lines += [f"{service}: {line}" for line in ledger.get_last_lines(service)[-line_count:]]
        findings = tuple(ledger.format_log(service) for service in quoted)
        return replace(verdict, evidence=tuple(lines), findings=findings)

    def format_with_logs(self, message: str, services: Collection[str]) -> str:
        logs = [self.containers.ledger.format_log(service) for service in services]
        return "; ".join([message, *logs])
