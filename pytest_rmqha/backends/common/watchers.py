"""Background watchers that record changes in the balancers' backend states and VIP ownership."""

from __future__ import annotations

import contextlib
import functools
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.backends.clients.address_monitor import COMMAND, AddressMonitor
from pytest_rmqha.backends.clients.frames import FramedSocket
from pytest_rmqha.backends.clients.haproxy import KeepsLastReading
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import UNANSWERED, EventKind, Timeline
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip

HELD = "held"
NOT_HELD = "not held"
VIP_INTERVAL = 0.15
OTHER_VIP_INTERVAL = 0.5
MONITORED_INTERVAL = 1.0
"""A host that reports changes of its addresses is read after each, and otherwise only this often."""
SLOW = 3.0
"""If a probe takes more seconds than this, the states during it count as unknown."""
STUCK = 10.0
"""A probe that takes this many seconds is hung, since the steady state check has just used the same engine.

The longest gap seen in full runs was 5.3 s, next to a frozen HAProxy, whose probes time out after 1.5 s each.
"""


@dataclass
class Watchers:
    """The watchers of a stack: one for each balancer's servers, and one for each VIP on each balancer."""

    timeline: Timeline
    balancers: Sequence[Balancer]
    vip: Vip | None
    running: list[Watch] = field(default_factory=list)
    other_vips: Sequence[Vip] = ()
    open_on_host: Callable[[str, Sequence[str]], FramedSocket] | None = None
    """Starts a command on a service's host, where it outlives every fault. None if the back end has no such place."""
    _monitors: list[AddressMonitor] = field(default_factory=list, init=False)

    def start(self) -> None:
        self._start_monitors()
        watches = []
        for balancer in self.balancers:
            probe = functools.partial(_read_backend_states, balancer)
            describe = functools.partial(_describe_backend_state, balancer)
            watches.append(Watch(balancer.service, self.timeline, EventKind.BACKEND, probe, describe=describe))
        if self.vip is not None:
            watches += self._make_vip_watches(self.vip, VIP_INTERVAL)
        for vip in self.other_vips:
            watches += self._make_vip_watches(vip, OTHER_VIP_INTERVAL)

        for watch in watches:
            watch.start()
        self.running = watches

    def _start_monitors(self) -> None:
        if self.vip is None or self.open_on_host is None:
            return
        with contextlib.suppress(ToolFailed):  # the VIP is polled instead
            for balancer in self.vip.balancers:
                connection = self.open_on_host(balancer.service, COMMAND)
                self._monitors.append(AddressMonitor(connection, self._wake_all))

    def _wake_all(self) -> None:
        for watch in list(self.running):
            watch.wake()

    def _choose_vip_pause(self, vip: Vip, unmonitored: float) -> float:
        running = [monitor for monitor in self._monitors if monitor.is_running]
        return MONITORED_INTERVAL if len(running) == len(vip.balancers) else unmonitored

    def _make_vip_watches(self, vip: Vip, interval: float) -> list[Watch]:
        every = functools.partial(self._choose_vip_pause, vip, interval)
        probes = [functools.partial(_read_vip_state, vip, balancer) for balancer in vip.balancers]
        return [Watch(vip.address, self.timeline, EventKind.VIP, probe, every) for probe in probes]

    def replace_stalled(self) -> tuple[str, ...]:
        """Replace the watchers that have died or hung, and return their names."""
        if self.balancers and not self.running:
            return ("the balancers: no watcher was started",)
        stalled = [watch for watch in self.running if watch.is_stalled]
        self.running = [watch.restart() if watch in stalled else watch for watch in self.running]
        return tuple(watch.name for watch in stalled)

    def stop(self) -> None:
        for watch in self.running:
            watch.stop()
        self.running.clear()
        while self._monitors:
            self._monitors.pop().close()


def _read_backend_states(balancer: Balancer) -> Mapping[str, str]:
    return {f"{balancer}/{server}": state for server, state in balancer.backends().items()}


