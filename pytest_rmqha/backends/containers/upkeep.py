"""Looks after the balancers of a copy around each fault: their gaps, and a keepalived that their scripts stop."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from pytest_rmqha.backends.containers.balancer_gaps import GapFinder
from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import GapInCopy, HarnessError
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.notes import KNOWN_RISK, Note
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.results.missing_part import MissingPart
from pytest_rmqha.stack.balancers import Balancer

GRACE = 3.0
"""The seconds for which keepalived may be absent because a boot, a heal or a script is about to start it."""
STOPPED_KEEPALIVED = (
    "your own script stops keepalived when HAProxy fails, and nothing starts it again. The run did, but on your "
    "servers this balancer cannot take the VIP until someone runs 'systemctl start keepalived'"
)


@dataclass
class BalancerUpkeep:
    """``missing_parts`` and ``notes`` are the stack's own lists, to which it adds."""

    balancers: Sequence[Balancer]
    gap_finders: Sequence[GapFinder]
    missing_parts: list[MissingPart]
    notes: list[Note]
    _absent_since: dict[str, float] = field(default_factory=dict, init=False)

    def before_fault(self, fault: Fault, _active: Sequence[Fault] = ()) -> None:
        """Raise GapInCopy if keepalived's scripts decide what comes of this fault, and they have a gap."""
        gaps = [part for part in self.missing_parts if part.is_on_balancer]
        if gaps and self._depends_on_scripts(fault):
            reason = "the balancers' reaction cannot be judged, because keepalived's scripts do not work in the copy"
            raise GapInCopy(reason, dict.fromkeys(gap.location for gap in gaps))

    def _depends_on_scripts(self, fault: Fault) -> bool:
        """A check must notice a failed HAProxy. Where a notify script starts HAProxy, every takeover needs that."""
        if FaultKind.HAPROXY in fault.kinds:
            return True
        strikes_balancer = any(balancer.service in fault.targets for balancer in self.balancers)
        return strikes_balancer and any("haproxy" in balancer.scripted_programs for balancer in self.balancers)

    def after_fault(self, fault: Fault) -> None:
        """Record the gaps that the fault has revealed, and raise if its outcome depended on them."""
        self.record_missing_programs()
        self.before_fault(fault)

    def record_missing_programs(self) -> None:
        for finder in self.gap_finders:
            self.add_gaps(finder.find_missing_programs())

    def add_gaps(self, gaps: Sequence[MissingPart]) -> None:
        for gap in gaps:
            if all(gap.location != part.location for part in self.missing_parts):
                self.missing_parts.append(gap)

    def repair(self) -> bool:
        """Start keepalived where a script has stopped it, as an operator would. Return whether it runs everywhere."""
        stopped = self._list_stopped()
        self._absent_since = {each.service: self._absent_since.get(each.service, now()) for each in stopped}
        for balancer in stopped:
            if now() - self._absent_since[balancer.service] >= GRACE and _is_serving(balancer):
                del self._absent_since[balancer.service]
                self._start_keepalived(balancer)
        return not stopped

    def start_stopped(self) -> None:
        """Start keepalived where a script has stopped it while the brokers booted for the first time."""
        for balancer in self._list_stopped():
            self._start_keepalived(balancer)

    def _start_keepalived(self, balancer: Balancer) -> None:
        balancer.boot("keepalived")
        self.notes.append(Note(KNOWN_RISK, STOPPED_KEEPALIVED, (balancer.service,)))

    def _list_stopped(self) -> list[Balancer]:
        scripted = [balancer for balancer in self.balancers if "keepalived" in balancer.scripted_programs]
        return [each for each in scripted if each.state() == ServiceState.RUNNING and not each.runs("keepalived")]


def _is_serving(balancer: Balancer) -> bool:
    """Return whether HAProxy is fit for its check, which would otherwise stop keepalived again."""
    with suppress(HarnessError):
        return balancer.is_idle() or "UP" in balancer.in_service().values()
    return False
