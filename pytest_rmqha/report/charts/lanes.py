"""Draws the lanes of the timeline chart: faults, outage phases, peers, leaders, VIP holders, backends and clients.

Watchers record only changes. Events before the axis starts provide the initial state; a dotted line marks an unknown
one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from itertools import cycle
from typing import TypeVar

from pytest_rmqha.base.timeline import UNANSWERED, Event, EventKind
from pytest_rmqha.client.events import DISCONNECTS, TIMEOUTS, ClientEventKind
from pytest_rmqha.report.charts import svg
from pytest_rmqha.results.metrics.events import (
    carries_load,
    get_proxy,
    is_client_event,
    is_peer_down,
    is_vip_taken,
)
from pytest_rmqha.results.metrics.phases import OutageMilestones, OutagePhase
from pytest_rmqha.workload.fault_intervals import FaultInterval, find_fault_intervals

# All sizes are in pixels. Vertical positions count from the top of a lane.
HEIGHT = 22
BASELINE = 15
BAR_MARGIN = 3
THIN_BAR_MARGIN = 9
DOWNTIME_MARGIN = 8
MIN_BAR_WIDTH = 2
LABEL_INDENT = 6
LABEL_PADDING = 8
MIN_FAULT_WIDTH = 3
FAULT_LABEL_INDENT = 5
FAULT_LABEL_PADDING = 12
EDGE_MARGIN = 4
LEADER_CHANGE_WIDTH = 2.4
MARK_SPACING = 9
MAX_MARK_SHIFT = 2 * MARK_SPACING

MAX_CLIENTS = 8
NORMAL_CLOSE = "(200, 'Normal shutdown')"
"""The reason that a publisher reports when it has closed its connection itself."""
PHASE_FILLS = ("#dfe4ea", "#c3ccd6")
CLIENT_MARKS: Mapping[str, tuple[Callable[[float, float, str, str], str], str]] = {
    ClientEventKind.DISCONNECTED: (svg.cross, svg.BAD),
    ClientEventKind.CANCELLED: (svg.cross, svg.BAD),
    ClientEventKind.CONNECTED: (svg.dot, svg.GOOD),
    ClientEventKind.FIRST_CONFIRM: (svg.diamond, svg.PUBLISH),
    ClientEventKind.FIRST_DELIVERY: (svg.diamond, svg.DELIVER),
}
"""The shape and colour of each client event that is drawn."""

T = TypeVar("T")


class LaneGroup(StrEnum):
    FAULTS = "faults"
    PEERS = "peers"
    LEADERS = "leaders"
    VIP = "vip"
    BACKENDS = "backends"
    CLIENTS = "clients"


@dataclass(frozen=True)
class Lane:
    """One row of the chart. ``draw(top)`` returns its shapes. Lanes of one ``group`` are placed together."""

    group: LaneGroup
    label: str
    draw: Callable[[float], list[str]]


@dataclass(frozen=True)
class LaneSegment:
    """A state and its duration, clipped to the axis."""

    state: str
    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


@dataclass(frozen=True)
class _StateStyle:
    """The ``normal`` state is a thin line, the ``notable`` one a coloured bar, and any other a grey bar."""

    normal: str
    notable: str
    normal_colour: str = svg.GOOD
    notable_colour: str = svg.BAD


PEER_STYLE = _StateStyle(normal="up", notable="down")
BACKEND_STYLE = _StateStyle(normal="UP", notable="DOWN")
VIP_STYLE = _StateStyle(normal="not held", notable="held", normal_colour=svg.BAND, notable_colour=svg.PUBLISH)


def all_lanes(events: Sequence[Event], axis: svg.Axis) -> list[Lane]:
    """Return the lanes that follow from the events alone, from top to bottom. See also ``phase_lanes``."""
    return [
        *_build_fault_lanes(events, axis),
        *_build_peer_lanes(events, axis),
        *_build_leader_lanes(events, axis),
        *_build_vip_lanes(events, axis),
        *_build_backend_lanes(events, axis),
        *_build_client_lanes(events, axis),
    ]


def _draw_bar(
    left: float, width: float, top: float, fill: str, *, title: str = "", stroke: str = "", margin: int = BAR_MARGIN
) -> str:
    """Draw a bar in the lane at ``top``, with a ``margin`` above and below."""
    return svg.rect(left, top + margin, width, HEIGHT - 2 * margin, fill, title=title, stroke=stroke)


def _pack_rows(items: Sequence[T], can_follow: Callable[[T, T], bool]) -> list[list[T]]:
    """Put each item into the first row whose last item it can follow, or else into a new row."""
    rows: list[list[T]] = []
    for item in items:
        for row in rows:
            if can_follow(row[-1], item):
                row.append(item)
                break
        else:
            rows.append([item])
    return rows


def _draw_row(draw: Callable[[T, svg.Axis, float], list[str]], row: list[T], axis: svg.Axis, top: float) -> list[str]:
    shapes = []
    for item in row:
        shapes += draw(item, axis, top)
    return shapes


def _build_fault_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield as many lanes as the faults and their labels need to stay apart."""

    def can_follow(previous: FaultInterval, fault: FaultInterval) -> bool:
        previous_end = max(axis.x(previous.gone), _find_fault_label_end(previous, axis))
        starts_after_previous = previous_end < axis.x(fault.injected)
        # A label that does not fit is moved to the left, where it could cover the previous fault.
        label_fits = _find_fault_label_end(fault, axis) <= axis.right
        return starts_after_previous and label_fits

    faults = find_fault_intervals(events, axis.start, axis.end)
    for index, row in enumerate(_pack_rows(faults, can_follow)):
        label = "fault" if index == 0 else ""
        yield Lane(LaneGroup.FAULTS, label, partial(_draw_row, _draw_fault, row, axis))


