"""Chooses which of the packaged release series of HAProxy stands in for the user's."""

from __future__ import annotations

from pytest_rmqha.model.releases import PACKAGED, Packages, parse_version

SERIES_BY_HAPROXY = {packages.haproxy: series for series, packages in PACKAGED.items()}
"""By HAProxy's series, the oldest first, the series of RabbitMQ whose balancer image has it."""
NEWEST_PACKAGED = max(SERIES_BY_HAPROXY, key=parse_version)
EXPERIMENTAL_HAPROXY = "3.4"
"""The series in Debian's suite ``experimental``. It runs only for users whose HAProxy is newer than the others."""
SHIPPED_HAPROXY = (*SERIES_BY_HAPROXY, EXPERIMENTAL_HAPROXY)
NEWEST_KNOWN = "3.5"
"""The newest series whose removed keywords are known."""
MOVING_TAGS = {"latest": "3.5", "lts": "3.4"}
"""The series of these tags of the official image, when they were last read. They only move forward."""


def find_moving_tag(version: str) -> str:
    """Return the moving tag that is taken for this version, or an empty string."""
    return next((tag for tag, series in MOVING_TAGS.items() if series == version), "")


def get_packages(shipped_series: str) -> Packages:
    """Return the packages on which the balancer image with this series of HAProxy is based."""
    base_series = NEWEST_PACKAGED if shipped_series == EXPERIMENTAL_HAPROXY else shipped_series
    return PACKAGED[SERIES_BY_HAPROXY[base_series]]


def list_nearest(version: str) -> list[str]:
    """Return the shipped series of this version of HAProxy, or else the next newer and the next older one.

    The newer one comes first, because it knows all keywords of the version, apart from those that were removed since.
    """
    wanted = parse_version(version)
    newer = [series for series in SHIPPED_HAPROXY if parse_version(series) >= wanted]
    older = [series for series in SHIPPED_HAPROXY if parse_version(series) <= wanted]
    return list(dict.fromkeys([*newer[:1], *older[-1:]]))
