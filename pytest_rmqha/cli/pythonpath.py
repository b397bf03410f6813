"""Explains an import that fails because ``rmqha verify`` ignores the ``pythonpath`` of a project's configuration."""

from __future__ import annotations

import configparser
import os
import shlex
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.short_paths import shorten_path
from pytest_rmqha.cli.command_line import unwrap_arguments

SECTIONS = (
    ("pytest.toml", "pytest"),
    (".pytest.toml", "pytest"),
    ("pytest.ini", "pytest"),
    (".pytest.ini", "pytest"),
    ("pyproject.toml", "tool.pytest.ini_options"),
    ("pyproject.toml", "tool.pytest"),
    ("tox.ini", "pytest"),
    ("setup.cfg", "tool:pytest"),
)
"""The files and sections in which pytest looks for its configuration, in its order."""


def explain_missing_modules(missing_modules: Mapping[Path, str], arguments: Sequence[str]) -> list[str]:
    """Return the cause and a command that works, or nothing if no ``pythonpath`` would provide one of the modules.

    ``missing_modules`` maps each file or folder of tests to the module that it lacks. ``arguments`` are pytest's.
    """
    line = unwrap_arguments(arguments)
    for importer, module in missing_modules.items():
        file, folders = next(_find_pythonpaths(importer), (None, []))
        if file is None or not _provides(folders, module):
            continue

        entries = [os.path.relpath(folder) for folder in folders]
        if present_value := os.environ.get("PYTHONPATH"):
            entries.append(present_value)
        cause = f"{module} was not found, because this command ignores {shorten_path(file)} and its pythonpath"
        variable = f"PYTHONPATH={shlex.quote(os.pathsep.join(entries))}"
        command = f"{variable} {line.command} {shlex.join(line.list_typed_words())}"
        return [clean(f"{line.command}: {cause}. Run:"), clean(f"  {command}")]
    return []


def _provides(folders: Sequence[Path], module: str) -> bool:
    """Return whether one of the folders has the module, such as ``shop.orders``. Nothing is imported."""
    *packages, name = module.split(".")
    places = [str(folder.joinpath(*packages)) for folder in folders]
    return PathFinder.find_spec(name, places) is not None


def _find_pythonpaths(importer: Path) -> Iterator[tuple[Path, list[Path]]]:
    """Yield each configuration of pytest with the folders of its ``pythonpath``, the nearest first."""
    for folder in (importer, *importer.parents):
        for name, section in SECTIONS:
            try:
                value = _read_section(folder / name, section).get("pythonpath", [])
                entries = shlex.split(value) if isinstance(value, str) else value
                folders = [folder / entry for entry in entries]
            except (OSError, KeyError, TypeError, ValueError, configparser.Error):  # absent or malformed
                continue
            yield folder / name, folders


def _read_section(file: Path, section: str) -> dict[str, Any]:
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".toml":
        table = tomllib.loads(text)
        for key in section.split("."):
            table = table[key]
        return dict(table)
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string(text)
    return dict(parser[section])