def _describe_backend_state(balancer: Balancer, subject: str, state: str) -> Mapping[str, str]:
    """Return a server's address, and why it is DOWN, without a further request."""
    if state not in ("UP", "DOWN") or not isinstance(balancer.page, KeepsLastReading):
        return {}
    try:
        check = balancer.page.last_reading.describe_check(subject.removeprefix(f"{balancer}/"))
    except (ToolFailed, KeyError):
        return {}
    return check if state == "DOWN" else {"address": check["address"]}


def _read_vip_state(vip: Vip, balancer: Balancer) -> Mapping[str, str]:
    return {str(balancer): HELD if vip.held_by(balancer) else NOT_HELD}


class Watch:
    """Polls ``probe``, which maps subjects to states, in a thread and records each change as an event.

    ``describe(subject, state)`` returns further data for that event. It must neither block nor raise.
    """

    def __init__(
        self,
        name: str,
        timeline: Timeline,
        kind: str,
        probe: Callable[[], Mapping[str, str]],
        every: float | Callable[[], float] = 0.25,
        describe: Callable[[str, str], Mapping[str, str]] = lambda _subject, _state: {},
    ) -> None:
        self.name = name
        self._timeline = timeline
        self._kind = kind
        self._probe = probe
        self._every = every
        self._describe = describe
        self.last: dict[str, str] = {}  # the last recorded state of each subject
        self._probing_since: float | None = None  # None between two probes
        self._stop = threading.Event()
        self._due = threading.Event()
        self._thread = threading.Thread(target=self._watch, name=f"rmqha-watch-{name}", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def wake(self) -> None:
        """Probe now, or right after the probe that is in progress."""
        self._due.set()

    def stop(self) -> None:
        self._stop.set()
        self.wake()
        self._thread.join(timeout=10)

    def _watch(self) -> None:
        while not self._stop.is_set():
            began = now()
            self._probing_since = began
            states = self._read_states()
            self._probing_since = None

            if self._stop.is_set():  # it may have been replaced during the probe
                return
            if now() - began > SLOW:
                self._record_gap(began)
                self.last.clear()  # so that every state is recorded again, which ends the gap
            self._record_changes(states)
            self._due.wait(self._every() if callable(self._every) else self._every)
            self._due.clear()

    def _read_states(self) -> dict[str, str]:
        try:
            return dict(self._probe())
        except Exception:  # an exception would be lost in this thread, so record the gap instead
            subjects = self.last or [self.name]  # before the first answer, no subject is known
            return dict.fromkeys(subjects, UNANSWERED)

    def _record_changes(self, states: Mapping[str, str]) -> None:
        for subject, state in states.items():
            if self.last.get(subject) != state:
                self.last[subject] = state
                self._emit(subject, state)

    def _record_gap(self, since: float) -> None:
        """Record that every subject's state is unknown from that time on."""
        for subject in list(self.last):  # a snapshot, because ``restart`` runs in another thread
            self._emit(subject, UNANSWERED, since)

    def restart(self) -> Watch:
        """Start and return a replacement. This watcher records nothing more, even if its probe returns."""
        self._stop.set()
        since = self._probing_since
        if since is not None:
            self._record_gap(since)
        fresh = Watch(self.name, self._timeline, self._kind, self._probe, self._every, self._describe)
        fresh.start()
        return fresh

    @property
    def is_stalled(self) -> bool:
        """Return whether the thread has died or hung without being stopped, so that its last state is stale."""
        since = self._probing_since
        hangs = since is not None and now() - since > STUCK
        return not self._stop.is_set() and (hangs or not self._thread.is_alive())

    def _emit(self, subject: str, state: str, at: float | None = None) -> None:
        if self._kind == EventKind.VIP:
            self._timeline.add(EventKind.VIP, self.name, state, at, member=subject, held=state == HELD)
        else:
            self._timeline.add(self._kind, subject, state, at, state=state, **self._describe(subject, state))
