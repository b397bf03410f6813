"""Turns the operand of a command, as in ``rmqha verify my-stack``, into the options that it stands for."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Callable, Collection
from pathlib import Path

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings import exported


def interpret_operand(path: str, typed: Collection[str], say: Callable[[str], None]) -> dict[str, str]:
    """Return the options by name. ``typed`` has the names of those on the command line.

    The path is a deployment, unless ``rmqha config export`` has marked it.
    """
    folder = Path(path).expanduser()
    if not exported.is_exported(folder) or "config" in typed:  # the settings refuse a deployment beside --config
        return {"deployment": path}

    say(f"this folder has the marker of 'rmqha config export', so it is taken as --config={shlex.quote(path)}")
    return {"config": path}


def apply_operand(arguments: argparse.Namespace, say: Callable[[str], None]) -> None:
    """Set the parsed options for which ``arguments.path`` stands, if that was given."""
    if arguments.path is None:
        return
    if arguments.deployment is not None:
        raise UserInputError("DEPLOYMENT", "--deployment as well", "one of the two", "omit one of them")
    typed = [name for name, value in vars(arguments).items() if value is not None]
    for name, value in interpret_operand(arguments.path, typed, say).items():
        setattr(arguments, name, value)
