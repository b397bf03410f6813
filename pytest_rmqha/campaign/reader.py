"""Reads a schedule file, and reports each mistake as a UserInputError with file and line."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

import yaml

from pytest_rmqha.campaign.schedule import FAULTS, Repertoire, Schedule, Step
from pytest_rmqha.formats.quantities import advise_on_comma, parse_seconds
from pytest_rmqha.formats.yaml_reader import YamlReader, describe_node, get_line, is_null, normalise_key

MAX_STEPS = 100
MAX_REPEAT = 50
MIN_DURATION = 0.1
MAX_SECONDS = 600
"""The load client stops publishing after 15 minutes, and recovery needs the rest."""
REQUIRED = ("at", "fault", "target", "for")
EXAMPLE = "- {at: 0, fault: kill, target: leader, for: 5}"
WHOLE_NUMBER = re.compile(r"[0-9]{1,6}")  # 12
FORMER_CHECKS = {"repeats_say_so": "redeliveries_are_flagged"}
"""The present name of each renamed check that a stored schedule may name."""


def read_schedule(file: Path, repertoire: Repertoire, checks: Collection[str] | None = None) -> Schedule:
    """Read a schedule, and check that the stack has its faults and roles.

    If ``checks`` is given, the schedule's ``check`` must be one of them.
    """
    return _ScheduleReader(f"schedule {file.name}", repertoire, checks).read(file)


@dataclass(frozen=True)
class _ScheduleReader(YamlReader):
    repertoire: Repertoire
    checks: Collection[str] | None
    max_bytes = 64_000

    def read(self, file: Path) -> Schedule:
        root = self._parse_yaml(self._read_bytes(file))
        keys = {} if root is None else self._read_mapping(root, ("steps", "check"), "the file")
        steps = self._read_steps(self._read_entries(keys.get("steps")))
        check = self._read_check(keys.get("check"))
        return Schedule(steps=(), check=check).with_steps(steps)

    def _read_entries(self, node: yaml.Node | None) -> list[yaml.Node]:
        if not isinstance(node, yaml.SequenceNode) or not node.value:
            line = get_line(node) if node else 1
            got = describe_node(node) if node else "nothing"
            raise self._make_error(line, "steps", got, "a list of at least one step", f"write 'steps:', then {EXAMPLE}")

        entries: list[yaml.Node] = node.value
        if len(entries) > MAX_STEPS:
            line = get_line(entries[MAX_STEPS])
            raise self._make_error(line, "steps", f"{len(entries)} steps", f"at most {MAX_STEPS}", "split the schedule")
        return entries

    def _read_steps(self, entries: list[yaml.Node]) -> list[Step]:
        """Read the steps, and refuse one that conflicts with an earlier one."""
        steps: list[Step] = []
        for entry in entries:
            step = self._read_step(entry)
            for index, earlier in enumerate(steps):
                if step.conflicts_with(earlier):
                    got = f"{step.fault} of {step.targets[0]} during the step on line {get_line(entries[index])}"
                    remedy = "begin one step after the other has ended"
                    raise self._make_error(get_line(entry), "step", got, "one such fault per member at a time", remedy)
            steps.append(step)
        return steps

    def _read_check(self, node: yaml.Node | None) -> str:
        if node is None or is_null(node):
            return ""
        name = self._read_text(node, "check")
        if present_name := FORMER_CHECKS.get(normalise_key(name)):
            return present_name
        if self.checks is None:
            return name.casefold()
        return self._read_choice(node, self.checks, "check")

    def _read_step(self, node: yaml.Node) -> Step:
        entry = self._read_mapping(node, (*REQUIRED, "repeat"), "step")
        missing = [f"no {key}" for key in REQUIRED if key not in entry]
        if missing:
            raise self._make_error(get_line(node), "step", ", ".join(missing), ", ".join(REQUIRED), "add it")

        fault = self._read_choice(entry["fault"], FAULTS, "fault")
        if fault not in self.repertoire.faults:
            expected = f"a fault that this stack offers: {', '.join(self.repertoire.faults)}"
            raise self._make_error(get_line(entry["fault"]), "fault", fault, expected, "use one of these")

        at = self._read_seconds(entry["at"], "at", least=0)
        seconds = self._read_seconds(entry["for"], "for", least=MIN_DURATION)
        repeat = self._read_repeat(entry["repeat"]) if "repeat" in entry else 1
        targets = self._read_targets(entry["target"], fault)
        step = Step(at=at, fault=fault, targets=targets, seconds=seconds, repeat=repeat)
        if step.end > MAX_SECONDS:
            got = f"an end at {step.end:g} s"
            expected = f"at most {MAX_SECONDS} s"
            raise self._make_error(get_line(node), "step", got, expected, "lower at, for or repeat")
        return step

    def _read_targets(self, node: yaml.Node, fault: str) -> tuple[str, ...]:
        roles = self.repertoire.list_roles(fault)
        count = FAULTS[fault].target_count
        nodes = node.value if isinstance(node, yaml.SequenceNode) else [node]
        targets = tuple(self._read_choice(target, roles, f"target of {fault}") for target in nodes)
        if len(targets) != count or len(set(targets)) != count:
            expected = "two different brokers" if count == 2 else "one role"
            remedy = f"write, for example, [{', '.join(roles[:count])}]"
            raise self._make_error(get_line(node), f"target of {fault}", ", ".join(targets) or "none", expected, remedy)
        return targets

    def _read_seconds(self, node: yaml.Node, key: str, least: float) -> float:
        text = self._read_text(node, key)
        seconds = parse_seconds(text)
        if seconds is None or seconds < least:
            expected = f"a number of seconds, {least:g} or more, or a duration such as 30s or 2m"
            remedy = advise_on_comma(text) or "write it in seconds, or with the unit ms, s or m"
            raise self._reject_node(node, key, expected, remedy)
        return round(seconds, 3)

    def _read_repeat(self, node: yaml.Node) -> int:
        text = self._read_text(node, "repeat")
        if not WHOLE_NUMBER.fullmatch(text) or not 1 <= int(text) <= MAX_REPEAT:
            expected = f"a whole number from 1 to {MAX_REPEAT}"
            raise self._reject_node(node, "repeat", expected, "correct it, or omit repeat")
        return int(text)
