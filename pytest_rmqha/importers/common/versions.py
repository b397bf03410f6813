"""Finds the version of RabbitMQ that a folder's scripts and variables name, and the series that can stand in for it."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.base.text.advice import Advice, Draft, Step, Untestable, advise, verify_command
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.common.listing import read_head, search_folder
from pytest_rmqha.importers.compose.images.broker_image import is_official
from pytest_rmqha.model.releases import SERIES, parse_version
from pytest_rmqha.model.releases.series import find_series, is_newer_than_known, remove_patch
from pytest_rmqha.model.topology import BY_SCRIPT

UNKNOWN_SERIES = "SERIES"
"""The word that the user replaces in a draft or a command."""
STATE_VERSION = advise(Draft({"version": UNKNOWN_SERIES}), when="with the series that rabbitmqctl version prints")
_INSTALLING_FILE = re.compile(
    r"(?i)(?:gnu)?makefile|vagrantfile|dockerfile.*|all|.*\.(?:dockerfile|mk|(?:ba)?sh|ya?ml|ini|tf|tfvars|rb|pp|sls)"
)
"""Matches ``Makefile`` or ``defaults.yml``. A README may describe another version than the one that is installed."""
_VERSION_MENTION = re.compile(
    r"(?:(?<![\w-])rabbitmq:"  # rabbitmq:3.7.15-management
    r"|rabbitmq-server(?:-generic-unix)?[-_=]"  # rabbitmq-server_3.8.2-1_all.deb
    r"|(?:rabbit_?mq|rabbit|rmq)(?:_server|_package|_deb|_rpm)?_ver(?:sion)?\b[\"' \t:=?]+)"  # RABBITMQ_VERSION=3.9.1
    r"(?P<version>[34]\.\d+(?:\.\d+)?)",
    re.IGNORECASE,
)


class NamedVersion(NamedTuple):
    """A version, and the file and line that name it."""

    version: str
    place: str


def find_named_version(files: Mapping[str, Path]) -> NamedVersion | None:
    """Return the version that these files install, unless they name none or several release series."""
    mentions = []
    for name, path in files.items():
        if not _INSTALLING_FILE.fullmatch(path.name):
            continue
        for number, line in enumerate(read_head(path).splitlines(), start=1):
            code = line.partition("#")[0]
            mentions += [
                NamedVersion(match["version"], f"{name}:{number}") for match in _VERSION_MENTION.finditer(code)
            ]
    series = {parse_version(mention.version)[:2] for mention in mentions}
    return mentions[0] if len(series) == 1 else None


def advise_unknown_version(deployment: Deployment, path: Path) -> Advice:
    """Return how to state the version of the deployment at ``path``, with the one that its folder names, if any."""
    paths, _ = search_folder(deployment.folder)
    named = find_named_version({os.path.relpath(file, deployment.folder): file for file in paths})
    if named is None:
        return STATE_VERSION

    when = f"if the brokers run {named.version}, which {named.place} names"
    series = choose_testable_series(named.version)
    if find_series(named.version):
        return advise(Draft({"version": series}), when=when)
    step = choose_step_to_series(deployment, series, path)
    if isinstance(step, Untestable):
        return STATE_VERSION
    return advise(step, when=f"{when}, to test the same files on RabbitMQ {series}")


def is_too_old(version: str) -> bool:
    """Return whether the version is known, and older than every supported series."""
    return bool(version) and parse_version(version) < parse_version(SERIES[0])


def choose_testable_series(version: str) -> str:
    """Return the series of a version, or else the supported series that is nearest to it."""
    if is_newer_than_known(version):
        return remove_patch(version)
    return find_series(version) or SERIES[0]


def choose_step_to_series(deployment: Deployment, series: str, path: Path) -> Step:
    """Return how to test the deployment at ``path`` on another series.

    A stated version replaces a private image only if that is too old. Unlike ``--image``, it also joins the brokers.
    """
    image = dict(deployment.topology.images).get("broker")
    if not image or is_official(image):
        return Draft({"version": series})
    is_built = any(deployment.services[broker.service].build for broker in deployment.topology.brokers)
    is_joined_by_image = _is_joined_by_image(deployment)
    has_old_image = is_too_old(deployment.version) and not deployment.stated_version  # as its tag or Dockerfile shows
    if has_old_image and (is_built or is_joined_by_image):
        return Draft({"version": series})
    if is_joined_by_image:
        return Untestable("only its old image knows how the brokers form a cluster")
    return verify_command(path, f"--image rabbitmq:{series}-management")


def _is_joined_by_image(deployment: Deployment) -> bool:
    """Return whether the script that joins the brokers is inside their image, so that another image would lack it."""
    for broker in deployment.topology.brokers:
        service = deployment.services[broker.service]
        has_command = bool(service.settings.get("command") or service.settings.get("entrypoint"))
        if has_command or any(file.is_script for file in service.files):
            return False
    return deployment.topology.joined_by == BY_SCRIPT
