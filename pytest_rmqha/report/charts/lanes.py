"""Draws the lanes of the timeline chart: faults, outage phases, peers, leaders, VIP holders, backends and clients.

Watchers record only changes. Events before the axis starts provide the initial state; a dotted line marks an unknown
one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from pytest_rmqha.report.charts import svg
from pytest_rmqha.results.metrics.fault_intervals import FaultInterval, find_fault_intervals
from pytest_rmqha.results.metrics.milestones import AUXILIARY_PROXY, proxy_of
from pytest_rmqha.results.metrics.phases import OutageMilestones, OutagePhase
from pytest_rmqha.timeline import Event

HEIGHT = 22
MAX_CLIENTS = 8
MARK_SPACING = 9
HIGHLIGHT, PLAIN = "#f0e442", ("#dfe4ea", "#c3ccd6")
MARKED = ("disconnected", "cancelled", "connected", "first_confirm", "first_delivery")

T = TypeVar("T")


@dataclass(frozen=True)
class Lane:
    """``draw(top)`` returns the shapes of the lane. Lanes of one ``group`` are placed together."""

    group: str
    label: str
    draw: Callable[[float], list[str]]


@dataclass(frozen=True)
class LaneSegment:
    """A state and its duration, clipped to the axis."""

    state: str
    start: float
    end: float


def all_lanes(events: Sequence[Event], axis: svg.Axis) -> list[Lane]:
    return [
        *_fault_lanes(events, axis),
        *_peer_lanes(events, axis),
        *_leader_lanes(events, axis),
        *_vip_lanes(events, axis),
        *_backend_lanes(events, axis),
        *_client_lanes(events, axis),
    ]


def _fault_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield as many lanes as there are simultaneous faults."""
    rows: list[list[FaultInterval]] = []
    for interval in find_fault_intervals(events, axis.start, axis.end):
        room = _room(interval)
        row = next((row for row in rows if _ends(row[-1], axis) < axis.x(interval.injected)), None)
        if row is None or axis.x(interval.injected) + room > axis.right:
            row = []
            rows.append(row)
        row.append(interval)
    for place, row in enumerate(rows):
        yield Lane("faults", "fault" if place == 0 else "", partial(_draw_row, _draw_fault, row, axis))


def _draw_row(draw: Callable[[T, svg.Axis, float], list[str]], row: list[T], axis: svg.Axis, top: float) -> list[str]:
    return [shape for one in row for shape in draw(one, axis, top)]


def _fault_label(interval: FaultInterval) -> str:
    return f"{interval.title}, {interval.healed - interval.injected:.1f} s"


def _room(interval: FaultInterval) -> float:
    return svg.width_of(_fault_label(interval)) + 12


def _ends(interval: FaultInterval, axis: svg.Axis) -> float:
    return max(axis.x(interval.gone), axis.x(interval.injected) + _room(interval))


def _draw_fault(interval: FaultInterval, axis: svg.Axis, top: float) -> list[str]:
    a, b, c = axis.x(interval.injected), axis.x(interval.healed), axis.x(interval.gone)
    tooltip = f"{interval.title}: {interval.healed - interval.injected:.1f} s, then {interval.gone - interval.healed:.1f} s to heal"
    x, anchor = (a + 5, "start") if a + _room(interval) < axis.right else (axis.right - 4, "end")
    return [
        svg.rect(b, top + 3, c - b, HEIGHT - 6, "url(#healing)", more=f' stroke="{svg.FAULT}"', title=tooltip),
        svg.rect(a, top + 3, max(b - a, 3), HEIGHT - 6, svg.FAULT, title=tooltip),
        svg.text(x, top + 15, _fault_label(interval), anchor=anchor, bold=True, halo=True),
    ]


def find_intervals(events: Sequence[Event], axis: svg.Axis, state: Callable[[Event], str]) -> list[LaneSegment]:
    """Return the successive states of one subject, merging repeated ones."""
    found: list[LaneSegment] = []
    for event in sorted(events, key=lambda event: event.at):
        start, now = max(event.at, axis.start), state(event)
        if event.at > axis.end or (found and found[-1].state == now):
            continue
        if found:
            found[-1] = LaneSegment(found[-1].state, found[-1].start, start)
        found.append(LaneSegment(now, start, axis.end))
    return [interval for interval in found if interval.end > interval.start]


def _group_events(
    events: Sequence[Event], kind: str, key: Callable[[Event], str] = lambda event: event.subject
) -> dict[str, list[Event]]:
    groups: dict[str, list[Event]] = {}
    for event in events:
        if event.kind == kind:
            groups.setdefault(key(event), []).append(event)
    return dict(sorted(groups.items()))


def _draw_unknown_start(found: Sequence[LaneSegment], axis: svg.Axis, top: float) -> list[str]:
    if not found or found[0].start <= axis.start:
        return []
    return [
        svg.line(axis.left, top + HEIGHT / 2, axis.x(found[0].start), top + HEIGHT / 2, svg.BAND, dash="1 4", width=2)
    ]


