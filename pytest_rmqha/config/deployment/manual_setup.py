"""Finds policies and definitions that a deployment gets from a job, a script or an operator, and that a run lacks."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.overrides import FILE_NAME

NOT_APPLIED = (
    "the policies or definitions set there are MISSING from the run, so its verdict on replication and message loss may "
    f"not hold for your queues. Run rabbitmqctl export_definitions, and name the file under 'definitions:' in {FILE_NAME}"
)
_SCRIPTS = re.compile(r"(?i)makefile|justfile|[^.]*(?:init|setup)[^.]*|.*\.(?:(?:ba)?sh|ps1|bat|cmd|py)")
_INSTRUCTIONS = re.compile(r"(?i)readme.*")
_SETS_UP = re.compile(
    r"^(?![ \t]*#).*?(?:set_(?:operator_)?policy|import_definitions|rabbitmqadmin.*(?:import|declare.*policy)"
    r"|api/(?:policies|definitions))",
    re.MULTILINE,
)
_EXPORT_KEY = re.compile(
    r'"(?:rabbit(?:mq)?_version"\s*:\s*"\d|(?:vhosts|queues|exchanges|policies|permissions)"\s*:\s*\[)'
)


def sets_up(text: str) -> bool:
    return _SETS_UP.search(text) is not None


def is_export(path: Path) -> bool:
    head = read_head(path)
    return head.lstrip().startswith("{") and _EXPORT_KEY.search(head) is not None


def find_setup_files(unused: Mapping[str, Path], *, has_definitions: bool) -> list[str]:
    """Return the names of the scripts that set up the brokers, and without definitions also of such instructions."""
    return [
        name
        for name, path in unused.items()
        if (_SCRIPTS.fullmatch(path.name) or (not has_definitions and _INSTRUCTIONS.fullmatch(path.name)))
        and sets_up(read_head(path))
    ]
