"""Reads the patterns of permissions and topic permissions as the broker does."""

from __future__ import annotations

from pytest_rmqha.formats.definitions.definitions import Entry


def get_pattern(permission: Entry, right: str) -> str:
    """Return the pattern of a right. The broker reads an empty one as ``^$``, which matches no name."""
    return str(permission.get(right) or "^$")


def get_topic_pattern(topic_permission: Entry, right: str) -> str:
    """Return the pattern for routing keys, with the values of its variables."""
    pattern = get_pattern(topic_permission, right)
    for variable, key in (("{username}", "user"), ("{vhost}", "vhost")):
        pattern = pattern.replace(variable, str(topic_permission.get(key)))
    return pattern