def _format_fault_label(fault: FaultInterval) -> str:
    return f"{fault.title}, {fault.healed - fault.injected:.1f} s"


def _find_fault_label_end(fault: FaultInterval, axis: svg.Axis) -> float:
    width = svg.width_of(_format_fault_label(fault)) + FAULT_LABEL_PADDING
    return axis.x(fault.injected) + width


def _draw_fault(fault: FaultInterval, axis: svg.Axis, top: float) -> list[str]:
    """Draw a solid bar from the injection to the heal, and a hatched one until the stack has recovered."""
    injected_x = axis.x(fault.injected)
    healed_x = axis.x(fault.healed)
    gone_x = axis.x(fault.gone)
    if _find_fault_label_end(fault, axis) < axis.right:
        label_x = injected_x + FAULT_LABEL_INDENT
        anchor = "start"
    else:
        label_x = axis.right - EDGE_MARGIN
        anchor = "end"

    tooltip = f"{fault.title}: {fault.healed - fault.injected:.1f} s, then {fault.gone - fault.healed:.1f} s to heal"
    return [
        _draw_bar(healed_x, gone_x - healed_x, top, svg.HEALING_HATCHING, stroke=svg.FAULT, title=tooltip),
        _draw_bar(injected_x, max(healed_x - injected_x, MIN_FAULT_WIDTH), top, svg.FAULT, title=tooltip),
        svg.text(label_x, top + BASELINE, _format_fault_label(fault), anchor=anchor, bold=True, halo=True),
    ]


def find_intervals(events: Sequence[Event], axis: svg.Axis, read_state: Callable[[Event], str]) -> list[LaneSegment]:
    """Return the successive states of one subject, merging repeated ones."""
    segments: list[LaneSegment] = []
    for event in sorted(events, key=lambda event: event.at):
        state = read_state(event)
        is_repeated = segments and segments[-1].state == state
        if is_repeated or event.at > axis.end:
            continue
        start = max(event.at, axis.start)
        if segments:
            segments[-1] = replace(segments[-1], end=start)
        segments.append(LaneSegment(state, start, axis.end))
    return [segment for segment in segments if segment.seconds > 0]


