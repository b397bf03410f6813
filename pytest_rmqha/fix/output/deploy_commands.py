"""Formats the commands that deploy a patch of ``rmqha fix``, for pasting into a shell."""

from __future__ import annotations

from pathlib import Path

from pytest_rmqha.base.text.advice import quote_path
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.rollout.steps import PROXIES, RolloutStep, choose_platform, needs_member_user, plan_steps

STANDBY_FIRST = "# Of the balancers, change the one that holds the VIP last."
COMMENTED_OUT = "# The commands are commented out, because they do harm until you have created a user by hand."


def format_deployment(before: Configuration, after: Configuration, copy: Path, folder: Path) -> list[str]:
    """Return the commands of all steps in order, each step below a comment that says where it runs.

    The configurations were read from ``copy``, which must still exist. The commands are for the user's ``folder``.
    """
    steps = [step for step in plan_steps(before, after) if step.commands]
    proxy_steps = [step for step in steps if step.phase == PROXIES]

    lines = []
    for step in steps:
        if after.topology.vip and len(proxy_steps) > 1 and step is proxy_steps[0]:
            lines.append(STANDBY_FIRST)
        lines += _format_step(step, after)
    if needs_member_user(before, after):
        lines = [COMMENTED_OUT, *(line if line.startswith("#") else f"#   {line}" for line in lines)]

    working_folder = choose_platform(after).working_folder
    if not lines or working_folder is None:
        return lines
    if working_folder.resolve().is_relative_to(copy.resolve()):
        working_folder = folder / working_folder.resolve().relative_to(copy.resolve())
    if working_folder.resolve() == Path.cwd().resolve():
        return lines
    return [f"cd {quote_path(working_folder)}", *lines, "cd -"]


def _format_step(step: RolloutStep, configuration: Configuration) -> list[str]:
    action = str(step)
    if step.member and configuration.topology.orchestrator:  # its commands cover every broker
        action = "restart the brokers"
    comments = [f"{action[0].upper()}{action[1:]}. Run this {step.place}.", *step.notes]
    return [*(f"# {escape(comment)}" for comment in comments), *step.commands]
