"""Keeps ``pytest --help`` short in a project that does not use the plugin."""

from __future__ import annotations

import pytest

from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.settings.options import OPTIONS

SHOWN = ("topology", "deployment", "version", "keep", "reuse")


def shorten(config: pytest.Config) -> None:
    """Hide most options, and all ini keys."""
    hidden = {option.ini for option in OPTIONS if option.name not in SHOWN}
    pytest_internals.hide_from_help(config, destinations=hidden, ini_keys=[option.ini for option in OPTIONS])
