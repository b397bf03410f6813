"""Finds the milestones that followed each fault, in the timeline and at the ends of gaps. None is ever guessed."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence

from pytest_rmqha.results.metrics.fault_intervals import FaultInterval, began_at, find_fault_intervals
from pytest_rmqha.results.metrics.gaps import closed_gaps, is_last_wait, is_open
from pytest_rmqha.results.metrics.phases import Milestone, MilestoneKind, OutageMilestones, RestartTimes
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History, TrafficGap

AUXILIARY_PROXY = re.compile(r"manage?ment|mgmt|stat(istic)?s|admin", re.IGNORECASE)
CUT_OFF = ("disconnected", "cancelled", "confirm_timeout", "delivery_timeout")
WATCHED = ("backend", "vip", "peer")
NEED_A_BROKER = (
    MilestoneKind.NEW_LEADER,
    MilestoneKind.PUBLISHER_RECONNECTED,
    MilestoneKind.CONSUMER_RECONNECTED,
    MilestoneKind.FIRST_CONFIRM,
    MilestoneKind.FIRST_DELIVERY,
)


def outages(history: History, events: Sequence[Event]) -> tuple[OutageMilestones, ...]:
    """Return an outage for each fault that was injected since the scenario began.

    The client milestones are those of the clients that stalled longest, so an unaffected client cannot shorten an
    outage. The time of a new leader comes from the broker logs, or else from the scenario's own observation (an upper
    bound). Changes after the fault was gone and the clients had recovered are ignored. A gap belongs to the fault
    injected nearest to its start.
    """
    zero = began_at(history, events)
    recent = [event for event in changes(events) if event.at >= zero]
    faults = find_fault_intervals(events, zero)
    ends = [*(fault.injected for fault in faults), math.inf][1:]
    return tuple(_outage(history, recent, faults, fault, end) for fault, end in zip(faults, ends, strict=True))


def changes(events: Iterable[Event]) -> list[Event]:
    """Return the events in order of time, without the states that a watcher repeats after an interruption."""
    last: dict[tuple[str, str, str], str] = {}
    found: list[Event] = []
    for event in sorted(events, key=lambda event: event.at):
        key = (event.kind, event.subject, str(event.data.get("member", "")))
        state = str(event.data.get("state") or event.text or event.data.get("held"))
        if event.kind in WATCHED and state != "unanswered":
            if last.get(key) == state:
                continue
            last[key] = state
        found.append(event)
    return found


def proxy_of(backend: str) -> str:
    """Return the HAProxy section of a subject such as ``lb1/section/rmq2``, or "" for ``lb1/rmq2``."""
    return backend.partition("/")[2].rpartition("/")[0]


def is_down(event: Event) -> bool:
    """Return whether a server of a proxy that the workload uses went DOWN."""
    is_load = not AUXILIARY_PROXY.search(proxy_of(event.subject))
    return event.kind == "backend" and is_load and event.data.get("state") == "DOWN"


def _outage(
    history: History, events: Sequence[Event], faults: Sequence[FaultInterval], fault: FaultInterval, end: float
) -> OutageMilestones:
    stalls = _find_stalls(history, faults, fault)
    limit = max([min(fault.gone, end), *(stall.end for stall in stalls)])
    after = [event for event in events if fault.injected < event.at <= limit]
    slot = [event for event in events if fault.injected < event.at < end]
    rows = [
        *_fault_rows(fault, events),
        *_stack_rows(after, _find_stalled_queues(history, stalls)),
        *_healing_rows(history, fault, after, stalls),
        *_client_rows(history, after, slot, stalls),
    ]
    found = sorted(rows, key=lambda row: row.after)
    struck = fault.injected
    milestones = tuple(
        Milestone(m.label, m.after - struck, m.detail, m.counts and _is_waited_for(m, found, stalls)) for m in found
    )
    stall = (max(min(s.start for s in stalls) - struck, 0.0), max(s.end for s in stalls) - struck) if stalls else None
    restart = _find_restart(fault, milestones) if fault.stops_cluster else None
    return OutageMilestones(fault=fault.title, struck=struck, milestones=milestones, stall=stall, restart=restart)


def _find_restart(fault: FaultInterval, milestones: Sequence[Milestone]) -> RestartTimes:
    """The cluster runs again once a broker has served a client or a queue, and the peers that clients waited for are back."""
    started = fault.healed - fault.injected
    gone = fault.gone - fault.injected
    while_starting = [milestone for milestone in milestones if milestone.counts and started < milestone.after < gone]
    signs_of_life = [milestone.after for milestone in while_starting if milestone.label in NEED_A_BROKER]
    rejoins = [milestone.after for milestone in while_starting if milestone.label is MilestoneKind.PEER_BACK]
    first_sign = min(signs_of_life, default=gone)
    return RestartTimes(started, running=max([first_sign, *rejoins]))


def _find_stalls(history: History, faults: Sequence[FaultInterval], fault: FaultInterval) -> list[TrafficGap]:
    """Return the longest gap of a publisher and of a consumer, or only the longer one if they do not overlap."""
    worst = [
        max(gaps, key=lambda gap: gap.seconds)
        for kind in ("publish", "deliver")
        if (gaps := [gap for gap in closed_gaps(history, kind) if _find_cause(gap, faults) is fault])
    ]
    if len(worst) == 2 and max(g.start for g in worst) > min(g.end for g in worst):
        return [max(worst, key=lambda gap: gap.seconds)]
    return worst


def _is_waited_for(milestone: Milestone, rows: Sequence[Milestone], stalls: Sequence[TrafficGap]) -> bool:
    """Return whether a stalled client waited for the milestone. Only a reconnecting one waits for HAProxy or the VIP.

    The publisher is considered until it has recovered, and then the consumer.
    """
    if milestone.label not in (MilestoneKind.BACKEND_DOWN, MilestoneKind.VIP_MOVED):
        return True
    ends = {stall.kind: stall.end for stall in stalls}
    back = (
        MilestoneKind.PUBLISHER_RECONNECTED
        if milestone.after <= ends.get("publish", -math.inf)
        else MilestoneKind.CONSUMER_RECONNECTED
    )
    return any(row.label == back and row.after >= milestone.after for row in rows)


def _find_cause(gap: TrafficGap, faults: Sequence[FaultInterval]) -> FaultInterval | None:
    before = [fault for fault in faults if fault.injected < gap.end]
    return min(before, key=lambda fault: abs(fault.injected - gap.start), default=None)


def _find_stalled_queues(history: History, stalls: Sequence[TrafficGap]) -> set[str]:
    queues = {stream.name: stream.queue for stream in history.streams}
    # A consumer of the standard workload is named after its queue.
    queues |= {f"c.{queue}": queue for queue in list(queues.values())}
    return {queues[stall.role] for stall in stalls if stall.role in queues}


def _to_milestone(event: Event, label: MilestoneKind, detail: str | None = None, counts: bool = True) -> Milestone:
    """Return a milestone at the absolute time of the event; ``_outage`` makes it relative to the fault."""
    return Milestone(label, event.at, event.subject if detail is None else detail, counts)


def _first(events: Iterable[Event], matches: Callable[[Event], bool]) -> Event | None:
    return next((event for event in events if matches(event)), None)


def _fault_rows(fault: FaultInterval, events: Sequence[Event]) -> Iterator[Milestone]:
    during = (event for event in events if fault.injected < event.at <= fault.gone)
    if seen := _first(during, lambda e: e.kind == "fault.seen" and e.subject == fault.title):
        yield _to_milestone(seen, MilestoneKind.FAULT_SEEN, counts=False)
    if math.isfinite(fault.healed):
        yield Milestone(MilestoneKind.FAULT_HEALED, fault.healed, fault.title)
    if math.isfinite(fault.gone):
        yield Milestone(MilestoneKind.FAULT_GONE, fault.gone, fault.title)


def _stack_rows(after: Sequence[Event], stalled: set[str]) -> Iterator[Milestone]:
    """Yield the milestones of the stack. A queue's first new leader counts unless only other queues stalled."""
    if peer := _first(after, lambda e: e.kind == "peer" and e.data.get("state") == "down"):
        yield _to_milestone(peer, MilestoneKind.PEER_LOST, peer.subject.replace("/", " lost "))
    leaders: dict[str, Event] = {}
    for event in (event for event in after if event.kind == "leader"):
        leaders.setdefault(event.subject, event)
    for queue, leader in leaders.items():
        yield _to_milestone(
            leader, MilestoneKind.NEW_LEADER, f"{queue} on {leader.text}", not stalled or queue in stalled
        )
    if down := _first(after, is_down):
        yield _to_milestone(down, MilestoneKind.BACKEND_DOWN)
    if moved := _first(after, lambda e: e.kind == "vip" and bool(e.data.get("held"))):
        yield _to_milestone(moved, MilestoneKind.VIP_MOVED, f"{moved.subject} to {moved.data.get('member', '?')}")


