"""Reads the conditions on which a ``monitor-uri`` fails although HAProxy works."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.formats.haproxy.parser import Section, find_unused_backends, get_word, join_words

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
    if not page.find_last("monitor", "fail"):
        return False
    balancers = find_compared_balancers(page, sections)
    return balancers is None or not _can_run_out_of_servers(balancers, sections)


def _can_run_out_of_servers(balancers: Section, sections: Sequence[Section]) -> bool:
    """Return whether each server is checked at a page that can fail. Otherwise one stays UP without a broker."""
    request = balancers.find_all("option", "httpchk")[-1].words
    pages = [section for section in sections if section.find_last("monitor", "fail")]
    paths = {get_word(uri.words, 1) for page in pages if (uri := page.find_last("monitor-uri"))}
    return not paths.isdisjoint(request) and all(server.is_checked for server in balancers.servers)
