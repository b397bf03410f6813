"""Defines the findings in the output of ``rmqha verify --plan --json``, and reads that output."""

from __future__ import annotations

from pathlib import Path

from pydantic import BaseModel, ValidationError

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.change_selection import ChangeSelection
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.findings.known_failures import FailureKey
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.stored_differences import StoredAsAssumption
from pytest_rmqha.model.queues.changes import CitedLine, QueueChange
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.results.known.entries import ComparedFailure, Standing, find_cause


class SavedFinding(BaseModel):
    """A finding as a plan's JSON has it in ``defects`` or ``errors``. The fields are its keys, in their order.

    It has its rule's words too, so that another release can report a saved plan.
    """

    file: str
    line: int | None
    rule: str = ""
    cause: str | None = None
    title: str | None = None
    fix: str | None = None
    severity: str
    message: str
    promise: str | None = None
    promise_title: str | None = None
    kind: FindingKind | None = None
    is_accepted: bool = False
    harm: str = ""
    subject: str = ""
    depends_on: str | None = None
    is_new: bool = True
    is_deployed: bool = False
    """Whether the deployed files have it too."""
    changed_line: CitedLine | None = None
    """If its own file is unchanged, the line of the change that can explain it."""


class SavedPlan(BaseModel):
    """The keys of a plan that reports need. A plan that was refused has at most the reason."""

    exit_code: int
    defects: tuple[SavedFinding, ...] = ()
    errors: tuple[SavedFinding, ...] = ()
    obstacles: tuple[str, ...] = ()
    known_failures: tuple[ComparedFailure, ...] | None = None
    """None if the plan was not asked to compare."""
    draft: str = ""
    differences: tuple[ListedDifference, ...] | None = None
    """None if the plan had no deployed files to compare with."""
    queue_changes: tuple[QueueChange, ...] = ()
    new_assumptions: tuple[StoredAsAssumption, ...] = ()
    losses: tuple[Loss, ...] = ()
    unused_confirmations: tuple[str, ...] = ()
    selection: ChangeSelection | None = None
    verdict: None = None
    """Only a run has one. Its JSON must not be taken for a plan without defects."""

    def list_compared(self) -> list[ComparedFailure]:
        """Return the comparison. Without one, every defect is new."""
        if self.known_failures is not None:
            return list(self.known_failures)
        return [_to_new_item(finding) for finding in self.defects if finding.kind is FindingKind.DEFECT]


def _to_new_item(finding: SavedFinding) -> ComparedFailure:
    return ComparedFailure(
        standing=Standing.NEW,
        key=FailureKey(rule=finding.rule, subject=finding.subject),
        message=finding.message,
        file=finding.file,
        line=finding.line or 0,
        causes=(find_cause(finding.rule),),
    )


def read_plan(file: Path, *, asked_by: str) -> SavedPlan:
    try:
        return SavedPlan.model_validate_json(file.read_bytes())
    except OSError as error:
        got = f"{file}, which cannot be read ({error.strerror})"
    except ValidationError:
        got = f"{file}, which is not a plan"
    remedy = "name a run's folder, or write the file with 'rmqha verify --plan --json > plan.json'"
    raise UserInputError(asked_by, got, "a run, or a plan as JSON", remedy)
