"""Recognises the files that start brokers with ``docker run``, and has the recipe for a Compose file instead."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.base.text.advice import Command, NewFile, advise, verify_command
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.refusals.collecting import advise_collecting
from pytest_rmqha.model.findings.notes import format_list

_COMPOSE_NAME = "rmqha.containers.yaml"
_COMPOSE_OUTLINE = """\
services:
  NAME:  # --name
    image: IMAGE
    hostname: HOSTNAME  # --hostname
    environment: [VARIABLES]  # each --env
    volumes: [MOUNTS]  # each --volume, and each file of docker cp
"""
_COMPOSE_NOTE = (
    "Repeat the service for each broker and each proxy. Add 'command' or 'entrypoint' if the container has its own. "
    "If no file joins the brokers, the run joins them"
)
_SCRIPT_NAME = re.compile(r"[^.]*|.*\.(?:(?:ba)?sh|mk|md)")
"""Matches ``Makefile``, ``up.sh`` or ``README.md``."""
_RUN_COMMAND = re.compile(r"^[^#\n]*\b(?:docker|podman) +(?:container +)?(?:run|create) ", re.MULTILINE)
"""Matches ``sudo docker run -d`` outside a comment."""


def find_docker_scripts(files: Mapping[str, Path]) -> list[str]:
    """Return the names of the scripts and instructions that start containers and mention RabbitMQ."""
    names = []
    for name, path in files.items():
        text = read_head(path) if _SCRIPT_NAME.fullmatch(path.name) else ""
        if _RUN_COMMAND.search(text) and "rabbit" in text.lower():
            names.append(name)
    return names


def explain_docker_scripts(folder: Path, names: Sequence[str]) -> UserInputError:
    """Return the error for these scripts, with the outline of the Compose file that replaces them."""
    # The outline cannot be tried before the user has filled it in, so this is not a VerifyCommand.
    verify = Command(verify_command(folder / _COMPOSE_NAME).line)
    alternatives = [
        advise(NewFile(_COMPOSE_NAME, _COMPOSE_OUTLINE), verify, when="to test the same containers"),
        advise_collecting(when="if the brokers are installed on servers"),
    ]
    got = f"containers that 'docker run' starts ({format_list(names)})"
    expected = "a Compose file, because no script is run"
    return UserInputError(f"deployment {folder}", got, expected, alternatives, note=_COMPOSE_NOTE)
