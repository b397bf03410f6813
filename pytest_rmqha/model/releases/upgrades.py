"""The supported rolling upgrades between RabbitMQ release series."""

from __future__ import annotations

import functools

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases import RELEASES, SERIES, parse_release, parse_version
from pytest_rmqha.model.releases.series import is_newer_than_known

PATHS = {name: release.upgrades_to for name, release in RELEASES.items()}


def series(version: str) -> str:
    """Return ``major.minor`` of a version, or an empty string if it has none."""
    return ".".join(str(part) for part in parse_version(version))


def find_upgrade_path(running: str, target: str) -> tuple[str, ...]:
    """Return the target series of each step of the shortest upgrade path, or nothing if there is no path.

    A series that is newer than the table is assumed to be one step from the newest known one, or from a later one.
    """
    if is_newer_than_known(target) and parse_version(running) < parse_version(target):
        return (*find_upgrade_path(running, SERIES[-1]), target)
    paths: list[tuple[str, ...]] = [(running,)]
    for path in paths:  # breadth-first: the list grows during the loop
        if path[-1] == target:
            return path[1:]
        paths += [(*path, further) for further in PATHS.get(path[-1], ())]
    return ()


def refuse_upgrade(running: str, wished: str, option: str = "--rmq-upgrade-to") -> None:
    """Raise UserInputError unless rolling upgrades lead from one series (``4.2``) or version (``4.2.5``) to another.

    Within a series, any later patch release is allowed. If a patch level is missing, the brokers are checked later.
    """
    current = series(running)
    target_series = series(wished)
    refusal = functools.partial(UserInputError, option, f"{wished}, from {running}")
    if current == target_series:
        running_release = parse_release(running)
        wished_release = parse_release(wished)
        have_patch_levels = len(running_release) > 2 and len(wished_release) > 2
        if have_patch_levels and wished_release <= running_release:
            raise refusal(f"a later release than {running}", "choose a later release")
        return
    if find_upgrade_path(current, target_series):
        return

    reachable = [name for name in SERIES if find_upgrade_path(current, name)]
    following = " or ".join(reachable) or f"a series after {current}"
    if parse_version(wished) < parse_version(running):
        remedy = "keep a copy of each broker's data folder, or build a second cluster and move the messages"
        raise refusal(following, f"downgrades are not supported: {remedy}")
    raise refusal(following, "choose a supported series")
