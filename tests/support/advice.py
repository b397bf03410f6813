"""Follows the advice of a refused import as a user would: it writes the files and runs the commands."""

from __future__ import annotations

import argparse
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.common.files import adopt_deployment_series, read_deployment_topology
from pytest_rmqha.backends.containers.backend import validate_files
from pytest_rmqha.base.text.advice import Advice, Command, Correction, Draft, NewFile
from pytest_rmqha.cli import index
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.settings.inputs import forget_deployments, import_deployment
from pytest_rmqha.settings.settings import resolve

OUTSIDE_TOOLS = ("docker", "helm", "kubectl", "kustomize")
"""The programs that need the user's infrastructure, or are not installed. Stand-ins take their place."""


def write_files(folder: Path, files: Mapping[str, str | bytes]) -> None:
    for name, content in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)


@dataclass
class User:
    """Someone in ``folder``, which is the current one.

    ``answers`` are the values for the words in capitals. ``outputs`` has, by program, the files that it delivers;
    those of ``rmqha collect`` are relative to the folder that the command names. With ``has_real_tools``, no stand-in
    replaces a program.
    """

    folder: Path
    monkeypatch: pytest.MonkeyPatch
    answers: Mapping[str, str] = field(default_factory=dict)
    outputs: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    has_real_tools: bool = False
    options: dict[str, str] = field(default_factory=lambda: {"deployment": "."})

    def plan(self) -> Deployment:
        """Import the deployment and find its series, as ``rmqha verify --plan`` does."""
        forget_deployments()
        here = self.folder
        settings = resolve(lambda option: self.options.get(option.name), {}, lambda _: None, here=here, beside_ini=here)
        topology = read_deployment_topology(settings, validate_files)
        if not settings.image:
            adopt_deployment_series(settings, topology, validate_files)
        return import_deployment(settings, topology)

    def follow(self, advice: Advice) -> None:
        deployment = self.folder / self.options["deployment"]
        root = deployment.parent if deployment.is_file() else deployment
        for step in advice.steps:
            match step:
                case Draft():
                    self._add_settings(root / step.file, step.settings)
                case NewFile():
                    assert not (root / step.file).exists(), "the advice overwrites a file"
                    write_files(root, {step.file: step.text})
                case Correction():
                    _edit(root, step)
                case Command():
                    for line in self._answer(step.line).splitlines():
                        self._run(line)
                case _:
                    pytest.fail(f"nothing can be done: {step}")

    def _answer(self, text: str) -> str:
        for word, value in self.answers.items():
            text = re.sub(rf"\b{word}\b(?:\.\.\.)?", value, text)
        return text

    def _add_settings(self, path: Path, settings: Mapping[str, object]) -> None:
        existing = yaml.load(path.read_text(), yaml.BaseLoader) if path.exists() else {}
        added = yaml.load(self._answer(yaml.safe_dump(dict(settings), sort_keys=False)), yaml.BaseLoader)
        path.write_text(yaml.safe_dump(_merge(existing, added), sort_keys=False))

    def _run(self, line: str) -> None:
        match shlex.split(line):
            case ["export", assignment]:
                name, _, value = assignment.partition("=")
                self.monkeypatch.setenv(name, value)
            case ["rmqha", "verify", *words]:
                self.options = _parse_verify(words)
            case ["rmqha", *words]:
                parser = argparse.ArgumentParser()
                index.add_command(parser.add_subparsers(), "collect")
                write_files(self.folder / parser.parse_args(words).into, self.outputs["collect"])
            case _ if self.has_real_tools:
                subprocess.run(["sh", "-ec", line], cwd=self.folder, check=True)
            case _:
                path = f"{self._install_stand_ins()}{os.pathsep}{os.environ['PATH']}"
                subprocess.run(["sh", "-ec", line], cwd=self.folder, env={"PATH": path}, check=True)

    def _install_stand_ins(self) -> Path:
        """Return a folder with a script for each outside tool. It fails unless the case has outputs for it."""
        tools = self.folder.with_name("tools")
        for tool in OUTSIDE_TOOLS:
            outputs = tools / f"{tool}.outputs"
            write_files(outputs, self.outputs.get(tool, {}))
            write_files(tools, {tool: f"#!/bin/sh\ncp -R {shlex.quote(str(outputs))}/. .\n"})
            (tools / tool).chmod(0o755)
        return tools


def _parse_verify(words: list[str]) -> dict[str, str]:
    parser = argparse.ArgumentParser()
    parser.add_argument("deployment")
    parser.add_argument("--image")
    parser.add_argument("--version")
    return {name: value for name, value in vars(parser.parse_args(words)).items() if value}


def _edit(root: Path, edit: Correction) -> None:
    path = root / edit.file
    if edit.copy_of:
        shutil.copy(root / edit.copy_of, path)
    lines = path.read_text().splitlines(keepends=True)
    assert edit.old in lines[edit.line - 1]
    lines[edit.line - 1] = lines[edit.line - 1].replace(edit.old, edit.new, 1)
    path.write_text("".join(lines))


def _merge(existing: Any, added: Any) -> Any:
    if isinstance(existing, dict) and isinstance(added, dict):
        return {**existing, **{key: _merge(existing.get(key), value) for key, value in added.items()}}
    if isinstance(existing, list) and isinstance(added, list):
        return list(dict.fromkeys(existing + added))
    return added
