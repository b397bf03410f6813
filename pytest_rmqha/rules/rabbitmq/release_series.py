"""A helper for the rules whose defects depend on a change in ``model.releases``."""

from __future__ import annotations

from pytest_rmqha.rules.engine.context import Context


def get_version(context: Context) -> str:
    """Return the brokers' version as ``model.releases`` takes it, or "" if it is unknown."""
    series = context.stack.series
    return series.version if series else ""
