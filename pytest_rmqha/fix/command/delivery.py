"""Hands the result of ``rmqha fix`` to the user: the patches, the summary, and the commands to go on with."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence
from pathlib import Path

from pytest_rmqha.base.text.text_layout import get_width, wrap
from pytest_rmqha.cli.output.spelling import quote_operand
from pytest_rmqha.edits.repairs import Repair
from pytest_rmqha.edits.workspace import Workspace, write_back
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.fix.command.agreement_drafts import draft_agreement
from pytest_rmqha.fix.command.ending import Ending, describe_outcome
from pytest_rmqha.fix.command.request import (
    STACK_OPTIONS,
    Request,
    list_digests,
    list_options,
    read_files,
)
from pytest_rmqha.fix.command.runs import Runner
from pytest_rmqha.fix.output import fix as summary
from pytest_rmqha.fix.output.deploy_commands import format_deployment
from pytest_rmqha.fix.patch import patch
from pytest_rmqha.fix.search import SearchResult
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.report.terminal.final_line import name_result
from pytest_rmqha.results.verdict.assessment import RunVerdict, assess
from pytest_rmqha.results.verdict.exit_code import UNSAFE, WRONG_USE

SUMMARY_FILE = "fix.txt"


def deliver(request: Request, workspace: Workspace, outcome: SearchResult, runner: Runner) -> Ending:
    """Save the patches, apply the first if that was asked for, and print the summary."""
    gate = assess(runner.manifests[outcome.gate.folder])
    has_failed = bool(outcome.contradicted) or outcome.gate.has_failed_to_start
    result = name_result(RunVerdict.NOT_SAFE if has_failed else gate.verdict)
    exit_code = UNSAFE if has_failed else runner.exit_codes[outcome.gate.folder]
    _save_patches(request, workspace, outcome, result)

    notes = []
    is_written = False
    if request.arguments.write and outcome.revision and outcome.comparison.is_harmless:
        try:
            _require_unchanged(request)
            write_back(request.folder, workspace.originals, outcome.revision)
            is_written = True
        except UserInputError as error:
            notes.append(str(error))
            exit_code = WRONG_USE

    width = get_width()
    lines = summary.format_outcome(outcome, gate, workspace.originals, width)
    lines += _format_next_steps(request, workspace, outcome, is_written=is_written)
    lines.append("")
    drafts = draft_agreement(request, workspace.files, outcome.decisions)
    lines += drafts.format(width)
    conclusion = [*notes, _describe_result(request, outcome, result, is_written=is_written)]
    for text in conclusion:
        lines += wrap(text, width)
    report = outcome.gate.folder / "verdict.html"
    subject = "patched copy" if outcome.revision else "gate"
    lines.append(f"Report of the {subject}: {report}")

    (runner.reports / SUMMARY_FILE).write_text("\n".join(lines).lstrip() + "\n", encoding="utf-8")
    print("\n".join(lines))
    details = {"verdict": result, "summary": " ".join(conclusion), "written": is_written}
    return Ending(exit_code, details | describe_outcome(request, outcome) | drafts.describe())


def _require_unchanged(request: Request) -> None:
    """Raise UserInputError if any file was edited during the runs, because that combination was never tested."""
    if list_digests(read_files(request.settings)) != list_digests(request.files):
        got = "files that have changed since the start"
        raise UserInputError("--write", got, "the files that were tested", "run the command again")


def _save_patches(request: Request, workspace: Workspace, outcome: SearchResult, result: str) -> None:
    steps = []
    heading = [f"Result of the gate on the patched files: {result}.", *summary.list_warnings(outcome)]
    for judged in outcome.repairs:
        note = f"{judged.repair.edit.purpose} {summary.describe_proof(judged)}"
        steps.append(patch.PatchStep(judged.repair.after, note))
    heading += _list_cautions(judged.repair for judged in outcome.repairs)
    patch.save_patch(request.patch_file, patch.format_patch(workspace.originals, steps, request.prefix, heading))

    if not outcome.decisions:
        if patch.is_replaceable(request.decisions_file):  # an earlier one would not fit this patch
            request.decisions_file.unlink(missing_ok=True)
        return
    steps = []
    for decision in outcome.decisions:
        note = summary.describe_decision(decision, outcome.decision_effect)
        steps.append(patch.PatchStep(decision.after, f"{decision.edit.purpose} {note}"))
    heading = [
        "These changes are yours to decide on. Apply the first patch before them.",
        summary.describe_decisions(outcome.decision_effect),
        *_list_cautions(outcome.decisions),
    ]
    patched_files = {**workspace.originals, **outcome.revision}
    patch.save_patch(request.decisions_file, patch.format_patch(patched_files, steps, request.prefix, heading))


def _list_cautions(repairs: Iterable[Repair]) -> list[str]:
    return [f"{repair.edit.purpose} {caution}" for repair in repairs for caution in summary.list_cautions(repair)]


def _format_next_steps(request: Request, workspace: Workspace, outcome: SearchResult, *, is_written: bool) -> list[str]:
    """Return commands that can be pasted into a shell, each group with its title."""
    if outcome.comparison.worse:
        return []
    own_files = quote_operand(shorten(request.settings.own_files or request.folder))
    was_named_by_option = request.is_config_folder and request.arguments.path is None
    subject = f"--config {own_files}" if was_named_by_option else own_files
    options = shlex.join(list_options(request.arguments, STACK_OPTIONS, short=True))
    verify_command = f"rmqha verify {subject} {options}".rstrip()

    lines = []
    if outcome.revision and not is_written:
        lines += ["", "To apply the patch:", f"  {_format_apply(request, request.patch_file)}"]
    if outcome.revision and outcome.original_starts:
        strip = len(request.prefix.parts) + 1
        lines += [
            "",
            "To rehearse the rollout, once the patch is applied:",
            f'  deployed=$(mktemp -d) && cp -a {quote_operand(shorten(request.folder))}/. "$deployed"',
            f'  git -C "$deployed" apply --reverse -p{strip} {shlex.quote(str(request.patch_file))}',
            f'  {verify_command} --config-base="$deployed" --rollout',
        ]
    if outcome.repairs:
        repairs = [judged.repair for judged in outcome.repairs]
        lines += _format_deployment("To deploy the patch:", repairs, request, workspace)
    if outcome.decisions and not outcome.decision_effect.caused:
        lines += [
            "",
            "To make all the decisions as drafted, and test them:",
            f"  {_format_apply(request, request.decisions_file)}",
            f"  {verify_command}",
        ]
        needs_gate = any(decision.edit.tested_by for decision in outcome.decisions)
        if outcome.decision_effect.has_kept_the_gate or not needs_gate:
            title = "To deploy the decisions, after the patch:"
            lines += _format_deployment(title, outcome.decisions, request, workspace)
    return lines


def _format_deployment(title: str, repairs: Sequence[Repair], request: Request, workspace: Workspace) -> list[str]:
    commands = format_deployment(repairs[0].files_before, repairs[-1].files_after, workspace.folder, request.folder)
    return ["", title, *(f"  {command}" for command in commands)] if commands else []


def _format_apply(request: Request, file: Path) -> str:
    if request.base == Path.cwd().resolve():
        return shlex.join(["git", "apply", str(shorten(file))])
    return shlex.join(["git", "-C", str(shorten(request.base)), "apply", str(file)])


def _describe_result(request: Request, outcome: SearchResult, result: str, *, is_written: bool) -> str:
    patch_name = shorten(request.patch_file)
    edits = format_count(len(outcome.repairs), "edit")
    if not outcome.revision:
        sentences = [f"{result}: your files, for which there is no edit. {patch_name} is empty."]
    elif is_written:
        sentences = [f"{result}: your files with the {edits} of {patch_name}, which was applied."]
    else:
        sentences = [f"{result}: a copy of your files with the {edits} of {patch_name}. Your files are unchanged."]
    if request.arguments.write and not outcome.comparison.is_harmless:
        sentences.append("--write did not apply it, because of the warnings above.")
    if outcome.decisions:
        decisions = format_count(len(outcome.decisions), "decision")
        sentences.append(f"{shorten(request.decisions_file)} drafts {decisions}.")
    return " ".join(sentences)


def shorten(path: Path) -> Path:
    """Return a path relative to the current folder if it is within it."""
    here = Path.cwd()
    return path.relative_to(here) if path.is_relative_to(here) else path
