"""Reads the output of ``rmqha verify --plan --json``."""

from __future__ import annotations

from pathlib import Path

from pydantic import BaseModel, ValidationError

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.findings import FindingKind
from pytest_rmqha.model.findings.known_failures import FailureKey
from pytest_rmqha.model.findings.stored_differences import StoredAsAssumption
from pytest_rmqha.model.queues.changes import CitedLine, QueueChange
from pytest_rmqha.results.known.entries import ComparedFailure, Standing, find_cause


class PlanFinding(BaseModel):
    """An entry of a plan's ``defects`` or ``errors``."""

    file: str
    line: int | None
    severity: str
    message: str
    rule: str = ""
    title: str | None = None
    fix: str | None = None
    subject: str = ""
    kind: FindingKind | None = None
    promise: str | None = None
    promise_title: str | None = None
    depends_on: str | None = None
    is_new: bool = True
    is_deployed: bool = False
    """Whether the deployed files have it too."""
    changed_line: CitedLine | None = None
    """If its own file is unchanged, the line of the change that can explain it."""


class SavedPlan(BaseModel):
    """The keys of a plan that reports need. A plan that was refused has at most the reason."""

    exit_code: int
    defects: tuple[PlanFinding, ...] = ()
    errors: tuple[PlanFinding, ...] = ()
    obstacles: tuple[str, ...] = ()
    known_failures: tuple[ComparedFailure, ...] | None = None
    """None if the plan was not asked to compare."""
    draft: str = ""
    queue_changes: tuple[QueueChange, ...] = ()
    new_assumptions: tuple[StoredAsAssumption, ...] = ()
    verdict: None = None
    """Only a run has one. Its JSON must not be taken for a plan without defects."""

    def list_compared(self) -> list[ComparedFailure]:
        """Return the comparison. Without one, every defect is new."""
        if self.known_failures is not None:
            return list(self.known_failures)
        return [_to_new_item(finding) for finding in self.defects if finding.kind is FindingKind.DEFECT]


def _to_new_item(finding: PlanFinding) -> ComparedFailure:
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
