"""``rmqha images`` lists, builds and verifies the images of a release series."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.backends.containers.adapters import endpoint
from pytest_rmqha.backends.containers.backend import declared_topology, pull_official_image, resolve_series
from pytest_rmqha.backends.containers.images.spec import PACKAGED, ROLES, image_specs
from pytest_rmqha.backends.containers.images.store import (
    check_programs,
    default_series,
    detect_version,
    ensure,
    find_missing,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import SERIES, find_series
from pytest_rmqha.runs import parsers
from pytest_rmqha.runs.parsers import parse_value
from pytest_rmqha.runs.settings import Settings, refuse_empty, resolve
from pytest_rmqha.topology import Topology


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("images")
    parser.add_argument("act", choices=("list", "build", "verify"), help="verify also builds, then runs the programs")
    parser.add_argument(
        "--version",
        "--rmq-version",
        "--line",
        dest="line",
        metavar="SERIES",
        help=f"RabbitMQ release series: {', '.join(SERIES)} (default: that of --broker-image, if known; --line is an alias)",
    )
    parser.add_argument(
        "--deployment",
        "--rmq-deployment",
        metavar="DIR",
        help="use the images and the series of this deployment (default: RMQ_DEPLOYMENT)",
    )
    parser.add_argument("--all-lines", action="store_true", help=f"every locally built series: {', '.join(PACKAGED)}")
    parser.add_argument("--runner", action="store_true", help="has no effect; 'rmqha run' needs no image")
    parser.add_argument("--registry", default=os.environ.get("RMQ_REGISTRY"), help="registry and path to pull from")
    for role in ROLES:
        parser.add_argument(
            f"--{role}-image",
            *(("--image", "--rmq-image") if role == "broker" else (f"--rmq-{role}-image",)),
            default=os.environ.get("RMQ_IMAGE" if role == "broker" else f"RMQ_{role.upper()}_IMAGE", "").strip()
            or None,
            metavar="IMAGE",
            help=f"use this {role} image instead of the default",
        )
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    for name in ("deployment", "broker_image", "balancer_image"):
        refuse_empty(f"--{name.replace('_', '-')}", getattr(arguments, name))
    refuse_empty("--version", arguments.line)
    if arguments.runner:
        print("rmqha: --runner has no effect, because 'rmqha run' needs no image", file=sys.stderr)
    registry = parse_value(parsers.registry, "--registry", arguments.registry)
    given = {role: parse_value(parsers.image, f"--{role}-image", getattr(arguments, f"{role}_image")) for role in ROLES}
    overrides = {role: image for role, image in given.items() if image}
    if arguments.deployment and arguments.all_lines:
        raise UserInputError("--deployment", "--all-lines as well", "one of the two", "omit one of them")
    line, named = arguments.line, arguments.deployment or os.environ.get("RMQ_DEPLOYMENT", "").strip()
    stated: dict[str, str] = {}
    official = False
    if named and not arguments.all_lines:
        settings, topology = _read_deployment({"deployment": named, "version": line, "image": given["broker"]})
        if arguments.act != "list":
            settings = pull_official_image(settings, topology, registry=registry, say=_report)
        line = settings.version
        official = settings.uses_official_image
        stated = dict(topology.images)
        overrides = stated | overrides
    print(endpoint.describe(), file=sys.stderr)
    for series in PACKAGED if arguments.all_lines else (line or _detect_series(overrides.get("broker")),):
        specs = image_specs(series, overrides, official=official)
        if arguments.act == "list":
            absent = {spec.role for spec in find_missing(specs)}
            for spec in specs:
                print(f"{series:<5} {spec.role:<10} {'missing' if spec.role in absent else 'present':<8} {spec.tag}")
            continue
        began = time.monotonic()
        ensure(specs, registry=registry, say=_report)
        if arguments.act == "verify":
            # A deployment's proxy image need not have both HAProxy and keepalived.
            checked = [spec for spec in specs if spec.tag != stated.get("balancer")]
            for role, versions in check_programs(checked).items():
                print(f"images: {series} {role}: {versions}", flush=True)
        print(f"images: RabbitMQ {series} ready after {time.monotonic() - began:.0f} s", flush=True)
    return 0


def _report(text: str) -> None:
    print(f"images: {text}", flush=True)


def _read_deployment(given: Mapping[str, str | None]) -> tuple[Settings, Topology]:
    """Return the settings and the topology that a run of the deployment would use."""
    environment, here = {"RMQ_VERSION": os.environ.get("RMQ_VERSION", "")}, Path.cwd()
    settings = resolve(lambda option: given.get(option.name), environment, lambda _: None, here=here, beside_ini=here)
    topology = declared_topology(settings, with_docker=False)
    return resolve_series(settings, topology), topology


def _detect_series(image: str | None) -> str:
    """Return the release series of a user-supplied broker image, unless RMQ_VERSION selects one."""
    detected = find_series(detect_version(image)) if image and not os.environ.get("RMQ_VERSION") else None
    return detected or default_series()
