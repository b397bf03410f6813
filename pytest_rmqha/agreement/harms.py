"""Says what the findings of a plan mean for the verdict under an agreement, and drafts the deviations for them.

A defect that loses messages or causes an outage fails the run, unless a deviation accepts it. A risk of a loss, which
depends on something that the files do not show, is a condition of the verdict.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import date

from pytest_rmqha.agreement.predicting_rules import may_be_excused
from pytest_rmqha.agreement.terms import DEVIATIONS, AgreementTerms
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.findings.finding import Finding, FindingKind
from pytest_rmqha.model.findings.known_failures import DRAFT_LIFETIME, NO_DEFECT_IS_PROVEN, PLACEHOLDER
from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import BALANCER_FAILOVER
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.rule import Prediction
from pytest_rmqha.rules.rabbitmq.known_losses import FAULTY_RELEASE, MIRRORED_QUEUES

HARMS = frozenset({Severity.LOSS, Severity.NO_START, Severity.INCONSISTENCY, Severity.OUTAGE})
SLOW_TIMERS = {
    "keepalived.slow-check": Prediction("V4", confirmed_on=(), limit=BALANCER_FAILOVER),
    "keepalived.slow-takeover": Prediction("V2", confirmed_on=(), limit=BALANCER_FAILOVER),
    "keepalived.slow-garp-refresh": Prediction("V6", confirmed_on=(), limit=BALANCER_FAILOVER),
    "keepalived.garp-refresh-off": Prediction("V6", confirmed_on=(), limit=BALANCER_FAILOVER),
}
"""The rules that prove a time beyond a default limit without predicting a failure, and the promise that measures it."""
DECISIONS = (MIRRORED_QUEUES, FAULTY_RELEASE)
"""The causes that no edit of a file repairs."""
QUESTION = (
    "Do you accept, for now, that RabbitMQ itself can lose confirmed messages of your queues? If so, put these entries "
    f"in a YAML file, replace each {PLACEHOLDER}, and pass that file with --agreement. The verdict is then at best "
    "SAFE with conditions, and a message that a run loses still fails it:"
)


def is_known_loss(finding: Finding) -> bool:
    return bool(finding.rule) and _get_cause(finding) in DECISIONS


def mark_accepted(findings: Iterable[Finding], terms: AgreementTerms, day: date) -> list[Finding]:
    """Return the findings, with ``is_accepted`` set on each defect that a deviation accepts."""
    marked = []
    for finding in findings:
        is_defect = bool(finding.rule) and finding.kind is FindingKind.DEFECT
        is_accepted = is_defect and terms.accept_defect(_get_cause(finding), finding.subject, day).is_accepted
        marked.append(replace(finding, is_accepted=True) if is_accepted else finding)
    return marked


def select_harms(findings: Iterable[Finding], terms: AgreementTerms, day: date) -> list[Finding]:
    """Return the defects that lose messages or cause an outage, whether or not they are accepted.

    If the agreement allows more time than the rule has assumed, the files prove no outage, and a fault measures it.
    """
    return [finding for finding in findings if _is_harm(finding) and not _find_excuse(finding, terms, day)]


def _is_harm(finding: Finding) -> bool:
    return bool(finding.rule) and finding.kind is FindingKind.DEFECT and finding.harm in HARMS


def _find_excuse(finding: Finding, terms: AgreementTerms, day: date) -> Prediction | None:
    """Return what the rule predicts, if the agreement allows more time for it on that day."""
    prediction = RULES_BY_ID[finding.rule].predicts or SLOW_TIMERS.get(finding.rule)
    in_force = replace(terms, deviations=tuple(each for each in terms.deviations if day <= each.expires))
    return prediction if prediction and may_be_excused(prediction, in_force) else None


def check_harms(harms: Sequence[Finding], files: Configuration) -> list[Verdict]:
    """Return a failed check for each cause, or else one that has passed. Accepted subjects get their own."""
    if not harms:
        return [
            Verdict(Outcome.HELD, NO_DEFECT_IS_PROVEN, "no rule finds a defect that loses messages or stops clients")
        ]

    groups: dict[tuple[str, bool], list[Finding]] = defaultdict(list)
    for finding in harms:
        groups[_get_cause(finding), finding.is_accepted].append(finding)
    folder = files.deployment.folder
    verdicts = []
    for (cause, _), findings in groups.items():
        locations = tuple(dict.fromkeys(finding.relative_to(folder).location for finding in findings))
        verdict = Verdict(
            Outcome.BROKEN,
            f"{NO_DEFECT_IS_PROVEN}({cause})",
            locations[0].text,
            locations=locations,
            severity=Severity.RISK,  # it is listed after the failures that a fault has shown
            risks_loss=findings[0].harm is Severity.LOSS,
            defect=cause,
        )
        verdicts.append(verdict.about(finding.subject for finding in findings))
    return verdicts


def list_conditions(
    findings: Iterable[Finding], files: Configuration, terms: AgreementTerms, day: date
) -> Iterator[Note]:
    """Yield a note for each risk of a loss, with its line and what it depends on.

    An outage for which the agreement allows more time gets one too, if its scenario can pass by chance.
    """
    for finding in findings:
        excuse = _find_excuse(finding, terms, day) if _is_harm(finding) else None
        if excuse and excuse.is_race:
            depends_on = "whether the longest outage, which a run can miss, is within the agreed time"
        elif finding.rule and finding.kind is FindingKind.RISK and finding.harm is Severity.LOSS:
            depends_on = finding.depends_on
        else:
            continue
        position = finding.relative_to(files.deployment.folder).place
        name = f"{position} (this depends on {depends_on})" if depends_on else position
        yield Note(CONDITION, RULES_BY_ID[finding.rule].title, (name,))


def _get_cause(finding: Finding) -> str:
    return RULES_BY_ID[finding.rule].cause


def draft_deviations(findings: Iterable[Finding], day: date) -> list[str]:
    """Return the entries that would accept the losses which no edit repairs, each as a line of YAML."""
    unaccepted = [finding for finding in findings if finding.kind is FindingKind.DEFECT and not finding.is_accepted]
    causes = {_get_cause(finding) for finding in unaccepted if is_known_loss(finding)}
    terms = f"owner: {PLACEHOLDER}, reason: {PLACEHOLDER}, expires: {day + DRAFT_LIFETIME}"
    return [f"{{defect: {cause}, {terms}}}  # {RULES_BY_ID[cause].title}" for cause in DECISIONS if cause in causes]


def format_deviation_decision(entries: Sequence[str], width: int) -> list[str]:
    """Return the question, and the lines to paste. Those are neither wrapped nor indented."""
    if not entries:
        return []
    lines = [f"  - {entry}" for entry in entries]
    return [*wrap(f"A decision for the agreement: {QUESTION}", width), "", f"{DEVIATIONS}:", *lines, ""]
