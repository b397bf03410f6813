"""Where the manual of this installation can be read: at the address that it was installed or cloned from."""

from __future__ import annotations

import json
import re
from functools import cache
from importlib import metadata
from pathlib import Path

from pytest_rmqha.adapters.commit import read_origin

ROOT = Path(__file__).resolve().parents[2]
_SSH = re.compile(r"(?:ssh://)?[\w.-]+@([\w.-]+)[:/](?!\d+/)(.+)")
_WEB = re.compile(r"(https?://)(?:[^/@]*@)?([\w.-]+(?::\d+)?)(/.*)?")


def address(name: str) -> str:
    """Of a scenario's row; empty where the installation does not know where it came from."""
    repository, commit = _source()
    return f"{repository}/blob/{commit}/docs/scenarios.md#{name}" if repository else ""


def repository_page(source: str) -> str:
    """The web page of what git clones, without the login that may stand in it. Only where that is a web address or SSH."""
    if over_ssh := _SSH.fullmatch(source):
        source = f"https://{over_ssh[1]}/{over_ssh[2]}"
    found = _WEB.fullmatch(source)
    return f"{found[1]}{found[2]}{(found[3] or '').rstrip('/').removesuffix('.git')}" if found else ""


@cache
def _source() -> tuple[str, str]:
    """(web page of the repository, commit): from what pip noted of ``git+https://…``, else from the checkout's ``origin``."""
    try:
        noted = json.loads(metadata.distribution("pytest-rmqha").read_text("direct_url.json") or "{}")
    except (metadata.PackageNotFoundError, ValueError):
        noted = {}
    if commit := noted.get("vcs_info", {}).get("commit_id"):
        return repository_page(str(noted.get("url", ""))), str(commit)
    return repository_page(read_origin(ROOT)), "HEAD"
