"""The model of a schedule file. Its validators need the stack's ``repertoire`` and the known ``checks`` as context."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, ValidationInfo, model_validator

from pytest_rmqha.campaign.schedule import FAULTS, Schedule, Step
from pytest_rmqha.formats.quantities import advise_on_comma, parse_seconds
from pytest_rmqha.formats.yaml_models import Mistake, Mistakes, Null, Section, read_choice, read_text
from pytest_rmqha.formats.yaml_reader import normalise_key

MAX_STEPS = 100
MAX_REPEAT = 50
MIN_DURATION = 0.1
MAX_SECONDS = 600
"""The load client stops publishing after 15 minutes, and recovery needs the rest."""
EXAMPLE = "- {at: 0, fault: kill, target: leader, for: 5}"
WHOLE_NUMBER = re.compile(r"[0-9]{1,6}")  # 12
FORMER_CHECKS = {"repeats_say_so": "redeliveries_are_flagged"}
"""The present name of each renamed check that a stored schedule may name."""


def _seconds_from(least: float) -> PlainValidator:
    def read_seconds(value: object) -> float:
        text = read_text(value)
        seconds = parse_seconds(text)
        if seconds is None or seconds < least:
            expected = f"a number of seconds, {least:g} or more, or a duration such as 30s or 2m"
            raise Mistake(expected, advise_on_comma(text) or "write it in seconds, or with the unit ms, s or m")
        return round(seconds, 3)

    return PlainValidator(read_seconds)


def _read_fault(value: object, info: ValidationInfo[Any]) -> str:
    fault = read_choice(value, FAULTS)
    offered = info.context["repertoire"].faults
    if fault not in offered:
        raise Mistake(f"a fault that this stack offers: {', '.join(offered)}", "use one of these", got=fault)
    return fault


def _read_targets(value: object, info: ValidationInfo[Any]) -> tuple[str, ...]:
    if "fault" not in info.data:  # it has a mistake, and the roles depend on it
        return ()
    fault = info.data["fault"]
    what = f"target of {fault}"
    roles = info.context["repertoire"].list_roles(fault)

    targets = []
    for index, target in enumerate(value if isinstance(value, list) else [value]):
        try:
            targets.append(read_choice(target, roles))
        except Mistake as mistake:
            raise replace(mistake, what=what, place=(index,)) from None

    count = FAULTS[fault].target_count
    if len(targets) != count or len(set(targets)) != count:
        expected = "two different brokers" if count == 2 else "one role"
        remedy = f"write, for example, [{', '.join(roles[:count])}]"
        raise Mistake(expected, remedy, what=what, got=", ".join(targets) or "none")
    return tuple(targets)


def _read_repeat(value: object) -> int:
    text = read_text(value)
    if not WHOLE_NUMBER.fullmatch(text) or not 1 <= int(text) <= MAX_REPEAT:
        raise Mistake(f"a whole number from 1 to {MAX_REPEAT}", "correct it, or omit repeat")
    return int(text)


class StepEntry(Section):
    at: Annotated[float, _seconds_from(0)] = Field(description="when the fault begins, in seconds")
    fault: Annotated[str, PlainValidator(_read_fault)] = Field(description="the fault to inject")
    target: Annotated[tuple[str, ...], PlainValidator(_read_targets)] = Field(description="the role that it strikes")
    seconds: Annotated[float, _seconds_from(MIN_DURATION)] = Field(alias="for", description="how long it lasts")
    repeat: Annotated[int, PlainValidator(_read_repeat)] = 1

    def to_step(self) -> Step:
        return Step(at=self.at, fault=self.fault, targets=self.target, seconds=self.seconds, repeat=self.repeat)

    @model_validator(mode="after")
    def _refuse_late_end(self) -> StepEntry:
        end = self.to_step().end
        if end > MAX_SECONDS:
            raise Mistake(
                f"at most {MAX_SECONDS} s", "lower at, for or repeat", what="step", got=f"an end at {end:g} s"
            )
        return self


def _check_step_count(value: object) -> object:
    if not isinstance(value, list) or not value:
        got = "nothing" if value is None else ""
        raise Mistake("a list of at least one step", f"write 'steps:', then {EXAMPLE}", what="steps", got=got)
    if len(value) > MAX_STEPS:
        got = f"{len(value)} steps"
        raise Mistake(f"at most {MAX_STEPS}", "split the schedule", what="steps", got=got, place=(MAX_STEPS,))
    return value


def _refuse_conflicts(entries: list[StepEntry], info: ValidationInfo[Any]) -> list[StepEntry]:
    steps = [entry.to_step() for entry in entries]
    mistakes = []
    for index, step in enumerate(steps):
        conflicts = [earlier for earlier in range(index) if step.conflicts_with(steps[earlier])]
        if conflicts:
            line = info.context["document"].find_line(("steps", conflicts[0]))
            got = f"{step.fault} of {step.targets[0]} during the step on line {line}"
            remedy = "begin one step after the other has ended"
            mistakes.append(
                Mistake("one such fault per member at a time", remedy, what="step", got=got, place=(index,))
            )
    if mistakes:
        raise Mistakes(mistakes)
    return entries


def _read_check(value: object, info: ValidationInfo[Any]) -> str:
    if isinstance(value, Null):
        return ""
    name = read_text(value)
    if present_name := FORMER_CHECKS.get(normalise_key(name)):
        return present_name
    checks = info.context["checks"]
    return name.casefold() if checks is None else read_choice(name, checks)


Steps = Annotated[list[StepEntry], BeforeValidator(_check_step_count), AfterValidator(_refuse_conflicts)]


class ScheduleFile(Section):
    steps: Steps = Field(None, validate_default=True)  # so that a file without steps is shown an example
    check: Annotated[str, PlainValidator(_read_check)] = ""

    def to_schedule(self) -> Schedule:
        return Schedule(steps=(), check=self.check).with_steps([entry.to_step() for entry in self.steps])
