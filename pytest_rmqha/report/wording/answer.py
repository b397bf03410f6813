"""Words the answer to a pull request: what is new or worse, whole and with its fix. What is known is left out."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.known_failures import MADE_FOR
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.queues.changes import QueueChange
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.report.wording.assumptions import AssumptionList, describe_assumptions
from pytest_rmqha.report.wording.causes import CauseText, QuotedLine, describe_cause
from pytest_rmqha.report.wording.known_failures import (
    StandingText,
    describe_groups,
    describe_item,
    explain_item,
    find_title,
    group_items,
    list_new_assumptions,
    locate_item,
    name_answer,
    state_answer,
    state_result,
)
from pytest_rmqha.report.wording.losses import LossList, describe_losses, describe_run_losses
from pytest_rmqha.report.wording.queue_changes import describe_queue_changes
from pytest_rmqha.results.known.entries import ComparedFailure, Standing
from pytest_rmqha.results.runbook import RETIRED_REMAINS
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.rules.catalogue import RULES_BY_ID

MAX_LINES = 10
"""The lines that one cause quotes. The draft has all of its subjects."""
TO_REMOVE = (Standing.REPAIRED, Standing.REMOVED)


@dataclass(frozen=True, kw_only=True)
class Answer:
    headline: str
    causes: list[CauseText]
    """What keeps the check from passing, worst first."""
    losses: list[LossList]
    """What the change takes from today's clients."""
    assumptions: list[AssumptionList]
    """What only the changed files assume."""
    queue_changes: list[str]
    """What changes in effect for the queues."""
    retired: Sequence[str] = ()
    """The objects that the rollout has left, and that the user must delete."""
    to_remove: dict[Standing, list[StandingText]]
    """The entries that are no longer needed."""
    result: str
    """The number of causes of each standing, and whether the check passes."""


def answer_plan(
    words: Words,
    items: Sequence[ComparedFailure],
    exit_code: int,
    queue_changes: Sequence[QueueChange] = (),
    assumptions: Sequence[Difference] = (),
    *,
    losses: Sequence[Loss] = (),
    unused_confirmations: Sequence[str] = (),
) -> Answer:
    worse = group_items(items).get(Standing.NEW, {})
    return Answer(
        headline=words(f"plan_{name_answer(exit_code, items, assumptions, losses)}"),
        causes=[_describe_items(words, cause, its_items) for cause, its_items in worse.items()],
        losses=describe_losses(words, losses, unused_confirmations),
        assumptions=describe_assumptions(words, assumptions),
        queue_changes=describe_queue_changes(words, queue_changes),
        to_remove=_list_to_remove(words, items),
        result=state_result(words, items, exit_code, assumptions, losses),
    )


def answer_run(words: Words, assessment: Assessment) -> Answer:
    """Word what a test has seen as the run's own causes do, and what only the files show as a plan does."""
    manifest = assessment.manifest
    items = assessment.known_failures
    worse = group_items(items).get(Standing.NEW, {})
    causes = assessment.new_causes

    texts = []
    undecided = 0
    for cause in causes:
        own_items = worse.pop(cause.rule, [])
        if not cause.rule:
            own_items = [item for scenario in cause.ids for item in worse.pop(scenario, [])]
        if not cause.breaks_promise and not own_items:
            undecided += 1
        text = describe_cause(words, manifest, cause)
        comparisons = [describe_item(words, item) for item in own_items if item.entry or item.key.rule]
        texts.append(replace(text, seen=[*text.seen, *_limit(words, comparisons)]))

    explained_ids = {name for cause in causes for name in cause.ids}
    for cause_id, its_items in worse.items():
        if remaining := [item for item in its_items if item.entry or item.key.scenario not in explained_ids]:
            texts.append(_describe_items(words, cause_id, remaining))

    exit_code = assessment.exit_code if manifest.setting("fail_on_new") else None
    listed = {Standing.NEW: len(texts) - undecided, Standing.UNDECIDED: undecided}
    return Answer(
        headline=state_answer(words, assessment),
        causes=texts,
        losses=describe_run_losses(words, manifest),
        assumptions=describe_assumptions(words, list_new_assumptions(manifest)),
        queue_changes=describe_queue_changes(words, manifest.baseline.queue_changes if manifest.baseline else ()),
        retired=_list_retired(assessment),
        to_remove=_list_to_remove(words, items),
        result=state_result(words, items, exit_code, list_new_assumptions(manifest), manifest.losses, listed=listed),
    )


def describe_other_defects(words: Words, assessment: Assessment) -> list[CauseText]:
    """Return the new defects of the files that are the cause of no failure. They fail ``--fail-on-new`` too."""
    blamed_rules = {cause.rule for cause in assessment.single_causes}
    texts = []
    for cause, items in group_items(assessment.known_failures).get(Standing.NEW, {}).items():
        defects = [item for item in items if item.key.rule]
        if defects and cause not in blamed_rules:
            texts.append(_describe_items(words, cause, defects))
    return texts


def _list_retired(assessment: Assessment) -> list[str]:
    names: list[str] = []
    for record in assessment.manifest.scenarios:
        for note in record.notes:
            if note.text == RETIRED_REMAINS:
                names += note.names
    return names


def _list_to_remove(words: Words, items: Sequence[ComparedFailure]) -> dict[Standing, list[StandingText]]:
    return describe_groups(words, None, [item for item in items if item.standing in TO_REMOVE])


def _describe_items(words: Words, cause: str, items: Sequence[ComparedFailure]) -> CauseText:
    positions_by_text: dict[str, dict[str, None]] = {}
    seen = []
    for item in items:
        if item.file:
            positions_by_text.setdefault(explain_item(words, item), {})[locate_item(item)] = None
        else:
            seen.append(describe_item(words, item))

    lines = [
        QuotedLine(", ".join(words.join_copies(positions)), text, why="")
        for text, positions in positions_by_text.items()
    ]
    omitted = len(lines) - MAX_LINES
    return CauseText(
        title=f"{find_title(words, cause)} [{cause}]",
        lines=lines[:MAX_LINES],
        more_lines=words.count("n_more_lines", omitted) if omitted > 0 else "",
        seen=_limit(words, seen),
        state=[],
        fix=_find_fix(words, cause, items),
    )


def _limit(words: Words, texts: Sequence[str]) -> list[str]:
    distinct = list(dict.fromkeys(texts))
    omitted = len(distinct) - MAX_LINES
    return [*distinct[:MAX_LINES], words("known_more", n=omitted)] if omitted > 0 else distinct


def _find_fix(words: Words, cause: str, items: Sequence[ComparedFailure]) -> str:
    if cause in RULES_BY_ID:
        return words.remedy(cause, RULES_BY_ID[cause].choose_fix(item.fix_variant for item in items))
    return words("fix_smaller") if cause == MADE_FOR else ""
