"""Words the result of an upgrade, for every kind of report."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.results.model import ACCEPTED, FAILED, Manifest
from pytest_rmqha.results.upgrade_findings import ReleaseNote, UpgradeFinding, UpgradeStepReport
from pytest_rmqha.results.verdict.assessment import RunVerdict
from pytest_rmqha.upgrade.report.checklist import NOT_COVERED, describe_host_needs, describe_release_note
from pytest_rmqha.upgrade.report.result import NOT_RUN, JudgedStep, UpgradeResult, assemble_upgrade
from pytest_rmqha.upgrade.script import SCRIPT_NAME

STEP_HEADS = ("step", "result", "step_duration", "step_longest_outage")
NO_VALUE = "-"
PLAIN_ADDRESS = re.compile(r"https://[\w./#-]+")  # https://www.rabbitmq.com/docs/which-erlang


@dataclass(frozen=True)
class UpgradeView:
    """The upgrade of a run with this ``verdict``, in the language of ``words``."""

    result: UpgradeResult
    manifest: Manifest
    verdict: RunVerdict
    words: Words

    @property
    def precedes_gate(self) -> bool:
        return bool(self.manifest.setting("upgrade_first"))

    @property
    def is_safe(self) -> bool:
        """Whether every step has passed, and then the promises on the new version."""
        is_safe_run = self.verdict in (RunVerdict.SAFE, RunVerdict.CONDITIONS)
        return is_safe_run and self.precedes_gate and self.result.find_obstacle() is None

    @property
    def heading(self) -> str:
        return self._translate("upgrade")

    @property
    def step_heads(self) -> tuple[str, ...]:
        """The keys of the texts above the columns of ``list_rows``."""
        return STEP_HEADS

    @property
    def runbook_warning(self) -> str:
        """Why the runbook must not be followed yet, or ""."""
        if self.result.is_blocked:
            return self.words("runbook_blocked")
        if not self.result.is_complete:
            return self.words("runbook_partial")
        return "" if self.is_safe else self.words("runbook_unproven")

    @property
    def has_script(self) -> bool:
        """Whether the rehearsal ran upgrade.sh. Stored runs may have only a list of commands."""
        return any(step.report.replaced_functions for step in self.result.steps)

    def introduce_runbook(self) -> list[str]:
        """Return the paragraphs that say what the rehearsal ran, and for how long clients had to pause."""
        words = self.words
        if not self.has_script:
            return [words("runbook_without_script")]
        reports = [step.report for step in self.result.steps]
        functions = next(report.replaced_functions for report in reports if report.replaced_functions)
        paragraphs = [words("upgrade_runbook_lead"), words("replaced_functions", names=", ".join(functions))]
        for report in reports:
            if report.client_pause is not None:
                paragraphs.append(words("client_pause", seconds=words.seconds(report.client_pause)))
        return paragraphs

    def explain_no_return(self, action_number: int) -> str:
        return self.words("no_return_of_script") if self.has_script else self.words("no_return_advice", n=action_number)

    def conclude(self) -> list[str]:
        """Return the sentences that say whether to upgrade, and on which version the other scenarios ran."""
        if self.is_safe:
            conclusion = self._translate("upgrade_safe")
        elif self.verdict is RunVerdict.NOT_SAFE:
            conclusion = self._translate("upgrade_not_safe", reason=self._explain())
        else:
            conclusion = self._translate("upgrade_unproven", reason=self._explain())
        return [conclusion, *self._warn_of_storage(), *self._describe_other_scenarios()]

    def count_findings(self) -> str:
        """Return a text such as "1 finding stops the upgrade, 2 findings change behaviour", or ""."""
        groups = self.result.group_findings()
        counts = [self.words.count(f"n_{impact}", len(findings)) for impact, findings in groups.items()]
        return self.words("comma").join(counts)

    def list_findings(self) -> list[str]:
        """Return a line for each finding, the most severe first."""
        lines = []
        for impact, findings in self.result.group_findings().items():
            label = self.words(f"impact_{impact}")
            lines += [f"{label}: {finding.text} ({finding.location.position})" for _, finding in findings]
        return lines

    def list_rows(self) -> list[list[str]]:
        """Return the table of steps, whose columns are ``STEP_HEADS``."""
        return [format_step_row(self.words, step) for step in self.result.steps]

    def name_step(self, report: UpgradeStepReport) -> str:
        return name_step(self.words, report)

    def list_host_needs(self) -> list[str]:
        """Return a paragraph for each need, or none for a run that has not recorded them."""
        needs = self.result.host_needs
        return list(describe_host_needs(self.words, needs)) if needs else []

    def describe_change(self, note: ReleaseNote) -> str:
        return describe_release_note(self.words, note)

    def link_source(self, note: ReleaseNote) -> str:
        """Return the address of a change's source. A manifest may come from elsewhere, so only HTTPS is linked."""
        return note.source if PLAIN_ADDRESS.fullmatch(note.source) else ""

    def list_uncovered(self) -> list[str]:
        return [self.words(key) for key in NOT_COVERED]

    def read_script(self, folder: Path) -> str:
        """Return upgrade.sh, or "" if the run's folder has none."""
        file = folder / SCRIPT_NAME
        if file.is_symlink() or not file.is_file():
            return ""
        return file.read_text(encoding="utf-8", errors="replace")

    def _explain(self) -> str:
        if self.result.has_loss:
            return self.words("because_loss")
        step = self.result.find_obstacle()
        if step is None:
            return self._translate("because_run" if self.precedes_gate else "because_no_gate")
        if step.result in (FAILED, NOT_RUN):
            key = f"because_{step.result}"
        elif not step.report.is_complete:
            key = "because_unfinished"
        elif step.result == ACCEPTED:
            key = "because_accepted"
        else:
            key = "because_undecided"
        return self.words(key, step=self.name_step(step.report))

    def _warn_of_storage(self) -> list[str]:
        needs = self.result.host_needs
        return [self.words("move_data_first")] if needs and needs.would_lose_data else []

    def _describe_other_scenarios(self) -> list[str]:
        records = self.manifest.scenarios
        own_ids = {record.ids for record in records if record.upgrade}
        has_others = any(record.ids not in own_ids for record in records)
        if self.precedes_gate and has_others and self.result.steps[-1].report.is_complete:
            return [self._translate("gate_on_target")]
        return []

    def _translate(self, key: str, **values: object) -> str:
        return self.words(key, origin=self.result.origin, target=self.result.target, **values)


