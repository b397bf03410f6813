"""Compares the tested files with the deployed ones, which ``--rmq-config-base`` names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.agreement.losses import confirm_losses, list_unused_confirmations
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import SettingDifference
from pytest_rmqha.deployment.effective.listing import list_differences
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.overrides import FILE_NAME
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, Effect
from pytest_rmqha.model.findings.finding import Finding, FindingKind
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.changes import CitedLine, QueueChange
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.setting_changes import ListedDifference, Program
from pytest_rmqha.plan.differences.stack import compare_stacks
from pytest_rmqha.results.compare.files import CHANGED, list_changed_files
from pytest_rmqha.results.model import FileChange
from pytest_rmqha.rules.changes.assumptions import (
    AssumedStack,
    apply_confirmations,
    omit_replaced_certificates,
    select_new_assumptions,
)
from pytest_rmqha.rules.changes.cut_routes import find_cut_routes
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.changes.lines import ChangedLines
from pytest_rmqha.rules.changes.losses import list_losses
from pytest_rmqha.rules.changes.queues import compare_queues
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.rules.engine.stack_findings import list_bound_routes, list_findings
from pytest_rmqha.settings.inputs import replace_own_files
from pytest_rmqha.settings.settings import Settings

EVERYTHING = "everything"
"""Stands in for the name of the changed file if the deployed files cannot be read."""
MAX_NAMED_FILES = 6
UNKNOWN_LOSSES = "anything, because the deployed files cannot be read"
_UNREADABLE = "The deployed files cannot be read, so they vouch for nothing"


class _FindingId(NamedTuple):
    """What stays the same if a finding's lines are moved."""

    rule: str
    subject: str
    kind: FindingKind | None
    text: str


