"""Reads and checks the options of ``rmqha fix``, and makes the private copy of the files that they name."""

from __future__ import annotations

import argparse
import contextlib
import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.agreement.digest import compute_agreement_digest
from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers.backend import declared_topology, resolve_series, validate_files
from pytest_rmqha.base.text.short_paths import find_base
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.cli.examples import add_examples
from pytest_rmqha.cli.operand import apply_operand
from pytest_rmqha.cli.output.spelling import print_remark, spell_options
from pytest_rmqha.cli.parser import RunParser
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.folder import compute_digests
from pytest_rmqha.deployment.files.masked_digests import compute_masked_digests
from pytest_rmqha.edits.outside_files import advise_enclosing_folder
from pytest_rmqha.edits.workspace import Workspace, copy_folder
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.fix.command.runs import read_trial
from pytest_rmqha.fix.search import DEFAULT_ROUNDS
from pytest_rmqha.fix.trials import Trial
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.digests import compute_keyed_digests
from pytest_rmqha.results.runs.folder import find_run_folder
from pytest_rmqha.results.runs.identity import find_changed_inputs
from pytest_rmqha.results.runs.manifest import file_sha256, read_unaltered
from pytest_rmqha.rules.engine.rule import Rule
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.inputs import forget_deployments, replace_own_files
from pytest_rmqha.settings.options import OPTIONS
from pytest_rmqha.settings.settings import Settings

COMMAND = "rmqha fix"
HELP = """\
Correct a private copy of DEPLOYMENT, test the copy with the gate, and write the
edits as a patch. What only you can decide, such as a new password, goes into a
second patch. Without --write, your files are not changed.
This needs Docker, unless you add --plan.

DEPLOYMENT is a folder, a Compose file or a file of Kubernetes resources."""
EPILOGUE = "The exit codes are those of rmqha verify, for the patched files."
STACK_OPTIONS = ("topology", "version", "store", "image", "balancer_image", "agreement", "app", "disks", "budget_scale")
"""The options that say how the files are tested. Every run gets them, and so does the command for the rollout."""
RUN_OPTIONS = ("client_image", "toxiproxy_image", "seed", "deadline", "dump", "lang")
OWN_OPTIONS = ("deployment", "config", "reports", "plan")
"""The options that this command interprets itself."""
ACCEPTED_OPTIONS = (*OWN_OPTIONS, *STACK_OPTIONS, *RUN_OPTIONS)
COMMON_OPTIONS = ("version", "agreement")
MAX_ROUNDS = 20


@dataclass(frozen=True)
class Request:
    """What the user has asked for. ``folder`` holds their files."""

    arguments: argparse.Namespace
    settings: Settings
    files: Configuration
    folder: Path

    @property
    def patch_file(self) -> Path:
        return Path(self.arguments.patch).absolute()

    @property
    def decisions_file(self) -> Path:
        return self.patch_file.with_stem(f"{self.patch_file.stem}-decisions")

    @property
    def base(self) -> Path:
        """The folder in which the patches are applied."""
        return find_base(self.folder, Path.cwd().resolve())

    @property
    def prefix(self) -> PurePosixPath:
        """The path of ``folder`` in the patches."""
        return PurePosixPath(self.folder.relative_to(self.base))

    @property
    def is_config_folder(self) -> bool:
        return self.files.deployment.uses_reference_files


def say(text: str) -> None:
    print_remark(text, COMMAND)


def build_parser() -> RunParser:
    parser = RunParser(COMMAND, "DEPLOYMENT", add_examples(HELP, "fix"))
    parser.epilog = EPILOGUE
    verify.add_deployment(parser)
    common = parser.common
    common.add_argument("--plan", "--rmq-plan", action="store_true", help="only show the edits that need no run")
    common.add_argument("--write", action="store_true", help="apply the patch to your files, if it made nothing worse")
    common.add_argument("--from", dest="earlier", metavar="RUN", help="start from the failures of this run")
    common.add_argument("--patch", default="fix.patch", metavar="FILE", help="the patch to write (default: fix.patch)")

    further = parser.add_argument_group("further options")
    text = f"the most runs between the first and the last gate (default: {DEFAULT_ROUNDS})"
    further.add_argument("--rounds", type=int, default=DEFAULT_ROUNDS, metavar="N", help=text)
    for option in OPTIONS:
        if option.name in ACCEPTED_OPTIONS and not option.is_flag:
            group = common if option.name in COMMON_OPTIONS else further
            group.add_argument(option.short, option.option, metavar=option.metavar, help=spell_options(option.help))
    verify.add_json_option(parser)
    verify.add_help_option(parser)
    return parser


def list_options(arguments: argparse.Namespace, names: Sequence[str], *, short: bool = False) -> list[str]:
    """Return those of the named options that were given, as words for ``rmqha verify``."""
    words = []
    for option in OPTIONS:
        if option.name in names and not option.is_flag and getattr(arguments, option.name) is not None:
            spelling = option.short if short else option.option
            words.append(f"{spelling}={getattr(arguments, option.name)}")
    return words


