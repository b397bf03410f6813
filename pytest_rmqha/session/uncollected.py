"""What a session left out without a word of pytest's: tests that were never collected, so that nobody can name them."""

from __future__ import annotations

from pathlib import Path

import pytest

NARROWING = {"lf": "--last-failed", "ignore": "--ignore", "ignore_glob": "--ignore-glob"}


def narrowed(config: pytest.Config) -> list[str]:
    """A clause for the files or tests that were named, and for each option that passes files over.

    Limit: a folder that is named counts as the whole, whatever lies beside it.
    """
    stated = config.args if config.args_source is pytest.Config.ArgsSource.ARGS else []
    named = [word for word in stated if "::" in word or (config.invocation_params.dir / Path(word)).is_file()]
    found = [f"only {' '.join(named[:3])}{' and others' * (len(named) > 3)} was asked"] if named else []
    return found + [f"{option} passed files over" for name, option in NARROWING.items() if config.getoption(name, None)]


def not_collected(config: pytest.Config) -> list[str]:
    """Node ids of what broke in the collection, as the terminal knows them."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    errors = reporter.stats.get("error", ()) if reporter is not None else ()
    return [report.nodeid for report in errors if isinstance(report, pytest.CollectReport)]
