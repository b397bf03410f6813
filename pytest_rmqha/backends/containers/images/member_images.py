"""Builds the images of the members that a deployment defines by a Dockerfile."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.backends.containers.images.compose_builds import build_images
from pytest_rmqha.deployment.configuration import Configuration


def build_members(files: Configuration, images: Mapping[str, str]) -> dict[str, str]:
    """Build the members that have a Dockerfile on the image of their role, and return their tags by service."""
    services = files.deployment.services
    builds = {name: service.build for name, service in services.items() if service.build is not None}
    base_images = {}
    for name in builds:
        role = "broker" if name in files.brokers else "balancer"
        base_images[name] = images[role]
    return build_images(builds, base_images)
