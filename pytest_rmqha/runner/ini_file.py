"""Finds and reads pytest's ini file by pytest's rules, without importing pytest."""

from __future__ import annotations

import configparser
import shlex
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

PYPROJECT = "pyproject.toml"
TABLES: Mapping[str, tuple[str, ...]] = {
    "pytest.toml": ("pytest",),
    ".pytest.toml": ("pytest",),
    "pytest.ini": ("pytest",),
    ".pytest.ini": ("pytest",),
    PYPROJECT: ("tool.pytest.ini_options", "tool.pytest"),
    "tox.ini": ("pytest",),
    "setup.cfg": ("tool:pytest",),
}
"""Each file name maps to the tables that may hold pytest's options, in pytest's search order."""
WITHOUT_TABLE = ("pytest.toml", ".pytest.toml", "pytest.ini", ".pytest.ini")  # these count even when empty


@dataclass(frozen=True)
class IniFile:
    """The ini file, if ``path`` is set. ``is_bare`` means that pytest uses it although it has no pytest section."""

    path: Path | None = None
    values: Mapping[str, str] = field(default_factory=dict)
    addopts: tuple[str, ...] = ()
    testpaths: tuple[str, ...] = ()
    is_bare: bool = False


def find(starts: Sequence[Path]) -> IniFile:
    """Return the nearest ini file at or above each start in turn, or else the nearest pyproject.toml."""
    bare = None
    for start in starts:
        for folder in (start, *start.parents):
            for name in TABLES:
                if found := read(folder / name):
                    return found
            if bare is None and (folder / PYPROJECT).is_file():
                bare = folder / PYPROJECT
    return IniFile(bare, is_bare=True) if bare is not None else IniFile()


def read(path: Path) -> IniFile | None:
    """Return None if the file is missing, has no pytest section or is invalid, which pytest reports itself."""
    try:
        text = path.read_text(encoding="utf-8-sig")
        table = _parse_toml(path.name, text) if path.suffix == ".toml" else _parse_ini(path.name, text)
        if table is None:
            return IniFile(path) if path.name in WITHOUT_TABLE else None
        values = {name: value for name, value in table.items() if isinstance(value, str)}
        return IniFile(path, values, _split(table.get("addopts")), _split(table.get("testpaths")))
    except (OSError, ValueError, configparser.Error):
        return None


def _split(value: object) -> tuple[str, ...]:
    if isinstance(value, str):
        return tuple(shlex.split(value))
    return tuple(str(word) for word in value) if isinstance(value, list) else ()


def _parse_toml(name: str, text: str) -> Mapping[str, object] | None:
    document: object = tomllib.loads(text)
    for table_name in TABLES.get(name, ("pytest", *TABLES[PYPROJECT])):
        table = document
        for key in table_name.split("."):
            table = table.get(key) if isinstance(table, dict) else None
        if isinstance(table, dict) and (table or table_name != "tool.pytest"):
            return table
    return None


def _parse_ini(name: str, text: str) -> Mapping[str, object] | None:
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string(text)
    for section in TABLES.get(name, ("pytest", "tool:pytest")):
        if parser.has_section(section):
            return dict(parser.items(section))
    return None
