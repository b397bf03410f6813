"""States the result of a run: its verdict, the most serious cause, where to look, and what was tested.

    NOT SAFE: 1 scenario failed (G1): 3 confirmed messages were lost (broker killed). See rabbitmq.conf:4. Tested: ...

``format_final_lines`` has all of that in one line, for JSON and Markdown. A terminal ends with ``format_last_line``,
which can be read at a glance, and has the rest above it. The functions that explain a result return lists of sentences.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePath

from pytest_rmqha import features
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.clauses import keep_first_clauses
from pytest_rmqha.base.text.location import REJECTED_DEFINITION, Location
from pytest_rmqha.checkers.messages.delivery import APPLICATION_LOSS
from pytest_rmqha.errors import GapInCopy
from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN
from pytest_rmqha.model.findings.notes import Note, format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.causes import describe_cause, omit_folder
from pytest_rmqha.report.wording.caveats import describe_audit, describe_caveat_counts, describe_caveats, describe_scope
from pytest_rmqha.report.wording.ordinary import find_longest_ordinary_outage, format_wait
from pytest_rmqha.report.wording.overview import summarise_risk, warn_of_mirrors
from pytest_rmqha.report.wording.repeated_suspects import list_suspects
from pytest_rmqha.results.experiments import Experiment, Impact, list_ids
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    SUCCESSFUL,
    Check,
    Manifest,
    RunProblem,
    ScenarioRecord,
)
from pytest_rmqha.results.runs.resume import can_resume_help
from pytest_rmqha.results.verdict.assessment import Assessment, RunVerdict
from pytest_rmqha.results.verdict.fault_groups import is_zero_doubtful
from pytest_rmqha.results.verdict.open_items import OpenItem, OpenReason
from pytest_rmqha.results.verdict.problems import collect_test_problems
from pytest_rmqha.results.verdict.worst_outages import WorstOutage, find_worst_outages
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.scenarios.catalogue import PROMISE

MAX_IDS = 8
MAX_CONDITIONS = 2
NOT_FORBIDDEN = "which no scenario forbids"
NONE_LOST = "No confirmed message was lost"
MAX_REASON = 140
"""A longer failure message loses its last clauses. The report has all of it."""
WAIVE_DISKS = ", which --rmq-disks=off waives"


def name_result(verdict: RunVerdict) -> str:
    """Return the words with which the final line starts, such as NOT SAFE."""
    return ENGLISH(f"verdict_{verdict}")


def format_final_lines(assessment: Assessment) -> list[str]:
    """Return the final line, or nothing for a run without scenarios.

    If a run that is NOT SAFE or UNDECIDED is also incomplete, a line that says so comes first.
    """
    manifest = assessment.manifest
    has_results = manifest.scenarios or any(test.is_settled for test in manifest.left_out)
    is_partial = manifest.not_reached or manifest.gaps or manifest.uncollected or manifest.has_withheld
    if not (has_results or is_partial):
        return []

    sentences = [
        *_state_verdict(assessment, _explain_result(assessment)),
        *_describe_subject(manifest),
        *describe_caveats(ENGLISH, manifest),
    ]
    return [*list_remarks(assessment), " ".join(sentences)]


def list_remarks(assessment: Assessment) -> list[str]:
    """Return the line that says that a run which is NOT SAFE or UNDECIDED is also incomplete."""
    gaps = _describe_gaps(assessment)
    if gaps and assessment.verdict in (RunVerdict.NOT_SAFE, RunVerdict.UNDECIDED):
        return [f"The run is also incomplete: {gaps}."]
    return []


def format_last_line(assessment: Assessment) -> str:
    """Return the verdict with its reason, the loss and the longest outage, and what must not be read apart from it."""
    manifest = assessment.manifest
    sentences = _state_verdict(assessment, _explain_briefly(assessment))
    sentences += warn_of_mirrors(ENGLISH, assessment)
    if manifest.cluster:
        sentences += _describe_subject(manifest)
    sentences += describe_scope(ENGLISH, manifest)
    return " ".join(sentences)


def list_context(manifest: Manifest) -> list[str]:
    """Return the lines that precede the last one in a terminal: what was tested, and the count of the caveats."""
    if manifest.refused and not manifest.scenarios:
        return []
    subject = [] if manifest.cluster else _describe_subject(manifest)  # the last line names servers
    return [*subject, *describe_caveat_counts(ENGLISH, manifest)]


def _explain_briefly(assessment: Assessment) -> list[str]:
    """Return the sentences that follow the verdict in the last line."""
    manifest = assessment.manifest
    impact = Impact.of(manifest.scenarios)
    outage = _describe_longest_outage(manifest)
    if assessment.verdict is RunVerdict.SAFE:
        if impact.lost is None and not impact.unverified:
            return ["every scenario passed.", *outage]
        return [_describe_tolerated_loss(impact, NOT_FORBIDDEN), *outage]
    if assessment.verdict is RunVerdict.CONDITIONS:
        conditions, excuse = _name_conditions(assessment)
        is_counted = impact.lost is not None or impact.unverified
        losses = [_describe_tolerated_loss(impact, excuse)] if is_counted else []
        return [conditions, *losses, *outage]
    if assessment.verdict is RunVerdict.INCOMPLETE and manifest.refused:
        return _explain_refusal(omit_folder(manifest, manifest.refused[0]))

    failed = [record for record in manifest.scenarios if record.kind == PROMISE and record.outcome == FAILED]
    if not failed:
        return _explain_result(assessment)
    sentences = _describe_failure(assessment, failed, names_worst_cause=False)
    has_earlier_failure = any(test.has_failed for test in manifest.left_out)
    is_doubtful = impact.unverified or is_zero_doubtful(impact) or assessment.open or has_earlier_failure
    if impact.lost == 0 and not is_doubtful:
        sentences.append(f"{NONE_LOST}.")
    return [*sentences, *outage]


def _describe_longest_outage(manifest: Manifest) -> list[str]:
    """Return the sentence about the longest outage of any kind, with the ordinary clients' wait if that is longer."""
    outages = find_worst_outages(manifest)
    worst = outages.longer or outages.single
    if worst is None:
        return []

    needed_repair = worst.experiment.needed_repair
    length = ENGLISH.outage(worst.seconds, needed_repair=needed_repair, is_lower_limit=outages.is_lower_limit)
    experiments = Impact.of(manifest.scenarios).experiments
    if ordinary := find_longest_ordinary_outage(experiments, beyond=worst.seconds_to_recover):
        length += f" (ordinary clients: {format_wait(ENGLISH, ordinary.length)})"
    return [f"Longest outage: {length}."]