def _peer_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each peer that a broker reported down. Subjects look like ``rmq1/rabbit@rmq2``."""
    missed = {e.subject for e in events if e.kind == "peer" and e.at >= axis.start and e.data.get("state") == "down"}
    for subject, found in _group_events(events, "peer").items():
        viewer, _, peer = subject.partition("/")
        if subject in missed:
            seen = find_intervals(found, axis, lambda event: str(event.data.get("state")))
            label = f"{viewer} sees {peer.removeprefix('rabbit@')}"
            yield Lane("peers", label, partial(_draw_states, seen, axis, {"down": svg.BAD}, "up"))


def _leader_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Ignore earlier events: a queue of the same name in an earlier scenario was in another vhost."""
    recent = [event for event in events if event.at >= axis.start]
    for queue, found in _group_events(recent, "leader").items():
        held = find_intervals(found, axis, lambda event: event.text or str(event.data.get("node", "?")))
        yield Lane("leaders", f"leader of {queue}", partial(_draw_leaders, held, axis))


def _draw_leaders(held: Sequence[LaneSegment], axis: svg.Axis, top: float) -> list[str]:
    shapes = _draw_unknown_start(held, axis, top)
    for interval in held:
        a, b = axis.x(interval.start), axis.x(interval.end)
        tooltip = f"{interval.state} for {interval.end - interval.start:.1f} s"
        shapes.append(svg.rect(a, top + 3, b - a, HEIGHT - 6, svg.BAND, title=tooltip))
        if interval.start > axis.start:
            shapes.append(svg.line(a, top, a, top + HEIGHT, svg.INK, width=2.4))
        shapes.append(svg.text(a + 6, top + 15, interval.state.removeprefix("rabbit@"), room=b - a - 8))
    return shapes


def _vip_state(event: Event) -> str:
    if event.data.get("held"):
        return "held"
    return "unanswered" if event.text == "unanswered" else "not held"


def _vip_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    many = len({event.subject for event in events if event.kind == "vip"}) > 1

    def member(event: Event) -> str:
        return f"{event.data.get('member', '?')}" + (f" {event.subject}" if many else "")

    for label, found in _group_events(events, "vip", member).items():
        seen = find_intervals(found, axis, _vip_state)
        yield Lane("vip", f"VIP on {label}", partial(_draw_states, seen, axis, {"held": svg.PUBLISH}, "not held"))


def _backend_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each server, except those of management and statistics proxies."""
    groups = _group_events(events, "backend")
    loaded = {name: found for name, found in groups.items() if not AUXILIARY_PROXY.search(proxy_of(name))}
    groups = loaded or groups
    proxies = {proxy_of(name) for name in groups}
    for name, found in groups.items():
        seen = find_intervals(found, axis, lambda event: str(event.data.get("state") or event.text))
        balancer, _, server = name.partition("/")
        label = f"{balancer}: {server if len(proxies) > 1 else server.rpartition('/')[2]}"
        yield Lane("backends", label, partial(_draw_states, seen, axis, {"DOWN": svg.BAD}, "UP"))


def _draw_states(
    found: Sequence[LaneSegment], axis: svg.Axis, colours: dict[str, str], normal: str, top: float
) -> list[str]:
    """Draw the normal state as a thin line and any other as a labelled bar, grey unless it is in ``colours``."""
    shapes = _draw_unknown_start(found, axis, top)
    for interval in found:
        a, b = axis.x(interval.start), axis.x(interval.end)
        tooltip = f"{interval.state} {interval.end - interval.start:.1f} s"
        if interval.state == normal:
            shapes.append(svg.rect(a, top + 9, b - a, 4, svg.BAND if normal == "not held" else svg.GOOD, title=tooltip))
            continue
        label = next((label for label in (tooltip, interval.state) if svg.width_of(label) <= b - a - 8), "")
        known = interval.state in colours
        shapes.append(
            svg.rect(a, top + 3, max(b - a, 2), HEIGHT - 6, colours.get(interval.state, svg.BAND), title=tooltip)
        )
        shapes.append(svg.text(a + 6, top + 15, label, fill="white" if known else svg.INK, bold=known))
    return shapes


def _client_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each client that was disconnected or cancelled."""
    recent = [event for event in events if event.at >= axis.start]
    groups = _group_events(recent, "client")
    cut = {role: found for role, found in groups.items() if any(e.text in ("disconnected", "cancelled") for e in found)}
    for role in list(cut)[:MAX_CLIENTS]:
        yield Lane("clients", f"client {role}", partial(_draw_client, cut[role], axis))
    if len(cut) > MAX_CLIENTS:
        left = ", ".join(list(cut)[MAX_CLIENTS:])
        label = f"also disconnected: {left}"
        yield Lane(
            "clients",
            f"and {len(cut) - MAX_CLIENTS} more",
            lambda top: [svg.text(axis.left, top + 15, label, fill=svg.SOFT, room=axis.right - axis.left)],
        )