def view_upgrade(words: Words, manifest: Manifest, verdict: RunVerdict) -> UpgradeView:
    """Return the view of a run that reports at least one step of an upgrade."""
    result = assemble_upgrade(manifest.scenarios)
    assert result is not None
    return UpgradeView(result=result, manifest=manifest, verdict=verdict, words=words)


def name_step(words: Words, report: UpgradeStepReport) -> str:
    """Return a name such as "step 2 (upgrade from 3.13 to 4.2)"."""
    return words("step_titled" if report.title else "step_untitled", n=report.number, title=report.title)


def format_step_row(words: Words, step: JudgedStep) -> list[str]:
    cells = [name_step(words, step.report), _describe_result(words, step)]
    if step.outage is None:
        return [*cells, NO_VALUE, NO_VALUE]
    return [*cells, words.seconds(step.report.seconds), words.outage(step.outage)]


def _describe_result(words: Words, step: JudgedStep) -> str:
    if step.report.is_complete or step.result == NOT_RUN:
        return words(step.result)
    progress = words("step_unfinished" if step.is_reached else "step_not_reached")
    if step.result == FAILED:  # a finding can be known before its step is reached
        return words(FAILED) + words("comma") + progress
    return progress


def format_finding(report: UpgradeStepReport, finding: UpgradeFinding) -> str:
    """Return a finding as one masked line of English."""
    impact = ENGLISH(f"impact_{finding.impact}")
    # The parts are masked separately, because the mask of a quoted password can extend to the end of its line.
    parts = [f"{impact} at {name_step(ENGLISH, report)}: {finding.text}.", f"See {finding.location}."]
    if finding.location.fix:
        parts.append(ENGLISH("fix", text=finding.location.fix))
    return " ".join(sanitise(" ".join(clean(part).split())) for part in parts)