def _describe_subject(manifest: Manifest) -> list[str]:
    """Return the sentence that names what was tested, if the run recorded it. On servers, their audit comes first."""
    if manifest.cluster:  # only a run on servers names a cluster
        return [describe_audit(ENGLISH, manifest), ENGLISH("servers_tested", cluster=manifest.cluster)]

    deployment = manifest.setting("deployment")
    if not deployment and manifest.deployment:
        deployment = manifest.deployment.folder
    if deployment:
        return [f"Tested: the deployment {deployment}."]

    topology = manifest.setting("topology")
    config = manifest.setting("config")
    is_own_topology = topology and PurePath(topology).name != topology
    if config or is_own_topology:
        files = f"the configuration folder {config}" if config else "the reference configuration"
        return [f"Tested: {files}, on the topology {topology}.", *_describe_assumed_series(manifest)]
    return [f"Tested: the reference stack ({topology})."] if topology else []


def _describe_assumed_series(manifest: Manifest) -> list[str]:
    """Return the sentence that names the release series, if nothing stated it."""
    version = manifest.settings.get("version")
    if version is None or version.source != "default":
        return []
    return [f"RabbitMQ {version.value} was assumed; state your series with --rmq-version."]


def _state_verdict(assessment: Assessment, explanation: list[str]) -> list[str]:
    """Return the verdict and its explanation. The first sentence follows a colon, so only there is its case changed."""
    if assessment.manifest.has_upgrade:
        explanation = features.load("add_upgrade_conclusion")(assessment, explanation)
    first, *others = explanation
    if first.split()[0].rstrip(":,")[1:].islower():  # an id such as G4 keeps its capital
        first = first[0].lower() + first[1:]
    return [f"{name_result(assessment.verdict)}:", first, *others]


