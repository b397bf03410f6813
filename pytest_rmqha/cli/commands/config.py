"""``rmqha config``: exports the reference configuration, or checks a folder without starting a stack."""

from __future__ import annotations

import argparse
import os
import secrets
import stat
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.backends.clients.run_owner import build_owner_labels
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import declared_topology, resolve_series, validate_files
from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.images import haproxy_image
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.backends.containers.images.member_images import build_members
from pytest_rmqha.backends.containers.preflight.preflight import preflight
from pytest_rmqha.base import outputs
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.advice import end_sentence
from pytest_rmqha.base.text.escaping import join_lines
from pytest_rmqha.cli.operand import interpret_operand
from pytest_rmqha.cli.output.spelling import print_remark, quote_operand
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.importers.describe import format_description
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, WARNING, Finding, format_findings
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases import REFERENCE, SERIES
from pytest_rmqha.model.releases.support import describe_asked_patch
from pytest_rmqha.rules.engine.stack_check import check_importable
from pytest_rmqha.rules.preflight.peers import describe_two_node_cluster
from pytest_rmqha.settings import exported
from pytest_rmqha.settings.folder_kinds import is_configuration_folder, is_evident_deployment
from pytest_rmqha.settings.options import OPTIONS
from pytest_rmqha.settings.settings import Settings, list_image_specs, resolve_without_ini

EXPORT_HELP = """\
Write the reference configuration into a folder, as a starting point.
The folder is marked, so that 'rmqha verify DIR' takes it as --config."""
CHECK_HELP = """\
Have each program check its own files, in short-lived containers.
This needs Docker, and the images of 'rmqha images build'.

exit codes: 0 valid; 1 errors; 2 not everything could be checked"""
ROLES = ("broker", "balancer")
MAX_FINDINGS_SHOWN = 200
# The exit codes of a check.
VALID = 0
INVALID = 1
NOT_FULLY_CHECKED = 2


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("config")
    actions = parser.add_subparsers(required=True, metavar="ACTION")

    export = actions.add_parser("export", help="write the reference configuration", description=EXPORT_HELP)
    export.add_argument("folder", metavar="DIR", help="a new or empty folder")
    export.set_defaults(run=run_export)

    summary = "check a deployment or a configuration folder without starting a stack; needs Docker"
    check = actions.add_parser("check", help=summary, description=CHECK_HELP)
    check.add_argument("folder", metavar="DIR", nargs="?", help="a deployment or a configuration folder")
    check.add_argument("--deployment", "--rmq-deployment", metavar="DIR", help="a deployment (default: RMQ_DEPLOYMENT)")
    check.add_argument("--topology", "--rmq-topology", metavar="NAME|FILE", help="shipped topology or Compose file")
    check.add_argument("--config", "--rmq-config", metavar="DIR", help="a configuration folder")
    check.add_argument(
        "--broker-image", "--image", "--rmq-image", metavar="IMAGE", help="broker image instead of the default"
    )
    check.add_argument(
        "--balancer-image", "--rmq-balancer-image", metavar="IMAGE", help="balancer image instead of the default"
    )
    check.set_defaults(run=run_check)

    for action in (export, check):
        series = f"RabbitMQ release series: {', '.join(SERIES)} (default: RMQ_VERSION or {REFERENCE})"
        action.add_argument("--version", "--rmq-version", metavar="SERIES", help=series)
        action.add_argument("--store", "--rmq-store", metavar="STORE", help="mnesia or khepri (RabbitMQ 4.0 to 4.2)")


def run_export(arguments: argparse.Namespace) -> int:
    """Export the reference configuration of the 3node topology."""
    settings = _resolve_settings(version=arguments.version, store=arguments.store)
    if settings.is_series_unknown:
        expected = f"a release series with reference files: {', '.join(SERIES)}"
        raise UserInputError("--version", settings.version, expected, f"export those of {SERIES[-1]}")
    target = Path(arguments.folder).expanduser()
    outputs.require_empty(target, "DIR")

    topology = declared_topology(settings, with_docker=False)
    sources = plan_export(load_configuration(settings, topology))
    with outputs.build_folder(target, "DIR") as new_folder:
        for name, source in sources.items():
            is_executable = source.stat().st_mode & stat.S_IXUSR
            outputs.write_file(new_folder / name, source.read_bytes(), mode=0o755 if is_executable else 0o644)
        exported.write_marker(new_folder, settings.version, settings.store)

    for name in sources:
        print(target / name)
    print(f"next: rmqha config check {quote_operand(target)}")
    return 0


def plan_export(files: Configuration) -> dict[str, Path]:
    """Map each path in the exported folder to its source file."""
    sources = _plan_role(files.brokers) | _plan_role(files.balancers)
    if files.imported is not None:
        sources[TOPOLOGY_FILE] = files.imported.origin
    return sources


def _plan_role(members: Mapping[str, Sequence[ConfigFile]]) -> dict[str, Path]:
    """Place a file at the top level if it is identical on all these members, and otherwise in a folder for each."""
    copies_by_name: dict[str, dict[str, ConfigFile]] = {}
    for service, member_files in members.items():
        for file in member_files:
            copies = copies_by_name.setdefault(file.name, {})
            copies.setdefault(service, file)  # of a member's files with one name, the first counts

    sources = {}
    for name, copies in sorted(copies_by_name.items()):
        variants = {(file.sha256, file.mode) for file in copies.values()}
        is_same_everywhere = len(copies) == len(members) and len(variants) == 1
        if is_same_everywhere:
            first_copy, *_ = copies.values()
            sources[name] = first_copy.origin
        else:
            for service, file in copies.items():
                sources[f"{service}/{name}"] = file.origin
    return sources


