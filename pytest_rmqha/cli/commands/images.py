"""``rmqha images`` lists, builds and verifies the images of a release series."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.backends.containers.backend import declared_topology, pull_official_image, resolve_series
from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.images.broker_image import prefers_official_image
from pytest_rmqha.backends.containers.images.store import (
    check_programs,
    default_series,
    detect_version,
    ensure,
    find_missing,
    is_present,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases import PACKAGED, SERIES
from pytest_rmqha.model.releases.series import find_series, is_patch_release, normalise_version, remove_patch
from pytest_rmqha.model.releases.support import describe_asked_patch
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings import parsers
from pytest_rmqha.settings.image_spec import ROLES, ImageSpec, image_specs
from pytest_rmqha.settings.inputs import import_deployment
from pytest_rmqha.settings.parsers import parse_value
from pytest_rmqha.settings.settings import Settings, list_image_specs, resolve_without_ini


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("images", description="List, build or verify the images. This needs Docker.")
    parser.add_argument("act", choices=("list", "build", "verify"), help="verify also builds, then runs the programs")
    parser.add_argument(
        "--version",
        "--rmq-version",
        dest="series",
        metavar="SERIES",
        help=f"RabbitMQ release series: {', '.join(SERIES)} (default: that of --broker-image, if known)",
    )
    parser.add_argument(
        "--deployment",
        "--rmq-deployment",
        metavar="DIR",
        help="use the images and the series of this deployment (default: RMQ_DEPLOYMENT)",
    )
    parser.add_argument("--all-lines", action="store_true", help=f"every locally built series: {', '.join(PACKAGED)}")
    registry = os.environ.get("RMQ_REGISTRY", "").strip() or None
    parser.add_argument("--registry", default=registry, help="registry and path to pull from")
    for role in ROLES:
        _add_image_option(parser, role)
    parser.set_defaults(run=run)


def _add_image_option(parser: argparse.ArgumentParser, role: str) -> None:
    if role == "broker":
        aliases = ["--image", "--rmq-image"]
        variable = "RMQ_IMAGE"
    else:
        aliases = [f"--rmq-{role}-image"]
        variable = f"RMQ_{role.upper()}_IMAGE"
    default = os.environ.get(variable, "").strip() or None
    text = f"use this {role} image instead of the default"
    parser.add_argument(f"--{role}-image", *aliases, default=default, metavar="IMAGE", help=text)


@dataclass(frozen=True, kw_only=True)
class _ImageRequest:
    """The images that the options and the deployment ask for. ``overrides`` maps a role to a user-supplied image."""

    series: str | None
    overrides: Mapping[str, str]
    is_official: bool = False
    deployment_proxy: str | None = None
    """The image of the deployment's own proxy, which need not have both HAProxy and keepalived."""
    haproxy_version: str = ""


def run(arguments: argparse.Namespace) -> int:
    registry = parse_value(parsers.registry, "--registry", arguments.registry)
    request = _resolve_request(arguments, registry)

    print(endpoint.describe(), file=sys.stderr)
    if arguments.act != "list" and "broker" in request.overrides:
        # A tag such as rabbitmq:4 does not tell the series, which decides the other images.
        broker = _select_broker(image_specs(_choose_series(request), request.overrides))
        if not is_present(broker.tag):
            ensure([broker], registry=registry, say=_report)
            request = _resolve_request(arguments, registry)
    asked = arguments.series or os.environ.get("RMQ_VERSION", "")
    if is_patch_release(asked) and "broker" not in request.overrides:
        print(f"rmqha: {describe_asked_patch(normalise_version(asked))}", file=sys.stderr)
    selected_series = list(PACKAGED) if arguments.all_lines else [_choose_series(request)]
    for series in selected_series:
        specs = image_specs(series, request.overrides, official=request.is_official, haproxy=request.haproxy_version)
        if arguments.act == "list":
            _print_presence(series, specs)
        else:
            began = time.monotonic()
            ensure(specs, registry=registry, say=_report, may_install=True)
            if arguments.act == "verify":
                _verify_programs(series, specs, request)
            _report(f"RabbitMQ {series} ready after {time.monotonic() - began:.0f} s")
    return 0


def _verify_programs(series: str, specs: Sequence[ImageSpec], request: _ImageRequest) -> None:
    """Run the programs of each image, except the deployment's own proxy, and print their versions."""
    checked = [spec for spec in specs if spec.tag != request.deployment_proxy]
    for role, versions in check_programs(checked).items():
        _report(f"{series} {role}: {versions}")


def _resolve_request(arguments: argparse.Namespace, registry: str | None) -> _ImageRequest:
    """Combine the options with the deployment, if any. Except for ``list``, this may pull its official image."""
    given = {role: parse_value(parsers.image, f"--{role}-image", getattr(arguments, f"{role}_image")) for role in ROLES}
    overrides = {role: image for role, image in given.items() if image}
    for option, value in (("--deployment", arguments.deployment), ("--version", arguments.series)):
        if value and arguments.all_lines:
            raise UserInputError(option, "--all-lines as well", "one of the two", "omit one of them")
    deployment = arguments.deployment or os.environ.get("RMQ_DEPLOYMENT", "").strip()
    if arguments.all_lines or not deployment:
        return _ImageRequest(series=arguments.series, overrides=overrides)

    options = {"deployment": deployment, "version": arguments.series, "image": given["broker"]}
    settings, topology = _read_deployment(options)
    if arguments.act == "list":
        settings = _predict_broker_image(settings, topology)
    else:
        settings = pull_official_image(settings, topology, registry=registry, say=_report)
    deployment_images = dict(topology.images)
    return _ImageRequest(
        series=settings.version,
        overrides=deployment_images | overrides,
        is_official=settings.uses_official_image,
        deployment_proxy=deployment_images.get("balancer"),
        haproxy_version=topology.haproxy_version,
    )


def _predict_broker_image(settings: Settings, topology: Topology) -> Settings:
    """Return the settings with the broker image that the engine has, or else with the one that is tried first."""
    is_preferred = prefers_official_image(settings, topology, import_deployment(settings, topology))
    if is_preferred and not is_present(_select_broker(list_image_specs(settings, topology)).tag):
        return replace(settings, uses_official_image=True)
    return settings


def _select_broker(specs: Sequence[ImageSpec]) -> ImageSpec:
    return next(spec for spec in specs if spec.role == "broker")


def _print_presence(series: str, specs: Sequence[ImageSpec]) -> None:
    missing_roles = {spec.role for spec in find_missing(specs)}
    for spec in specs:
        presence = "missing" if spec.role in missing_roles else "present"
        print(f"{series:<5} {spec.role:<10} {presence:<8} {spec.tag}")


def _report(text: str) -> None:
    print(f"images: {text}", flush=True)


def _read_deployment(given: Mapping[str, str | None]) -> tuple[Settings, Topology]:
    """Return the settings and the topology that a run of the deployment would use."""
    environment = {"RMQ_VERSION": os.environ.get("RMQ_VERSION", "")}
    settings = resolve_without_ini(given, environment)
    topology = declared_topology(settings, with_docker=False)
    return resolve_series(settings, topology), topology


def _choose_series(request: _ImageRequest) -> str:
    """Return the requested series, or else that of a user-supplied broker image, unless RMQ_VERSION selects one."""
    if request.series:
        return remove_patch(normalise_version(request.series)) or request.series
    image = request.overrides.get("broker")
    if image and not os.environ.get("RMQ_VERSION"):
        version = detect_version(image)
        return remove_patch(version) if find_series(version) else default_series()
    return default_series()
