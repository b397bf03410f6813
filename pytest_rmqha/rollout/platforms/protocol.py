"""Defines what a rollout asks of the platform on which a deployment runs."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pytest_rmqha.base.text.advice import quote_word
from pytest_rmqha.formats.config_file import AmendedFile, ConfigFile

KEEPALIVED = "keepalived"
DRAIN = ("rabbitmq-upgrade await_online_quorum_plus_one", "rabbitmq-upgrade drain")
TEMPORARY_DEFINITIONS = "/tmp/rmqha-definitions.json"  # noqa: S108 - in the broker's own container
IMPORT_FROM_INPUT = (
    f"sh -ec 'cat > {TEMPORARY_DEFINITIONS}; "
    f"rabbitmqctl import_definitions {TEMPORARY_DEFINITIONS}; "
    f"rm {TEMPORARY_DEFINITIONS}'"
)
"""A running container may lack the file or have its old content, so the new one is sent through standard input."""


@dataclass(frozen=True, kw_only=True)
class MemberChange:
    """What differs for one broker or proxy."""

    member: str
    files: tuple[ConfigFile, ...]
    removed: tuple[str, ...]
    needs_new_container: bool
    readers: tuple[str, ...] = ()
    """The programs whose reload would apply the whole change, HAProxy first. Without any, it needs a restart."""


@dataclass(frozen=True, kw_only=True)
class Instructions:
    """How an operator applies a change, and what that does to the member."""

    commands: tuple[str, ...]
    place: str
    """Where the commands run, such as "on gw1"."""
    notes: tuple[str, ...] = ()
    """Sentences about what the commands need, or leave undone."""
    reloads: tuple[str, ...] = ()
    recreates: bool = False


class Platform(Protocol):
    """Servers, Compose or Kubernetes."""

    @property
    def working_folder(self) -> Path | None:
        """The folder in which the commands run, or None if they run on the members."""

    def import_definitions(self, files: Sequence[ConfigFile]) -> Instructions: ...

    def change_proxy(self, change: MemberChange) -> Instructions: ...

    def change_broker(self, change: MemberChange) -> Instructions: ...

    def start(self, change: MemberChange) -> Instructions:
        """Return the instructions for a member that has exited, and so can be neither reloaded nor drained."""


def get_source(file: ConfigFile) -> Path:
    """Return the user's file, also if the run has added to it."""
    return file.original if isinstance(file, AmendedFile) else file.origin


def quote_relative(path: Path, start: Path, root: Path) -> str:
    """Return a path as one word of a command that runs in ``start``.

    A path within the deployment's ``root`` is relative, so that it holds for every copy of that folder.
    """
    if not path.is_relative_to(root):
        return quote_word(str(path))
    relative_path = os.path.relpath(path, start)
    return quote_word(f"./{relative_path}" if relative_path.startswith("-") else relative_path)
