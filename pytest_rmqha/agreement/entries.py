"""The models of an agreement's entries, except for known failures, and the kinds of value that they share.

The validators need all valid scenario ids as ``scenarios`` in their context.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any, Self

from pydantic import (
    ConfigDict,
    Discriminator,
    Field,
    PlainValidator,
    Tag,
    ValidationInfo,
    WithJsonSchema,
    field_validator,
    model_validator,
)

from pytest_rmqha.agreement.dates import parse_dates
from pytest_rmqha.agreement.terms import AcceptedDefect, Deviation
from pytest_rmqha.base.masking.quotable import is_quotable
from pytest_rmqha.base.user_patterns import is_checked
from pytest_rmqha.formats.quantities import advise_on_comma, parse_bytes, parse_seconds
from pytest_rmqha.formats.yaml_models import TEXT_SCHEMA, Entries, Mistake, Null, Section, Text, read_choice, read_text
from pytest_rmqha.formats.yaml_reader import normalise_key
from pytest_rmqha.model.budgets import BUDGETS
from pytest_rmqha.model.findings.known_failures import PLACEHOLDER
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.objectives import SITUATIONS, list_metrics
from pytest_rmqha.model.queues.queue import LossyQueues, RecoveryPoint
from pytest_rmqha.rules.catalogue import RULES_BY_ID

SAFETY = "no exception is possible for a lost message, a second leader or a second VIP holder"
OWNER = "who is responsible for it"
EXPIRES = "the last day on which it applies, such as 2027-03-31"
NEVER = "never"
SECONDS_LIMIT = 1_000_000
MEGABYTE = 1_000_000
MOST_BYTES = {"rate": 10_000_000, "backlog": 200_000_000}
"""The limits of these fields multiplied by the message size. All brokers share one machine's disk and memory."""

WITH_UNIT = r"^([0-9][0-9. _]*[A-Za-z]+ ?)+$"  # 1m 30s, or 4 KiB
WHOLE_NUMBER = re.compile(r"[0-9]{1,12}|[0-9]{1,3}([ ,_][0-9]{3}){1,3}")  # 20000, 20,000 or 20 000
THOUSANDS_SEPARATOR = re.compile(r"[ ,_]")


def _read_seconds(value: object) -> float:
    text = read_text(value)
    seconds = parse_seconds(text)
    if seconds and seconds < SECONDS_LIMIT:
        return seconds
    expected = "a number above 0, up to 999999, or a duration such as 30s or 2m"
    raise Mistake(expected, advise_on_comma(text) or "write it in seconds, or with the unit ms, s, m or h")


def _read_date(value: object) -> date:
    text = read_text(value)
    try:
        dates = parse_dates(text)  # 03/04/2027 has two readings
    except ValueError:
        raise Mistake("a day that exists", "correct the day or the month") from None
    if not dates:
        raise Mistake("a date with a four-digit year", "write year, month and day, such as 2027-03-31")
    if len(dates) > 1:
        raise Mistake("a date whose day and month cannot be swapped", f"write {dates[0]} or {dates[1]}")
    return dates[0]


def _read_date_or_never(value: object) -> date | None:
    return None if normalise_key(read_text(value)) == NEVER else _read_date(value)


def _read_scenario(value: object, info: ValidationInfo[Any]) -> str:
    return read_choice(value, info.context["scenarios"], "a scenario id such as G4")


def _read_situation(value: object) -> str:
    return read_choice(value, SITUATIONS)


def _read_metric_of_situation(value: object, info: ValidationInfo[Any]) -> str:
    if "situation" not in info.data:  # it has a mistake
        return _read_metric(value)
    situation = info.data["situation"]
    metrics = list_metrics(situation)
    return read_choice(value, metrics, f"{', '.join(metrics)} of {situation}; {SAFETY}")


def _read_metric(value: object) -> str:
    return read_choice(value, BUDGETS, f"{', '.join(BUDGETS)}; {SAFETY}")


def _read_pattern(value: object) -> str:
    pattern = read_text(value)
    if not is_checked(pattern):
        remedy = r"use Python's syntax, for example '^metrics\.' in single quotes"
        raise Mistake("a regular expression", remedy, got=pattern if is_quotable(pattern) else "")
    return pattern


