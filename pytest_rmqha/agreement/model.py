"""The model of an agreement file, from which ``schema.json`` is generated."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date
from typing import Annotated, Any

from pydantic import AfterValidator, ConfigDict, Field

from pytest_rmqha.agreement.entries import (
    SAFETY,
    AnyDeviationEntry,
    DefectEntry,
    DeviationEntry,
    LoadSection,
    LossyQueuesEntry,
    ObjectiveEntry,
    RecoveryPointEntry,
)
from pytest_rmqha.agreement.known_entries import (
    ConfirmationEntry,
    KnownEntries,
    LossEntry,
    RoutesEntry,
    SizeEntry,
    list_known_failures,
)
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.formats.yaml_models import Entries, Mistake, Mistakes, Section


def _refuse_repeated(what: str, name_by_index: Mapping[int, str]) -> None:
    mistakes = []
    seen_names = set()
    for index, name in name_by_index.items():
        if name in seen_names:
            mistakes.append(Mistake("no duplicates", "remove one", what=what, got=f"{name} twice", place=(index,)))
        seen_names.add(name)
    if mistakes:
        raise Mistakes(mistakes)


def _check_objectives(entries: list[ObjectiveEntry]) -> list[ObjectiveEntry]:
    names = {index: f"{entry.situation}, {entry.measure}" for index, entry in enumerate(entries)}
    _refuse_repeated("objective", names)
    return entries


def _check_deviations(entries: list[AnyDeviationEntry]) -> list[AnyDeviationEntry]:
    names = {}
    for index, entry in enumerate(entries):
        if isinstance(entry, DeviationEntry):
            names[index] = f"{entry.scenario}, {entry.measure}"
    _refuse_repeated("deviation", names)
    return entries


class AgreementFile(Section):
    model_config = ConfigDict(
        title="Objectives and deviations agreed for a RabbitMQ stack (pytest --rmq-agreement)",
        json_schema_extra={"minProperties": 1},
    )

    objectives: Annotated[Entries[ObjectiveEntry], AfterValidator(_check_objectives)] = Field(
        [], description="your own service levels, which replace the defaults"
    )
    deviations: Annotated[Entries[AnyDeviationEntry], AfterValidator(_check_deviations)] = Field(
        [], description=f"missed time limits and defects of the files that are accepted; {SAFETY}"
    )
    lossy_queues: Entries[LossyQueuesEntry] = Field(
        [], description="queues that lose messages by design; the report lists them, but they are not tested"
    )
    recovery_points: Entries[RecoveryPointEntry] = Field(
        [], description="queues that may lose their latest messages in a power cut, and in no other fault"
    )
    known_failures: KnownEntries = Field(
        [], description="defects and failures that --fail-on-new lets pass for a limited time; the verdict stays"
    )
    load: LoadSection | None = None

    def to_terms(self, sha256: str) -> AgreementTerms:
        made_for = {}
        bound_routes = set()
        confirmations = {}
        confirmed_losses: dict[str, date] = {}
        closed_ports = {}
        for entry in self.known_failures:
            if isinstance(entry, SizeEntry):
                made_for = entry.made_for
            elif isinstance(entry, RoutesEntry):
                bound_routes.update(entry.bound_routes)
            elif isinstance(entry, ConfirmationEntry):
                confirmations.update(dict.fromkeys(entry.confirmed, entry.owner))
            elif isinstance(entry, LossEntry):
                confirmed_losses[entry.loss] = max(entry.expires, confirmed_losses.get(entry.loss, date.min))
                if entry.closed_port:
                    closed_ports[entry.loss] = entry.closed_port

        deviations = [entry.to_deviation() for entry in self.deviations if isinstance(entry, DeviationEntry)]
        defects = [entry.to_accepted_defect() for entry in self.deviations if isinstance(entry, DefectEntry)]
        return AgreementTerms(
            objectives={(entry.situation, entry.measure): entry.seconds for entry in self.objectives},
            deviations=tuple(deviations),
            sha256=sha256,
            lossy_queues=tuple(entry.to_lossy_queues() for entry in self.lossy_queues),
            load=self.load.to_load() if self.load else None,
            recovery_points=tuple(entry.to_recovery_point() for entry in self.recovery_points),
            known_failures=list_known_failures(self.known_failures),
            made_for=made_for,
            bound_routes=frozenset(bound_routes),
            confirmations=confirmations,
            confirmed_losses=confirmed_losses,
            closed_ports=closed_ports,
            accepted_defects=tuple(defects),
        )


class LoadOfAgreementFile(AgreementFile):
    """An agreement whose lists are not checked, so that the scenarios need not be known."""

    objectives: Any = None
    deviations: Any = None
    lossy_queues: Any = None
    recovery_points: Any = None
    known_failures: Any = None