def _explain_result(assessment: Assessment) -> list[str]:
    """Return the sentences that follow the verdict."""
    manifest = assessment.manifest
    if assessment.verdict is RunVerdict.SAFE:
        return ["every scenario passed.", *_describe_impact(manifest)]
    if assessment.verdict is RunVerdict.CONDITIONS:
        conditions, excuse = _name_conditions(assessment)
        return [conditions, *_describe_impact(manifest, excuse)]
    if assessment.verdict is RunVerdict.INCOMPLETE:
        return _explain_incomplete(assessment)

    failed = [record for record in manifest.scenarios if record.kind == PROMISE and record.outcome == FAILED]
    if failed:
        return [*_describe_failure(assessment, failed), *_describe_missing_recovery(manifest)]
    if assessment.failed:
        earlier_runs = [test.run for test in manifest.left_out if test.has_failed]
        ids = _format_ids(assessment.failed)
        return [f"{ids} already failed in {earlier_runs[0]}, and a failure is never retried."]
    reason, *advice = _explain_undecided(assessment)
    return [f"no scenario failed, but {reason}", *advice]


def _explain_incomplete(assessment: Assessment) -> list[str]:
    if assessment.manifest.refused:
        return _explain_refusal(assessment.manifest.refused[0])
    gaps = _describe_gaps(assessment) or "only demonstrations ran"
    return [f"nothing failed, but {gaps}.", *_suggest_resume(assessment)]


def _explain_refusal(message: str) -> list[str]:
    first_error = message.rstrip(". ")
    return [f"the configuration was refused before the stack started: {first_error}."]


def _explain_undecided(assessment: Assessment) -> list[str]:
    """Return the most important reason why the run is undecided, followed by any advice."""
    manifest = assessment.manifest
    if unsafe := assessment.find_open(OpenReason.UNSAFE_DEMONSTRATION):
        checks = [check for record in manifest.scenarios for check in record.safety_failures]
        reason = _format_reason(checks[0].message)
        return [f"a demonstration failed a safety check ({_format_ids(unsafe.ids)}){reason}."]
    if manifest.untestable:
        return _explain_untestable(manifest)
    if undecided := assessment.find_open(OpenReason.UNDECIDED):
        promises = _count_promises(undecided.ids, "undecided")
        return [f"{promises}.", *_quote_first_reason(manifest), *_suggest_resume(assessment)]
    if unconfirmed := assessment.find_open(OpenReason.UNCONFIRMED):
        reason = f"the copy relies on an assumption that is not accepted: {unconfirmed.detail}."
        return [reason, "The plan (--rmq-plan) says what to do."]
    if changed := assessment.find_open(OpenReason.SERVERS_CHANGED):
        return [f"the servers are not as they were: {changed.detail}."]
    if blind := assessment.find_open(OpenReason.BLIND_DEMONSTRATION):
        return [f"a demonstration did not show its effect ({_format_ids(blind.ids)}), so a loss could go unseen."]
    return ["the servers are not known to be clean."]


def _explain_untestable(manifest: Manifest) -> list[str]:
    """Return what prevents a verdict. If other tests were judged, name the scenarios that it concerns."""
    error = manifest.untestable[0]
    is_gap = error.type == GapInCopy.__name__
    obstacle = "a gap in the copy" if is_gap else "this configuration"
    same_errors = [other for other in manifest.untestable if other.type == error.type] if is_gap else [error]
    scope = ""
    if any(record.outcome in SUCCESSFUL for record in manifest.scenarios):
        ids = list_ids(record for record in manifest.scenarios if record.exception in same_errors)
        scope = f" on {_format_ids(ids)}"
    message = error.message.rstrip(". ")
    return [f"{obstacle} prevents a verdict{scope}: {message}.", *refer_to(error.locations)]


def _quote_first_reason(manifest: Manifest) -> list[str]:
    """Return why the first undecided promise was not judged, if the run has recorded a reason."""
    for record in manifest.scenarios:
        is_undecided = record.outcome not in (FAILED, *SUCCESSFUL)
        if record.kind == PROMISE and is_undecided and record.problems:
            problem = collect_test_problems(record)[0]
            return [f"{_format_ids(record.ids)}{_format_reason(problem.message)}."]
    return []


def _suggest_resume(assessment: Assessment) -> list[str]:
    has_tests_to_repeat = assessment.find_open(OpenReason.UNDECIDED) or assessment.find_open(OpenReason.NOT_REACHED)
    if has_tests_to_repeat and can_resume_help(assessment.manifest):
        return [f"Continue with --rmq-resume={assessment.manifest.run}."]
    return []


