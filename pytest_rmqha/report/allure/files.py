"""Tells our files in a folder of Allure results from those of other programs, which may share it."""

from __future__ import annotations

import re
from pathlib import Path

from pytest_rmqha.base.outputs import OutputKind
from pytest_rmqha.scenarios.catalogue import SHIPPED_MODULE

VERDICT = "rmqha-verdict"
"""Begins the names of the verdict's files. Allure also follows the verdict through its history by this name."""
CATEGORIES_FILE = "categories.json"
ENVIRONMENT_FILE = "environment.properties"
END_OF_VERDICT = "# The rows above are replaced with each verdict.\n"
COMMAND_LABEL = "rmqha.command"
"""Marks the result of each test that an ``rmqha`` command has run."""

_RESULT_MARKERS = (
    f'"name": "{COMMAND_LABEL}"',
    f'"fullName": "{VERDICT}"',
    f'"fullName": "{SHIPPED_MODULE}',
    '"value": "Scenarios that the stack must pass"',
    '"value": "Tests of promises"',  # in stored results
    '"value": "Demonstrations of unsafe settings',
)
"""Without a command, as under plain pytest, the verdict and the scenarios are known by their names and epics."""
_METRIC = rb'\A\[\s*\{\s*"id": "[^"]*",\s*"key": "(?:outage|phase|latency)\.'
KINDS = {
    "*-result.json": OutputKind("result", "|".join(_RESULT_MARKERS).encode()),
    "*-perf.json": OutputKind("list of metrics", _METRIC),
    CATEGORIES_FILE: OutputKind("list of categories", rb'"Product: the stack under test is not safe"'),
    ENVIRONMENT_FILE: OutputKind("environment", re.escape(END_OF_VERDICT).encode()),
}
"""The kind of our files, by the pattern of their names."""
_UUID = re.compile(r'"uuid": "([\w-]+)"')
"""Matches ``"uuid": "f3d87bef-dabb-4a79-b688-17e82fbb60c9"``, by which a container names a test."""
_ATTACHMENT = re.compile(r'"source": "([\w-]+-attachment\.[\w.]+)"')
"""Matches ``"source": "f8c73d50-adc1-4127-9b98-0eec38f858d7-attachment.svg"``."""


def may_write(file: Path) -> bool:
    """Return whether a file can be written into the results without replacing one of another program."""
    return not file.is_symlink() and all(kind.may_replace(file) for name, kind in KINDS.items() if file.match(name))


def list_own(folder: Path) -> set[Path]:
    """Return the verdict, our results and their fixtures, the attachments of these, and our other files."""
    own = set(folder.glob(f"{VERDICT}-*"))
    for pattern, kind in KINDS.items():
        own.update(file for file in folder.glob(pattern) if kind.is_at(file))

    documents = [_read(file) for file in own if file.match("*-result.json")]
    test_ids = {test_id for document in documents for test_id in _UUID.findall(document)}
    for container in folder.glob("*-container.json"):
        document = _read(container)
        if any(test_id in document for test_id in test_ids):
            own.add(container)
            documents.append(document)
    for document in documents:
        own.update(folder / name for name in _ATTACHMENT.findall(document))
    return {file for file in own if file.is_file() and not file.is_symlink()}


def list_foreign(folder: Path) -> set[Path]:
    return set(folder.glob("*")) - list_own(folder)


def remove_own(folder: Path) -> None:
    for file in list_own(folder):
        file.unlink(missing_ok=True)


def _read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
