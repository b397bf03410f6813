"""A scenario leases the session's one cluster: steady state in, a vhost of its own, heal and steady state out.

The way out belongs to the scenario's *call*: a stack that does not come back whole is that scenario's red verdict.
"""

from __future__ import annotations

import contextlib
import re
import traceback
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.checkers.logs import ENDED, AllowedLog, blamed_on_the_version
from pytest_rmqha.config.diagnosis.suspects import SEE, see
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict, StackNotUp
from pytest_rmqha.expectations.problems import Measure
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.lease import LOAD_USER, LeasedStack, Stage
from pytest_rmqha.steady import OURS
from pytest_rmqha.waiting import seconds

STEADY_AFTER = seconds(60)
ENDS_THE_SESSION = (KeyboardInterrupt, SystemExit)


@contextlib.contextmanager
def lease(
    stack: LeasedStack, name: str, chaos: Callable[[], Chaos], allowed_logs: Sequence[AllowedLog] = ()
) -> Iterator[Stage]:
    """The stack for one scenario. Raises InvariantNotUpheld when it isn't whole again within 60 s after the scenario.

    An interrupt ends the session: there is evidence, faults are healed and the vhost goes (the stack may be kept), but
    nobody waits to see it whole, and it counts as worn. A second one breaks that off.
    """
    stack.leases += 1
    vhost = OURS + re.sub(r"[^A-Za-z0-9]+", "-", name)[:60]
    try:
        with stack.timeline.waiting("steady state before"):
            stack.steady.wait(
                within=seconds(60), error=StackNotUp, what=f"steady state before {name}", when=f"before {name}"
            )
        _make_vhost(stack, vhost)
    except BaseException as error:
        stack.worn = True
        if isinstance(error, StackNotUp):
            add_diagnosis(stack, error)
        raise
    started = stack.timeline.add("scenario.begin", name).at
    stage = Stage(name, stack, replace(stack.cluster, vhost=vhost), chaos(), started, tuple(allowed_logs))
    try:
        yield stage
    except BaseException as error:
        stage.is_broken_off = True
        if isinstance(error, InvariantNotUpheld):
            add_diagnosis(stack, error, stage)
        with contextlib.suppress(Exception):
            stack.dump(name, "".join(traceback.format_exception(error)))
        try:
            if isinstance(error, ENDS_THE_SESSION):
                _abandon(stack, stage, vhost)
            else:
                _leave(stack, stage, vhost)
        except Exception as left:
            if isinstance(left, InvariantNotUpheld) and _is_ours(error):
                raise left from error  # the worst wins: what the stack did not keep outweighs what we could not do
            error.add_note(f"And the stack was not whole afterwards: {type(left).__name__}: {left}")
        raise
    with contextlib.suppress(Exception):
        stack.dump(name, "")
    try:
        _leave(stack, stage, vhost)
        if missed := stage.chaos.missed:
            raise NoVerdict(
                f"what follows from a fault was judged, and this one was never in effect: {'; '.join(missed)}"
            )
    except (InvariantNotUpheld, HarnessError) as error:
        with contextlib.suppress(Exception):
            stack.dump(name, "".join(traceback.format_exception(error)))
        raise


def add_diagnosis(stack: LeasedStack, error: StackNotUp | InvariantNotUpheld, stage: Stage | None = None) -> None:
    """Append a diagnosis to the error's first line, unless that names places already."""
    first, newline, rest = str(error).partition("\n")
    if SEE in first:
        return
    try:
        if stage and stage.chaos.stayed_down and not error.hosts:
            problems = stack.steady.problems()
            error.hosts = tuple(stack.steady.find_hosts(problems))
            error.measures = error.measures or tuple(dict.fromkeys(p.measure for p in problems if p.measure))
        diagnosis = stack.diagnose(error.measures, error.hosts, stage.started if stage else 0.0)
        error.args = (f"{first}{diagnosis}{newline}{rest}",)
    except Exception as failure:  # the verdict stands, and the stack still has to be healed
        error.add_note(f"The diagnosis failed: {type(failure).__name__}: {failure}")


def _is_ours(error: BaseException) -> bool:
    """Neither something that was asserted nor what ends a test or the session."""
    return isinstance(error, Exception) and not isinstance(error, AssertionError)


def _make_vhost(stack: LeasedStack, vhost: str) -> None:
    api = stack.cluster.any_answering().api
    try:
        api.put_vhost(vhost)
        for user in ("rmqha-admin", LOAD_USER):
            api.put_permissions(vhost, user)
    except BaseException:
        with contextlib.suppress(Exception):
            api.delete_vhost(vhost)
        raise


