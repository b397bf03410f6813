"""Functions that combine several faults into one."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from typing import TypeVar

from pytest_rmqha.base.waiting import Budget, await_match, to_budget
from pytest_rmqha.errors import FaultNotInjected, HarnessError, UserInputError
from pytest_rmqha.faults.fault import Fault

T = TypeVar("T")


def together(*faults: Fault) -> Fault:
    """Inject several faults without waiting between them, and heal them in reverse order.

    The injections are sequential. If they must happen at the same instant, write a single fault.
    """

    def inject() -> None:
        for fault in faults:
            fault.refuse_what_is_there()
        for fault in faults:
            fault.inject()

    return _combine(
        faults, name="together", separator=" + ", inject=inject, heal_order=tuple(reversed(faults)), combine_budgets=max
    )


def in_turn(*faults: Fault) -> Fault:
    """Inject each fault once the previous one is in effect, and heal them in the same order.

    This is the sequence in which a stale member could win (C down, A down, C up, A up). There is no wait between the
    heals, because the first member may need the second to boot.
    """

    def inject() -> None:
        for fault in faults[:-1]:
            fault.refuse_what_is_there()
            fault.inject()
            await_match(
                fault.in_effect,
                bool,
                what=f"“{fault}” to be in effect",
                within=fault.within,
                error=FaultNotInjected,
                ignore=(HarnessError,),
            )
        faults[-1].refuse_what_is_there()
        faults[-1].inject()

    return _combine(
        faults, name="in turn", separator=", then ", inject=inject, heal_order=faults, combine_budgets=_sum_budgets
    )


def _sum_budgets(budgets: Iterable[Budget]) -> Budget:
    return Budget(sum(budget.stated for budget in budgets))


def _combine(
    faults: tuple[Fault, ...],
    *,
    name: str,
    separator: str,
    inject: Callable[[], object],
    heal_order: tuple[Fault, ...],
    combine_budgets: Callable[[Iterable[Budget]], Budget],
) -> Fault:
    """Return a fault whose probes hold when those of all parts do. ``combine_budgets`` gives its time to recover."""
    if not faults:
        raise UserInputError(f"faults {name}", "none", "at least one fault", "name the faults to combine")
    return Fault(
        title=separator.join(fault.title for fault in faults),
        inject=inject,
        heal=lambda: _heal_each(heal_order),
        in_effect=lambda: all(fault.in_effect() for fault in faults),
        is_gone=lambda: all(fault.is_gone() for fault in faults),
        within=max(to_budget(fault.within) for fault in faults),
        gone_within=combine_budgets(to_budget(fault.gone_within) for fault in faults),
        targets=_merge(fault.targets for fault in faults),
        undone=lambda: all(fault.undone() for fault in faults),
        measures=_merge(fault.measures for fault in faults),
        kinds=_merge(fault.kinds for fault in faults),
        is_combined=len(faults) > 1 or faults[0].is_combined,
        allowed_logs=_merge(fault.allowed_logs for fault in faults),
    )


def _merge(groups: Iterable[Iterable[T]]) -> tuple[T, ...]:
    """Return the items of all groups in order, without duplicates."""
    return tuple(dict.fromkeys(itertools.chain.from_iterable(groups)))


def _heal_each(faults: tuple[Fault, ...]) -> None:
    """Try every heal, then raise the failures together."""
    failures: list[Exception] = []
    for fault in faults:
        try:
            fault.heal()
        except Exception as error:
            error.add_note(f"while healing “{fault}”")
            failures.append(error)
    if len(failures) == 1:
        raise failures[0]
    if failures:
        raise ExceptionGroup("several heals failed", failures)
