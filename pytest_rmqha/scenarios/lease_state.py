"""What a lease keeps about its scenario. A scenario changes it only through the methods of its ``Stage``."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.workload.history import History


@dataclass(kw_only=True)
class LeaseState:
    """The declarations that the lease needs for its audit, and what that has found."""

    # What the scenario has declared
    allowed_logs: tuple[AllowedLog, ...] = ()
    """The log lines that the scenario causes on purpose."""
    expected_losses: dict[str, str] = field(default_factory=dict)
    """The stream names that were passed to ``expect_loss``, each with its reason."""
    expected_splits: list[str] = field(default_factory=list)
    """The titles of the faults that were passed to ``expect_two_holders``."""
    judges_classic_queues: bool = True
    """If false, a classic queue that does not recover causes a rebuild instead of a failure."""
    is_rebuild_requested: bool = False
    """Whether the stack is rebuilt after the scenario, even if it is healthy."""
    is_disturbed: bool = False
    """Whether ``begin_disturbance`` has been called."""
    is_discarded: bool = False
    """Whether ``discard_stack`` has been called."""

    # While it runs
    measure_overload: Callable[[], str] = str
    """Returns what ``overload`` would be now, while the scenario runs. The default, ``str()``, reports none."""
    report_early: Callable[[Sequence[Verdict]], bool] = lambda _verdicts: False
    """Saves the failures among these checks before the experiment ends. Returns whether it should stop."""
    check_interrupted: Callable[[History], Sequence[Verdict]] | None = None
    """Makes the checks that are due if the session ends now."""

    # How it has ended
    is_broken_off: bool = False
    """Whether the scenario was aborted."""
    aborted_by: BaseException | None = None
    """The error or the interrupt that has left the scenario, if any."""
    overload: str = ""
    """Why the machine was too slow for time limits to count, or empty if it was not. Set after the scenario."""
    is_timeline_incomplete: bool = False
    """Set after the scenario, if a watcher of the VIP or of the balancers' servers had stopped."""
    safety: tuple[Verdict, ...] = ()
    """After the scenario, these are the lease's safety checks that did not pass."""