def _leave(stack: LeasedStack, stage: Stage, vhost: str) -> None:
    """Heal, be whole, and take the vhost away whatever came of it: one red scenario must not redden the next."""
    stack.worn = True
    try:
        stage.chaos.heal_all()
        _look_at_everything(stack, stage)
    except BaseException:
        try:
            _delete(stack, vhost)
        except Exception:  # its queues and policies would be the next scenario's
            stack.worn = True
        raise
    try:
        _delete(stack, vhost)
    except BaseException:
        stack.worn = True
        raise
    stack.timeline.add("scenario.end", stage.name)


def _look_at_everything(stack: LeasedStack, stage: Stage) -> None:
    """No look hides another: what the stack did not keep is raised first, and everything else is a note on it."""
    failures = _failures(lambda: _reset(stack), lambda: _await_steady(stack, stage))
    stack.worn = bool(failures) or stage.is_used_up
    failures += _failures(lambda: _refuse_blind(stack), lambda: _audit_logs(stack, stage))
    if failures:
        worst = next((error for error in failures if isinstance(error, InvariantNotUpheld)), failures[0])
        for error in failures:
            if error is not worst:
                worst.add_note(f"And: {type(error).__name__}: {error}")
        raise worst


def _failures(*looks: Callable[[], None]) -> list[Exception]:
    found = []
    for look in looks:
        try:
            look()
        except Exception as error:
            found.append(error)
    return found


def _reset(stack: LeasedStack) -> None:
    if stack.wire is not None:
        stack.wire.ask("reset", within=30)


def _refuse_blind(stack: LeasedStack) -> None:
    if blind := stack.blind_watches():
        raise HarnessError(f"nobody watched {', '.join(blind)}: what the timeline says of them is worth nothing")


def _audit_logs(stack: LeasedStack, stage: Stage) -> None:
    if bad := stack.unexpected_logs(stage.started, stage.allowed_logs):
        places = stack.suspects([Measure.FORMED]) if any(map(ENDED.search, bad)) else []
        raise InvariantNotUpheld(
            f"a member said what no fault of this scenario explains (rmq_allows_log excuses what it causes): {'; '.join(bad)}"
            + see(places)
        )


def _delete(stack: LeasedStack, vhost: str) -> None:
    """A vhost with its queues takes a while, and a broker that just came back may be slow to answer: asked three times."""
    for left in (2, 1, 0):
        try:
            with stack.timeline.waiting("the scenario's queues deleted"):
                _delete_once(stack, vhost)
        except HarnessError:
            if not left:
                raise
        else:
            return


def _delete_once(stack: LeasedStack, vhost: str) -> None:
    """A scenario that needs a second vhost calls it ``VHOST.something``: it goes with the first."""
    stack.cluster.delete_vhosts(f"{vhost}.")
    stack.cluster.any_answering().api.delete_vhost(vhost)


def _await_steady(stack: LeasedStack, stage: Stage) -> None:
    """A known defect that a broker's log proves is said first: it is where to look, and excuses nothing."""
    steady = replace(stack.steady, broken_off=stage.cluster.vhost) if stage.is_broken_off else stack.steady
    if not stage.judges_classic_queues:
        steady = replace(steady, with_classic_queues=False)
    # It has had its time, and the scenario is red already: one look says what is amiss.
    within = seconds(0) if stage.is_broken_off and stage.chaos.stayed_down else STEADY_AFTER
    try:
        with stack.timeline.waiting("steady state afterwards"):
            steady.wait(
                within=within,
                error=InvariantNotUpheld,
                what=f"steady state after {stage.name}",
                when=f"after {stage.name}",
            )
    except InvariantNotUpheld as error:
        known: tuple[str, ...] = ()
        with contextlib.suppress(HarnessError):  # a log that can't be read takes nothing from the verdict
            known = stack.diagnoses(stage.started)
        if known:
            raise InvariantNotUpheld(blamed_on_the_version(known, error)) from error
        add_diagnosis(stack, error, stage)
        raise
    if not stage.judges_classic_queues:
        try:
            stack.steady.wait(within=within, error=StackNotUp, what="classic queues to recover")
        except StackNotUp as error:
            stack.timeline.add("note", stage.name, f"classic queues are not judged here; the stack is rebuilt: {error}")
            stage.is_used_up = True


def _abandon(stack: LeasedStack, stage: Stage, vhost: str) -> None:
    """Heal, and take the vhost away: what else ``_leave`` does is for a scenario that follows, or for a verdict."""
    stack.worn = True
    try:
        stage.chaos.heal_all()
    finally:
        with contextlib.suppress(Exception):
            _delete_once(stack, vhost)
