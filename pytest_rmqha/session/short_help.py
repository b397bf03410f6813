"""Keeps ``pytest --help`` short in a project that does not use the plugin."""

from __future__ import annotations

import argparse

import pytest

from pytest_rmqha.settings.options import OPTIONS

SHOWN = ("topology", "deployment", "version", "keep", "reuse")


def shorten(config: pytest.Config) -> None:
    """Hide most options, and all ini keys. pytest has no public way to do so once they have been added."""
    parser = config._parser
    hidden = {option.ini for option in OPTIONS if option.name not in SHOWN}
    for action in parser.optparser._actions:
        if action.dest in hidden:
            action.help = argparse.SUPPRESS
    for option in OPTIONS:
        parser._inidict.pop(option.ini, None)
    names: list[str] = getattr(parser, "_ininames", [])  # pytest 8 has this list as well
    names[:] = [name for name in names if name in parser._inidict]
