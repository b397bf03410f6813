"""The fault injector. A fault lasts as long as its ``with`` block, and counts only once a probe has confirmed it.

Injection, confirmation, heal and recovery are recorded on the timeline. ``fault.injected`` and ``fault.healed`` carry
the time at which the action began, and its duration as ``data['took']``. If ``inject`` returns a time, that is used
instead.

An injection that raises may have struck some members already, so it is recorded too, with ``data['is_partial']``.
``fault.injected`` therefore only says that the stack may be disturbed. The evidence of a fault is ``fault.seen``.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from functools import partial

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import Budget, EarlyEnd, Extender, await_match, format_error, to_budget
from pytest_rmqha.errors import (
    FaultNotInjected,
    HarnessError,
    InvariantNotUpheld,
    NotHealed,
    StopPending,
    add_further_error,
    keep_unexplained_error,
)
from pytest_rmqha.faults.background import Background
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.problems import blaming
from pytest_rmqha.model.queues.size import extend_for_queues, slow_down_for_queues

POLL_INTERVAL = 0.1  # seconds
SLOWEST_BOOT_POLL = 0.5  # seconds
BOOT_POLL_SHARE = 0.1
"""The pause between polls of a booting broker, as a share of the time waited so far.

Scenarios measure the time until a cluster is whole again by the end of this wait, so this is their relative error.
"""

Step = Callable[[str, str], AbstractContextManager[object]]


def _no_step(_act: str, _title: str) -> AbstractContextManager[object]:
    return contextlib.nullcontext()


def _notify(listeners: Iterable[Callable[[Fault], None]], fault: Fault) -> None:
    for listener in listeners:
        listener(fault)


class Chaos:
    """The fault injector of one scenario.

    - ``on_step(act, title)`` wraps each injection or heal, and the wait for its effect, in a report step.
    - ``permit(fault, active_faults)`` is called before each injection, and raises a HarnessError to refuse it.
    - ``queue_count`` extends the time for recovery, which takes longer with many queues.
    - ``extend_recovery`` is asked for more time when the wait for a recovery reaches its deadline.
    - ``may_end_early`` lets a fault's ``explain_no_recovery`` end that wait.
    - ``repair()`` is polled during the recovery from the last active fault, which also waits for it to return True.
    - ``review(fault)`` is called after each fault, and raises a HarnessError if its outcome cannot be judged.
    """

    def __init__(
        self,
        timeline: Timeline,
        *,
        on_step: Step = _no_step,
        clock: Callable[[], float] = now,
        sleep: Callable[[float], None] = time.sleep,
        queue_count: int = 0,
        permit: Callable[[Fault, tuple[Fault, ...]], None] = lambda _fault, _active: None,
        extend_recovery: Extender | None = None,
        may_end_early: bool = True,
        repair: Callable[[], bool] = lambda: True,
        review: Callable[[Fault], None] = lambda _fault: None,
    ) -> None:
        self.unhealed: list[Fault] = []
        """The faults whose heal failed. The stack cannot be reused while there are any."""
        self.stayed_down = False
        """Whether a fault was undone and the stack did not recover."""
        self.allowed_logs: tuple[AllowedLog, ...] = ()
        """The log lines that the faults so far are known to cause, including faults that were only partly injected."""

        self.amend: Callable[[Fault], Fault] = lambda fault: fault
        """Returns what ``inject`` injects, and yields, in place of a fault: the same one with a repair, for example."""
        self.before_injection: list[Callable[[Fault], None]] = []
        """These receive each fault that is about to be injected."""
        self.background_failure: InvariantNotUpheld | None = None
        """A failure to recover from ``inject_async``. The lease raises it too, because a cancelled task drops it."""
        self.after_recovery: list[Callable[[Fault], None]] = []
        """These receive each fault that has been healed and is gone."""
        self.on_strike: list[Callable[[Fault], None]] = []
        """These receive each fault that is injected while no other is active.

        They are called just before the injection or, if the fault stops the cluster, once it has done so.
        """

        self._permit = permit
        self._repair = repair
        self._review = review
        self._extend_recovery = extend_recovery
        self._may_end_early = may_end_early
        self._timeline = timeline
        self._on_step = on_step
        self._clock = clock
        self._sleep = sleep
        self._queue_count = queue_count
        self._active: list[Fault] = []
        self._confirmed: list[Fault] = []
        self._refused: list[Fault] = []
        self._pending_stops: list[Fault] = []
        self._background = Background()

    @property
    def has_begun(self) -> bool:
        """Return whether a fault was requested, whatever became of it."""
        return bool(self._active or self._confirmed or self._refused)

    @property
    def missed(self) -> tuple[str, ...]:
        """Return the titles of the faults that were requested but never confirmed in effect."""
        confirmed = {fault.title for fault in self._confirmed}
        return tuple(dict.fromkeys(fault.title for fault in self._refused if fault.title not in confirmed))

    @property
    def confirmed(self) -> tuple[Fault, ...]:
        """Return the faults that were confirmed in effect, oldest first."""
        return tuple(self._confirmed)

    @property
    def active(self) -> tuple[Fault, ...]:
        """Return the faults that were started and are not yet confirmed gone, oldest first."""
        return tuple(self._active)

    @contextlib.contextmanager
    def inject(self, fault: Fault) -> Iterator[Fault]:
        """Keep the fault in effect during the block, and always heal it afterwards.

        Raise FaultNotInjected if it is in effect beforehand or does not take effect in time, and NotHealed if it does
        not clear. If the block raises, a failed heal becomes a note on that error, except that a stack which does not
        recover takes precedence over a HarnessError.
        """
        fault = self.amend(fault)
        try:
            self._permit(fault, self.active)
            fault.refuse_what_is_there()
        except HarnessError as error:
            self._refused.append(fault)
            why = "already in effect" if isinstance(error, FaultNotInjected) else "not permitted"
            self._record(EventKind.NOTE, fault, text=f"not injected: {why}")
            raise

        try:
            with self._keep_in_effect(fault):
                yield fault
        except InvariantNotUpheld:
            self._review(fault)
            raise
        self._review(fault)

    @contextlib.asynccontextmanager
    async def inject_async(self, fault: Fault) -> AsyncIterator[Fault]:
        """Do what ``inject`` does, in another thread, so that the event loop keeps running.

        A cancellation waits for the injection or heal that is under way, and the fault is healed before it is raised.
        """
        if self._background.is_closed:
            raise HarnessError(f"“{fault}” was not injected, because its test has ended. Await the task in that test")
        injection = contextlib.ExitStack()
        try:
            with self._on_step("inject", fault.title):
                await self._background.run(partial(injection.enter_context, self.inject(fault)))
            yield fault
        except BaseException as error:
            await self._end_in_background(fault, partial(injection.__exit__, type(error), error, error.__traceback__))
            raise
        await self._end_in_background(fault, injection.close)

    async def _end_in_background(self, fault: Fault, end: Callable[[], object]) -> None:
        step = self._on_step if fault in self._active else _no_step
        with step("heal", fault.title):
            await self._background.run(end)

    def close(self) -> None:
        """Refuse ``inject_async`` from now on. A task can outlive its test, and must not strike the next one."""
        self._background.close()

    def _open_step(self, act: str, fault: Fault) -> AbstractContextManager[object]:
        """Return the report step. ``inject_async`` opens its own, because Allure tracks the test by its thread."""
        step = _no_step if self._background.is_current_thread else self._on_step
        return step(act, fault.title)

    @contextlib.contextmanager
    def _keep_in_effect(self, fault: Fault) -> Iterator[None]:
        _notify(self.before_injection, fault)
        listeners = () if self._active else tuple(self.on_strike)
        if not fault.stops_cluster:
            _notify(listeners, fault)
        self._active.append(fault)
        self.allowed_logs += fault.allowed_logs
        try:
            self._inject_and_confirm(fault)
            if fault.stops_cluster:
                _notify(listeners, fault)
            yield
        except BaseException as error:
            self._heal_after_error(fault, error)
            raise
        self.heal(fault)

    def _heal_after_error(self, fault: Fault, error: BaseException) -> None:
        """Heal the fault without hiding ``error``, unless that is a HarnessError and the stack does not recover."""
        try:
            self.heal(fault)
        except (NotHealed, InvariantNotUpheld) as not_healed:
            if isinstance(not_healed, InvariantNotUpheld) and isinstance(error, HarnessError):
                keep_unexplained_error(not_healed, error)
                raise not_healed from error
            add_further_error(error, "The fault was not healed either", not_healed)

    def heal(self, fault: Fault) -> None:
        """Heal an active fault before the end of its block, and wait until it is gone.

        Raise InvariantNotUpheld if the fault is undone but the stack does not recover.
        """
        if fault in self._active:
            with self.healing(fault):
                fault.heal()

    @contextlib.contextmanager
    def healing(self, fault: Fault) -> Iterator[None]:
        """Let the block undo an active fault in place of ``fault.heal``, and then wait until the fault is gone.

        If the block raises, the fault stays active, so ``inject`` still heals it.
        """
        if fault not in self._active:
            raise HarnessError(f"“{fault}” is not active, so it cannot be healed. Use healing() within inject()")
        began = self._clock()
        try:
            with self._open_step("heal", fault):
                yield
                self._record(EventKind.FAULT_HEALED, fault, at=began, took=self._clock() - began)
                self._await_recovery(fault)
        except BaseException as error:
            self._record_failed_heal(fault, error)
            if isinstance(error, NotHealed) and self._is_undone(fault):
                self._raise_no_recovery(fault, error)
            is_interrupt = not isinstance(error, Exception)
            if is_interrupt or isinstance(error, NotHealed | InvariantNotUpheld):
                raise
            raise NotHealed(f"healing “{fault}” failed: {format_error(error)}") from error
        self._forget(fault)
        self._record(EventKind.FAULT_GONE, fault, after=self._clock() - began)
        _notify(self.after_recovery, fault)

    def _record_failed_heal(self, fault: Fault, error: BaseException) -> None:
        if fault not in self.unhealed:
            self.unhealed.append(fault)
        self._record(EventKind.NOTE, fault, text=f"not healed: {type(error).__name__}")

    def _raise_no_recovery(self, fault: Fault, error: NotHealed) -> None:
        """Blame the stack instead of the harness: for example, a killed broker runs again but does not rejoin."""
        self._forget(fault)
        self.stayed_down = True
        failure = InvariantNotUpheld(f"the stack did not recover after the fault was removed: {error}")
        failure.is_failed_recovery = True
        if self._background.is_current_thread:
            self.background_failure = failure
        with blaming(fault.measures):
            raise failure from error

    def _forget(self, fault: Fault) -> None:
        self._active = [active for active in self._active if active is not fault]
        self.unhealed = [unhealed for unhealed in self.unhealed if unhealed is not fault]
        self._pending_stops = [pending for pending in self._pending_stops if pending is not fault]

    def _is_undone(self, fault: Fault) -> bool:
        if fault in self._pending_stops:  # the broker still runs, but its boot may not even have begun
            return False
        try:
            return fault.undone()
        except Exception:  # a failed probe proves nothing and must not hide the original error
            return False

    def heal_all(self) -> None:
        """Heal all active faults, newest first, including those whose heal failed before.

        Every fault is tried before the first failure is raised; the other failures become notes on it.
        """
        self._background.finish()  # an interrupt ends the event loop, but not an injection that is under way
        failures: list[NotHealed | InvariantNotUpheld] = []
        for fault in reversed(self.active):
            try:
                self.heal(fault)
            except (NotHealed, InvariantNotUpheld) as error:
                failures.append(error)

        if failures:
            first, *others = failures
            for other in others:
                first.add_note(f"Another heal failed: {other}")
            raise first

    def _inject_and_confirm(self, fault: Fault) -> None:
        """Inject the fault and wait until it is in effect. Any failure becomes FaultNotInjected."""
        began = self._clock()
        try:
            with self._open_step("inject", fault):
                self._inject_and_record(fault, began)
                self._await_effect(fault)
        except Exception as error:
            self._refused.append(fault)
            self._record(EventKind.NOTE, fault, text=f"not injected: {type(error).__name__}")
            if isinstance(error, FaultNotInjected):
                raise
            raise FaultNotInjected(f"injecting “{fault}” failed: {format_error(error)}") from error
        self._confirmed.append(fault)
        self._record(
            EventKind.FAULT_SEEN,
            fault,
            after=self._clock() - began,
            stops_cluster=fault.stops_cluster,
            is_combined=fault.is_combined,
        )

    def _inject_and_record(self, fault: Fault, began: float) -> None:
        """Call ``fault.inject``, and record that at the time which it returns, or else at the start of the call."""
        try:
            reported_at = fault.inject()
        except BaseException as error:
            if isinstance(error, StopPending):
                self._pending_stops.append(fault)
            took = self._clock() - began
            self._record(EventKind.FAULT_INJECTED, fault, at=began, took=took, called=0.0, is_partial=True)
            raise

        ended = self._clock()
        at = began
        # A time outside the call is from another machine's clock, and cannot be used.
        if isinstance(reported_at, float) and began <= reported_at <= ended:
            at = reported_at
        self._record(EventKind.FAULT_INJECTED, fault, at=at, took=ended - at, called=at - began, kinds=fault.kinds)

    def _await_effect(self, fault: Fault) -> None:
        what = f"the fault “{fault}” to take effect"
        with self._timeline.waiting(f"“{fault}” in effect"):
            self._poll(
                fault.in_effect, what=what, within=to_budget(fault.within), every=POLL_INTERVAL, error=FaultNotInjected
            )

    def _await_recovery(self, fault: Fault) -> None:
        what = f"recovery from the fault “{fault}”"
        within = extend_for_queues(to_budget(fault.gone_within), self._queue_count)
        every = partial(self._choose_recovery_pause, fault)
        early_end: EarlyEnd[bool] = EarlyEnd(lambda _is_gone: fault.explain_no_recovery())
        try:
            with self._timeline.waiting(f"“{fault}” gone"):
                self._poll(
                    partial(self._has_recovered, fault),
                    what=what,
                    within=within,
                    every=every,
                    error=NotHealed,
                    extend=self._extend_recovery,
                    early_end=early_end if self._may_end_early else None,
                )
        except NotHealed:
            if early_end.reason:
                self._record(EventKind.NOTE, fault, text=early_end.reason, rules_out_recovery=True)
            raise

    def _has_recovered(self, fault: Fault) -> bool:
        is_repaired = len(self._active) > 1 or self._repair()  # another fault may be what has stopped a program
        return fault.is_gone() and is_repaired

    def _choose_recovery_pause(self, fault: Fault, waited: float) -> float:
        """Poll a broker less often as its boot goes on, because each poll takes CPU time from it."""
        pause = POLL_INTERVAL
        if FaultKind.BROKER in fault.kinds or FaultKind.HOST in fault.kinds:
            pause = min(max(POLL_INTERVAL, waited * BOOT_POLL_SHARE), SLOWEST_BOOT_POLL)
        return slow_down_for_queues(pause, self._queue_count)

    def _poll(
        self,
        probe: Callable[[], bool],
        *,
        what: str,
        within: Budget,
        every: float | Callable[[float], float],
        error: type[Exception],
        extend: Extender | None = None,
        early_end: EarlyEnd[bool] | None = None,
    ) -> None:
        await_match(
            probe,
            bool,
            what=what,
            within=within,
            every=every,
            error=error,
            ignore=(HarnessError,),
            clock=self._clock,
            sleep=self._sleep,
            extend=extend,
            early_end=early_end,
        )

    def _record(
        self, kind: EventKind, fault: Fault, *, text: str = "", at: float | None = None, **data: object
    ) -> None:
        if at is None:
            at = self._clock()
        self._timeline.add(kind, fault.title, text, at, targets=fault.targets, **data)
