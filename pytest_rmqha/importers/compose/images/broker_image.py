"""Chooses the one image that all brokers of a Compose project run, and derives its RabbitMQ version.

The checks read the management API, so an official image is replaced by its management variant: ``rabbitmq:4.2-alpine``
becomes ``rabbitmq:4.2-management-alpine``. Any other image is used as it is.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

from pytest_rmqha.base.text.advice import (
    Advice,
    Draft,
    advise,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.candidate import Candidate, split_image
from pytest_rmqha.importers.compose.container_settings import SHIPPED_IMAGE_PREFIX
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.findings.difference import BROKER_IMAGE
from pytest_rmqha.model.releases import SERIES, parse_release, parse_version
from pytest_rmqha.model.releases.series import is_patch_release

COPIED_FOLDER = "copied"

_OFFICIAL_REPOSITORY = re.compile(
    r"(?:[\w-]+[.:][\w.:-]+/(?:.+/(?=library/))?)?"  # a registry, and the path of a mirror in it
    r"(?:library/|amd64/|arm64v8/)?rabbitmq"
)
"""Matches ``rabbitmq`` or ``public.ecr.aws/docker/library/rabbitmq``, where every version has a management tag."""
_OFFICIAL_TAG = re.compile(
    r"(?:latest|(?P<number>\d[\d.]*(?:-(?:beta|rc)\.?\d*)?))?"  # latest, 4.2 or 4.3.0-rc.1
    r"-?(?:management)?"
    r"-?(?:alpine)?"
)
"""Matches ``4.2-management-alpine``, in which each part is optional."""
_PINNED_VERSION = re.compile(r"v?(\d+\.\d+(?:\.\d+)?)")
"""Matches the start of the tag ``4.2.5-management``, but not of ``4-management``, which names no release series."""


class BrokerImageChoice(NamedTuple):
    """What all brokers run."""

    image: str  # empty for the image that this package ships
    version: str  # of RabbitMQ; empty if it is not known


def is_official(image: str) -> bool:
    """Return whether this is Docker's official RabbitMQ image, from any registry."""
    repository, tag = split_image(image)
    return bool(_OFFICIAL_REPOSITORY.fullmatch(repository) and _OFFICIAL_TAG.fullmatch(tag))


def choose_broker_image(brokers: Sequence[Candidate], stated_version: str, notes: Notes) -> BrokerImageChoice:
    """Return the image of all brokers and its version. ``stated_version`` is that in rmqha.yaml."""
    images = [broker.image for broker in brokers]
    if all(image.startswith(SHIPPED_IMAGE_PREFIX) for image in images):
        return BrokerImageChoice(image="", version=stated_version)
    _reject_mixed_images(brokers, stated_version)

    image = min(images, key=_rank_image)
    if not is_official(image):
        return BrokerImageChoice(image, stated_version or read_version(image))

    image, version = choose_management_image(image, stated_version, notes)
    for broker in brokers:
        if broker.replaced_image:
            notes.substitute(f"{image} replaces {broker.replaced_image}.", broker.name, subject=BROKER_IMAGE)
        elif broker.image != image:
            reason = "" if "management" in broker.image else ", because the checks read the management API"
            notes.substitute(f"{image} replaces {broker.image}{reason}.", broker.name, subject=BROKER_IMAGE)
    return BrokerImageChoice(image, version)


def _rank_image(image: str) -> tuple[object, ...]:
    """Prefer the oldest patch release, which has every known bug of the others, and then the management variant."""
    version = read_version(image)
    patch = parse_release(version) if is_patch_release(version) else ()
    return not patch, patch, "management" not in image


def _reject_mixed_images(brokers: Sequence[Candidate], stated_version: str) -> None:
    service_by_image = {broker.image: broker.name for broker in brokers}
    if all(is_official(image) for image in service_by_image):
        series = {parse_version(read_version(image)) for image in service_by_image}
        are_mixed = len(series) > 1 and not stated_version
    else:
        are_mixed = len(service_by_image) > 1
    if are_mixed:
        got = ", ".join(f"{image} ({service})" for image, service in service_by_image.items())
        expected = "one image, or official images of one release series"
        remedy = "use the same image in each service; mixed versions are not supported"
        raise UserInputError("images of the brokers", got, expected, _advise_versions(service_by_image) or remedy)


def _advise_versions(images: Collection[str]) -> list[Advice]:
    """Return a draft for each version of these images, if they are official and can therefore be replaced."""
    if not all(is_official(image) for image in images):
        return []
    versions = dict.fromkeys(read_version(image) for image in images)
    return [advise(Draft({"version": version}), when=f"to run all brokers on {version}") for version in versions]


def choose_management_image(official_image: str, stated_version: str, notes: Notes) -> BrokerImageChoice:
    """Return the image's variant with the management plugin and of the stated version, and its version."""
    repository, tag = split_image(official_image)
    tag_parts = _OFFICIAL_TAG.fullmatch(tag)
    assert tag_parts is not None
    number = tag_parts["number"] or ""
    version = read_version(official_image)

    is_floating_tag = "." not in number  # "4" or "latest"
    tag_has_stated_version = number == stated_version or number.startswith(f"{stated_version}.")
    if stated_version and not tag_has_stated_version:
        number = stated_version
        version = stated_version
    elif is_floating_tag:
        text = f"{official_image} is RabbitMQ {version}. The tag floats; state 'version:' in rmqha.yaml to pin it."
        notes.assume(text, subject=BROKER_IMAGE)

    image = name_management_image(official_image, number)
    if image == f"{repository}:{tag}":
        return BrokerImageChoice(official_image, version)  # with its digest, if it has one
    return BrokerImageChoice(image, version)


def name_management_image(official_image: str, version: str) -> str:
    """Return the image of that version with the management plugin, from the same registry and of the same variant."""
    repository, tag = split_image(official_image)
    variant = "alpine" if tag.endswith("alpine") else ""
    new_tag = "-".join(part for part in (version, "management", variant) if part)
    return f"{repository}:{new_tag}"


def read_version(image: str) -> str:
    """Return the RabbitMQ version of an image, or ""."""
    tag = split_image(image).tag
    match = _PINNED_VERSION.match(tag)
    pinned_version = match[1] if match else ""
    if not is_official(image):  # its tag may be a version of something else
        is_plausible = "rabbit" in image and pinned_version.startswith(("3.", "4."))
        return pinned_version if is_plausible else ""
    return pinned_version or _resolve_floating_tag(tag)


def _resolve_floating_tag(tag: str) -> str:
    """Return the newest release series that fits: 3.13 for ``3-management``, and the newest of all for ``latest``."""
    major = tag[0] if tag and tag[0].isdecimal() else ""
    for series in reversed(SERIES):
        if series.startswith(major):
            return series
    return f"{major}.0"