def run_check(arguments: argparse.Namespace) -> int:
    """Check a folder. Return 1 if there are errors, 2 if something could not be checked, and otherwise 0."""
    settings = _read_check_settings(arguments)
    topology = declared_topology(settings, with_docker=True)
    try:
        settings = resolve_series(settings, topology)
    except UserInputError as error:
        raise _blame_operand(error) from None
    files = load_configuration(settings, topology)
    validate_files(files)

    specs = list_image_specs(settings, topology)
    print(endpoint.describe(), file=sys.stderr)
    images = image_store.require_present([spec for spec in specs if spec.role in ROLES])
    _print_description(files, settings)

    balancer_image = haproxy_image.choose_image(settings, files, images, lambda text: print(text, file=sys.stderr))
    for note in haproxy_image.describe_choice(images["balancer"], balancer_image):
        print(f"in the copy: {note.text}.")
    images = {**images, "balancer": balancer_image}
    images = {**images, **build_members(files, images)}
    labels = build_owner_labels(f"check-{secrets.token_hex(4)}")
    findings = preflight(topology, images, files.members, labels, settings.version, imported=files.imported)
    if files.imported is not None:
        findings += check_importable(files.imported, settings.version)
    return _report_findings(findings)


def _choose_subject(arguments: argparse.Namespace) -> dict[str, str | None]:
    """Return the settings that say what to check.

    A value of None is read from the environment, but a missing key is not. RMQ_DEPLOYMENT therefore applies only if no
    folder is named.
    """
    if arguments.folder is not None and arguments.config is not None:
        raise UserInputError("DIR", "--config as well", "one of the two", "omit one of them")
    if arguments.folder is not None and arguments.deployment is None:
        return _interpret_folder(arguments)
    folder = arguments.config if arguments.folder is None else arguments.folder
    if folder is None:
        return {"deployment": arguments.deployment}
    if arguments.deployment is None:
        return {"config": folder}
    return {"config": folder, "deployment": arguments.deployment}


def _interpret_folder(arguments: argparse.Namespace) -> dict[str, str | None]:
    """Return the settings for which DIR stands. One that is valid as a configuration folder is checked as such."""
    path = Path(arguments.folder).expanduser()
    options = _list_stack_options(arguments)
    if exported.is_exported(path):
        typed = [name for name, value in options.items() if value is not None]
        return dict(interpret_operand(arguments.folder, typed, print_remark))

    has_topology = arguments.topology is not None or bool(os.environ.get("RMQ_TOPOLOGY"))
    if has_topology or is_configuration_folder(path) or not is_evident_deployment(path):
        return {"config": arguments.folder}
    print_remark(f"{arguments.folder} is checked as a deployment")
    return {"deployment": arguments.folder}


def _list_stack_options(arguments: argparse.Namespace) -> dict[str, str | None]:
    return {
        "version": arguments.version,
        "store": arguments.store,
        "topology": arguments.topology,
        "image": arguments.broker_image,
        "balancer_image": arguments.balancer_image,
    }


def _read_check_settings(arguments: argparse.Namespace) -> Settings:
    settings = _resolve_settings(**_list_stack_options(arguments) | _choose_subject(arguments))
    if settings.own_files is None:
        raise UserInputError("DIR", "nothing", "a folder", "name a deployment or a configuration folder")
    return settings


def _print_description(files: Configuration, settings: Settings) -> None:
    lines = []
    if files.deployment.is_inferred:
        description = describe_as_run(files.deployment, settings)
        lines += [clean(line) for line in format_description(description)]
    lines += files.origin(greets_ports=len(files.brokers) > 1)  # as the gate does
    if settings.asked_patch:
        lines.append(f"ASSUMED: {describe_asked_patch(settings.asked_patch)}")
    lines += describe_two_node_cluster(files.brokers, settings.series)
    for line in lines:
        print(line)


def _report_findings(findings: Sequence[Finding]) -> int:
    """Print the findings with their totals, and return the exit code."""
    for line in format_findings(findings, most=MAX_FINDINGS_SHOWN):
        print(line)
    counts = Counter(finding.severity for finding in findings)
    errors = format_count(counts[ERROR], ERROR)
    warnings = format_count(counts[WARNING], WARNING)
    print(f"{errors}, {warnings}, {counts[UNCHECKED]} {UNCHECKED}")
    if counts[ERROR]:
        return INVALID
    return NOT_FULLY_CHECKED if counts[UNCHECKED] else VALID


def _blame_operand(error: UserInputError) -> UserInputError:
    """Return an error in the configuration folder as one in DIR, which may be a deployment. Return any other as is."""
    if error.what != "--rmq-config":
        return error
    remedy = error.remedy
    if os.access(str(error.got), os.R_OK):
        remedy = join_lines([end_sentence(remedy), "If this is a deployment, name it with --deployment"])
    return UserInputError("DIR", error.got, error.allowed, remedy)


def _resolve_settings(**given: str | None) -> Settings:
    """Read only the given settings, each from its option or else its variable."""
    variables = [option.environment for option in OPTIONS if option.name in given]
    environment = {variable: os.environ.get(variable, "") for variable in variables}
    try:
        settings = resolve_without_ini(given, environment)
        if settings.image is None:
            settings.refuse_other_store()
        return settings
    except UserInputError as error:
        raise _blame_operand(error) from None