def _filled_in_with(expected: str) -> PlainValidator:
    def read_filled_in(value: object) -> str:
        if isinstance(value, Null):
            raise Mistake(expected, "add it")
        text = read_text(value)
        if text.upper() == PLACEHOLDER:
            raise Mistake(expected, f"replace each {PLACEHOLDER} in the file", got=f"the draft's placeholder {text}")
        return text

    return PlainValidator(read_filled_in)


def name_rule(example: str) -> PlainValidator:
    """Return the validator of a rule's id."""
    return PlainValidator(lambda value: read_choice(value, RULES_BY_ID, f"a rule id such as {example}"))


Seconds = Annotated[
    float,
    PlainValidator(_read_seconds),
    WithJsonSchema({"type": ["number", "string"], "exclusiveMinimum": 0, "pattern": WITH_UNIT}),
]
Day = Annotated[date, PlainValidator(_read_date), WithJsonSchema({"type": "string", "format": "date"})]
ScenarioId = Annotated[str, PlainValidator(_read_scenario), TEXT_SCHEMA]
Owner = Annotated[str, _filled_in_with(OWNER), TEXT_SCHEMA]
Reason = Annotated[str, _filled_in_with("why it is not repaired yet"), TEXT_SCHEMA]
_METRIC_SCHEMA = WithJsonSchema({"enum": list(BUDGETS)})


class ObjectiveEntry(Section):
    """A service level that replaces the default."""

    situation: Annotated[str, PlainValidator(_read_situation), WithJsonSchema({"enum": list(SITUATIONS)})] = Field(
        description="what happens to the stack"
    )
    measure: Annotated[str, PlainValidator(_read_metric_of_situation), _METRIC_SCHEMA] = Field(
        description="the metric that the objective limits"
    )
    seconds: Seconds = Field(description="the limit, which replaces the default")


class DeviationEntry(Section):
    """A missed time limit that is accepted."""

    scenario: ScenarioId = Field(description="id of the scenario whose failure is accepted")
    measure: Annotated[str, PlainValidator(_read_metric), _METRIC_SCHEMA] = Field(
        description="the metric that exceeds its limit"
    )
    seconds: Seconds = Field(description="the worst value that is accepted")
    owner: Text = Field(description=OWNER)
    reason: Text = Field(description="why it is accepted")
    expires: Day = Field(description=EXPIRES)

    def to_deviation(self) -> Deviation:
        return Deviation(**dict(self))


class DefectEntry(Section):
    """A defect of the files that is accepted."""

    defect: Annotated[str, name_rule("definitions.mirrored-queues"), TEXT_SCHEMA] = Field(
        description="id of the rule whose defect is accepted; a loss or an outage that a fault shows still fails"
    )
    subjects: Entries[Text] = Field(
        [], description="the queues, policies or other subjects that it may concern; without this field, all of them"
    )
    owner: Owner = Field(description=OWNER)
    reason: Reason = Field(description="why it is accepted")
    expires: Annotated[date | None, PlainValidator(_read_date_or_never), TEXT_SCHEMA] = Field(
        description=f"{EXPIRES}, or {NEVER}"
    )

    @field_validator("subjects")
    @classmethod
    def _require_a_subject(cls, subjects: list[str]) -> list[str]:
        if not subjects:
            raise Mistake("at least one", "omit the field to accept all")
        return subjects

    def to_accepted_defect(self) -> AcceptedDefect:
        return AcceptedDefect(
            cause=RULES_BY_ID[self.defect].cause,
            subjects=frozenset(self.subjects),
            owner=self.owner,
            reason=self.reason,
            expires=self.expires,
        )


def _choose_kind_of_deviation(entry: object) -> str:
    names_defect = isinstance(entry, dict) and "defect" in map(normalise_key, entry)
    return "DefectEntry" if names_defect else "DeviationEntry"


AnyDeviationEntry = Annotated[
    Annotated[DeviationEntry, Tag("DeviationEntry")] | Annotated[DefectEntry, Tag("DefectEntry")],
    Discriminator(_choose_kind_of_deviation),
]


