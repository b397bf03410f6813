"""Finds the user's releases for which an older series runs in the copy. Such a run is INCOMPLETE at best.

A newer series is no such gap: users choose one to try their files on it, and the table of releases knows what changed.
"""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.overrides import FILE_NAME
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.model.findings.difference import Difference, DifferenceKind, make_missing_part
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.releases.series import remove_patch
from pytest_rmqha.settings.settings import Settings


def list_replaced_releases(deployment: Deployment, settings: Settings, running_haproxy: str) -> Iterator[Difference]:
    """Yield a missing part for each such release. ``running_haproxy`` is empty if its version is not known."""
    if is_broker_replaced(deployment, settings):
        yield _describe_gap(
            deployment,
            key="version",
            own=f"RabbitMQ {remove_patch(deployment.version)}",
            running=settings.version,
            fix="Omit --rmq-version and --rmq-image, or name an image of your series.",
        )

    runs_own_image = "balancer" in dict(deployment.topology.images) and not settings.balancer_image
    if running_haproxy and not runs_own_image and _is_older(running_haproxy, deployment.haproxy_version):
        yield _describe_gap(
            deployment,
            key="haproxy_version",
            own=f"HAProxy {remove_patch(deployment.haproxy_version)}",
            running=remove_patch(running_haproxy),
            fix="Name a balancer image that has your series with --rmq-balancer-image, or test the servers themselves.",
        )


def is_broker_replaced(deployment: Deployment, settings: Settings) -> bool:
    """Return whether an older series runs than the deployment's. Its own image, such as ``latest``, never is one."""
    runs_own_image = "broker" in dict(deployment.topology.images) and not settings.image
    return not runs_own_image and _is_older(settings.version, deployment.version)


def _is_older(running: str, own: str) -> bool:
    return parse_version(running) < parse_version(own)


def _describe_gap(deployment: Deployment, *, key: str, own: str, running: str, fix: str) -> Difference:
    why = f"your {own} is replaced by {running}, so the run is INCOMPLETE at best"
    line = read_overrides(deployment.folder).lines.get((key,))
    file = FILE_NAME if line else (deployment.main_file or deployment.folder).name
    return make_missing_part(DifferenceKind.VERSION, own, Location(file, line, why=why, fix=fix))
