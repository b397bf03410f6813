"""``rmqha config``: exports the reference configuration, or checks a folder without starting a stack."""

from __future__ import annotations

import argparse
import os
import secrets
import sys
from pathlib import Path

from pytest_rmqha.adapters.run_owner import build_owner_labels
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.adapters import endpoint
from pytest_rmqha.backends.containers.backend import (
    declared_topology,
    resolve_series,
    validate_files,
)
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.backends.containers.member_images import build_members
from pytest_rmqha.backends.containers.preflight import preflight
from pytest_rmqha.backends.containers.substitutions import describe_as_run
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.config.deployment.describe import format_description
from pytest_rmqha.config.lint.definitions import check_importable
from pytest_rmqha.config.lint.peers import describe_two_node_cluster
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE
from pytest_rmqha.config.source.findings import ERROR, UNCHECKED, WARNING, format_findings
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import REFERENCE, SERIES
from pytest_rmqha.masking.known import clean
from pytest_rmqha.runs.settings import OPTIONS, Settings, list_image_specs, resolve

ROLES = ("broker", "balancer")


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("config")
    actions = parser.add_subparsers(required=True, metavar="ACTION")
    export = actions.add_parser("export", help="write the reference configuration into a new or empty folder")
    export.add_argument("folder", metavar="DIR")
    export.set_defaults(run=run_export)
    check = actions.add_parser("check", help="check a deployment or a configuration folder without starting a stack")
    check.add_argument("folder", metavar="DIR", nargs="?", help="a folder for --rmq-config")
    check.add_argument("--deployment", "--rmq-deployment", metavar="DIR", help="a deployment (default: RMQ_DEPLOYMENT)")
    check.add_argument("--topology", "--rmq-topology", metavar="NAME|FILE", help="shipped topology or Compose file")
    check.add_argument("--config", "--rmq-config", metavar="DIR", help="the same as DIR")
    for role, *aliases in (("broker", "--image", "--rmq-image"), ("balancer", "--rmq-balancer-image")):
        check.add_argument(f"--{role}-image", *aliases, metavar="IMAGE", help=f"{role} image instead of the default")
    check.set_defaults(run=run_check)
    for action in (export, check):
        series = f"RabbitMQ release series: {', '.join(SERIES)} (default: RMQ_VERSION or {REFERENCE})"
        action.add_argument("--version", "--rmq-version", metavar="SERIES", help=series)
        action.add_argument("--store", "--rmq-store", metavar="STORE", help="mnesia or khepri (RabbitMQ 4.0 to 4.2)")


def run_export(arguments: argparse.Namespace) -> int:
    """Export the reference configuration of the 3node topology."""
    settings = _resolve_settings(version=arguments.version, store=arguments.store)
    if settings.unknown_series:
        expected = f"a release series with reference files: {', '.join(SERIES)}"
        raise UserInputError("--version", settings.unknown_series, expected, f"export those of {settings.version}")
    target = Path(arguments.folder).expanduser()
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise UserInputError(
            "DIR", target, "a new or an empty folder", "choose another folder; existing files are never overwritten"
        )
    topology = declared_topology(settings, with_docker=False)
    written = plan_export(load_configuration(settings, topology))
    try:
        for name, file in written.items():
            place = target / name
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(file.read_bytes())
            place.chmod(0o755 if file.stat().st_mode & 0o100 else 0o644)
    except OSError as error:
        got = f"{target}, which is not writable ({error.strerror})"
        raise UserInputError("DIR", got, "a writable folder", "grant write access, or choose another folder") from None
    for name in written:
        print(target / name)
    store = f" --store {settings.store}" if settings.store else ""
    print(f"next: rmqha config check {target} --version {settings.version}{store}")
    return 0


def plan_export(files: Configuration) -> dict[str, Path]:
    """Map export paths to source files. A file goes at the top level if it is identical on all members of its role."""
    found: dict[str, Path] = {}
    for members in (files.brokers, files.balancers):
        for name in sorted({file.name for member_files in members.values() for file in member_files}):
            copies = {service: f for service, owned in members.items() for f in reversed(owned) if f.name == name}
            if len(copies) == len(members) and len({(f.sha256, f.mode) for f in copies.values()}) == 1:
                found[name] = next(iter(copies.values())).origin
            else:
                found |= {f"{service}/{name}": file.origin for service, file in copies.items()}
    return found | ({TOPOLOGY_FILE: files.imported.origin} if files.imported is not None else {})


def run_check(arguments: argparse.Namespace) -> int:
    """Check a folder. Return 1 if there are errors, 2 if something could not be checked, and otherwise 0."""
    folders = [folder for folder in (arguments.folder, arguments.config) if folder is not None]
    if len(folders) > 1:
        raise UserInputError("DIR", "--config as well", "one of the two", "omit one of them")
    subject = {"config": folders[0]} if folders else {}
    if arguments.deployment is not None or not subject:
        subject["deployment"] = arguments.deployment
    settings = _resolve_settings(
        **subject,
        version=arguments.version,
        store=arguments.store,
        topology=arguments.topology,
        image=arguments.broker_image,
        balancer_image=arguments.balancer_image,
    )
    if settings.own_files is None:
        raise UserInputError(
            "DIR", "nothing", "a folder", "name a deployment with --deployment, or a configuration folder"
        )
    topology = declared_topology(settings, with_docker=True)
    try:
        settings = resolve_series(settings, topology)
    except UserInputError as error:
        raise _rename_options(error) from None
    files = load_configuration(settings, topology)
    validate_files(files)
    specs = list_image_specs(settings, topology)
    print(endpoint.describe(), file=sys.stderr)
    images = image_store.require_present([spec for spec in specs if spec.role in ROLES])
    described = format_description(describe_as_run(files.deployment, settings)) if files.deployment else []
    for text in [*map(clean, described), *files.origin(), *describe_two_node_cluster(files.brokers, settings.line)]:
        print(text)
    images = {**images, **build_members(files, images)}
    labels = build_owner_labels(f"check-{secrets.token_hex(4)}")
    found = preflight(topology, images, files.members, labels, settings.version, imported=files.imported)
    found += check_importable(files.imported, settings.version) if files.imported is not None else []
    for text in format_findings(found, most=200):
        print(text)
    count = {severity: sum(f.severity == severity for f in found) for severity in (ERROR, WARNING, UNCHECKED)}
    totals = ", ".join(format_count(count[severity], severity) for severity in (ERROR, WARNING))
    print(f"{totals}, {count[UNCHECKED]} {UNCHECKED}")
    return 1 if count[ERROR] else 2 if count[UNCHECKED] else 0


def _rename_options(error: UserInputError) -> UserInputError:
    known = {option.option: "DIR" if option.name == "config" else f"--{option.name}" for option in OPTIONS}
    remedy = error.remedy.replace("--rmq-version", "--version")
    return UserInputError(known.get(error.what, error.what), error.got, error.allowed, remedy)


def _resolve_settings(**given: str | None) -> Settings:
    """Read only the given settings, each from its option or else its variable. Errors name this command's options."""
    if given.get("config") == "":
        raise UserInputError("DIR", "nothing", "a folder", "name the folder with your files")
    here = Path.cwd()
    environment = {opt.environment: os.environ.get(opt.environment, "") for opt in OPTIONS if opt.name in given}
    try:
        settings = resolve(lambda opt: given.get(opt.name), environment, lambda _: None, here=here, beside_ini=here)
        if settings.image is None:
            settings.refuse_other_store()
        return settings
    except UserInputError as error:
        raise _rename_options(error) from None