def _describe_gaps(assessment: Assessment) -> str:
    manifest = assessment.manifest
    clauses = [_describe_gap(item) for item in assessment.open]
    if manifest.gaps and manifest.merged:
        clauses.append("the merged runs leave gaps")
    else:
        clauses += [gap.text for gap in manifest.gaps]
    return "; ".join(clause for clause in clauses if clause)


def _describe_gap(item: OpenItem) -> str:
    """Return why promises were not tested, or "" for an item that the final line reports in another way."""
    if item.why == OpenReason.NOT_REACHED and not item.ids:
        return f"the session ended with {item.detail} of its tests not run"
    clauses = {
        OpenReason.MISSING_PART: f"the copy lacks {item.detail}",
        OpenReason.UNMET_REQUEST: f"{_format_ids(item.ids)} was asked for, but did not run ({item.detail})",
        OpenReason.NOT_CHOSEN: _count_promises(item.ids, "deselected on the command line"),
        OpenReason.UNAFFECTED: _count_promises(item.ids, "left out as unaffected by the change"),
        OpenReason.WITHHELD: _count_promises(item.ids, "left out to protect the servers"),
        OpenReason.NO_DISKS: _count_promises(item.ids, "not run for want of disks") + WAIVE_DISKS,
        OpenReason.NOT_UPGRADED: _count_promises(item.ids, "not tested because the upgrade did not succeed"),
        OpenReason.UNFINISHED_UPGRADE: f"step {item.detail} of the upgrade is not complete",
        OpenReason.OTHER_SHARD: _count_promises(item.ids, "left to other shards"),
        OpenReason.NOT_REACHED: _count_promises(item.ids, "not reached"),
        OpenReason.NOT_COLLECTED: _count_promises(item.ids, "not collected"),
        OpenReason.PASSED_EARLIER: _count_promises(item.ids, f"tested in {item.detail}") + ", see rmqha report merge",
        OpenReason.UNEXPLAINED_ADDRESS: f"no file explains the address {item.detail}, so its failover was not tested",
        OpenReason.CAMPAIGN: "a campaign or replay does not test the scenarios of the profile",
        OpenReason.COLLECTION_ERROR: f"{item.detail} could not be collected",
        OpenReason.ALTERED_EVIDENCE: f"files were changed or removed after the run ({item.detail})",
        OpenReason.NARROWED: item.detail,
        OpenReason.ENDED_ABNORMALLY: item.detail,
    }
    return clauses.get(item.why, "")


def _count_promises(ids: Sequence[str], state: str) -> str:
    clause = _format_clause(len(ids), "scenario", state)
    return f"{clause} ({_format_ids(ids)})"


def _format_clause(count: int, noun: str, state: str) -> str:
    """Return a clause such as "1 message was lost" or "2 scenarios were undecided"."""
    verb = "was" if count == 1 else "were"
    return f"{format_count(count, noun)} {verb} {state}"


def _format_ids(ids: Sequence[str]) -> str:
    return format_list(ids, MAX_IDS, " ")


def _name_conditions(assessment: Assessment) -> tuple[str, str]:
    """Return the sentence about what was accepted and what the result depends on, and the words that excuse a loss."""
    accepted = [record for record in assessment.manifest.scenarios if record.outcome == ACCEPTED]
    losing_ids = list_ids(record for record in accepted if _uses_recovery_point(record))
    deviating_ids = list_ids(record for record in accepted if _uses_deviation(record))

    clauses = []
    if defects := _list_accepted_defects(accepted):
        clauses.append(f"the agreement accepts {format_count(len(defects), 'defect')} ({'; '.join(defects)})")
    if losing_ids:
        clauses.append(f"a power cut loses messages within the agreed recovery point ({_format_ids(losing_ids)})")
    if deviating_ids:
        failures = format_count(len(deviating_ids), "failure")
        clauses.append(f"{failures} accepted as a deviation ({_format_ids(deviating_ids)})")
    summaries = [summarise_risk(ENGLISH, Note(note.kind, note.text)) for note in assessment.conditions]
    if summaries:
        clauses.append(format_list([_to_clause(summary) for summary in summaries], MAX_CONDITIONS, "; "))
    return f"{'; '.join(clauses)}.", "as agreed" if losing_ids else NOT_FORBIDDEN


