"""Container logs, filtered by the container engine's timestamps."""

from __future__ import annotations

from pytest_rmqha.outside import Containers

MAX_LINES = 20_000
STAMP = "%Y-%m-%dT%H:%M:%S.%f"


def lines_since(containers: Containers, service: str, since: float) -> tuple[str, ...]:
    """Return the lines logged since ``since`` (monotonic seconds), without timestamps, out of the last 20,000."""
    begin = containers.clock.to_utc(since).strftime(STAMP)
    lines = containers.logs(service, MAX_LINES).splitlines()
    return tuple(line.partition(" ")[2] for line in lines if line[: len(begin)] >= begin)
