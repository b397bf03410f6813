"""Joins the causes that are repaired in one place, such as a backend, into one cause with finished lines to paste.

Only reports see a joined cause. Known failures and their comparison keep the causes of the single rules, so that no
entry of an agreement covers more than it did.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain

from pytest_rmqha.model.findings.replacement import Replacement
from pytest_rmqha.results.verdict.causes import Cause


@dataclass(frozen=True, kw_only=True)
class JoinedCause(Cause):
    """Its ``rule`` and ``fix`` are those of the worst of its ``parts``."""

    parts: tuple[Cause, ...]
    replacement: Replacement


def join_by_place(causes: Sequence[Cause], replacements: Sequence[Replacement]) -> list[Cause]:
    """Return the causes, with those of each replacement as one, in the position of the worst."""
    joined = list(causes)
    for replacement in replacements:
        parts = [cause for cause in joined if cause.rule in replacement.rules and not isinstance(cause, JoinedCause)]
        if len(parts) > 1:
            joined[joined.index(parts[0])] = _join(parts, replacement)
            joined = [cause for cause in joined if cause not in parts]
    return joined


def list_parts(cause: Cause) -> tuple[Cause, ...]:
    """Return the causes of the single rules, or else the cause itself."""
    return cause.parts if isinstance(cause, JoinedCause) else (cause,)


def _join(parts: Sequence[Cause], replacement: Replacement) -> JoinedCause:
    return JoinedCause(
        kind=parts[0].kind,
        rule=parts[0].rule,
        fix=parts[0].fix,
        locations=tuple(dict.fromkeys(chain.from_iterable(part.locations for part in parts))),
        findings=tuple(chain.from_iterable(part.findings for part in parts)),
        problems=tuple(dict.fromkeys(chain.from_iterable(part.problems for part in parts))),
        effects=tuple(chain.from_iterable(part.effects for part in parts)),
        parts=tuple(parts),
        replacement=replacement,
    )