def _list_accepted_defects(records: Sequence[ScenarioRecord]) -> list[str]:
    """Return the titles of the accepted defects. A stored run may name a rule that no longer exists."""
    rule_ids = []
    for record in records:
        rule_ids += [check.locations[0].rule for check in record.checks if check.accepted and _is_defect(check)]
    return [_to_clause(RULES_BY_ID[name].title) if name in RULES_BY_ID else name for name in dict.fromkeys(rule_ids)]


def _is_defect(check: Check) -> bool:
    return check.name == NO_DEFECT_IS_PROVEN


def _to_clause(sentence: str) -> str:
    """Return a sentence without its full stop and its capital. A name such as HAProxy, or an id, keeps that."""
    first_word = sentence.split()[0].rstrip(":,")
    is_ordinary_word = first_word == "A" or first_word[1:].islower()
    clause = sentence[0].lower() + sentence[1:] if is_ordinary_word else sentence
    return clause.removesuffix(".")


def _uses_recovery_point(record: ScenarioRecord) -> bool:
    return any(check.accepted and check.is_about_recovery_point for check in record.checks)


def _uses_deviation(record: ScenarioRecord) -> bool:
    """Return whether an accepted test relies on anything other than the recovery point or an accepted defect."""
    if any(map(_is_defect, record.checks)):
        return False
    if not _uses_recovery_point(record):
        return True
    return any(check.accepted and not check.is_about_recovery_point for check in record.checks)


def _describe_impact(manifest: Manifest, excuse: str = NOT_FORBIDDEN) -> list[str]:
    """Describe the loss and the longest outages of a safe run, as far as they were measured."""
    impact = Impact.of(manifest.scenarios)
    sentences = []
    if impact.lost is not None or impact.unverified:
        sentences.append(_describe_tolerated_loss(impact, excuse))

    outages = find_worst_outages(manifest)
    if outages.longer or (outages.single and outages.single.seconds):
        sentences += [_describe_outage(outage) for outage in (outages.single, outages.longer) if outage]
    elif any(experiment.outage is not None for experiment in impact.experiments):
        sentences.append("No outage.")

    single_outage = outages.single.seconds if outages.single else 0.0
    if ordinary := find_longest_ordinary_outage(impact.experiments, beyond=single_outage):
        length = format_wait(ENGLISH, ordinary.length)
        sentences.append(f"Longest outage of ordinary clients: {length} ({ordinary.experiment.title}).")
    return sentences


def _describe_missing_recovery(manifest: Manifest) -> list[str]:
    """Return the sentence about the worst outage of a failed run, if only the repair ended it."""
    outages = find_worst_outages(manifest)
    worst = outages.longer or outages.single
    return [_describe_outage(worst)] if worst and worst.experiment.needed_repair else []


def _describe_outage(outage: WorstOutage) -> str:
    label = ENGLISH(f"outage_{outage.disruption}").capitalize()
    experiment = outage.experiment
    length = ENGLISH.outage(
        outage.seconds, needed_repair=experiment.needed_repair, is_lower_limit=experiment.is_lower_limit
    )
    return f"{label}: {length} ({experiment.title})."


def _describe_tolerated_loss(impact: Impact, excuse: str) -> str:
    if impact.lost:
        loss = _format_clause(impact.lost, "confirmed message", "lost")
        unverified = f", but {impact.unverified} could not be verified" if impact.unverified else ""
        return f"{loss}, {excuse}{unverified}."
    if impact.unverified:
        return f"No confirmed message is known to be lost, but {impact.unverified} could not be verified."
    at_risk = "" if impact.at_risk is None else f" ({impact.at_risk:,} were queued when the faults struck)"
    return f"{NONE_LOST}{at_risk}."


