"""``rmqha init`` drafts the ``rmqha.yaml`` of a deployment from what can be derived."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_rmqha.base.text.escaping import join_lines
from pytest_rmqha.cli.output.spelling import quote_operand, spell_options
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.describe import describe, format_description
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.importers.overrides import FILE_NAME
from pytest_rmqha.settings import exported, paths

EXAMPLE_VERSION = "3.13"
EXAMPLE_HOST = "mq1: {address: 198.18.60.11, interface: eth0}"
EXAMPLE_VIP = "198.18.60.100"
EXAMPLE_PORT = 5672
EXAMPLES = """
# The Compose files in merge order, if the folder has several projects.
# compose: [compose.yaml, compose.production.yaml]

# The role of a host or a Compose service: broker, proxy or ignore.
# roles: {mq1: broker, mq2: broker, mq3: broker}

# The definitions export to import, if the folder has several.
# definitions: export.json

# Whose package of RabbitMQ the servers run: upstream, or debian (also for Ubuntu's). Not for Compose projects.
# build: upstream

# The feature flags from which an upgrade starts (rabbitmqctl list_feature_flags). Other stable flags are enabled.
# feature_flags: {detailed_queues_endpoint: disabled}

# The metadata store: mnesia, or khepri if the feature flag khepri_db is enabled.
# store: mnesia
"""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("init", help=f"draft the {FILE_NAME} of a deployment")
    named = parser.add_mutually_exclusive_group(required=True)
    named.add_argument("folder", metavar="DIR", nargs="?", help="the folder with a Compose project or server files")
    named.add_argument("--deployment", "--rmq-deployment", metavar="DIR", help="the same as DIR")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    folder = Path(arguments.deployment or arguments.folder)
    path = folder / FILE_NAME
    if not folder.is_dir():
        raise UserInputError("DIR", folder, "an existing folder", "name the folder that holds the deployment")
    if exported.is_exported(folder):
        got = f"{folder}, which 'rmqha config export' has written"
        marker = quote_operand(folder / exported.MARKER)
        remedy = f"test it as it is with rmqha verify, or remove {marker} to make it a deployment"
        raise UserInputError("DIR", got, f"a deployment, because only that has an {FILE_NAME}", remedy)
    if path.exists() or path.is_symlink():
        raise UserInputError(
            str(path), "an existing file", "no file of that name", "edit it, or remove it to get a new draft"
        )

    try:
        deployment = load_deployment(folder)
        lines = format_description(describe(deployment))
    except UserInputError as error:
        if not error.overridable:  # the file would not help
            raise
        deployment = None
        lines = f"The deployment cannot be tested yet: {spell_options(str(error))}".splitlines()

    try:
        with path.open("x", encoding="utf-8") as stream:
            stream.write(format_draft(deployment))
    except OSError as error:
        raise UserInputError(str(path), error.strerror, "a writable folder", "make it writable") from None
    step = "review it" if deployment and deployment.version else "complete it"
    print(join_lines([*lines, f"wrote {path}; {step}, then run: {_format_plan_command(folder)}"]))
    return 0


def _format_plan_command(folder: Path) -> str:
    option = "--deployment " if paths.has_plugin_tests(folder) else ""  # as an operand, it could be meant as tests
    return f"rmqha verify {option}{quote_operand(folder)} --plan"


def format_draft(deployment: Deployment | None) -> str:
    """Return a draft in which everything is commented out, so that derived values keep following the files."""
    version = deployment.version if deployment else ""
    remark = "" if version else ", which rmqha has not found (rabbitmqctl version prints it)"
    lines = [
        "# What rmqha cannot derive from this folder. Uncomment a setting only to state or correct it.",
        "",
        f"# The RabbitMQ version{remark}.",
        "# It overrides the tag of an official image, so leave it out if a change of that tag is to be tested.",
        f'# version: "{version or EXAMPLE_VERSION}"',
        "",
        "# The address and the interface of a host.",
        "# hosts:",
    ]
    if deployment and deployment.topology.hosts:
        for host in deployment.topology.hosts:
            lines.append(f"#   {host.name}: {{address: {host.address}, interface: {host.interface}}}")
    else:
        lines.append(f"#   {EXAMPLE_HOST}")

    vip = deployment.topology.vip if deployment else EXAMPLE_VIP
    if vip:
        lines += ["", "# The VIP that clients use, if keepalived manages several.", f"# vip: {vip}"]
    port = deployment.topology.entry_port if deployment else EXAMPLE_PORT
    if port:
        lines += ["", "# The AMQP port of a proxy other than HAProxy.", f"# entry_port: {port}"]
    return "\n".join([*lines, EXAMPLES])