def _group_events(
    events: Sequence[Event], kind: EventKind, key: Callable[[Event], str] = lambda event: event.subject
) -> dict[str, list[Event]]:
    """Return the events of one kind by their key, in alphabetical order."""
    groups: dict[str, list[Event]] = {}
    for event in events:
        if event.kind == kind:
            groups.setdefault(key(event), []).append(event)
    return dict(sorted(groups.items()))


def _draw_unknown_start(segments: Sequence[LaneSegment], axis: svg.Axis, top: float) -> list[str]:
    """Draw a dotted line up to the first known state."""
    if not segments or segments[0].start <= axis.start:
        return []
    middle = top + HEIGHT / 2
    return [svg.line(axis.left, middle, axis.x(segments[0].start), middle, svg.BAND, dash="1 4", width=2)]


def _build_peer_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each peer that a broker reported down. Subjects look like ``rmq1/rabbit@rmq2``."""
    for subject, reports in _group_events(events, EventKind.PEER).items():
        if not any(is_peer_down(event) and event.at >= axis.start for event in reports):
            continue
        observer, _, peer = subject.partition("/")
        label = f"{observer} sees {peer.removeprefix('rabbit@')}"
        segments = find_intervals(reports, axis, lambda event: str(event.data.get("state")))
        yield Lane(LaneGroup.PEERS, label, partial(_draw_states, segments, axis, PEER_STYLE))


def _build_leader_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for the leader of each queue."""
    # A queue of the same name in an earlier scenario was in another vhost.
    recent = [event for event in events if event.at >= axis.start]
    for queue, elections in _group_events(recent, EventKind.LEADER).items():
        segments = find_intervals(elections, axis, lambda event: event.text or str(event.data.get("node", "?")))
        yield Lane(LaneGroup.LEADERS, f"leader of {queue}", partial(_draw_leaders, segments, axis))


def _draw_leaders(segments: Sequence[LaneSegment], axis: svg.Axis, top: float) -> list[str]:
    shapes = _draw_unknown_start(segments, axis, top)
    for segment in segments:
        left = axis.x(segment.start)
        width = axis.x(segment.end) - left
        shapes.append(_draw_bar(left, width, top, svg.BAND, title=f"{segment.state} for {segment.seconds:.1f} s"))
        if segment.start > axis.start:
            shapes.append(svg.line(left, top, left, top + HEIGHT, svg.INK, width=LEADER_CHANGE_WIDTH))
        leader = segment.state.removeprefix("rabbit@")
        shapes.append(svg.text(left + LABEL_INDENT, top + BASELINE, leader, room=width - LABEL_PADDING))
    return shapes


def _build_vip_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each balancer and VIP. The address is named only if there are several."""
    addresses = {event.subject for event in events if event.kind == EventKind.VIP}

    def name_lane(event: Event) -> str:
        member = event.data.get("member", "?")
        return f"VIP on {member} {event.subject}" if len(addresses) > 1 else f"VIP on {member}"

    for label, reports in _group_events(events, EventKind.VIP, name_lane).items():
        segments = find_intervals(reports, axis, _read_vip_state)
        yield Lane(LaneGroup.VIP, label, partial(_draw_states, segments, axis, VIP_STYLE))


def _read_vip_state(event: Event) -> str:
    if is_vip_taken(event):
        return "held"
    return UNANSWERED if event.text == UNANSWERED else "not held"


def _build_backend_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each server. Those of management and statistics proxies appear only if there are no others."""
    backends = _group_events(events, EventKind.BACKEND)
    if any(carries_load(name) for name in backends):
        backends = {name: reports for name, reports in backends.items() if carries_load(name)}

    proxies = {get_proxy(name) for name in backends}
    for name, reports in backends.items():
        # The name is BALANCER/PROXY/SERVER. The label omits the proxy if there is only one.
        balancer, _, server = name.partition("/")
        if len(proxies) == 1:
            _proxy, _, server = server.rpartition("/")
        segments = find_intervals(reports, axis, lambda event: str(event.data.get("state") or event.text))
        yield Lane(LaneGroup.BACKENDS, f"{balancer}: {server}", partial(_draw_states, segments, axis, BACKEND_STYLE))


