"""``rmqha images`` lists, builds and verifies the images of a release series."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

from pytest_rmqha.adapters import endpoint
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import SERIES, find_series
from pytest_rmqha.images.spec import PACKAGED, ROLES, image_specs
from pytest_rmqha.images.store import check_programs, default_series, detect_version, ensure, find_missing
from pytest_rmqha.runner.image import runner_spec
from pytest_rmqha.runs import parsers as values


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("images", help="list, build or verify the images")
    parser.add_argument("act", choices=("list", "build", "verify"), help="verify also builds, then runs the programs")
    parser.add_argument(
        "--version",
        "--rmq-version",
        "--line",
        dest="line",
        metavar="SERIES",
        help=f"RabbitMQ release series: {', '.join(SERIES)} (default: that of --broker-image, if known; --line is an alias)",
    )
    parser.add_argument("--all-lines", action="store_true", help=f"every locally built series: {', '.join(PACKAGED)}")
    parser.add_argument("--runner", action="store_true", help="include the image for 'rmqha run' (about 300 MB)")
    parser.add_argument("--registry", default=os.environ.get("RMQ_REGISTRY"), help="registry and path to pull from")
    for role in ROLES:
        parser.add_argument(
            f"--{role}-image",
            "--rmq-image" if role == "broker" else f"--rmq-{role}-image",
            default=os.environ.get("RMQ_IMAGE" if role == "broker" else f"RMQ_{role.upper()}_IMAGE"),
            metavar="IMAGE",
            help=f"use this {role} image instead of the default",
        )
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    registry = _parse(values.registry, "--registry", arguments.registry)
    given = {role: _parse(values.image, f"--{role}-image", getattr(arguments, f"{role}_image")) for role in ROLES}
    overrides = {role: image for role, image in given.items() if image}
    print(endpoint.describe(), file=sys.stderr)
    for series in PACKAGED if arguments.all_lines else (arguments.line or _detect_series(overrides.get("broker")),):
        specs = (*image_specs(series, overrides), *((runner_spec(),) if arguments.runner else ()))
        if arguments.act == "list":
            absent = {spec.role for spec in find_missing(specs)}
            for spec in specs:
                print(f"{series:<5} {spec.role:<10} {'missing' if spec.role in absent else 'present':<8} {spec.tag}")
            continue
        began = time.monotonic()
        ensure(specs, registry=registry, say=lambda text: print(f"images: {text}", flush=True))
        if arguments.act == "verify":
            for role, versions in check_programs(specs).items():
                print(f"images: {series} {role}: {versions}", flush=True)
        print(f"images: RabbitMQ {series} ready after {time.monotonic() - began:.0f} s", flush=True)
    return 0


def _detect_series(image: str | None) -> str:
    """Return the release series of a user-supplied broker image, unless RMQ_VERSION selects one."""
    detected = find_series(detect_version(image)) if image and not os.environ.get("RMQ_VERSION") else None
    return detected or default_series()


def _parse(reader: Callable[[str, Path], str | None], option: str, text: str | None) -> str | None:
    """Parse the value in the same way as the equivalent pytest option."""
    try:
        return reader((text or "").strip(), Path.cwd())
    except values.BadValue as error:
        raise UserInputError(option, text, error.allowed, error.remedy) from None
