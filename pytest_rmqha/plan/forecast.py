"""What the files show about a run of the selected scenarios: the findings, what is new, and the verdict to expect."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property

from pytest_rmqha.agreement.baseline import build_baseline
from pytest_rmqha.agreement.harms import draft_deviations, is_known_loss, mark_accepted
from pytest_rmqha.agreement.losses import omit_closed_ports
from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.stream_loss import list_unaccepted_streams, omit_accepted_streams
from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps
from pytest_rmqha.edits.replacements import draft_replacements
from pytest_rmqha.model.findings.finding import START, Finding, FindingKind, select_errors
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import select_failing, select_unconfirmed
from pytest_rmqha.model.findings.replacement import Replacement
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.results.checks import to_check
from pytest_rmqha.results.known.comparison import compare, has_new
from pytest_rmqha.results.known.defects import Defects
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Entries, Standing
from pytest_rmqha.results.model import Check, ScenarioRecord, worst
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.catalogue import PROMISE, Scenario, Trait, find_only_id


class ExpectedVerdict(StrEnum):
    """The verdicts that files can show. They never show that a stack is safe."""

    NOT_SAFE = "NOT SAFE"
    UNDECIDED = "UNDECIDED"


@dataclass(frozen=True)
class Forecast:
    """What the ``inputs`` show about a run of the ``scenarios``. Each value is computed when it is first read."""

    inputs: Inputs
    scenarios: tuple[Scenario, ...] = ()

    @cached_property
    def findings(self) -> tuple[Finding, ...]:
        """All errors, defects, risks and warnings, worst first. Only a selected promise is expected to fail."""
        inputs = self.inputs
        settings = inputs.settings
        if not inputs.files.own:
            return ()
        unaccepted_streams = list_unaccepted_streams(inputs.files, settings.series, inputs.agreement)

        if settings.upgrade_to is not None:
            # After an upgrade, the promises are tested on other files and another series, so nothing is predicted.
            stated = list_findings(inputs.files, settings.series, predicting=(), further=inputs.static_findings)
            if settings.upgrade_first:  # the upgrade is their remedy, and no deviation is drafted for them
                stated = [finding for finding in stated if not is_known_loss(finding)]
            return tuple(omit_accepted_streams(stated, unaccepted_streams))

        promises = {START, *(scenario.id for scenario in self.scenarios)}
        # A lossy queue removes only the predictions about itself, and not those of whole rules.
        rules = select_predicting_rules(replace(inputs.agreement, lossy_queues=()), settings.budget_scale)
        stated = list_findings(
            inputs.files,
            settings.series,
            predicting=[rule for rule in rules if rule.predicts and rule.predicts.promise in promises],
            lossy=inputs.agreement.lossy_queues,
            further=[*inputs.static_findings, *inputs.deployed.cut_routes],
            formerly_bound=inputs.deployed.bound_routes,
        )
        return tuple(mark_accepted(omit_accepted_streams(stated, unaccepted_streams), inputs.agreement, inputs.day))

    @cached_property
    def replacements(self) -> list[Replacement]:
        """The blocks to paste, for the findings that share a backend or a VRRP instance."""
        return draft_replacements(self.inputs.files, self.inputs.settings.series, self.findings)

    @cached_property
    def old_findings(self) -> set[Finding]:
        """The findings that the deployed files have too."""
        return self.inputs.deployed.select_old_findings(self.findings)

    @property
    def failing_promises(self) -> set[str]:
        """The ids of the promises that are expected to fail."""
        return {finding.promise for finding in self.findings if finding.promise}

    @property
    def refusing_errors(self) -> list[Finding]:
        """The errors at which the preflight would stop the run."""
        settings = self.inputs.settings
        has_preflight = get_backend(settings).HAS_PREFLIGHT and not settings.reuse
        return list(select_errors(self.inputs.static_findings)) if has_preflight else []

    @cached_property
    def expected_verdict(self) -> ExpectedVerdict | None:
        """The verdict of a run that is not refused, or None if the files do not show it."""
        inputs = self.inputs
        if is_disposable(inputs.settings) and any(gap.stops_run for gap in list_variable_gaps(inputs.files)):
            return ExpectedVerdict.UNDECIDED
        has_harm = bool(inputs.files.own) and inputs.gate.has_unaccepted_harm(self._judged_findings)
        is_failure_certain = any(verdict.outcome is Outcome.BROKEN for _, verdict in inputs.file_verdicts)
        if self.failing_promises or has_harm or is_failure_certain:
            return ExpectedVerdict.NOT_SAFE
        return ExpectedVerdict.UNDECIDED if inputs.unconfirmed_inventions else None

    def draft_deviations(self) -> list[str]:
        """Return the agreement's entries that would accept the losses which no edit repairs."""
        return draft_deviations(self._judged_findings, self.inputs.day)

    @property
    def _judged_findings(self) -> tuple[Finding, ...]:
        """The findings that count for the verdict. None does in a campaign, for example, which lacks that promise."""
        if not any(Trait.PROVEN_DEFECTS in scenario.traits for scenario in self.scenarios):
            return ()
        is_about_gate = self.inputs.files.own and self.inputs.settings.upgrade_to is None
        return self.findings if is_about_gate else self.inputs.gate.findings

    @cached_property
    def baseline(self) -> Baseline:
        """The agreement's entries and the defects, which is all that a comparison needs from the files."""
        inputs = self.inputs
        deployed = inputs.deployed
        baseline = build_baseline(
            inputs.files,
            inputs.settings.series,
            self.findings,
            inputs.agreement,
            inputs.day,
            deployed.bound_routes,
            deployed.files,
        )
        has_base = inputs.settings.config_base is not None
        new_assumptions = deployed.list_new_assumptions() if has_base else inputs.unconfirmed_inventions
        return replace(
            baseline,
            made_for=omit_closed_ports(baseline, deployed.losses, inputs.agreement),
            queue_changes=deployed.list_queue_changes(),
            new_assumptions=new_assumptions,
        )

    @cached_property
    def comparison(self) -> list[ComparedFailure]:
        """The defects, and the promises that the files alone decide, compared with the agreement's known failures."""
        checks_by_id: dict[str, list[Check]] = {}
        for trait, verdict in self.inputs.file_verdicts:
            checks_by_id.setdefault(find_only_id(trait), []).append(to_check(verdict))

        records = []
        for name, checks in checks_by_id.items():
            outcome = worst(check.outcome for check in checks)
            record = ScenarioRecord(
                ids=(name,), nodeid=name, kind=PROMISE, outcome=outcome, seconds=0, checks=tuple(checks)
            )
            records.append(record)
        left_to_run = (Standing.UNCHECKED, Standing.UNDECIDED)
        return [item for item in compare(self.baseline, records) if item.key.rule or item.standing not in left_to_run]

    def is_new(self, finding: Finding) -> bool:
        """Return whether the finding fails ``--fail-on-new``."""
        if not self.inputs.compares_failures:
            return finding.kind is FindingKind.DEFECT and not finding.is_accepted
        return (finding.rule, finding.subject, finding.file, finding.line) in self._new_defects

    @cached_property
    def _new_defects(self) -> set[tuple[str, str, str, int]]:
        """The rule, subject, file and line of each."""
        defects = Defects(self.baseline, Entries(self.baseline))
        failing = set()
        for defect in self.baseline.defects:
            item = defects.compare_defect(defect)
            if item and item.standing in FAILING:
                failing.add((defect.rule, defect.subject, defect.file, defect.line))
        return failing

    @property
    def exit_code(self) -> int:
        """The exit code that ``--fail-on-new`` gives a session which only plans. Any other gets SAFE."""
        settings = self.inputs.settings
        if not (settings.plan and settings.fail_on_new):
            return SAFE
        losses = self.inputs.deployed.losses
        if has_new(self.comparison) or select_failing(losses):
            return UNSAFE
        return NO_VERDICT if self.baseline.unconfirmed or select_unconfirmed(losses) else SAFE
