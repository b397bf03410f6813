"""Functions that combine several faults into one."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pytest_rmqha.errors import FaultNotInjected, HarnessError, UserInputError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.waiting import Budget, await_match


def together(*faults: Fault) -> Fault:
    """Inject the faults without waiting between them, and heal them in reverse order.

    The injections are sequential. If they must happen at the same instant, write a single fault.
    """

    def inject() -> None:
        for fault in faults:
            fault.refuse_what_is_there()
        for fault in faults:
            fault.inject()

    return _combine("together", " + ", faults, inject, tuple(reversed(faults)), max)


def in_turn(*faults: Fault) -> Fault:
    """Inject each fault once the previous one is in effect, and heal them in the same order.

    This is the sequence in which a stale member could win (C down, A down, C up, A up). There is no wait between the heals,
    because the first member may need the second to boot.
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

    return _combine("in turn", ", then ", faults, inject, faults, _sum_budgets)


def _sum_budgets(budgets: Iterable[Budget]) -> Budget:
    return Budget(sum(budget.stated for budget in budgets))


def _combine(
    name: str,
    separator: str,
    faults: tuple[Fault, ...],
    inject: Callable[[], object],
    heals: tuple[Fault, ...],
    gone_within: Callable[[Iterable[Budget]], Budget],
) -> Fault:
    if not faults:
        raise UserInputError(f"faults {name}", "none", "at least one fault", "name the faults to combine")
    return Fault(
        title=separator.join(fault.title for fault in faults),
        inject=inject,
        heal=lambda: _heal_each(heals),
        in_effect=lambda: all(fault.in_effect() for fault in faults),
        is_gone=lambda: all(fault.is_gone() for fault in faults),
        within=max(fault.within for fault in faults),
        gone_within=gone_within(fault.gone_within for fault in faults),
        targets=tuple(dict.fromkeys(target for fault in faults for target in fault.targets)),
        undone=lambda: all(fault.undone() for fault in faults),
        measures=tuple(dict.fromkeys(measure for fault in faults for measure in fault.measures)),
        kinds=tuple(dict.fromkeys(kind for fault in faults for kind in fault.kinds)),
    )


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
