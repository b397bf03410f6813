"""Converts a ``Difference`` to and from the two forms that it has in a manifest and in a plan's JSON.

A field of the type ``StoredAsAssumption`` or ``StoredAsMissingPart`` holds a ``Difference``, and pydantic reads and
writes it in that form. Guesses and substitutions are stored as sentences, in the ``Description`` of the deployment.
"""

from __future__ import annotations

from typing import Annotated

from pydantic import BaseModel, Field, PlainSerializer, PlainValidator

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.difference import (
    Difference,
    DifferenceKind,
    choose_effect,
    locate_need,
    make_missing_part,
)


class StoredAssumption(BaseModel, title="Assumption", defer_build=True):
    """One thing that works in the copy, or is left out of it, and that the files do not show for the real host."""

    kind: DifferenceKind
    subject: str = Field(description="What it is about, such as the name of a user")
    text: str
    host: str = Field("", description="The member that needs it. Empty if it concerns the whole deployment")
    file: str = ""
    line: int = 0
    position: str = Field("", description="The file and the line, from the user's folder")
    is_essential: bool = Field(False, description="HAProxy's start or a tracked check depends on it")
    is_invented: bool = Field(False, description="If it is also essential, a run is undecided until it is confirmed")
    command: str = Field("", description="A command that succeeds on the host if the assumption holds")
    precondition: str = Field("", description="What that command needs")
    remedy: str = Field("", description="For a gap that no confirmation can close, what to do instead")
    confirmed_by: str = ""


class StoredMissingPart(BaseModel, title="MissingPart", defer_build=True):
    """Something that a running member of the copy did not have, and the line that asks for it."""

    kind: DifferenceKind
    name: str
    version: str = Field(description="The RabbitMQ version of that broker. Empty for a balancer")
    location: Location


def store_assumption(difference: Difference) -> StoredAssumption:
    return StoredAssumption(
        kind=difference.kind,
        subject=difference.subject,
        text=difference.text,
        host=difference.host,
        file=difference.path,
        line=difference.line or 0,
        position=difference.position,
        is_essential=difference.is_essential,
        is_invented=difference.is_always_named,
        command=difference.command,
        precondition=difference.precondition,
        remedy=difference.remedy,
        confirmed_by=difference.confirmed_by,
    )


def _read_assumption(value: object) -> Difference:
    if isinstance(value, Difference):
        return value
    stored = StoredAssumption.model_validate(value)
    file = stored.position.removesuffix(f":{stored.line}")
    return Difference(
        kind=stored.kind,
        effect=choose_effect(is_essential=stored.is_essential, is_invented=stored.is_invented),
        text=stored.text,
        subject=stored.subject,
        location=locate_need(file, stored.line) if file else None,
        path=stored.file,
        host=stored.host,
        command=stored.command,
        precondition=stored.precondition,
        remedy=stored.remedy,
        confirmed_by=stored.confirmed_by,
    )


def _store_missing_part(part: Difference) -> StoredMissingPart:
    assert part.location is not None
    return StoredMissingPart(kind=part.kind, name=part.subject, version=part.broker_version, location=part.location)


def _read_missing_part(value: object) -> Difference:
    if isinstance(value, Difference):
        return value
    stored = StoredMissingPart.model_validate(value)
    return make_missing_part(stored.kind, stored.name, stored.location, broker_version=stored.version)


StoredAsAssumption = Annotated[
    Difference,
    PlainValidator(_read_assumption, json_schema_input_type=StoredAssumption),
    PlainSerializer(store_assumption),
]
StoredAsMissingPart = Annotated[
    Difference,
    PlainValidator(_read_missing_part, json_schema_input_type=StoredMissingPart),
    PlainSerializer(_store_missing_part),
]