class _QueuesEntry(Section):
    pattern: Annotated[str, PlainValidator(_read_pattern), TEXT_SCHEMA] = Field(
        description="a regular expression for queue names, in Python's syntax"
    )
    vhost: Text = Field("", description="the vhost of these queues; without it, every vhost")


class LossyQueuesEntry(_QueuesEntry):
    """Queues that lose messages by design."""

    reason: Text = Field(description="why they may lose messages")

    def to_lossy_queues(self) -> LossyQueues:
        return LossyQueues(**dict(self))


class RecoveryPointEntry(_QueuesEntry):
    """Queues that may lose their latest messages in a power cut."""

    seconds: Seconds = Field(description="how long before the cut a lost message may have been published")
    reason: Text = Field(description="why this loss is accepted")

    def to_recovery_point(self) -> RecoveryPoint:
        return RecoveryPoint(**dict(self))


@dataclass(frozen=True)
class _Quantity:
    """What a field of the load counts, and its valid range. A size may have a unit."""

    meaning: str
    least: int
    most: int
    is_size: bool = False

    def read(self, value: object, info: ValidationInfo[Any]) -> int:
        text = value.strip() if isinstance(value, str) else ""
        count = self._parse(text)
        if count is None:
            remedy = f"write a whole number of {self.meaning}"
            if self.is_size:
                remedy = advise_on_comma(text) or f"{remedy}, or a size with the unit kB or KiB"
        elif count < self.least:
            remedy = f"write {self.least} or more"
        elif count > self.most:
            remedy = f"write {self.most} or less, as all brokers share this machine"
        else:
            return count
        raise Mistake(f"{self.least} to {self.most} {self.meaning}", remedy, what=str(info.field_name))

    def _parse(self, text: str) -> int | None:
        if WHOLE_NUMBER.fullmatch(text):
            return int(THOUSANDS_SEPARATOR.sub("", text))
        if text and text[-1].isdigit():  # without a unit, 1.000 may mean one or a thousand
            return None
        return parse_bytes(text) if self.is_size else None

    @property
    def schema(self) -> WithJsonSchema:
        schema = {"description": self.meaning, "type": "integer", "minimum": self.least, "maximum": self.most}
        if self.is_size:
            schema |= {"type": ["integer", "string"], "pattern": WITH_UNIT}
        return WithJsonSchema(schema)


_RATE = _Quantity("messages per second", least=20, most=20_000)
_SIZE = _Quantity("bytes per message", least=64, most=262_144, is_size=True)
_BACKLOG = _Quantity("messages that wait in queues", least=0, most=500_000)
_CONNECTIONS = _Quantity("idle client connections", least=0, most=2000)


class LoadSection(Section):
    """The load under which outages are measured."""

    model_config = ConfigDict(json_schema_extra={"minProperties": 1})

    rate: Annotated[int, PlainValidator(_RATE.read), _RATE.schema] = Load.rate
    message_size: Annotated[int, PlainValidator(_SIZE.read), _SIZE.schema] = Load.message_size
    backlog: Annotated[int, PlainValidator(_BACKLOG.read), _BACKLOG.schema] = Load.backlog
    connections: Annotated[int, PlainValidator(_CONNECTIONS.read), _CONNECTIONS.schema] = Load.connections

    @model_validator(mode="after")
    def _refuse_too_many_bytes(self) -> Self:
        """Refuse a rate or a backlog that is valid by itself, but too large with messages of this size."""
        for field, quantity in (("rate", _RATE), ("backlog", _BACKLOG)):
            count = getattr(self, field)
            most = MOST_BYTES[field]
            if count * self.message_size > most:
                got = f"{count} messages of {self.message_size} bytes"
                expected = f"at most {most // MEGABYTE} MB of {quantity.meaning}, as all brokers share this machine"
                remedy = f"set {field} to {most // self.message_size} or less, or lower message_size"
                raise Mistake(expected, remedy, what=field, got=got, place=(field,))
        return self

    def to_load(self) -> Load | None:
        """Return the load, or None if the file states no part of it."""
        return Load(**dict(self)) if self.model_fields_set else None