def _draw_states(segments: Sequence[LaneSegment], axis: svg.Axis, style: _StateStyle, top: float) -> list[str]:
    shapes = _draw_unknown_start(segments, axis, top)
    for segment in segments:
        left = axis.x(segment.start)
        width = axis.x(segment.end) - left
        tooltip = f"{segment.state} {segment.seconds:.1f} s"
        if segment.state == style.normal:
            shapes.append(_draw_bar(left, width, top, style.normal_colour, title=tooltip, margin=THIN_BAR_MARGIN))
            continue

        is_notable = segment.state == style.notable
        bar_colour = style.notable_colour if is_notable else svg.BAND
        text_colour = "white" if is_notable else svg.INK
        label = svg.choose_fitting([tooltip, segment.state], width - LABEL_PADDING)
        shapes.append(_draw_bar(left, max(width, MIN_BAR_WIDTH), top, bar_colour, title=tooltip))
        shapes.append(svg.text(left + LABEL_INDENT, top + BASELINE, label, fill=text_colour, bold=is_notable))
    return shapes


def _build_client_lanes(events: Sequence[Event], axis: svg.Axis) -> Iterator[Lane]:
    """Yield a lane for each client that was disconnected or cancelled before it had finished."""
    recent = [event for event in events if event.at >= axis.start]
    clients = _group_events(recent, EventKind.CLIENT)
    affected = []
    for role, client_events in clients.items():
        if _has_finished(client_events):
            client_events.pop()
        if any(is_client_event(event, *DISCONNECTS) for event in client_events):
            affected.append(role)

    for role in affected[:MAX_CLIENTS]:
        yield Lane(LaneGroup.CLIENTS, f"client {role}", partial(_draw_client, clients[role], axis))
    if others := affected[MAX_CLIENTS:]:
        yield Lane(LaneGroup.CLIENTS, f"and {len(others)} more", partial(_draw_other_clients, others, axis))


def _has_finished(events: Sequence[Event]) -> bool:
    """Return whether a client's last event is the close of a publisher that has sent all its messages."""
    last = events[-1]
    has_closed = last.data.get("reason") == NORMAL_CLOSE and last.data.get("unanswered") == 0
    has_given_up = len(events) > 1 and is_client_event(events[-2], *TIMEOUTS)
    return has_closed and not has_given_up


def _draw_other_clients(roles: Sequence[str], axis: svg.Axis, top: float) -> list[str]:
    label = "also disconnected: " + ", ".join(roles)
    return [svg.text(axis.left, top + BASELINE, label, fill=svg.SOFT, room=axis.right - axis.left)]


def _draw_client(events: Sequence[Event], axis: svg.Axis, top: float) -> list[str]:
    """Draw a mark for each of a client's events, on top of the times in which it was disconnected."""
    middle = top + HEIGHT / 2
    shapes = [svg.line(axis.left, middle, axis.right, middle, svg.RULE)]
    shapes += _draw_downtimes(events, axis, top)
    for event, x in _place_marks(events, axis):
        draw_mark, colour = CLIENT_MARKS[event.text]
        reason = event.data.get("reason", "")
        tooltip = f"{event.subject} {event.text} {reason}".strip()
        shapes.append(draw_mark(x, middle, colour, tooltip))
    return shapes


def _draw_downtimes(events: Sequence[Event], axis: svg.Axis, top: float) -> Iterator[str]:
    """Draw a bar from each disconnection of a client to the mark of its next connection."""
    down_since: float | None = None
    for event, x in _place_marks(events, axis):
        if event.text in DISCONNECTS and down_since is None:
            down_since = event.at
        elif event.text == ClientEventKind.CONNECTED and down_since is not None:
            tooltip = f"disconnected for {event.at - down_since:.1f} s"
            yield _draw_downtime(axis.x(down_since), x, top, tooltip)
            down_since = None

    if down_since is not None:
        yield _draw_downtime(axis.x(down_since), axis.right, top, "disconnected until the end")