def _draw_client(found: Sequence[Event], axis: svg.Axis, top: float) -> list[str]:
    """Draw a client's events. A mark that would hide another is moved up to 18 pixels to the right."""
    y = top + HEIGHT / 2
    shapes = [svg.line(axis.left, y, axis.right, y, svg.RULE)]
    marks: list[str] = []
    down_since: float | None = None
    last = axis.left - MARK_SPACING
    for event in found:
        tooltip = f"{event.subject} {event.text} {event.data.get('reason', '')}".strip()
        x = max(axis.x(event.at), min(last + MARK_SPACING, axis.x(event.at) + 2 * MARK_SPACING))
        last = x if event.text in MARKED else last
        if event.text in ("disconnected", "cancelled"):
            down_since = event.at if down_since is None else down_since
            marks.append(svg.cross(x, y, svg.BAD, tooltip))
        elif event.text == "connected":
            if down_since is not None:
                title = f"disconnected for {event.at - down_since:.1f} s"
                shapes.append(svg.rect(axis.x(down_since), y - 3, x - axis.x(down_since), 6, "url(#gap)", title=title))
            down_since = None
            marks.append(svg.dot(x, y, svg.GOOD, tooltip))
        elif event.text in ("first_confirm", "first_delivery"):
            marks.append(svg.diamond(x, y, svg.PUBLISH if event.text == "first_confirm" else svg.DELIVER, tooltip))
    if down_since is not None:
        x = axis.x(down_since)
        shapes.append(svg.rect(x, y - 3, axis.right - x, 6, "url(#gap)", title="disconnected until the end"))
    return shapes + marks


def phase_lanes(outages: Sequence[OutageMilestones], axis: svg.Axis) -> Iterator[Lane]:
    """Yield the lanes that divide outages into phases. Outages whose labels would collide get separate lanes."""
    rows: list[list[OutageMilestones]] = []
    for outage in (one for one in outages if one.phases):
        row = next((row for row in rows if _phase_ends(row[-1], axis) + 8 < _span(outage, axis)[0]), None)
        if row is None:
            row = []
            rows.append(row)
        row.append(outage)
    for place, row in enumerate(rows):
        yield Lane("faults", "outage, by phase" if place == 0 else "", partial(_draw_row, _draw_outage, row, axis))


def _span(outage: OutageMilestones, axis: svg.Axis) -> tuple[float, float]:
    since, until = outage.stall or (0.0, 0.0)
    return axis.x(outage.struck + since), axis.x(outage.struck + until)


def _phase_label(outage: OutageMilestones) -> str:
    longest = outage.dominating
    return f"{outage.seconds:.1f} s, longest: {longest}" if longest else ""


def _is_left(outage: OutageMilestones, axis: svg.Axis) -> bool:
    """Return whether the label goes to the left of the bar, for lack of room on the right."""
    return _span(outage, axis)[1] + svg.width_of(_phase_label(outage)) + 8 > axis.right


def _phase_ends(outage: OutageMilestones, axis: svg.Axis) -> float:
    end = _span(outage, axis)[1]
    return end if _is_left(outage, axis) else end + svg.width_of(_phase_label(outage)) + 8


def _draw_outage(outage: OutageMilestones, axis: svg.Axis, top: float) -> list[str]:
    start, end = _span(outage, axis)
    shapes = []
    for place, phase in enumerate(outage.phases):
        shapes += _draw_phase(outage, phase, PLAIN[place % 2], axis, top)
    shapes.append(svg.rect(start, top + 3, max(end - start, 2), HEIGHT - 6, "none", more=f' stroke="{svg.INK}"'))
    if not _is_left(outage, axis):
        return [*shapes, svg.text(end + 6, top + 15, _phase_label(outage), bold=True, halo=True)]
    label, room = _phase_label(outage), start - 6 - axis.left
    return [*shapes, svg.text(start - 6, top + 15, label, anchor="end", bold=True, halo=True, room=room)]


def _draw_phase(outage: OutageMilestones, phase: OutagePhase, plain: str, axis: svg.Axis, top: float) -> list[str]:
    a, b = (axis.x(outage.struck + at) for at in (phase.start, phase.start + phase.seconds))
    tooltip = f"{phase}" + (f" ({phase.detail})" if phase.detail else "")
    fill = HIGHLIGHT if phase == outage.dominating else plain
    label = next((text for text in (str(phase), phase.label) if svg.width_of(text, 11) <= b - a - 8), "")
    shapes = [svg.rect(a, top + 3, b - a, HEIGHT - 6, fill, title=tooltip)]
    return [*shapes, svg.text((a + b) / 2, top + 15, label, anchor="middle", size=11)] if label else shapes
