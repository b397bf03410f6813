"""Tells the preflight's errors that come from a gap in the copy from those in the user's files."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import GapInCopy
from pytest_rmqha.model.findings.finding import Finding, select_errors
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.rules.preflight.checker_output import is_about_syntax
from pytest_rmqha.rules.preflight.image_files import ABSENT
from pytest_rmqha.settings.image_spec import find_haproxy_series

ADD_FILE = "Copy the file from the server into that host's folder, at the same path."
NAME_IMAGE = "Name an image with your HAProxy and keepalived with --balancer-image."


def raise_for_gaps(findings: Sequence[Finding], files: Configuration, image: str) -> None:
    """Raise GapInCopy if HAProxy has errors, and the copy may be the reason for each."""
    errors = select_errors(findings)
    remedies = [_find_remedy(error, findings, files, image) for error in errors]
    if not errors or not all(remedies):
        return
    locations = []
    for error, remedy in zip(errors, remedies, strict=True):
        locations.append(replace(error, file=shorten_paths(error.file, files.own), fix=remedy).location)
    raise GapInCopy("HAProxy needs something to start that the copy lacks", dict.fromkeys(locations))


def _find_remedy(error: Finding, findings: Sequence[Finding], files: Configuration, image: str) -> str:
    """Return how to fill the gap that explains an error, or "" if the error is the user's."""
    if error.source != "haproxy -c":
        return ""
    servers = [balancer.server for balancer in files.topology.balancers]
    may_have_more_files = all(server is not None and not server.is_complete for server in servers)
    names_absent_file = any(finding.place == error.place and finding.text.endswith(ABSENT) for finding in findings)
    if may_have_more_files and names_absent_file:
        return ADD_FILE

    series = find_haproxy_series(image)
    is_older_than_users = bool(series) and parse_version(series) < parse_version(files.topology.haproxy_version)
    is_removed_keyword = any(finding.place == error.place and finding.rule for finding in findings)
    return NAME_IMAGE if is_older_than_users and is_about_syntax(error) and not is_removed_keyword else ""
