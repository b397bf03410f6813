"""The marker by which the commands recognise a folder that ``rmqha config export`` has written.

Such a folder borrows the files that it lacks from the reference, and a deployment does not, so its kind is never
guessed. The marker is a hidden file, which no host gets: it is part of no digest and of no patch.
"""

from __future__ import annotations

import os
import tomllib
from collections.abc import Collection
from pathlib import Path

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases import SERIES, STORES

MARKER = ".rmqha-config"
HEADING = """\
# Written by 'rmqha config export'. The rmqha commands take this folder as --config, by default with these options.
# Remove this file to have the folder read as a deployment.
"""
ALLOWED_VALUES = {"version": SERIES, "store": STORES}
SERIES_OPTIONS = ("version", "image")
"""With either of these, the user has chosen the release series."""


def write_marker(folder: Path, version: str, store: str | None) -> None:
    lines = [f'version = "{version}"\n']
    if store:
        lines.append(f'store = "{store}"\n')
    (folder / MARKER).write_text(HEADING + "".join(lines), encoding="utf-8")


def is_exported(folder: Path) -> bool:
    return os.access(folder / MARKER, os.F_OK)  # Path.exists would raise for a folder that cannot be entered


def read_defaults(folder: Path, stated: Collection[str]) -> dict[str, str]:
    """Return the options for which the folder was exported, by name, unless ``stated`` ones take their place."""
    if any(name in stated for name in SERIES_OPTIONS):
        return {}
    return {name: value for name, value in _read_marker(folder / MARKER).items() if name not in stated}


def _read_marker(file: Path) -> dict[str, str]:
    expected = f'a line such as version = "{SERIES[-1]}", and optionally one such as store = "{STORES[-1]}"'
    remedy = "correct the file, or state the release series with --rmq-version"
    try:
        options = tomllib.loads(decode_text(file.read_bytes()))
    except (OSError, ValueError) as error:
        raise UserInputError(str(file), f"a file that cannot be read ({error})", expected, remedy) from None
    for name, value in options.items():
        if value not in ALLOWED_VALUES.get(name, ()):
            raise UserInputError(str(file), f"{name!r} with the value {value!r}", expected, remedy)
    return options