def _place_marks(events: Sequence[Event], axis: svg.Axis) -> Iterator[tuple[Event, float]]:
    """Yield each event that has a mark, with its position. A mark that would hide another moves a little right."""
    first_free = axis.left
    for event in events:
        if event.text in CLIENT_MARKS:
            x = axis.x(event.at)
            if x < first_free:
                x = min(first_free, x + MAX_MARK_SHIFT)
            yield event, x
            first_free = x + MARK_SPACING


def _draw_downtime(left: float, right: float, top: float, tooltip: str) -> str:
    return _draw_bar(left, right - left, top, svg.GAP_HATCHING, title=tooltip, margin=DOWNTIME_MARGIN)


def phase_lanes(outages: Sequence[OutageMilestones], axis: svg.Axis) -> Iterator[Lane]:
    """Yield the lanes that divide outages into phases. Outages whose labels would collide get separate lanes."""

    def can_follow(previous: OutageMilestones, outage: OutageMilestones) -> bool:
        previous_end = _find_outage_label_end(previous, axis)
        if previous_end > axis.right:  # its label is drawn on the left instead
            _, previous_end = _find_edges(previous, axis)
        left, _ = _find_edges(outage, axis)
        return previous_end + LABEL_PADDING < left

    with_phases = [outage for outage in outages if outage.phases]
    for index, row in enumerate(_pack_rows(with_phases, can_follow)):
        label = "outage, by phase" if index == 0 else ""
        yield Lane(LaneGroup.FAULTS, label, partial(_draw_row, _draw_outage, row, axis))


def _find_edges(outage: OutageMilestones, axis: svg.Axis) -> tuple[float, float]:
    """Return the left and right edge of an outage's bar. Its stall counts from the injection, ``struck``."""
    since, until = outage.stall or (0.0, 0.0)
    return axis.x(outage.struck + since), axis.x(outage.struck + until)


def _format_outage_label(outage: OutageMilestones) -> str:
    if outage.waited_until_repair:
        return f"{outage.seconds:.1f} s, not served before the repair"
    longest = outage.dominating
    return f"{outage.seconds:.1f} s, longest: {longest}" if longest else ""


def _find_outage_label_end(outage: OutageMilestones, axis: svg.Axis) -> float:
    """Return where the label ends if it is drawn to the right of the bar."""
    _, right = _find_edges(outage, axis)
    return right + svg.width_of(_format_outage_label(outage)) + LABEL_PADDING


def _draw_outage(outage: OutageMilestones, axis: svg.Axis, top: float) -> list[str]:
    """Draw the phases in a frame, with the longest highlighted. The label is on the right if it fits there."""
    shapes = []
    for phase, plain_fill in zip(outage.phases, cycle(PHASE_FILLS)):
        fill = svg.HIGHLIGHT if phase == outage.dominating else plain_fill
        shapes += _draw_phase(phase, outage.struck, fill, axis, top)

    left, right = _find_edges(outage, axis)
    shapes.append(_draw_bar(left, max(right - left, MIN_BAR_WIDTH), top, "none", stroke=svg.INK))

    label = _format_outage_label(outage)
    if _find_outage_label_end(outage, axis) <= axis.right:
        shapes.append(svg.text(right + LABEL_INDENT, top + BASELINE, label, bold=True, halo=True))
    else:
        x = left - LABEL_INDENT
        shapes.append(svg.text(x, top + BASELINE, label, anchor="end", bold=True, halo=True, room=x - axis.left))
    return shapes


def _draw_phase(phase: OutagePhase, injected_at: float, fill: str, axis: svg.Axis, top: float) -> list[str]:
    phase_end = phase.start + phase.seconds
    left = axis.x(injected_at + phase.start)
    right = axis.x(injected_at + phase_end)
    tooltip = f"{phase} ({phase.detail})" if phase.detail else str(phase)
    shapes = [_draw_bar(left, right - left, top, fill, title=tooltip)]

    label = svg.choose_fitting([str(phase), phase.kind], right - left - LABEL_PADDING, svg.SMALL_FONT_SIZE)
    if label:
        shapes.append(svg.text((left + right) / 2, top + BASELINE, label, anchor="middle", size=svg.SMALL_FONT_SIZE))
    return shapes