@dataclass(frozen=True)
class DeployedStack:
    """What is known about the stack before the change to the ``tested`` files. Without the option, that is little."""

    settings: Settings
    tested: Configuration
    agreement: AgreementTerms
    day: date

    @cached_property
    def _reading(self) -> Configuration | UserInputError | None:
        if self.settings.config_base is None:
            return None
        try:
            return read_deployed(self.settings, self.tested)
        except UserInputError as error:
            return error

    @property
    def files(self) -> Configuration | None:
        """The deployed files, or None if there are none or they are unusable."""
        return None if isinstance(self._reading, UserInputError) else self._reading

    @cached_property
    def changes(self) -> tuple[FileChange, ...]:
        """The changed files. Reading this raises UserInputError if the option cannot be used."""
        reading = self._reading
        if reading is None:
            return ()
        if not isinstance(reading, UserInputError):
            return tuple(list_changed_files(reading, self.tested))
        if not self.tested.deployment.is_inferred:
            raise reading
        # The change under test may be the one that lets the importer understand the files.
        note = clean(f"the deployed files cannot be compared: {reading}")
        return (FileChange(EVERYTHING, tuple(self.tested.members), CHANGED, note=note),)

    @cached_property
    def differences(self) -> Sequence[SettingDifference]:
        """All that differs in effect, with its secrets. It is empty unless the deployed files can be read."""
        if self.revisions is None:
            return ()
        agreement = self.settings.agreement
        return compare_stacks(*self.revisions, our_files=(FILE_NAME, agreement.name if agreement else ""))

    @cached_property
    def listed_differences(self) -> tuple[ListedDifference, ...] | None:
        """The same with secrets masked, or None if nothing was compared."""
        return list_differences(self.differences) if self.files else None

    @cached_property
    def bound_routes(self) -> frozenset[str]:
        """The dead-letter routes that lead to a queue in the deployed files, or did when the agreement was made."""
        routes = self.agreement.bound_routes
        return routes.union(list_bound_routes(self.files, self.settings.series)) if self.files else routes

    @cached_property
    def cut_routes(self) -> tuple[Finding, ...]:
        return tuple(find_cut_routes(*self._queues)) if self._queues else ()

    def list_queue_changes(self) -> tuple[QueueChange, ...]:
        return compare_queues(*self._queues) if self._queues else ()

    @cached_property
    def losses(self) -> tuple[Loss, ...]:
        """What the change takes from today's clients, with the agreement's confirmations."""
        if self.settings.config_base is None:
            return ()
        losses = list_losses(*self.revisions) if self.revisions else [self._describe_unknown_losses()]
        return confirm_losses(losses, self.agreement, self.day)

    def _describe_unknown_losses(self) -> Loss:
        text = f"The deployed files cannot be read, so nothing shows what clients lose: {self._reading}"
        return Loss(subject=UNKNOWN_LOSSES, text=" ".join(clean(text).split()).removesuffix("."), is_certain=False)

    @property
    def unused_confirmations(self) -> tuple[str, ...]:
        """The confirmed losses that the change does not have. Only the deployed files can show that."""
        return list_unused_confirmations(self.losses, self.agreement) if self.files else ()

    @cached_property
    def revisions(self) -> tuple[Revision, Revision] | None:
        """The stack before and after the change, if the deployed files are at hand."""
        if self.files is None:
            return None
        return Revision(self.files, self._find_series(self.files)), Revision(self.tested, self.settings.series)

    @property
    def _queues(self) -> tuple[EffectiveQueues, EffectiveQueues] | None:
        if self.revisions is None:
            return None
        before, after = self.revisions
        return before.queues, after.queues

    def list_new_assumptions(self) -> tuple[Difference, ...]:
        """Return what the copy assumes only for the changed files, with the agreement's confirmations."""
        backend = get_backend(self.settings)
        tested = AssumedStack(self.tested.topology, backend.list_assumptions(self.tested, self.settings))

        if self.files:
            old_assumptions = backend.list_assumptions(self.files, self.settings)
            assumptions = select_new_assumptions(AssumedStack(self.files.topology, old_assumptions), tested)
            assumptions = omit_replaced_certificates(assumptions, self.losses)
            if text := self._describe_other_changes(self.files):
                assumptions.insert(0, _make_assumption("files outside the copy", text))
        else:
            assumptions = [_make_assumption(_UNREADABLE, _UNREADABLE)]
            assumptions += [assumption for assumption in tested.assumptions if assumption.is_essential]
        return tuple(apply_confirmations(assumptions, self.agreement.confirmations))

    def _describe_other_changes(self, deployed: Configuration) -> str:
        """Return a sentence on the servers' changed files that the copy does not get, or "" if there are none."""
        if not (deployed.deployment.software.is_package and self.tested.deployment.software.is_package):
            return ""
        settings = [difference.setting for difference in self.differences]
        changed = sorted(
            {setting.scope.outermost.name for setting in settings if setting.program is Program.OTHER_FILE}
        )
        if not changed:
            return ""
        return (
            f"{format_list(changed, MAX_NAMED_FILES)}: changed, but not part of the copy. Apart from facts that the "
            "run reads, such as addresses and versions, this change is NOT TESTED"
        )

    def select_old_findings(self, findings: Sequence[Finding]) -> set[Finding]:
        """Return those of the findings that the deployed files have too, and at least as often."""
        if self.files is None:
            return set()
        old_findings = list_findings(self.files, self._find_series(self.files), lossy=self.agreement.lossy_queues)
        added = Counter(map(_identify, findings)) - Counter(map(_identify, old_findings))
        return {finding for finding in findings if _identify(finding) not in added}

    def find_causing_lines(self, findings: Sequence[Finding]) -> dict[Finding, CitedLine | None]:
        """Return for each finding the changed line in another file that can explain it, if any."""
        if self.files is None:
            return {}
        changed_lines = ChangedLines(self.files, self.tested)
        return {finding: changed_lines.find_cause(finding) for finding in findings}

    def _find_series(self, deployed: Configuration) -> Series:
        """Return the series of the run, unless the change replaces the one that the files state."""
        version = deployed.deployment.version
        if version and version != self.tested.deployment.version:
            return Series(version)
        return self.settings.series


def read_deployed(settings: Settings, files: Configuration) -> Configuration:
    """Load the files of ``--rmq-config-base`` in the way that the tested ``files`` were loaded, but unchecked."""
    base = settings.config_base
    assert base is not None
    if settings.own_files is None:
        raise UserInputError(
            "--rmq-config-base",
            "no --rmq-config or --rmq-deployment",
            "both the deployed configuration and the one to test",
            "pass the folder with your change as --rmq-config or --rmq-deployment",
        )
    return load_configuration(replace_own_files(settings, base), files.topology, checks_layout=False)


def _make_assumption(subject: str, text: str) -> Difference:
    return Difference(kind=DifferenceKind.OTHER, subject=subject, text=text, effect=Effect.NAMED_IF_NEW)


def _identify(finding: Finding) -> _FindingId:
    return _FindingId(rule=finding.rule, subject=finding.subject, kind=finding.kind, text=finding.text)
