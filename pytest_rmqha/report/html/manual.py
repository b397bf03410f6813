"""Links to the manual in the repository that this package was installed or cloned from."""

from __future__ import annotations

import json
import re
from functools import cache
from importlib import metadata
from pathlib import Path

from pytest_rmqha.results.runs.commit import read_origin

ROOT = Path(__file__).resolve().parents[3]
_SSH_URL = re.compile(r"(?:ssh://)?[\w.-]+@(?P<host>[\w.-]+)[:/](?!\d+/)(?P<path>.+)")
"""Matches ``git@example.org:team/repo.git``, but not a URL with a port, whose web address cannot be derived."""
_WEB_URL = re.compile(r"(?P<scheme>https?://)(?:[^/@]*@)?(?P<host>[\w.-]+(?::\d+)?)(?P<path>/.*)?")
"""Matches ``https://user@example.org:8443/team/repo.git``. The credentials are in no group."""


def build_url(scenario_id: str) -> str:
    """Return the URL of a scenario in the manual, or "" if the repository is not known."""
    repository, commit = _find_source()
    return f"{repository}/blob/{commit}/docs/scenarios.md#{scenario_id}" if repository else ""


def to_web_url(clone_url: str) -> str:
    """Return the web page of an HTTP or SSH clone URL, without credentials. Return "" for any other URL."""
    if ssh := _SSH_URL.fullmatch(clone_url):
        clone_url = f"https://{ssh['host']}/{ssh['path']}"
    web = _WEB_URL.fullmatch(clone_url)
    if web is None:
        return ""
    path = web["path"] or ""
    return web["scheme"] + web["host"] + path.rstrip("/").removesuffix(".git")


@cache
def _find_source() -> tuple[str, str]:
    """Return the repository's web page and the commit, from pip's record or else from the checkout's ``origin``."""
    try:
        record = json.loads(metadata.distribution("pytest-rmqha").read_text("direct_url.json") or "{}")
    except (metadata.PackageNotFoundError, ValueError):
        record = {}
    if commit := record.get("vcs_info", {}).get("commit_id"):
        return to_web_url(str(record.get("url", ""))), str(commit)
    return to_web_url(read_origin(ROOT)), "HEAD"
