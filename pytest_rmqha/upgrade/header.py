"""The lines of a session's header about the steps of an upgrade, and its new files."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.deployment.effective.listing import list_differences
from pytest_rmqha.importers.overrides import FILE_NAME
from pytest_rmqha.plan.differences.stack import compare_stacks
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.findings import format_briefly
from pytest_rmqha.report.wording.differences import TERMINAL, describe_differences
from pytest_rmqha.results.runs.estimates import minutes
from pytest_rmqha.rules.changes.revision import Revision


def format_upgrade_header(inputs: Inputs, *, verbose: bool) -> list[str]:
    return [*_format_steps(inputs), *_format_new_config(inputs, verbose=verbose)]


def _format_steps(inputs: Inputs) -> Iterator[str]:
    if not inputs.settings.upgrade_steps:
        yield "upgrade: the steps are known once its images are on the engine"
    for number, (step, seconds) in enumerate(inputs.upgrade_seconds.items(), 1):
        image = f" with {step.image}" if step.image else ""
        yield f"upgrade step {number}: {step.title}{image}; about {minutes(seconds)}"


def _format_new_config(inputs: Inputs, *, verbose: bool) -> list[str]:
    """Return the settings that ``--rmq-new-config`` changes, with secrets masked, and the warnings about it."""
    if inputs.new_config is None:
        return []
    before, after = (Revision(files, inputs.settings.series) for files in (inputs.files, inputs.new_config.files))
    changes = list_differences(compare_stacks(before, after, our_files=[FILE_NAME]))
    summary = "changes:" if changes else "changes nothing"
    folder = inputs.settings.new_config
    lines = [shorten_paths(f"new configuration {folder} {summary}", folder)]
    if changes:
        lines += [f"  {line}" for line in describe_differences(ENGLISH, changes, None if verbose else TERMINAL)]
    lines += format_briefly(inputs.new_config.warnings, verbose=verbose, folder=folder)
    return [clean(line) for line in lines]
