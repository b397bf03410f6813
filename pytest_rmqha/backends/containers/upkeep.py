"""Looks after the balancers of a copy around each fault: their gaps, and a keepalived that their scripts stop.

The run starts such a keepalived again, so that it can go on. That repair never makes a pass: it waits until another
balancer serves the VIP, and if none does, the scenario fails.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from pytest_rmqha.backends.containers.differences.balancer_gaps import GapFinder
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.errors import GapInCopy, HarnessError, InvariantNotUpheld
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, list_locations
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note, format_list
from pytest_rmqha.model.findings.problems import Symptom, blaming
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip

GRACE = 3.0
"""The seconds for which keepalived may be absent because a boot, a heal or a script is about to start it."""
_SCRIPT_GAPS = (DifferenceKind.CHECK, DifferenceKind.PROGRAM, DifferenceKind.FILE)
STOPPED_KEEPALIVED = (
    "your own script stops keepalived, and nothing in your files starts it again. The run did, but on your "
    "servers this balancer cannot take the VIP until someone runs 'systemctl start keepalived'"
)
MAY_BE_RESTARTED = (
    "your own script has ended keepalived wherever it could hold the VIP. The restart policy of its unit or its "
    "container may start it again, but the copy has no such policy"
)


class _Rescue(NamedTuple):
    """A repair without which no balancer would have served these VIPs again."""

    at: float
    stopped: tuple[str, ...]
    vips: tuple[str, ...]


@dataclass
class BalancerUpkeep:
    """``missing_parts`` and ``notes`` are the stack's own lists, to which it adds."""

    balancers: Sequence[Balancer]
    gap_finders: Sequence[GapFinder]
    missing_parts: list[Difference]
    notes: list[Note]
    vips: Sequence[Vip]
    timeline: Timeline
    may_restart: frozenset[str] = frozenset()
    """The balancers on whose real host a restart policy may start keepalived again."""
    _rescues: list[_Rescue] = field(default_factory=list, init=False)
    _unserved_since: float | None = field(default=None, init=False)
    _absent_since: dict[str, float] = field(default_factory=dict, init=False)

    def before_fault(self, fault: Fault, _active: Sequence[Fault] = ()) -> None:
        """Raise GapInCopy if keepalived's scripts decide what comes of this fault, and they have a gap."""
        if self._depends_on_scripts(fault):
            self._require_working_scripts()

    def _require_working_scripts(self) -> None:
        gaps = [part for part in self.missing_parts if not part.broker_version and part.kind in _SCRIPT_GAPS]
        if gaps:
            reason = "the balancers' reaction cannot be judged, because keepalived's scripts do not work in the copy"
            raise GapInCopy(reason, list_locations(gaps))

    def _depends_on_scripts(self, fault: Fault) -> bool:
        """A check must notice a failed HAProxy. Where a notify script starts HAProxy, every takeover needs that."""
        if FaultKind.HAPROXY in fault.kinds:
            return True
        strikes_balancer = any(balancer.service in fault.targets for balancer in self.balancers)
        return strikes_balancer and any("haproxy" in balancer.scripted_programs for balancer in self.balancers)

    def after_fault(self, fault: Fault) -> None:
        """Record the gaps that the fault has revealed, and raise if its outcome depended on them."""
        self._mark_outage(fault)
        self.record_missing_programs()
        self.before_fault(fault)

    def _mark_outage(self, fault: Fault) -> None:
        """Tell the reports that the fault's outage is no recovery time, if only a repair has ended it."""
        injections = [event for event in self.timeline.events if event.kind == EventKind.FAULT_INJECTED]
        times = [event.at for event in injections if event.subject == fault.title]
        if times and self._list_rescues(since=times[-1]):
            self.timeline.add(EventKind.NOTE, fault.title, "the run has started keepalived again", needed_repair=True)

    def record_missing_programs(self) -> None:
        for finder in self.gap_finders:
            self.add_gaps(finder.find_missing_programs())

    def add_gaps(self, gaps: Sequence[Difference]) -> None:
        for gap in gaps:
            if all(gap.location != part.location for part in self.missing_parts):
                self.missing_parts.append(gap)

    def repair(self) -> bool:
        """Start keepalived where a script has stopped it, as an operator would. Return whether it runs everywhere."""
        stopped = self._list_stopped()
        self._absent_since = {each.service: self._absent_since.get(each.service, now()) for each in stopped}
        due = [each for each in stopped if now() - self._absent_since[each.service] >= GRACE and _is_serving(each)]
        unserved = self._list_unserved_vips() if due else []
        if not unserved:
            self._unserved_since = None
        elif self._may_yet_take_over(due, unserved[0]):
            return False
        else:
            self._rescues.append(_Rescue(now(), tuple(map(str, stopped)), tuple(vip.address for vip in unserved)))
            self._unserved_since = None

        for balancer in due:
            del self._absent_since[balancer.service]
            self._start_keepalived(balancer)
        return not stopped

    def _list_unserved_vips(self) -> list[Vip]:
        return [vip for vip in self.vips if not any(map(_is_serving, vip.holders()))]

    def _may_yet_take_over(self, due: Sequence[Balancer], vip: Vip) -> bool:
        """Return whether another balancer may still take the VIP. Its time begins once all brokers are back."""
        if all(balancer in due for balancer in self.balancers):
            return False
        if self._unserved_since is None or any(set(balancer.in_service().values()) - {"UP"} for balancer in due):
            self._unserved_since = now()
        longest_takeover = vip.readiness.longest_recovery + max(vip.election_times.values(), default=0.0)
        return now() - self._unserved_since < longest_takeover

    def _list_rescues(self, since: float) -> list[_Rescue]:
        return [rescue for rescue in self._rescues if rescue.at >= since]

    def require_own_recovery(self, since: float) -> None:
        """Raise InvariantNotUpheld if a VIP has returned since that time only because the run started keepalived."""
        rescues = self._list_rescues(since)
        if not rescues:
            return
        # A program that the copy lacks may be why a script stopped keepalived, or what would have started it again.
        self._require_working_scripts()
        _, stopped, vips = rescues[0]
        if not self.may_restart.isdisjoint(stopped):
            raise GapInCopy(MAY_BE_RESTARTED)
        with blaming([Symptom.STOPPED_BY_SCRIPT], stopped):
            raise InvariantNotUpheld(
                f"the VIP {format_list(vips)} did not return by itself: the run had to start keepalived again on "
                f"{format_list(stopped)}"
            )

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