def _describe_failure(
    assessment: Assessment, failed: Sequence[ScenarioRecord], *, names_worst_cause: bool = True
) -> list[str]:
    """Describe the most serious failure and its first suspect line.

    A known RabbitMQ bug is not blamed on the configuration.
    """
    ids = list_ids(failed)
    summary = f"{format_count(len(ids), 'scenario')} failed ({_format_ids(ids)})"
    blamed = [record for record in failed if not _get_known_defects(record)]
    if not blamed:
        reason = _format_reason("; ".join(_get_known_defects(failed[0])))
        sentences = [f"{summary} because of a bug in this RabbitMQ version, not the configuration{reason}."]
        if lossy_experiments := _list_lossy_experiments(assessment.manifest, failed):  # the bug may not explain a loss
            sentences.append(f"In addition, {_describe_loss(failed, lossy_experiments)}.")
        return sentences

    lossy_experiments = _list_lossy_experiments(assessment.manifest, blamed)
    problem = _find_worst_problem(assessment, blamed, lossy_experiments)
    causes = [cause for cause in assessment.causes if cause.breaks_promise]
    if problem.severity is Severity.NO_START and not lossy_experiments:
        return ["the stack did not start with this configuration.", *refer_to(problem.locations)]
    if len(causes) > 1 and len(ids) > 1:
        loss = f", and {_describe_loss(blamed, lossy_experiments)}" if lossy_experiments else ""
        worst_cause = describe_worst_cause(assessment) if names_worst_cause else []
        return [f"{len(ids)} scenarios failed{loss}.", *worst_cause]

    reason = _describe_loss(blamed, lossy_experiments) if lossy_experiments else problem.message
    same_test = [other for other in assessment.problems if other.nodeid == problem.nodeid]
    suspects = problem.locations if problem.locations or problem.fix else list_suspects(same_test)
    return [f"{summary}{_format_reason(reason)}.", *refer_to(suspects)]


def describe_worst_cause(assessment: Assessment) -> list[str]:
    """Return the sentences that name the worst cause and its first suspect line, if there are several causes."""
    causes = [cause for cause in assessment.causes if cause.breaks_promise]
    if len(causes) <= 1:
        return []
    title = describe_cause(ENGLISH, assessment.manifest, causes[0]).title
    # A comparison has counted the causes already, and also those that only the files show.
    subject = "The worst cause" if assessment.manifest.baseline else f"The worst of {len(causes)} causes"
    return [f'{subject} is "{title}".', *refer_to(causes[0].locations)]


def _get_known_defects(record: ScenarioRecord) -> tuple[str, ...]:
    return record.exception.known_defects if record.exception else ()


def _list_lossy_experiments(manifest: Manifest, records: Sequence[ScenarioRecord]) -> list[Experiment]:
    """Return the experiments of these records in which messages were lost."""
    impact = Impact.of(manifest.scenarios)
    return [experiment for experiment in impact.experiments if experiment.lost and _select_tests(records, experiment)]


def _select_tests(records: Sequence[ScenarioRecord], experiment: Experiment) -> list[ScenarioRecord]:
    """Return those of the records that belong to the experiment."""
    nodeids = {record.nodeid for record in experiment.records}
    return [record for record in records if record.nodeid in nodeids]


def _find_worst_problem(
    assessment: Assessment, failed: Sequence[ScenarioRecord], lossy_experiments: Sequence[Experiment]
) -> RunProblem:
    """Return the most serious problem. If messages were lost, it is one of the experiment that lost most."""
    if lossy_experiments:
        worst = max(lossy_experiments, key=lambda experiment: experiment.lost or 0)
        failed = _select_tests(failed, worst)
    nodeids = {record.nodeid for record in failed}
    return next(problem for problem in assessment.problems if problem.nodeid in nodeids)


def _describe_loss(failed: Sequence[ScenarioRecord], lossy_experiments: Sequence[Experiment]) -> str:
    # An application may log a message as sent that no broker has confirmed.
    checkers = {check.checker for record in failed for check in record.checks}
    noun = "message" if APPLICATION_LOSS in checkers else "confirmed message"

    lost = sum(experiment.lost or 0 for experiment in lossy_experiments)
    clause = _format_clause(lost, noun, "lost")
    if len(lossy_experiments) == 1:
        return f"{clause} ({lossy_experiments[0].title})"
    return f"{clause} in {len(lossy_experiments)} faults"


def refer_to(locations: Sequence[Location]) -> list[str]:
    """Return the sentence that names the first suspect line. A rejected definition comes with its reason and fix."""
    if not locations:
        return []
    first = locations[0]
    if first.rule == REJECTED_DEFINITION:
        return [f"{first.position}: the broker rejects {first.text}: {first.why}. {first.fix}"]
    return [f"See {first.position}."]


def _format_reason(message: str) -> str:
    """Return the first clauses of a message after a colon, or "" for an empty message."""
    first_line, _, _ = clean(message).partition("\n")
    reason = keep_first_clauses(first_line.rstrip(". "), MAX_REASON)
    return f": {reason}" if reason else ""
