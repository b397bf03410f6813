"""Tries the advice of a refusal on a private copy of the folder, and adds the steps that would be asked for next.

The user then takes one step instead of several. Every added step keeps its condition, so no guess is hidden.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.base.problems import SeveralProblems
from pytest_rmqha.base.text.advice import (
    Advice,
    Correction,
    Draft,
    NewFile,
    Step,
    Untestable,
    VerifyCommand,
    advise,
    end_sentence,
    merge_advice,
    merge_settings,
    verify_command,
)
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.base.text.escaping import Lines, concatenate, escape, join_lines
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.rabbitmq.broker_environment import resolve_node_names
from pytest_rmqha.formats.yaml_reader import parse_nodes
from pytest_rmqha.importers.common.listing import search_folder
from pytest_rmqha.importers.common.versions import advise_unknown_version, choose_step_to_series, choose_testable_series
from pytest_rmqha.importers.overrides import ANY_SERVICE
from pytest_rmqha.model.releases.series import find_series

MAX_ROUNDS = 4
MAX_FILES = 3000
MAX_FILE_BYTES = 5_000_000
MAX_TOTAL_BYTES = 50_000_000

Loader = Callable[[Path], Deployment]


@dataclass(frozen=True)
class _Trial:
    """An alternative with all of its steps, and whether they lead to a plan with several brokers."""

    advice: Advice
    plans_cluster: bool = False
    remaining_problem: str = ""
    """The refusal that follows the last step, if only the user knows its correction."""


def complete_advice(error: UserInputError, folder: Path, named_path: Path, load: Loader) -> UserInputError:
    """Return the refusal of ``named_path``, which is the folder or a file in it, with complete alternatives."""
    if not any(_can_try(advice) for advice in error.advice):
        return error
    files = _list_copied_files(folder)
    if not files:
        return error

    trials = []
    for advice in error.advice:
        try:
            with tempfile.TemporaryDirectory(prefix="rmqha-advice-") as scratch:
                copy = _FolderCopy(folder, Path(scratch).resolve() / folder.name, named_path)
                trials.append(copy.complete(advice, files, load) if _can_try(advice) else _Trial(advice))
        except (OSError, UnicodeError):  # the advice is still right, but the user may need a further step
            trials.append(_Trial(advice))
    if all(_selects_input(advice) for advice in error.advice):
        trials.sort(key=lambda trial: not trial.plans_cluster)

    alternatives = [trial.advice for trial in trials]
    remaining_problem = trials[0].remaining_problem
    if alternatives == list(error.advice) and not remaining_problem:
        return error
    if isinstance(error, SeveralProblems):
        return SeveralProblems(error.errors, alternatives[0])

    note = error.note
    if remaining_problem:
        steps = "the first alternative" if len(alternatives) > 1 else "these steps"
        warning = concatenate(f"One more problem remains after {steps}: ", remaining_problem)
        note = join_lines([end_sentence(note), warning]) if note else warning
    return UserInputError(
        error.what, error.got, error.allowed, alternatives, note=note, overridable=error.overridable, code=error.code
    )


def _can_try(advice: Advice) -> bool:
    """Return whether the steps need no other program, and no name that only the user knows."""
    for step in advice.steps:
        roles = step.settings.get("roles") if isinstance(step, Draft) else None
        if isinstance(roles, Mapping) and ANY_SERVICE in roles:
            return False
    return all(isinstance(step, Draft | NewFile | Correction | VerifyCommand) for step in advice.steps)


def _selects_input(advice: Advice) -> bool:
    return _can_try(advice) and any(isinstance(step, VerifyCommand) for step in advice.steps)


def _list_copied_files(folder: Path) -> list[Path]:
    """Return the files that an import may read, or nothing if there are too many to copy."""
    paths, _ = search_folder(folder)
    if len(paths) > MAX_FILES:
        return []
    sizes = {path: path.stat().st_size for path in paths if path.resolve().is_relative_to(folder)}
    files = [path for path, size in sizes.items() if size <= MAX_FILE_BYTES]
    return files if sum(sizes[path] for path in files) <= MAX_TOTAL_BYTES else []


class _FolderCopy:
    """A copy of the user's folder, in which advice is followed. It has no links, so no step can write outside it."""

    def __init__(self, original: Path, folder: Path, named_path: Path) -> None:
        self._original = original
        self._folder = folder
        self._target = self._find_in_copy(named_path)
        """What the next command names."""

    def complete(self, first: Advice, files: Sequence[Path], load: Loader) -> _Trial:
        """Follow the advice, and the first alternative of each refusal after it."""
        for path in files:
            destination = self._find_in_copy(path)
            destination.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, destination)

        taken = [first]
        for _ in range(MAX_ROUNDS):
            self._follow(taken[-1])
            try:
                deployment = load(self._target)
            except UserInputError as error:
                if not error.advice:
                    return _Trial(merge_advice(taken), remaining_problem=self._describe(error, files))
                if not _can_try(error.advice[0]):
                    break
                following = self._translate(error.advice[0])
                if following in taken:
                    break
                taken.append(following)
                continue
            if version_advice := _advise_version(deployment, self._target):
                taken.append(self._translate(version_advice))
            try:
                _check_node_names(deployment)
            except UserInputError as error:
                return _Trial(merge_advice(taken), remaining_problem=self._describe(error, files))
            is_complete = bool(deployment.version) and (version_advice is not None or _has_series(deployment))
            return _Trial(merge_advice(taken), plans_cluster=is_complete and len(deployment.topology.brokers) > 1)
        return _Trial(merge_advice(taken))

    def _describe(self, error: UserInputError, files: Sequence[Path]) -> str:
        """Return a refusal of the copy as one of the user's folder, or nothing if the copy may be its cause."""
        paths, _ = search_folder(self._original)
        if len(paths) > len(files):  # a large file or a link was left out
            return ""
        message = str(error).replace(escape(str(self._folder)), escape(str(self._original)))
        return Lines(message.removesuffix("."))

    def _find_in_copy(self, path: Path) -> Path:
        normal_path = Path(os.path.normpath(path))
        if not normal_path.is_relative_to(self._original):
            raise FileNotFoundError(path)
        return self._folder / normal_path.relative_to(self._original)

    def _follow(self, advice: Advice) -> None:
        for step in advice.steps:
            match step:
                case VerifyCommand():
                    self._target = self._find_in_copy(step.path)
                case Draft():
                    _add_settings(self._find_in_copy(self._original / step.file), step)
                case NewFile():
                    self._find_in_copy(self._original / step.file).write_text(step.text, encoding="utf-8")
                case Correction():
                    source = self._find_in_copy(self._original / (step.copy_of or step.file))
                    _correct(source, self._find_in_copy(self._original / step.file), step)

    def _translate(self, advice: Advice) -> Advice:
        """Return advice for the target in the copy as advice for the user's folder."""
        root = self._target.parent if self._target.is_file() else self._target

        def rebase(name: str) -> str:
            return os.path.relpath(root / name, self._folder) if name else ""

        steps: list[Step] = []
        for step in advice.steps:
            match step:
                case VerifyCommand():
                    original_path = self._original / os.path.relpath(step.path, self._folder)
                    steps.append(verify_command(original_path, *step.options))
                case Correction():
                    steps.append(replace(step, file=rebase(step.file), copy_of=rebase(step.copy_of)))
                case Draft() | NewFile():
                    steps.append(replace(step, file=rebase(step.file)))
        return Advice(tuple(steps), advice.when)


