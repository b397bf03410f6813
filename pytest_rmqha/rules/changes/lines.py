"""Finds the changed line that explains a new defect in a file that the change has not touched."""

from __future__ import annotations

from collections.abc import Iterator
from difflib import SequenceMatcher

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.queues.changes import CitedLine
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.suspects import find_symptoms


class ChangedLines:
    """The lines of the members' files that differ from the deployed ones, with the symptoms that they can cause."""

    def __init__(self, deployed: Configuration, tested: Configuration) -> None:
        self._unchanged_files: set[str] = set()
        self._symptoms_by_line: dict[CitedLine, set[str]] = {}
        for old, new in dict.fromkeys(_pair_files(deployed, tested)):
            if old.content == new.content:
                self._unchanged_files.add(str(new.origin))
            elif new not in tested.definitions and not new.is_generated:  # an export is too long to be aligned
                self._symptoms_by_line.update(_compare_lines(old, new))

    def find_cause(self, finding: Finding) -> CitedLine | None:
        """Return the first changed line that can cause a symptom of the finding, if its own file is unchanged."""
        if finding.file not in self._unchanged_files or finding.rule not in RULES_BY_ID:
            return None
        for line, symptoms in self._symptoms_by_line.items():
            if not symptoms.isdisjoint(RULES_BY_ID[finding.rule].symptoms):
                return line
        return None


def _pair_files(deployed: Configuration, tested: Configuration) -> Iterator[tuple[ConfigFile, ConfigFile]]:
    for service, files in tested.members.items():
        old_files = {file.target: file for file in deployed.members.get(service, ())}
        for file in files:
            if file.target in old_files:
                yield old_files[file.target], file


def _compare_lines(old: ConfigFile, new: ConfigFile) -> Iterator[tuple[CitedLine, set[str]]]:
    """Yield the first line of each block that differs. For a removed block, that is the line that now follows."""
    old_lines = old.lines
    new_lines = new.lines
    for kind, old_start, old_end, start, end in SequenceMatcher(a=old_lines, b=new_lines).get_opcodes():
        if kind == "equal":
            continue
        symptoms: set[str] = set()
        for text in (*old_lines[old_start:old_end], *new_lines[start:end]):
            symptoms.update(find_symptoms(new.name, text))
        source, number = new.place(min(start + 1, len(new_lines)))
        yield CitedLine(str(source.origin), number), symptoms
