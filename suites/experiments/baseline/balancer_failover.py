"""Each balancer has its turn: the holder's host dies, comes back, and then haproxy freezes on each that has the VIP.

All strikes are silent. A host that says goodbye, or a haproxy that is gone from the process table, would hide slow timers
and checks that ask the process table. Heartbeats are short, so that the broker soon requeues what the consumer's
abandoned connections hold.

How long a balancer that is back may take to take the VIP back, by what keepalived's own files state: how long to look.

Only the length of the look comes from the files, never what is promised. Limits: a delay that a program of theirs makes (a
check or notify script that sleeps, a start of keepalived that waits) is in no file that is read here, and a return that is
due later than ``LONGEST`` is not watched at all.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from experiments.workloads.short_heartbeats import HEARTBEAT
from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.vip import find_slow_balancer, interruptions, stretches
from pytest_rmqha.config.keepalived.parser import read
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.vip import Vip
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import PROBER, History
from pytest_rmqha.workload.workload import Workload

TAKEN_WITHIN = seconds(10)
APART = 6.0
"""Seconds between two strikes. Failed connects that are less than 5 s apart count as one wait."""


@dataclass(frozen=True)
class Turn:
    """``taken_after``: seconds from the strike until the heir alone held the VIP; None if it did not in ``TAKEN_WITHIN``.

    ``served``: whether the heir's clients were served then. ``others``: the same seconds for each other address that the struck
    host had. ``slow_host``: the balancer that took longer over its part.
    """

    struck: str
    how: str
    heir: str
    taken_after: float | None
    served: bool
    others: Mapping[str, float | None] = field(default_factory=dict)
    slow_host: str = ""


@dataclass(frozen=True)
class Turns:
    """``interrupted_by_return``: changes of holder from the heir's take-over until ``watched`` seconds after the return.

    ``unseen``: why that was not counted; empty if it was.
    """

    history: History
    turns: tuple[Turn, ...]
    interrupted_by_return: int
    watched: float
    unseen: str


@experiment(seconds=29)
def each_balancer_has_its_turn(stage: Stage) -> Turns:
    vip = stage.vip
    watched = _due_within(stage)
    _await_what_is_due(stage, watched)
    queue = stage.quorum("quorum.turns", home=stage.cluster.nodes[0])
    workload = stage.workload(queue)
    workload.access = replace(workload.access, heartbeat=HEARTBEAT)
    workload.prepare()
    workload.consume(queue)
    workload.publish(queue, rate=workload.rate, window=500)
    workload.probe(PROBER, every=0.5, timeout=5)
    workload.await_progress(within=seconds(20))

    first = vip.holder()
    heir = vip.other(first)
    turns = [_turn(stage, workload, vip_faults.killed(first, vip), "host killed", first, heir)]
    interrupted, unseen = _interrupted_by_return(stage, turns[0], watched)
    if any(
        other.holder() == heir for other in stage.other_vips
    ):  # crossed addresses: that host's death takes others away
        turns.append(_turn(stage, workload, vip_faults.killed(heir, vip), "host killed", heir, first))
        _await_end_of(stage, clock.now(), APART)
    for _ in stage.balancers:  # each has a check of its own
        holder = vip.holder()
        frozen = vip_faults.haproxy_frozen(holder, vip)
        turns.append(_turn(stage, workload, frozen, "haproxy frozen", holder, vip.other(holder)))

    return Turns(workload.collect(), tuple(turns), interrupted, watched, unseen)


def _turn(stage: Stage, workload: Workload, fault: Fault, how: str, struck: Balancer, heir: Balancer) -> Turn:
    # A check that looks at haproxy need not move what another program serves.
    moving = [other for other in stage.other_vips if how == "host killed" and other.held_by(struck)]
    with stage.chaos.inject(fault):
        began = max(e.at for e in stage.events if e.kind == "fault.injected")
        with stage.timeline.waiting("the VIP to be taken over"):
            taken = _taken(stage.vip, heir, began)
            others = {other.address: _taken(other, heir, began) for other in moving}
        served = taken is not None and _served(stage, workload)
    slow_host = find_slow_balancer(stage.events, stage.vip.address, str(struck), str(heir))
    return Turn(str(struck), how, str(heir), taken, served, others, slow_host)


def _taken(vip: Vip, heir: Balancer, since: float) -> float | None:
    try:
        vip.await_holder(heir, within=TAKEN_WITHIN)
    except InvariantNotUpheld:
        return None
    return clock.now() - since


def _served(stage: Stage, workload: Workload) -> bool:
    """Where AMQP is not behind the VIP, whoever asks the management there is the heir's client."""
    if stage.services.amqp_at_vip is None:
        return _management_answers(stage)
    try:
        workload.await_progress(within=seconds(10))
    except (InvariantNotUpheld, NoVerdict):
        return False
    return True