def read_request(arguments: argparse.Namespace) -> Request:
    """Check the options and the files. Raise UserInputError before anything starts."""
    apply_operand(arguments, say)
    if not 1 <= arguments.rounds <= MAX_ROUNDS:
        raise UserInputError("--rounds", arguments.rounds, f"1 to {MAX_ROUNDS}", "give a number in that range")
    if os.environ.get("PYTEST_ADDOPTS", "").strip():
        expected = "no further options, because they could change what the runs test"
        raise UserInputError("environment PYTEST_ADDOPTS", "options of pytest", expected, "unset it")

    settings = verify.parse_settings(list_options(arguments, ACCEPTED_OPTIONS))
    for option in OPTIONS:
        if option.name in settings.set_by_environment and option.name not in ACCEPTED_OPTIONS:
            expected = f"only the options that '{COMMAND} --help-all' lists, because a patch needs the whole gate"
            raise UserInputError(f"environment {option.environment}", "a value", expected, "unset it")
    if settings.own_files is None:
        remedy = "name your deployment, or a configuration folder with --config"
        raise UserInputError("DEPLOYMENT", "nothing", "the files to correct", remedy)

    if arguments.plan:
        settings = replace(settings, plan=True)
    forget_deployments()
    topology = declared_topology(settings, with_docker=False)
    settings = resolve_series(settings, topology)
    files = _load_valid_files(settings, topology)
    return Request(arguments=arguments, settings=settings, files=files, folder=files.deployment.folder.resolve())


def read_files(settings: Settings) -> Configuration:
    forget_deployments()
    return _load_valid_files(settings, declared_topology(settings, with_docker=False))


def _load_valid_files(settings: Settings, topology: Topology) -> Configuration:
    files = load_configuration(settings, topology)
    validate_files(files)
    return files


def list_predicting_rules(request: Request) -> list[Rule]:
    return select_predicting_rules(read_terms(request), request.settings.budget_scale)


def read_stated_connections(request: Request) -> int:
    load = read_terms(request).load
    return load.connections if load else 0


def read_terms(request: Request) -> AgreementTerms:
    agreement = request.settings.agreement
    return read_agreement(agreement, CATALOGUE) if agreement else AgreementTerms()


def list_digests(files: Configuration) -> dict[str, dict[str, str]]:
    return {member: compute_digests(member_files) for member, member_files in files.members.items()}


def read_earlier_run(request: Request) -> Trial | None:
    """Return the run of ``--from``. Raise UserInputError unless it has tested a copy of these very files."""
    if request.arguments.earlier is None:
        return None
    folder = find_run_folder(request.arguments.earlier, request.settings.reports)
    manifest = read_unaltered(folder, asked_by="--from")
    if difference := _describe_difference(manifest, request):
        expected = "a run of rmqha verify on the present files, with the same options"
        raise UserInputError(
            "--from", f"{folder.name}, which {difference}", expected, "name another run, or omit --from"
        )
    return read_trial(manifest, folder)


def _describe_difference(manifest: Manifest, request: Request) -> str:
    if manifest.cluster:
        return "tested servers"
    if not _has_same_files(manifest, request.files):
        return "tested other files"
    present = request.settings.as_dict()
    for option in OPTIONS:
        if option.name in STACK_OPTIONS and manifest.setting(option.name) != present[option.name]["value"]:
            return f"ran with another {option.short}"
    agreement = request.settings.agreement
    if agreement is not None and not _has_same_agreement(manifest, agreement):
        return "ran with another agreement"
    if manifest.setting("upgrade_first"):
        return "tested an upgraded cluster"
    return ""


def _has_same_files(manifest: Manifest, files: Configuration) -> bool:
    hash_files = compute_digests if manifest.keyed_digests is None else compute_masked_digests
    digests = {member: hash_files(member_files) for member, member_files in files.members.items()}
    imported = hash_files([files.imported] if files.imported else [])
    if manifest.config_sha256 != digests or list(manifest.imported_sha256.values()) != list(imported.values()):
        return False
    return not find_changed_inputs(manifest.keyed_digests, compute_keyed_digests(files))


def _has_same_agreement(manifest: Manifest, file: Path) -> bool:
    return manifest.agreement.sha256 in (compute_agreement_digest(file.read_bytes()), file_sha256(file))


def make_copy(request: Request, scratch: Path) -> tuple[Workspace, Settings]:
    """Return the private copy, and the settings that name it. Its folder has the same name, which reports show."""
    copy = scratch.resolve() / (request.folder.name or "deployment")
    copy_folder(request.folder, copy, skipped=[request.settings.reports, scratch])
    settings = replace_own_files(request.settings, copy)

    with contextlib.suppress(UserInputError):  # the original was usable, so only the copy's place can be the cause
        workspace = Workspace(copy, lambda: read_files(settings))
        if list_digests(workspace.files) == list_digests(request.files):
            return workspace, settings

    got = f"{request.folder}, which needs files from outside"
    remedy = advise_enclosing_folder(request.files.deployment) or "name a folder that has them too, or move them here"
    raise UserInputError("DEPLOYMENT", got, "a folder with all its files, because it is copied", remedy)


def list_run_arguments(request: Request, copy_settings: Settings) -> list[str]:
    """Return the arguments of ``rmqha verify`` for the copy. With the original as base, reports show the patch."""
    kind = "config" if request.is_config_folder else "deployment"
    return [
        f"--rmq-{kind}={copy_settings.own_files}",
        f"--rmq-config-base={request.settings.own_files}",
        *list_options(request.arguments, (*STACK_OPTIONS, *RUN_OPTIONS)),
    ]
