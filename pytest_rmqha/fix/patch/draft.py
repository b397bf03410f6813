"""The patch as it grows: the edits that are made, those that were taken back, and those that are withheld."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from pytest_rmqha.edits.check_power import BalancerCheck, is_written_by_edit, read_powers
from pytest_rmqha.edits.repairs import Basis, Repair, repair
from pytest_rmqha.edits.workspace import Workspace
from pytest_rmqha.fix.proof import JudgedRepair, Proof
from pytest_rmqha.fix.run_log import CheckEvidence, RunLog
from pytest_rmqha.formats.editing.changes import NeedsChoice, NotEditable
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.capacity.raising import adapt_rule
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.rule import Rule
from pytest_rmqha.rules.engine.stack_check import match_configuration
from pytest_rmqha.rules.engine.stack_findings import list_findings


class Hindrance(Enum):
    """Why an edit is not in the patch."""

    NO_SAFE_CHANGE = auto()
    CHOICE = auto()
    """The files disagree, and nothing shows which is right."""
    DECISION = auto()
    UNSEEN_CHECK = auto()
    """It waits until a run has seen a check of keepalived pass."""


@dataclass(frozen=True, kw_only=True)
class WithheldEdit:
    rule: Rule
    basis: Basis
    hindrance: Hindrance
    reason: str


class PatchDraft:
    """Keeps the workspace at the user's files with ``repairs`` applied in order. It reads the log, and starts no run.

    ``connections`` are those that the user's agreement states. ``is_plan`` means that no run will follow.
    """

    def __init__(
        self, workspace: Workspace, series: Series, log: RunLog, *, connections: int = 0, is_plan: bool = False
    ) -> None:
        self.workspace = workspace
        self.series = series
        self.log = log
        self.original = workspace.files
        self.original_findings = list_findings(self.original, series)
        self.repairs: list[Repair] = []
        self.dropped: list[JudgedRepair] = []
        self._withheld: dict[str, WithheldEdit] = {}
        self._connections = connections
        self._is_plan = is_plan

    @property
    def rule_ids(self) -> frozenset[str]:
        return frozenset(applied.rule.id for applied in self.repairs)

    def is_withheld(self, rule: Rule) -> bool:
        return rule.id in self._withheld

    def get_reasons(self, hindrance: Hindrance) -> dict[str, str]:
        """Return, by rule id, why each edit with this hindrance is withheld."""
        return {rule_id: edit.reason for rule_id, edit in self._withheld.items() if edit.hindrance is hindrance}

    def apply(self, rule: Rule, basis: Basis) -> bool:
        """Add the rule's edit to the patch if nothing in it is a guess, and return whether it was added."""
        applied = self._make(rule, basis) if self._is_available(rule) else None
        if applied is None:
            return False
        if applied.needs_decision:
            reason = applied.reach.doubts[0] if applied.reach.doubts else "it needs your decision"
            self._withhold(rule, basis, Hindrance.DECISION, reason)
        elif unseen := self._list_checks_to_await(applied):
            self._withhold(rule, basis, Hindrance.UNSEEN_CHECK, _describe_unseen(unseen))
        else:
            self.repairs.append(applied)
            return True
        self.workspace.check_out(applied.before)
        return False

    def rehearse(self, rule: Rule) -> bool:
        """Return whether the rule would have an edit after a failure. The patch stays as it is."""
        applied = self._make(rule, Basis.FAILURE)
        if applied is not None:
            self.workspace.check_out(applied.before)
        return applied is not None

    def retry_withheld(self) -> None:
        """Try the withheld edits again, because a run or another edit may have removed their hindrance."""
        for withheld in list(self._withheld.values()):
            if not withheld.rule.has_question:
                self.apply(withheld.rule, withheld.basis)

    def drop(self, unwanted: Iterable[JudgedRepair]) -> None:
        self.dropped += unwanted
        self._rebuild()

    def withdraw_unproven(self) -> bool:
        """Take out the edits whose checks have run, and were not seen to pass. Return whether there were any."""
        for applied in self.repairs:
            if self._select_checks(applied, CheckEvidence.FAILED, CheckEvidence.SILENT):
                self._rebuild()
                return True
        return False

    def draft_decisions(self, suspected_ids: Collection[str]) -> tuple[Repair, ...]:
        """Return the edits that need a decision, and then those that follow from them. The patch stays as it is.

        ``suspected_ids`` has the rules that a failure names.
        """
        revision = self.workspace.revision
        blocked = [edit for edit in self._withheld.values() if edit.hindrance is Hindrance.NO_SAFE_CHANGE]
        drafts = []
        for rule in ALL_RULES:
            if basis := self._find_basis_of_decision(rule, suspected_ids):
                drafts.append(self._make_decision(rule, basis))
        if any(drafts):
            drafts += [self._make_decision(applied.rule, applied.basis) for applied in self.repairs]
            drafts += [self._make_decision(edit.rule, edit.basis) for edit in blocked]
        self.workspace.check_out(revision)
        return tuple(draft for draft in drafts if draft is not None)

    def draft_risk_decisions(self) -> tuple[Repair, ...]:
        """Return the only decisions that a stack needs which passes the gate."""
        revision = self.workspace.revision
        drafts = [self._make_decision(rule, Basis.FAILURE) for rule in ALL_RULES if self._is_at_risk(rule)]
        self.workspace.check_out(revision)
        return tuple(draft for draft in drafts if draft is not None)

    def _find_basis_of_decision(self, rule: Rule, suspected_ids: Collection[str]) -> Basis | None:
        if self._is_at_risk(rule) or (rule.has_question and rule.id in suspected_ids):
            return Basis.FAILURE
        withheld = self._withheld.get(rule.id)
        return withheld.basis if withheld and withheld.hindrance is Hindrance.DECISION else None

    def _is_at_risk(self, rule: Rule) -> bool:
        """Return whether the plan states a finding whose edit only a promise outside the gate can test."""
        if rule.edit is None or not rule.edit.tested_by:
            return False
        return any(match.kind for match in match_configuration([rule], self.workspace.files, self.series))

    def _is_available(self, rule: Rule) -> bool:
        """Return whether the rule has an edit that has not been made before."""
        made = {*self.rule_ids, *(judged.repair.rule.id for judged in self.dropped)}
        harmful_edits = [judged.repair.edit for judged in self.dropped if judged.proof is Proof.MADE_WORSE]
        if rule.edit is None or rule.edit in harmful_edits:  # several rules may share it
            return False
        return rule.id not in made

    def _make(self, rule: Rule, basis: Basis) -> Repair | None:
        """Change the workspace, unless there is nothing to change or the edit cannot even be drafted."""
        try:
            applied = repair(self.workspace, adapt_rule(rule, self._connections), self.series, basis)
        except NotEditable as error:
            hindrance = Hindrance.CHOICE if isinstance(error, NeedsChoice) else Hindrance.NO_SAFE_CHANGE
            self._withhold(rule, basis, hindrance, str(error))
            return None

        earlier = self._withheld.get(rule.id)
        if earlier and (applied or earlier.basis is basis):  # another basis may cover fewer places
            del self._withheld[rule.id]
        if applied is None:
            return None
        if failed := self._select_checks(applied, CheckEvidence.FAILED):
            reason = f"a run has seen {_name_checks(failed)} fail without any fault. Correct that check first"
            self._withhold(rule, basis, Hindrance.NO_SAFE_CHANGE, reason)
            self.workspace.check_out(applied.before)
            return None
        if silent := self._select_checks(applied, CheckEvidence.SILENT):
            return applied.with_doubts(_describe_unseen(silent))
        return applied

    def _make_decision(self, rule: Rule, basis: Basis) -> Repair | None:
        decision = self._make(rule, basis)
        if decision and (untried := self._list_untried_checks_of_user(decision)):
            return decision.with_doubts(_describe_unseen(untried))
        return decision

    def _list_checks_to_await(self, applied: Repair) -> list[BalancerCheck]:
        """Return the checks that a run must see before the edit is made.

        One that runs only with the edit is tried in the copy instead, and ``withdraw_unproven`` judges it.
        """
        untried = self._list_untried_checks_of_user(applied)
        if self._is_plan or not untried:
            return untried
        running = read_powers(applied.files_before)
        return [check for check in untried if check in running]

    def _list_untried_checks_of_user(self, applied: Repair) -> list[BalancerCheck]:
        untried = self._select_checks(applied, CheckEvidence.UNTRIED)
        return [check for check in untried if not is_written_by_edit(check, self.original, applied.files_after)]

    def _select_checks(self, applied: Repair, *evidence: CheckEvidence) -> list[BalancerCheck]:
        return [check for check in applied.empowered if self.log.find_evidence(check) in evidence]

    def _withhold(self, rule: Rule, basis: Basis, hindrance: Hindrance, reason: str) -> None:
        self._withheld[rule.id] = WithheldEdit(rule=rule, basis=basis, hindrance=hindrance, reason=reason)

    def _rebuild(self) -> None:
        """Make the edits again on the user's files, as far as they are still allowed."""
        earlier_repairs = self.repairs
        self.repairs = []
        self.workspace.check_out({})
        for applied in earlier_repairs:
            self.apply(applied.rule, applied.basis)


def _describe_unseen(checks: Sequence[BalancerCheck]) -> str:
    return f"it lets {_name_checks(checks)} move the VIP before a run has seen it pass"


def _name_checks(checks: Sequence[BalancerCheck]) -> str:
    balancers_by_name: dict[str, list[str]] = {}
    for check in checks:
        balancers_by_name.setdefault(check.name, []).append(check.balancer)
    return " and ".join(f"the check {name} (on {', '.join(hosts)})" for name, hosts in balancers_by_name.items())
