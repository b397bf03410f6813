"""The suspect lines of a configuration folder with three brokers and two balancers."""

from __future__ import annotations

from pathlib import Path

from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import ConfigFile, MemberFiles
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.suspects import suspects

MEMBERS = {"rmq1": "broker", "rmq2": "broker", "rmq3": "broker", "lb1": "balancer", "lb2": "balancer"}


def load_members(folder: Path) -> list[Files]:
    members: list[Files] = [
        MemberFiles(load_member_files([folder], name, role, own=folder).values(), name)
        for name, role in MEMBERS.items()
    ]
    if (imported := folder / TOPOLOGY_FILE).is_file():
        members.append([ConfigFile(imported.name, imported, "", imported.read_bytes(), 0o644, folder=folder)])
    return members


def describe_suspects(measure: str, folder: Path, series: Series | None = None) -> str:
    return suspects(measure, load_members(folder), line=series)
