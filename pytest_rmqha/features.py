"""The features, and how the core finds each when it is used. The core imports none of them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class Command(NamedTuple):
    """A subcommand of ``rmqha``. Its ``module`` has the same functions as those in ``cli/commands``."""

    name: str
    module: str
    summary: str
    examples: Mapping[str, str]


class Feature(NamedTuple):
    """What a package above the core adds to it."""

    commands: tuple[Command, ...] = ()
    options: tuple[str, ...] = ()
    """A session that sets one of these loads the package's module ``plugin``. See ``plugin/feature_hooks``."""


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
    ),
    "rollout": Feature(options=("rollout",)),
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