def _healing_rows(
    history: History, fault: FaultInterval, after: Sequence[Event], stalls: Sequence[TrafficGap]
) -> Iterator[Milestone]:
    """Yield the last signs that the stack was still healing. Clients often return before the probe confirms the heal."""
    if not stalls:
        return
    until = min(fault.gone, max(stall.end for stall in stalls))
    peer_changes = [event for event in after if event.kind == "peer" and fault.healed < event.at < until]
    rejoins = [event for event in peer_changes if event.data.get("state") == "up"]
    if rejoins:
        yield _to_milestone(rejoins[-1], MilestoneKind.PEER_BACK)
    roles = {stall.role for stall in stalls}
    attempts = [attempt for attempt in history.connects if attempt.role in roles and fault.healed < attempt.at < until]
    failures = [attempt for attempt in attempts if not attempt.ok]
    if failures:
        last_failure = max(failures, key=lambda attempt: attempt.at)
        yield Milestone(MilestoneKind.LAST_REFUSAL, last_failure.at, last_failure.role)


def _client_rows(
    history: History, after: Sequence[Event], slot: Sequence[Event], stalls: Sequence[TrafficGap]
) -> Iterator[Milestone]:
    """Yield the milestones of the stalled clients or, if no publisher stalled, of the first client affected."""
    stalled = {stall.kind: stall for stall in stalls}
    first = stalled.get("publish") or stalled.get("deliver")
    cut = _first(after, lambda e: e.kind == "client" and e.text in CUT_OFF and (not first or e.subject == first.role))
    if cut:
        yield _to_milestone(cut, MilestoneKind.CLIENT_CUT_OFF)
    for kind, back, served, served_event in (
        ("publish", MilestoneKind.PUBLISHER_RECONNECTED, MilestoneKind.FIRST_CONFIRM, "first_confirm"),
        ("deliver", MilestoneKind.CONSUMER_RECONNECTED, MilestoneKind.FIRST_DELIVERY, "first_delivery"),
    ):
        if stall := stalled.get(kind):
            own = [e for e in after if _is_reconnect(e) and e.subject == stall.role and stall.start < e.at <= stall.end]
            if own:  # the last reconnect before the client recovered
                yield _to_milestone(own[-1], back)
            if kind == "deliver" and is_last_wait(history, stall):
                yield Milestone(MilestoneKind.DRAIN_ENDED, stall.end, stall.role)
            elif not is_open(history, stall):
                yield Milestone(served, stall.end, stall.role)
            continue
        if kind == "publish" and (again := _first(slot, _is_reconnect)):
            yield _to_milestone(again, back, counts=False)
        if event := next((e for e in slot if e.kind == "client" and e.text == served_event), None):
            yield _to_milestone(event, served, counts=False)


def _is_reconnect(event: Event) -> bool:
    return event.kind == "client" and event.text == "connected" and event.data.get("again") is not False
