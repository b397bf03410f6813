"""Finds which HAProxy and keepalived the user's own balancers run: from rmqha.yaml, servers.yaml or their images."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.overrides import HAPROXY_VERSION
from pytest_rmqha.model.balancer_system import ALPINE, BalancerSystem
from pytest_rmqha.model.findings.difference import make_guess
from pytest_rmqha.model.haproxy_series import NEWEST_KNOWN
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import BalancerSpec

if TYPE_CHECKING:
    from pytest_rmqha.importers.collected_model import Collected

DEBIAN_RELEASES = {
    "11": BalancerSystem("Debian 11", keepalived="2.1.5"),
    "12": BalancerSystem("Debian 12", keepalived="2.2.7"),
    "13": BalancerSystem("Debian 13", keepalived="2.3.3"),
}
UBUNTU_RELEASES: dict[tuple[int, ...], BalancerSystem] = {
    (2, 0): BalancerSystem("Ubuntu 20.04", keepalived="2.0.19"),
    (2, 4): BalancerSystem("Ubuntu 22.04", keepalived="2.2.4"),
    (2, 8): BalancerSystem("Ubuntu 24.04", keepalived="2.2.8"),
}
"""By the series of HAProxy that it packages, each release with long-term support."""
_DEBIAN_REVISION = re.compile(r"[+~](?:deb|bpo)(\d+)")
"""Captures 12 in ``2.6.12-1+deb12u1`` and in ``2.8.5-1~bpo12+1``."""
_UBUNTU_REVISION = re.compile(r"-[\d.]+ubuntu[\d.]+$")
"""Matches in ``2.8.5-1ubuntu3``, but not in the version of a backport or a PPA."""
_ALPINE_IMAGE = re.compile(r"\balpine|\bosixia/keepalived\b")
"""Matches in ``haproxy:2.6-alpine3.20``, and a common image of keepalived that is built on Alpine."""


def add_balancer_versions(deployment: Deployment, stated_version: str, record: Collected | None) -> Deployment:
    """Return the deployment with each balancer's versions. ``stated_version`` may end with a package's revision."""
    stated = HAPROXY_VERSION.match(stated_version)
    haproxy_version = stated[0] if stated else deployment.haproxy_version
    balancers = []
    for balancer in deployment.topology.balancers:
        if balancer.server is None:
            system = _find_image_system(balancer, deployment)
        else:
            system = _find_collected_system(balancer, record) or _find_packaged_system(stated_version)
        balancers.append(replace(balancer, haproxy_version=haproxy_version, system=system))

    differences = deployment.differences
    if balancers and parse_version(haproxy_version) > parse_version(NEWEST_KNOWN):
        differences = (*differences, make_guess(_describe_newer_version(haproxy_version)))
    return replace(
        deployment,
        haproxy_version=haproxy_version,
        topology=replace(deployment.topology, balancers=tuple(balancers)),
        differences=differences,
    )


def _describe_newer_version(version: str) -> str:
    return (
        f"HAProxy {version} is not a known series, so your files are judged by the rules for {NEWEST_KNOWN}. "
        "Check them with your own 'haproxy -c'."
    )


def _find_collected_system(balancer: BalancerSpec, record: Collected | None) -> BalancerSystem | None:
    hosts = record.hosts.values() if record else ()
    for host in hosts:
        keepalived = host.versions.get("keepalived", "")
        if host.address == balancer.address and parse_version(keepalived):
            distribution, _, _kernel = host.system.partition(",")
            return BalancerSystem(distribution, keepalived)
    return None


def _find_packaged_system(haproxy_version: str) -> BalancerSystem:
    """Return the release that packages this build of HAProxy. Its keepalived is taken to be that release's too."""
    if revision := _DEBIAN_REVISION.search(haproxy_version):
        return DEBIAN_RELEASES.get(revision[1], BalancerSystem("Debian"))
    if _UBUNTU_REVISION.search(haproxy_version):
        return UBUNTU_RELEASES.get(parse_version(haproxy_version), BalancerSystem("Ubuntu"))
    return BalancerSystem()


def _find_image_system(balancer: BalancerSpec, deployment: Deployment) -> BalancerSystem:
    """Return the system of the image in which the user's keepalived runs, as far as its name tells."""
    service = deployment.services.get(balancer.service)
    own = service.replaced if service else None
    if own is None:
        return BalancerSystem()
    image = own.build.base if own.build else own.image
    return BalancerSystem(ALPINE if _ALPINE_IMAGE.search(image) else "")
