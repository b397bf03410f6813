"""Every name in the user manual exists: imports, API names, options, fixtures, markers, hooks and commands.

The manual is the only list of what users can rely on. If this fails after a rename, restore the name.
"""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import functools
import io
import re
from collections.abc import Callable, Iterable, Iterator

import pytest

from pytest_rmqha import cli, testing
from pytest_rmqha.plugin import fixtures, hookspecs
from pytest_rmqha.plugin.markers import MARKERS
from pytest_rmqha.settings.options import OPTIONS
from tests.support.doc_blocks import BLOCK, DOCS, can_import, list_api_entries, list_python_blocks
from tests.support.doc_commands import read_commands

PAGES = [DOCS.parent / "README.md", *sorted(DOCS.glob("*.md"))]
MANUAL = "\n".join(page.read_text(encoding="utf-8") for page in PAGES)

QUOTED_COMMAND = re.compile(r"`(rmqha [^`]*)`")
"""Matches `rmqha report merge --into DIR` in a sentence or a table."""
OPTION = re.compile(r"--[a-z][a-z-]*[a-z]")
COMMANDS_WITH_SUBCOMMANDS = ("config", "report")
FOREIGN_OPTIONS = {
    "--alluredir", "--basetemp", "--clean-alluredir", "--full-trace", "--log-file", "--log-level", "--maxfail",
    "--delete-queues", "--restore", "--settings", "--tx",
}  # fmt: skip
"""The options of pytest, of its other plugins, of rejoin.sh and of the generated upgrade.sh."""
OTHER_VARIABLES = {"RMQ_REGISTRY"}
"""The variables that belong to no option of the plugin."""


def list_imports() -> Iterator[str]:
    """Yield what the examples import from the package, and the modules that the text names."""
    yield from re.findall(r"`(pytest_rmqha(?:\.\w+)+)`", MANUAL)
    for page in PAGES:
        for code in list_python_blocks(page):
            yield from find_imports(code)


def find_imports(code: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.ImportFrom) and str(node.module).startswith("pytest_rmqha"):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def list_api_names() -> Iterator[str]:
    """Yield the full names in the tables of api.md. Fixtures and hooks are not imported, and are checked apart."""
    for entry in list_api_entries(DOCS / "api.md"):
        name = entry.partition("(")[0]
        if not name.startswith(("rmq_", "pytest_rmqha_")):
            yield f"pytest_rmqha.{name}" if "." in name else f"{testing.__name__}.{name}"


def list_commands() -> Iterator[str]:
    """Yield each command, such as "report merge", alone and with each option that the manual gives it."""
    lines = QUOTED_COMMAND.findall(BLOCK.sub("", MANUAL))
    for page in PAGES:
        commands = read_commands(page.relative_to(DOCS.parent).as_posix())
        lines += [command.text for command in commands if command.is_rmqha]

    for line in lines:
        own_words, _, _ = line.partition(" -- ")  # the rest is for pytest
        _, *words = own_words.split()
        if not words or not words[0].islower() or words[0].startswith("-"):  # rmqha COMMAND, rmqha --help
            continue
        length = 2 if words[0] in COMMANDS_WITH_SUBCOMMANDS else 1
        command = " ".join(words[:length])
        yield command
        yield from (f"{command} {option}" for option in set(OPTION.findall(own_words)) - FOREIGN_OPTIONS)


@functools.cache
def read_help(command: str) -> str:
    """Return the full help of a command, or "" if there is no such command."""
    for option in ("--help-all", "--help"):
        output = io.StringIO()
        with (
            contextlib.redirect_stdout(output),
            contextlib.redirect_stderr(io.StringIO()),
            contextlib.suppress(SystemExit),
        ):
            cli.main([*command.split(), option])
        if output.getvalue().startswith(f"usage: rmqha {command}"):
            return output.getvalue()
    return ""


COMMANDS = sorted({text.partition(" --")[0] for text in list_commands()})


def is_command(text: str) -> bool:
    command, dashes, option = text.partition(" --")
    help_text = read_help(command)
    return bool(help_text) and (not dashes or f"--{option}" in OPTION.findall(help_text))


def list_options() -> set[str]:
    """Return the plugin's options, and those that the text names without their command."""
    names = re.findall(r"--rmq-[a-z-]*[a-z]", MANUAL) + re.findall(rf"`({OPTION.pattern})[ =`]", MANUAL)
    return set(names) - FOREIGN_OPTIONS


def is_option(name: str) -> bool:
    if name in {option.option for option in OPTIONS}:
        return True
    return any(is_command(f"{command} {name}") for command in COMMANDS)


def is_fixture_marker_or_ini_key(name: str) -> bool:
    return hasattr(fixtures, name) or name in MARKERS or name in {option.ini for option in OPTIONS}


@dataclasses.dataclass(frozen=True)
class Kind:
    """One kind of name: how to find those of the manual, and how to tell that one exists."""

    list_names: Callable[[], Iterable[str]]
    exists: Callable[[str], bool]
    invented_name: str
    """One that does not exist, which shows that ``exists`` can refuse."""


KINDS = {
    "imports": Kind(list_imports, can_import, "pytest_rmqha.testing.invented"),
    "api": Kind(list_api_names, can_import, "pytest_rmqha.scenarios.stage.Stage.invented"),
    "commands": Kind(list_commands, is_command, "verify --invented"),
    "options": Kind(list_options, is_option, "--invented"),
    "variables": Kind(
        lambda: re.findall(r"\bRMQ_[A-Z_]+", MANUAL),
        lambda name: name in {option.environment for option in OPTIONS} | OTHER_VARIABLES,
        "RMQ_INVENTED",
    ),
    "fixtures-markers-and-ini-keys": Kind(
        lambda: re.findall(r"\brmq_[a-z_]+", MANUAL), is_fixture_marker_or_ini_key, "rmq_invented"
    ),
    "hooks": Kind(
        lambda: re.findall(r"\bpytest_rmqha_[a-z_]+", MANUAL),
        lambda name: hasattr(hookspecs, name),
        "pytest_rmqha_invented",
    ),
}


@pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
def test_every_name_in_the_manual_exists(kind: Kind) -> None:
    names = sorted(set(kind.list_names()))

    missing = [name for name in [*names, kind.invented_name] if not kind.exists(name)]

    assert names
    assert missing == [kind.invented_name]