def _management_answers(stage: Stage) -> bool:
    asked = "the management through the VIP"
    try:
        await_match(stage.name_through_the_vip, bool, what=asked, within=seconds(10), ignore=(ToolFailed, KeyError))
    except BudgetSpent:
        return False
    return True


def _await_what_is_due(stage: Stage, within: float) -> None:
    """A balancer that came back just now may still be about to preempt: its return is not the one that is looked at."""
    if within > LONGEST:
        return
    mine = {balancer.service for balancer in stage.balancers}
    events = stage.timeline.events
    came = [e.at for e in events if e.kind == "fault.gone" and mine & set(e.data["targets"])]
    built = [e.at for e in events if e.kind == "note" and e.subject == "stack"] or [events[0].at]
    _await_end_of(stage, max(came + built), within)


def _interrupted_by_return(stage: Stage, turn: Turn, watched: float) -> tuple[int, str]:
    """(changes of holder since the heir was alone with it, why they were not counted)"""
    if turn.taken_after is None:
        return 0, "the VIP was not taken over, so nobody had anything to lose by a return"
    if watched > LONGEST:
        return 0, f"by keepalived's files a return may take {watched:g} s to be felt: at most {LONGEST:g} s are watched"
    _await_end_of(stage, clock.now(), watched)
    address = stage.vip.address
    struck = max(e.at for e in stage.events if e.kind == "fault.injected")
    held = stretches(stage.timeline.events, address, (struck, clock.now()))
    own = next((n for n, stretch in enumerate(held) if stretch.sole == turn.heir), len(held))
    if own == len(held) or (held[-1].sole is None and held[-1].unknown):
        return 0, f"who held {address} after the return was not seen: {[s.describe(struck) for s in held]}"
    return interruptions(held[own:]), ""


def _await_end_of(stage: Stage, since: float, watched: float) -> None:
    until, settled = since + seconds(watched).seconds, "a return to settle"
    try:
        with stage.timeline.waiting(settled):
            await_match(clock.now, lambda at: at >= until, what=settled, within=seconds(watched), every=0.5)
    except BudgetSpent:
        raise NoVerdict("the return was not watched to its end") from None


def _due_within(stage: Stage) -> float:
    """Of all balancers: every line that a keepalived reads, included files and ``@host`` lines among them."""
    read_by = (read(stage.stack.config_files[balancer.service]) for balancer in stage.balancers)
    return due_within(line.text for reading in read_by for line in reading.lines)


SHORTEST, LONGEST = 12.0, 90.0
"""Seconds: three advertisements of 2 s, the skew time and a script's first answers; and what one scenario may wait."""
SLACK = 5.0
ADVERTISEMENTS = 4  # three of silence, and the skew time, which is less than one more
STATED = re.compile(r"(?<![\w-])(vrrp_startup_delay|preempt_delay|advert_int|interval|rise)\s+(\d+(?:\.\d+)?)(?![\w.])")
USUAL = {"advert_int": 1.0, "interval": 1.0, "rise": 1.0}
COMMENT = re.compile(r"(?:^|\s)[#!].*")


def due_within(lines: Iterable[str]) -> float:
    """Seconds after a return within which a preemption that these lines make has begun; the longest of each delay counts."""
    stated = dict(USUAL)
    for line in lines:
        for key, value in STATED.findall(COMMENT.sub("", line)):
            stated[key] = max(float(value), stated.get(key, 0.0))
    delays = stated.get("vrrp_startup_delay", 0.0) + stated.get("preempt_delay", 0.0)
    own = ADVERTISEMENTS * stated["advert_int"] + stated["interval"] * stated["rise"] + SLACK
    return delays + max(own, SHORTEST)
