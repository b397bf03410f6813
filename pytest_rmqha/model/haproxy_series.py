"""Chooses which of the packaged release series of HAProxy stands in for the user's."""

from __future__ import annotations

from pytest_rmqha.model.releases import PACKAGED, parse_version

SERIES_BY_HAPROXY = {packages.haproxy: series for series, packages in PACKAGED.items()}
"""By HAProxy's series, the oldest first, the series of RabbitMQ whose balancer image has it."""
NEWEST_PACKAGED = max(SERIES_BY_HAPROXY, key=parse_version)
LATEST_RELEASE = "3.4"
"""The series of the official image's tags ``latest`` and ``lts``, when they were last read. They only move forward."""


def list_nearest(version: str) -> list[str]:
    """Return the packaged series of this version of HAProxy, or else the next newer and the next older one.

    The newer one comes first, because it knows all keywords of the version, apart from those that were removed since.
    """
    wanted = parse_version(version)
    newer = [series for series in SERIES_BY_HAPROXY if parse_version(series) >= wanted]
    older = [series for series in SERIES_BY_HAPROXY if parse_version(series) <= wanted]
    return list(dict.fromkeys([*newer[:1], *older[-1:]]))
