"""Formats the final line of a run: its result in one word, the main reason, and where to look."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.results.experiments import Experiment, group_experiments, list_ids
from pytest_rmqha.results.model import ACCEPTED, FAILED, Manifest, ScenarioRecord
from pytest_rmqha.results.overall import BROKEN, CONDITIONS, KEPT, OpenItem, OverallResult, overall_result

SAFE, NOT_SAFE, UNDECIDED, INCOMPLETE = "SAFE", "NOT SAFE", "UNDECIDED", "INCOMPLETE"
MAX_IDS = 8
MAX_REASON = 120
"""A longer failure message is left to the list of failures, which wraps it."""


def name_result(result: OverallResult) -> str:
    """Return SAFE, NOT SAFE, UNDECIDED or INCOMPLETE."""
    if result.state in (KEPT, CONDITIONS):
        return SAFE
    if result.state == BROKEN:
        return NOT_SAFE
    return UNDECIDED if any(one.ids and one.why in ("undecided", "blind") for one in result.open) else INCOMPLETE


def format_final_lines(manifest: Manifest) -> list[str]:
    """Return the final line, or nothing for a run without scenarios.

    If a run that is NOT SAFE or UNDECIDED is also incomplete, a line that says so comes first.
    """
    records, left_out = manifest.scenarios, manifest.left_out
    is_partial = manifest.not_reached or manifest.gaps or manifest.uncollected
    if not (records or is_partial or any(one.is_settled for one in left_out)):
        return []
    result = overall_result(manifest)
    word, experiments = name_result(result), group_experiments(records)
    open_ids = {one.why: one.ids for one in result.open}
    clauses = [*map(_describe_gap, result.open), "the merged runs leave gaps" if manifest.gaps else ""]
    gaps = "; ".join(filter(None, clauses))
    can_resume = not manifest.merged and ("undecided" in open_ids or "not_reached" in open_ids)
    resume = f" Continue with --rmq-resume={manifest.run}." if can_resume else ""
    if result.state == KEPT:
        return [f"{SAFE}: every promise passed.{_describe_cost(experiments)}"]
    if result.state == CONDITIONS:
        ids = list_ids(record for record in records if record.outcome == ACCEPTED)
        accepted = f"{format_count(len(ids), 'failure')} accepted as a deviation ({_list_ids(ids)})"
        return [f"{SAFE}, with conditions: {accepted}.{_describe_cost(experiments)}"]
    if word == INCOMPLETE:
        return [f"{word}: nothing failed, but {gaps or 'only demonstrations ran'}.{resume}"]
    if failed := [record for record in records if record.kind == PROMISE and record.outcome == FAILED]:
        text = _describe_failure(failed, experiments)
    elif word == NOT_SAFE:
        earlier = next(one.run for one in left_out if one.has_failed)
        text = f"{_list_ids(result.broken)} already failed in {earlier}, and a failure is never retried."
    elif undecided := open_ids.get("undecided"):
        text = f"no promise failed, but {_count_promises(undecided, 'undecided')}.{resume}"
    else:
        shown = _list_ids(open_ids["blind"])
        text = f"no promise failed, but a demonstration did not show its effect ({shown}), so a loss could go unseen."
    return [*([f"The run is also incomplete: {gaps}."] if gaps else []), f"{word}: {text}"]


def _describe_gap(item: OpenItem) -> str:
    """Return why promises were not tested, or "" for an item that the final line reports in another way."""
    unreached = f"the session ended with {item.detail} of its tests not run"
    return {
        "not_chosen": _count_promises(item.ids, "deselected on the command line"),
        "shard": _count_promises(item.ids, "left to other shards"),
        "not_reached": _count_promises(item.ids, "not reached") if item.ids else unreached,
        "not_collected": _count_promises(item.ids, "not collected"),
        "elsewhere": _count_promises(item.ids, f"tested in {item.detail}") + ", see rmqha report merge",
        "uncollected": f"{item.detail} could not be collected",
        "narrowed": item.detail,
        "ended": item.detail,
    }.get(item.why, "")


def _count_promises(ids: Sequence[str], state: str) -> str:
    return f"{format_count(len(ids), 'promise')} {'was' if len(ids) == 1 else 'were'} {state} ({_list_ids(ids)})"


def _list_ids(ids: Sequence[str]) -> str:
    return format_list(ids, MAX_IDS, " ")


def _describe_loss(lost: int) -> str:
    return f"{format_count(lost, 'confirmed message')} {'was' if lost == 1 else 'were'} lost"


def _describe_cost(experiments: Sequence[Experiment]) -> str:
    """Describe the loss and the longest outage of a safe run. Demonstrations cause theirs on purpose, and do not count."""
    measured = [one for one in experiments if one.outage is not None and not one.has_demonstration]
    if not measured:
        return ""
    lost, unverified = sum(one.lost for one in measured), sum(one.undecided for one in measured)
    loss = "No confirmed message " + ("is known to be lost" if unverified else "was lost")
    loss = f"{_describe_loss(lost)}, which no promise forbids" if lost else loss
    loss += f", but {unverified} could not be verified" if unverified else ""
    longest = max(measured, key=lambda one: one.outage or 0.0)
    outage = f"Longest outage: {longest.outage:.1f} s ({longest.title})" if longest.outage else "No outage"
    return f" {loss}. {outage}."


def _describe_failure(failed: Sequence[ScenarioRecord], experiments: Sequence[Experiment]) -> str:
    """Describe the worst failure and its first suspect line. A known RabbitMQ bug is not blamed on the configuration."""
    ids = list_ids(failed)
    count = f"{format_count(len(ids), 'promise')} failed ({_list_ids(ids)})"
    blamed = [record for record in failed if not (record.exception and record.exception.known_defects)]
    if not blamed:
        defects = "; ".join(failed[0].exception.known_defects if failed[0].exception else ())
        return f"{count} because of a bug in this RabbitMQ version, not the configuration{_format_reason(defects)}."
    affected = [one for one in experiments if any(record in one.records for record in blamed)]
    losing = [one for one in affected if one.lost and not one.has_demonstration]
    worst = max(losing, key=lambda one: one.lost, default=affected[0])
    blamed.sort(key=lambda record: record not in worst.records)
    if losing:
        when = f"({worst.title})" if len(losing) == 1 else f"in {len(losing)} experiments"
        text = f"{count}: {_describe_loss(sum(one.lost for one in losing))} {when}."
    elif any(record.exception and record.exception.stack_not_up for record in blamed):
        text = "the stack did not start with this configuration."
    else:
        checks = (check for check in blamed[0].checks if check.outcome == FAILED and not check.accepted)
        problem = next(checks, blamed[0].exception)
        text = f"{count}{_format_reason(problem.message if problem else '')}."
    return text + next((f" See {one.position}." for record in blamed for one in record.locations), "")


def _format_reason(message: str) -> str:
    reason = message.partition("\n")[0].rstrip(". ")
    return f": {reason}" if 0 < len(reason) <= MAX_REASON else ""