def _check_node_names(deployment: Deployment) -> None:
    """Raise UserInputError for a node name that a run would refuse after the import."""
    resolve_node_names(deployment.topology, {name: service.files for name, service in deployment.services.items()})


def _add_settings(path: Path, draft: Draft) -> None:
    text = decode_text(path.read_bytes()) if path.exists() else ""
    try:
        root = parse_nodes(text)
        constructor: Any = yaml.constructor.BaseConstructor()  # it builds only text, so 3.10 does not become 3.1
        stated = None if root is None else constructor.construct_document(root)
    except yaml.YAMLError:
        return  # the import reports it
    settings = merge_settings(stated if isinstance(stated, dict) else {}, draft.settings)
    path.write_text(yaml.safe_dump(settings), encoding="utf-8")


def _correct(source: Path, destination: Path, correction: Correction) -> None:
    lines = decode_text(source.read_bytes()).split("\n")
    index = correction.line - 1
    if index < len(lines):
        lines[index] = lines[index].replace(correction.old, correction.new, 1)
    destination.write_text("\n".join(lines), encoding="utf-8")


def _has_series(deployment: Deployment) -> bool:
    return find_series(deployment.version) is not None


def _advise_version(deployment: Deployment, target: Path) -> Advice | None:
    """Return the step that a run would ask for after the import, if the version is unknown or not supported."""
    if _has_series(deployment):
        return None
    if not deployment.version:
        return advise_unknown_version(deployment, target)

    series = choose_testable_series(deployment.version)
    step = choose_step_to_series(deployment, series, target)
    if isinstance(step, Untestable):
        return None
    return advise(step, when=f"with RabbitMQ {series} instead of {deployment.version}, which is not supported")
