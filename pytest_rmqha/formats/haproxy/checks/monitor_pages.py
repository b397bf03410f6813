"""Reads the conditions on which a ``monitor-uri`` fails although HAProxy works."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.formats.haproxy.parser import Section, find_unused_backends, join_words

_ONLY_OTHERS_HAVE_SERVERS = re.compile(
    r"monitor fail if \{ nbsrv\([^)]+\) (?:eq 0|lt 1) \} \{ nbsrv\((?P<balancers>[^)]+)\) (?:gt 0|ge 1) \}"
)
"""Matches ``monitor fail if { nbsrv(brokers) eq 0 } { nbsrv(balancers) gt 0 }``."""


def find_compared_balancers(page: Section, sections: Sequence[Section]) -> Section | None:
    """Return the backend of the balancers, if the page fails only while this one has no server and another has."""
    conditions = page.find_all("monitor", "fail")
    if len(conditions) != 1:
        return None
    condition = _ONLY_OTHERS_HAVE_SERVERS.fullmatch(join_words(conditions[0].words))
    if condition is None:
        return None
    for backend in find_unused_backends(sections):
        if backend.name == condition["balancers"] and backend.find_last("option", "httpchk"):
            return backend
    return None


def may_fail_on_all_balancers(page: Section, sections: Sequence[Section]) -> bool:
    """Return whether the page has a condition that can hold on every balancer at once, such as a lack of servers."""
    return bool(page.find_last("monitor", "fail")) and find_compared_balancers(page, sections) is None
