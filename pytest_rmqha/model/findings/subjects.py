"""The subjects of a check: the queues, balancers, ports or faults that it covers."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Subjects:
    """The names by which known failures refer to the parts of a check. None may depend on chance."""

    failed: tuple[str, ...] = ()
    passed: tuple[str, ...] = ()
    untried: tuple[str, ...] = ()
    """Those that the experiment did not get to, because of a failure."""
    undecided: tuple[str, ...] = ()
    """Those without a verdict, which the failure of another must not hide."""


NO_SUBJECTS = Subjects()
