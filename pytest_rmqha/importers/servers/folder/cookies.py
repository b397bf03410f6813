"""Compares the Erlang cookies in the brokers' folders. The run generates its own, so no fault can show a mismatch."""

from __future__ import annotations

import os
from collections import Counter
from contextlib import suppress
from pathlib import Path

from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.servers.folder.layout import Layout
from pytest_rmqha.importers.servers.members.members import DraftMember, Members

COOKIE_FILE = "var/lib/rabbitmq/.erlang.cookie"
OVERRIDES = ("-setcookie", "ERLANG_COOKIE")


def find_odd_cookies(members: Members) -> dict[str, Path]:
    """Return, by broker, the cookie files that differ from the most common one."""
    paths = {}
    cookies = {}
    for broker in members.brokers:
        path = _find_cookie_file(members.layout, broker.name)
        cookie = read_head(path).strip() if path and not _overrides_cookie(broker) else ""
        if path and cookie:
            paths[broker.name] = path
            cookies[broker.name] = cookie
    counts = Counter(cookies.values())
    usual_cookie = max(counts, key=counts.__getitem__, default="")
    return {name: paths[name] for name, cookie in cookies.items() if cookie != usual_cookie}


def _overrides_cookie(broker: DraftMember) -> bool:
    texts = [*broker.variables, *broker.variables.values()]
    for file in broker.files:
        texts += [text for _, text in file.bare_lines]
    return any(override in text for override in OVERRIDES for text in texts)


def _find_cookie_file(layout: Layout, host: str) -> Path | None:
    """Return the file in the host's own folder. The listing has no hidden files."""
    folder = layout.listing.folder
    for root in layout.hosts[host].roots if host in layout.hosts else ():
        path = Path(os.path.realpath(folder / root / COOKIE_FILE))
        with suppress(OSError):  # often only its owner may enter the folder
            if path.is_relative_to(folder) and path.is_file():
                return path
    return None
