"""The features, and how the core finds each when it is used. The core imports none of them."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Any, NamedTuple


class Command(NamedTuple):
    """A subcommand of ``rmqha``. Its ``module`` has the same functions as those in ``cli/commands``."""

    name: str
    module: str
    summary: str = ""
    """Empty if it extends a command of the core, whose summary, examples and place in the help it keeps."""
    examples: Mapping[str, str] = {}


class Feature(NamedTuple):
    """What a package above the core adds to it."""

    commands: tuple[Command, ...] = ()
    options: tuple[str, ...] = ()
    """A session that sets one of these loads the package's module ``plugin``. See ``plugin/feature_hooks``."""
    names: Mapping[str, str] = {}
    """The objects that the core asks ``load`` for, each with its module."""


FEATURES = {
    "fix": Feature(
        commands=(
            Command(
                name="fix",
                module="pytest_rmqha.fix.command",
                summary="correct a copy of a deployment, test it, and write the patch",
                examples={
                    "rmqha fix my-stack": "write fix.patch, and a report on it",
                    "rmqha fix my-stack --write": "also apply the patch",
                    "rmqha fix my-stack --from RUN": "start from the failures of an earlier run",
                    "rmqha fix my-stack --plan": "show the edits that the files alone justify",
                },
            ),
        ),
    ),
    "upgrade": Feature(
        commands=(
            Command(
                name="upgrade",
                module="pytest_rmqha.upgrade.command",
                summary="rehearse an upgrade on a copy, and say what will break",
                examples={
                    "rmqha upgrade my-stack --to 4.3 --plan": "show the steps",
                    "rmqha upgrade my-stack --to 4.3": "rehearse them on a copy",
                    "rmqha upgrade my-stack --to 4.3 --new-config new": "use corrected files",
                },
            ),
        ),
        options=("upgrade_to",),
        names={
            "format_upgrade_header": "pytest_rmqha.upgrade.header",
            "view_upgrade": "pytest_rmqha.upgrade.report.view",
            "format_finding": "pytest_rmqha.upgrade.report.view",
            "format_upgrade_blocks": "pytest_rmqha.upgrade.report.terminal",
            "add_upgrade_conclusion": "pytest_rmqha.upgrade.report.terminal",
            "format_upgrade_markdown": "pytest_rmqha.upgrade.report.markdown",
            "format_runbook_markdown": "pytest_rmqha.upgrade.report.markdown",
            "list_step_properties": "pytest_rmqha.upgrade.report.step",
            "tabulate_step": "pytest_rmqha.upgrade.report.step",
        },
    ),
    "rollout": Feature(options=("rollout",)),
    "application": Feature(
        options=("app",),
        names={
            "Application": "pytest_rmqha.stack.applications.application",
            "start_application": "pytest_rmqha.application.starting",
            "read_application": "pytest_rmqha.application.compose_file",
            "format_application": "pytest_rmqha.application.description",
            "list_application_images": "pytest_rmqha.application.preparation",
            "name_application_images": "pytest_rmqha.application.preparation",
            "require_application_images": "pytest_rmqha.application.preparation",
        },
    ),
    "servers": Feature(
        commands=(
            Command(
                name="collect",
                module="pytest_rmqha.servers.commands.collect",
                summary="read servers over SSH into a deployment folder, or check one for drift",
                examples={
                    "rmqha collect mq1 mq2 mq3 lb1 lb2 --into site": "read five servers",
                    "rmqha collect --check site": "report what has changed on them since",
                },
            ),
            Command(
                name="accept",
                module="pytest_rmqha.servers.commands.accept",
                summary="test the delivered servers themselves",
                examples={
                    "rmqha accept site": "show what a run would do",
                    "rmqha accept site --confirm CLUSTER": "test them, which reboots each one",
                },
            ),
            Command(name="clean", module="pytest_rmqha.servers.commands.clean"),
        ),
        options=("servers",),
        names={
            "SERVERS_BACKEND": "pytest_rmqha.servers.choice",
            "format_servers_block": "pytest_rmqha.servers.report.audit",
            "add_servers_to_allure": "pytest_rmqha.servers.report.audit",
        },
    ),
    "campaign": Feature(
        commands=(
            Command(
                name="shrink",
                module="pytest_rmqha.campaign.command",
                summary="reduce a failing schedule to the steps that matter",
                examples={"rmqha shrink schedule.yaml my-stack": "reduce a schedule that fails on this deployment"},
            ),
        ),
        options=("replay",),
        names={
            "sum_coverage": "pytest_rmqha.campaign.report.coverage",
            "format_campaign_block": "pytest_rmqha.campaign.report.coverage",
        },
    ),
}
"""By the name of its package. ``rmqha --help`` lists the commands in this order."""


def list_commands() -> list[Command]:
    commands: list[Command] = []
    for feature in FEATURES.values():
        commands += feature.commands
    return commands


def list_plugins(settings: object) -> list[str]:
    """Return the modules of the pytest plugins that a session with these settings uses."""
    modules = []
    for name, feature in FEATURES.items():
        if any(getattr(settings, option) for option in feature.options):
            modules.append(f"pytest_rmqha.{name}.plugin")
    return modules


def load(name: str) -> Any:
    """Import and return an object that a feature offers under this name."""
    for feature in FEATURES.values():
        if name in feature.names:
            return getattr(import_module(feature.names[name]), name)
    raise ImportError(f"no feature provides {name}")
