"""Describes the images of a run. Each tag includes a digest of the build inputs, so a stale image is never used."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from importlib.metadata import version

from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.haproxy_series import EXPERIMENTAL_HAPROXY, NEWEST_PACKAGED, SERIES_BY_HAPROXY, list_nearest
from pytest_rmqha.model.releases import EXPIRING_SUITES, PACKAGED, SERIES, Packages
from pytest_rmqha.model.releases.series import find_newest_series, is_newer_than_known
from pytest_rmqha.settings.client_files import read_client_files
from pytest_rmqha.settings.parsers import suggest_series

TOXIPROXY = "2.12.0"
TOXIPROXY_MODULE = f"github.com/Shopify/toxiproxy/v2/cmd/server@v{TOXIPROXY}"
TOXIPROXY_IMAGE = f"ghcr.io/shopify/toxiproxy:{TOXIPROXY}"
ROLES = ("broker", "balancer", "toxiproxy", "client")
HARNESS_SUITE = "bookworm"  # for the images that are the same for every release series
EXPERIMENTAL_BALANCER = "rmqha/balancer:experimental-"


@dataclass(frozen=True)
class ImageSpec:
    """The specification of one image."""

    role: str
    tag: str
    suite: str
    context: Mapping[str, bytes]  # the files of the build context
    override: str | None = None  # a user-supplied image, used unchanged
    version: str | None = None  # the required version prefix of its main program
    series: str = ""  # its RabbitMQ release series; empty if it serves all

    @property
    def is_official(self) -> bool:
        """Return whether this is the official RabbitMQ image, which is pulled rather than built."""
        return self.override is None and not self.context

    @property
    def base(self) -> str | None:
        return None if self.role == "toxiproxy" else f"debian:{self.suite}-slim"

    @property
    def own_base(self) -> str:
        """Return the tag of a base image that was built from packages."""
        return f"rmqha/base:{self.suite}"

    @property
    def apt_options(self) -> str:
        """Return options that accept an expired release file, as forky's is on frozen mirrors."""
        return "-o Acquire::Check-Valid-Until=false" if self.suite in EXPIRING_SUITES else ""


def nearest_packages(series: str) -> Packages:
    """Return the packages of the release series, or of the nearest older series that has any."""
    is_supported = series in SERIES or is_newer_than_known(series)
    nearest_series = find_newest_series(PACKAGED, series) if is_supported else None
    if nearest_series is None:
        remedy = suggest_series(series, SERIES, "choose one of them")
        raise UserInputError("RabbitMQ release series", series, ", ".join(SERIES), remedy)
    return PACKAGED[nearest_series]


def official_image(series: str) -> str:
    """Return the official image with the management plugin, which the harness needs."""
    return f"rabbitmq:{series}-management"


def find_packaged_series(tag: str) -> str | None:
    """Return the release series of a broker image that was built from Debian's packages, or else None."""
    for series in PACKAGED:
        if tag.startswith(f"rmqha/broker:{series}-"):
            return series
    return None


def find_haproxy_series(tag: str) -> str:
    """Return the series of HAProxy in a shipped balancer image, or "" for any other image."""
    if tag.startswith(EXPERIMENTAL_BALANCER):
        return EXPERIMENTAL_HAPROXY
    for packages in PACKAGED.values():
        if tag.startswith(f"rmqha/balancer:{packages.suite}-"):
            return packages.haproxy
    return ""


def _digest(context: Mapping[str, bytes], *arguments: str) -> str:
    digest = hashlib.sha256("\0".join(arguments).encode())
    for name in sorted(context):
        digest.update(name.encode() + b"\0" + hashlib.sha256(context[name]).digest())
    return digest.hexdigest()[:12]


def _read_build_context(role: str) -> dict[str, bytes]:
    folder = shipped.compose_folder() / "images" / role
    context = {path.name: path.read_bytes() for path in sorted(folder.iterdir()) if path.is_file()}
    if role == "client":
        context |= read_client_files()
    return context


def image_specs(
    series: str,
    overrides: Mapping[str, str],
    *,
    official: bool = False,
    haproxy: str = "",
    roles: Sequence[str] = ROLES,
) -> tuple[ImageSpec, ...]:
    """Return the images of these roles for a release series. ``overrides`` maps a role to a user-supplied image.

    With ``official``, the broker's is the official image even if Debian packages the series. With a version of
    ``haproxy``, the balancer's is the one with the nearest HAProxy.
    """
    unknown = sorted(set(overrides) - set(ROLES))
    if unknown:
        raise UserInputError("image for a role", ", ".join(unknown), ", ".join(ROLES), "name one of these roles")
    specs = []
    for role in roles:
        if role == "balancer" and haproxy and role not in overrides:
            specs.append(specify_balancer(list_nearest(haproxy)[0]))
        else:
            specs.append(_specify_image(role, series, overrides.get(role), official=official))
    return tuple(specs)


def specify_balancer(haproxy_series: str) -> ImageSpec:
    """Return the shipped balancer image with this series of HAProxy."""
    if haproxy_series != EXPERIMENTAL_HAPROXY:
        return _specify_image("balancer", SERIES_BY_HAPROXY[haproxy_series], None, official=False)

    packaged = specify_balancer(NEWEST_PACKAGED)
    last_step = (shipped.compose_folder() / "images" / "experimental-haproxy.dockerfile").read_bytes()
    context = {**packaged.context, "Dockerfile": packaged.context["Dockerfile"] + last_step}
    tag = EXPERIMENTAL_BALANCER + _digest(context, packaged.role, packaged.suite)
    return replace(packaged, tag=tag, context=context, version=f"{haproxy_series}.")


def _specify_image(role: str, series: str, override: str | None, *, official: bool) -> ImageSpec:
    packages = nearest_packages(series)
    depends_on_series = role in ("broker", "balancer")
    suite = packages.suite if depends_on_series else HARNESS_SUITE
    image_series = series if depends_on_series else ""
    if override:
        return ImageSpec(role=role, tag=override, suite=suite, context={}, override=override, series=image_series)

    if role == "broker" and (official or series not in PACKAGED):
        context = {}
        tag = official_image(series)
    else:
        context = _read_build_context(role)
        tag = _make_tag(role, series, suite, context)
    versions = {"broker": f"{series}.", "balancer": f"{packages.haproxy}.", "toxiproxy": TOXIPROXY}
    return ImageSpec(role=role, tag=tag, suite=suite, context=context, version=versions.get(role), series=image_series)


def _make_tag(role: str, series: str, suite: str, context: Mapping[str, bytes]) -> str:
    """Return the tag of an image that is built here, such as ``rmqha/broker:4.0-3fa9c2d17b6e``."""
    if role == "toxiproxy":
        return f"rmqha/{role}:{TOXIPROXY}-{_digest(context, role, TOXIPROXY)}"
    if role == "broker":
        name = series
    elif role == "balancer":
        name = suite
    else:
        name = f"pika{version('pika')}"
    return f"rmqha/{role}:{name}-{_digest(context, role, suite)}"
