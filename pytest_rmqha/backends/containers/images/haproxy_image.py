"""Chooses another shipped HAProxy if the first one rejects the syntax of the user's files."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping

from pytest_rmqha.backends.clients.run_owner import build_owner_labels
from pytest_rmqha.backends.containers.images import store
from pytest_rmqha.backends.containers.images.store import read_registry
from pytest_rmqha.backends.containers.preflight.preflight import check_in_images
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.formats.haproxy.parser import read_balancer_sections
from pytest_rmqha.formats.haproxy.removed_keywords import find_removed_keywords
from pytest_rmqha.model.findings.finding import Finding, select_errors
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note
from pytest_rmqha.model.haproxy_series import SERIES_BY_HAPROXY, list_nearest
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.rules.preflight.checker_output import is_about_syntax
from pytest_rmqha.settings.image_spec import find_haproxy_series, specify_balancer
from pytest_rmqha.settings.settings import Settings


def choose_image(
    settings: Settings, files: Configuration, images: Mapping[str, str], say: Callable[[str], None]
) -> str:
    """Return the balancers' image: the one in ``images``, unless it rejects the files and another accepts them."""
    labels = build_owner_labels(f"check-{secrets.token_hex(4)}")
    first_image = images["balancer"]
    candidates = [] if settings.balancer_image else _list_candidates(files, find_haproxy_series(first_image))
    if not candidates or not any(map(is_about_syntax, _find_errors(files, images, labels))):
        return first_image

    for series in candidates:
        spec = specify_balancer(series)
        if not store.is_present(spec.tag):
            if settings.no_fetch:
                continue
            say(f"HAProxy {find_haproxy_series(first_image)} rejects the files, so HAProxy {series} is tried")
            try:
                store.ensure([spec], registry=read_registry(), say=say)
            except (UserInputError, ToolFailed):  # the errors of the first image are reported instead
                continue
        if not _find_errors(files, {**images, "balancer": spec.tag}, labels):
            return spec.tag
    return first_image


def describe_choice(first_image: str, chosen_image: str) -> list[Note]:
    if chosen_image == first_image:
        return []
    first, chosen = map(find_haproxy_series, (first_image, chosen_image))
    return [Note(ASSUMPTION, f"HAProxy {first} rejects your files, so HAProxy {chosen} runs in its place")]


def _list_candidates(files: Configuration, first_series: str) -> list[str]:
    """Return the other series that the user's HAProxy may resemble, the newest first."""
    is_shipped = bool(first_series) and "balancer" not in dict(files.topology.images)
    if files.own is None or not files.balancers or not is_shipped:
        return []
    stated = files.topology.haproxy_version
    if stated and _is_rejected_by(stated, files):
        return []
    all_series = list_nearest(stated) if stated else list(reversed(SERIES_BY_HAPROXY))
    return [series for series in all_series if series != first_series]


def _is_rejected_by(version: str, files: Configuration) -> bool:
    for balancer_files in files.balancers.values():
        for removed in find_removed_keywords(read_balancer_sections(balancer_files, {})):
            if parse_version(removed.removal.since) <= parse_version(version):
                return True
    return False


def _find_errors(files: Configuration, images: Mapping[str, str], labels: Mapping[str, str]) -> list[Finding]:
    findings = check_in_images(files.topology, images, files.members, labels, roles=["balancer"])
    return [finding for finding in select_errors(findings) if finding.source == "haproxy -c"]
