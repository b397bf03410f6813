"""Formats the final line of a run: its result in one word, the most serious cause, where to look, and what was tested."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from pathlib import PurePath

from pytest_rmqha.catalogue import DEMONSTRATION, PROMISE
from pytest_rmqha.checkers.delivery import APPLICATION_LOSS
from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.location import REJECTED_DEFINITION, Location
from pytest_rmqha.masking.known import clean
from pytest_rmqha.report.caveats import describe_audit, describe_caveats
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.causes import Severity, rank_causes
from pytest_rmqha.results.exit_code import WRONG_USE
from pytest_rmqha.results.experiments import Impact, list_ids
from pytest_rmqha.results.model import ACCEPTED, FAILED, PASSED, Manifest, ScenarioRecord
from pytest_rmqha.results.overall import CONDITIONS, OpenItem, OverallResult, overall_result

MAX_IDS = 8
MAX_REASON = 140
"""A longer failure message is shortened. The list of failures has all of it."""


def name_result(result: OverallResult) -> str:
    """Return the words with which the final line starts, such as NOT SAFE."""
    return LANGUAGES["en"](f"verdict_{result.verdict}")


def format_final_lines(manifest: Manifest, result: OverallResult | None = None) -> list[str]:
    """Return the final line, or nothing for a run without scenarios. ``result`` defaults to that of the manifest.

    If a run that is NOT SAFE or UNDECIDED is also incomplete, a line that says so comes first.
    """
    records, left_out = manifest.scenarios, manifest.left_out
    is_partial = manifest.not_reached or manifest.gaps or manifest.uncollected or manifest.has_withheld
    if not (records or is_partial or any(one.is_settled for one in left_out)):
        return []
    *lines, last = _format_result(manifest, result or overall_result(manifest))
    return [*lines, " ".join((last, *_describe_subject(manifest), *describe_caveats(LANGUAGES["en"], manifest)))]


def _describe_subject(manifest: Manifest) -> list[str]:
    """Return the sentence that names what was tested, if the run recorded it. On servers, their audit comes first."""
    if manifest.cluster:
        words = LANGUAGES["en"]
        return [describe_audit(words, manifest), words("servers_tested", cluster=manifest.cluster)]
    topology, config = manifest.setting("topology"), manifest.setting("config")
    if deployment := manifest.setting("deployment") or (manifest.deployment and manifest.deployment.folder):
        return [f"Tested: the deployment {deployment}."]
    if config:
        return [f"Tested: the configuration folder {config}, on the topology {topology}.", *_describe_default(manifest)]
    if topology and PurePath(topology).name != topology:
        return [f"Tested: the reference configuration, on the topology {topology}.", *_describe_default(manifest)]
    return [f"Tested: the reference stack ({topology})."] if topology else []


def _describe_default(manifest: Manifest) -> list[str]:
    """Return the sentence that names the release series, if nothing stated it."""
    version = manifest.settings.get("version")
    if version is None or version.source != "default":
        return []
    return [f"RabbitMQ {version.value} was assumed; state your series with --rmq-version."]


def _format_result(manifest: Manifest, result: OverallResult) -> list[str]:
    records, left_out = manifest.scenarios, manifest.left_out
    word, impact = name_result(result), Impact.of(records)
    open_ids = {one.why: one.ids for one in result.open}
    clauses = [*map(_describe_gap, result.open), "the merged runs leave gaps" if manifest.gaps else ""]
    gaps = "; ".join(filter(None, clauses))
    can_resume = ("undecided" in open_ids or "not_reached" in open_ids) and _can_resume_help(manifest)
    resume = f" Continue with --rmq-resume={manifest.run}." if can_resume else ""
    if result.state == PASSED:
        return [f"{word}: every promise passed.{_describe_impact(impact)}"]
    if result.state == CONDITIONS:
        return [f"{word}: {_describe_conditions(records, impact)}"]
    if result.verdict == "incomplete" and manifest.refused:
        return [f"{word}: the configuration was refused before the stack started: {manifest.refused[0].rstrip('. ')}."]
    if result.verdict == "incomplete":
        return [f"{word}: nothing failed, but {gaps or 'only demonstrations ran'}.{resume}"]
    if failed := [record for record in records if record.kind == PROMISE and record.outcome == FAILED]:
        text = _describe_failure(failed, impact)
    elif result.failed:
        earlier = next(one.run for one in left_out if one.has_failed)
        text = f"{_list_ids(result.failed)} already failed in {earlier}, and a failure is never retried."
    elif unsafe := open_ids.get("unsafe_demonstration"):
        reason = _format_reason(next(check.message for record in records for check in record.safety_failures))
        text = f"no promise failed, but a demonstration failed a safety check ({_list_ids(unsafe)}){reason}."
    elif errors := manifest.untestable:
        position = _refer_to(errors[0].locations)
        text = (
            f"no promise failed, but this configuration prevents a verdict: {errors[0].message.rstrip('. ')}.{position}"
        )
    elif undecided := open_ids.get("undecided"):
        text = f"no promise failed, but {_count_promises(undecided, 'undecided')}.{resume}"
    elif "changed" in open_ids:
        changes = next(item.detail for item in result.open if item.why == "changed")
        text = f"no promise failed, but the servers are not as they were: {changes}."
    elif "blind" not in open_ids:
        text = "no promise failed, but the servers are not known to be clean."
    else:
        shown = _list_ids(open_ids["blind"])
        text = f"no promise failed, but a demonstration did not show its effect ({shown}), so a loss could go unseen."
    return [*([f"The run is also incomplete: {gaps}."] if gaps else []), f"{word}: {text}"]


def _can_resume_help(manifest: Manifest) -> bool:
    """Return whether the same input can still become SAFE. A run cannot be resumed with corrected files or tests."""
    needs_edit = manifest.untestable or manifest.uncollected or manifest.refused or manifest.exit_status == WRONG_USE
    has_failed = any(one.has_failed for one in manifest.left_out) or any(
        record.kind == DEMONSTRATION and record.outcome == FAILED for record in manifest.scenarios
    )
    return not (manifest.merged or manifest.cluster or needs_edit or has_failed)


def _describe_gap(item: OpenItem) -> str:
    """Return why promises were not tested, or "" for an item that the final line reports in another way."""
    unreached = f"the session ended with {item.detail} of its tests not run"
    return {
        "not_chosen": _count_promises(item.ids, "deselected on the command line"),
        "withheld": _count_promises(item.ids, "left out to protect the servers"),
        "unexplained": f"no file explains the address {item.detail}, so its failover was not tested",
        "shard": _count_promises(item.ids, "left to other shards"),
        "campaign": "a campaign or replay does not test the promises of the profile",
        "not_reached": _count_promises(item.ids, "not reached") if item.ids else unreached,
        "not_collected": _count_promises(item.ids, "not collected"),
        "elsewhere": _count_promises(item.ids, f"tested in {item.detail}") + ", see rmqha report merge",
        "uncollected": f"{item.detail} could not be collected",
        "altered": f"files were changed or removed after the run ({item.detail})",
        "narrowed": item.detail,
        "ended": item.detail,
    }.get(item.why, "")


def _count_promises(ids: Sequence[str], state: str) -> str:
    return f"{format_count(len(ids), 'promise')} {'was' if len(ids) == 1 else 'were'} {state} ({_list_ids(ids)})"


def _list_ids(ids: Sequence[str]) -> str:
    return format_list(ids, MAX_IDS, " ")


def _describe_loss(lost: int, noun: str = "confirmed message") -> str:
    return f"{format_count(lost, noun)} {'was' if lost == 1 else 'were'} lost"


def _describe_conditions(records: Sequence[ScenarioRecord], impact: Impact) -> str:
    accepted = [
        (record, {one.accepted_as for one in record.checks}) for record in records if record.outcome == ACCEPTED
    ]
    losing = list_ids(record for record, kinds in accepted if "recovery point" in kinds)
    ids = list_ids(record for record, kinds in accepted if "deviation" in kinds or "recovery point" not in kinds)
    deviations = f"{format_count(len(ids), 'failure')} accepted as a deviation ({_list_ids(ids)})"
    if not losing:
        return f"{deviations}.{_describe_impact(impact)}"
    loss = f"a power cut loses messages within the agreed recovery point ({_list_ids(losing)})"
    return f"{loss}{f'; {deviations}' if ids else ''}.{_describe_impact(impact, 'as agreed')}"


def _describe_impact(impact: Impact, excuse: str = "which no promise forbids") -> str:
    """Describe the loss and the longest outage of a safe run, as far as they were measured."""
    text, lost, unverified = "", impact.lost, impact.unverified
    if lost is not None or unverified:
        loss = "No confirmed message " + ("is known to be lost" if unverified else "was lost")
        loss = f"{_describe_loss(lost)}, {excuse}" if lost else loss
        text = f" {loss}, but {unverified} could not be verified." if unverified else f" {loss}."
    if longest := impact.longest:
        text += f" Longest outage: {longest.outage:.1f} s ({longest.title})." if longest.outage else " No outage."
    return text


def _describe_failure(failed: Sequence[ScenarioRecord], impact: Impact) -> str:
    """Describe the most serious failure and its first suspect line. A known RabbitMQ bug is not blamed on the configuration."""
    ids = list_ids(failed)
    count = f"{format_count(len(ids), 'promise')} failed ({_list_ids(ids)})"
    blamed = [record for record in failed if not (record.exception and record.exception.known_defects)]
    if not blamed:
        defects = "; ".join(failed[0].exception.known_defects if failed[0].exception else ())
        return f"{count} because of a bug in this RabbitMQ version, not the configuration{_format_reason(defects)}."
    nodeids = {record.nodeid for record in blamed}
    affected = [one for one in impact.experiments if any(record.nodeid in nodeids for record in one.records)]
    losing = [one for one in affected if one.lost]
    worst = max(losing, key=lambda one: one.lost or 0, default=affected[0])
    causes = rank_causes(blamed)
    if losing:
        causes.sort(key=lambda cause: all(cause.record.nodeid != other.nodeid for other in worst.records))
        when = f"({worst.title})" if len(losing) == 1 else f"in {len(losing)} experiments"
        # An application may log a message as sent that no broker has confirmed.
        noun = (
            "message" if any(c.checker == APPLICATION_LOSS for r in blamed for c in r.checks) else "confirmed message"
        )
        text = f"{count}: {_describe_loss(sum(one.lost or 0 for one in losing), noun)} {when}."
    elif causes[0].severity is Severity.NO_START:
        text = "the stack did not start with this configuration."
    else:
        first = causes[0]
        which = f"; the most serious is {' '.join(first.record.ids)}" if len(ids) > len(first.record.ids) else ""
        text = f"{count}{which}{_format_reason(first.problem.message)}."
    # The suspects of another failure would not explain this one.
    locations = causes[0].problem.locations or causes[0].record.locations
    return text + _refer_to(locations)


def _refer_to(locations: Sequence[Location]) -> str:
    """Return the sentence that names the first suspect line. A rejected definition comes with its reason and fix."""
    if not locations:
        return ""
    first = locations[0]
    if first.rule == REJECTED_DEFINITION:
        return f" {first.position}: the broker rejects {first.text}: {first.why}. {first.fix}"
    return f" See {first.position}."


def _format_reason(message: str) -> str:
    reason = textwrap.shorten(clean(message).partition("\n")[0].rstrip(". "), MAX_REASON, placeholder=" [...]")
    return f": {reason}" if reason else ""
