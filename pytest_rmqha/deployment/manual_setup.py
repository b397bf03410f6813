"""Finds policies, definitions and settings that a deployment gets from a job, a script or an operator."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.deployment.listing import read_head
from pytest_rmqha.deployment.overrides import FILE_NAME

NOT_APPLIED = (
    "the policies or definitions set there are MISSING from the run, so its verdict on replication and message loss "
    "may not hold for your queues. Run rabbitmqctl export_definitions, and name the file under 'definitions:' in "
    f"{FILE_NAME}"
)
_SCRIPT_NAME = re.compile(
    r"(?i)makefile|justfile|vagrantfile|[^.]*(?:init|setup)[^.]*|setup.*\.ya?ml|.*\.(?:(?:ba)?sh|ps1|bat|cmd|py)"
)
"""Matches ``Makefile``, ``init-cluster`` or ``policies.sh``: the files that someone may run after the start."""
_INSTRUCTIONS_NAME = re.compile(r"(?i)readme.*")
"""Matches ``README.md``, which may tell the operator to set a policy by hand."""
_SETUP_COMMAND = re.compile(
    r"^(?![ \t]*#).*?"  # a line that is not a comment
    r"(?:set_(?:operator_)?policy|import_definitions"  # rabbitmqctl set_policy
    r"|rabbitmqadmin.*(?:import|declare.*policy)"  # rabbitmqadmin declare policy
    r"|rabbitmq_policy:"  # Ansible's module
    r"|api/(?:policies|definitions))",  # curl http://mq1:15672/api/definitions
    re.MULTILINE,
)
_SETTINGS_EDIT = re.compile(
    r"^[^#\n]*?(?:>[ \t]*|\b(?:tee|sed -i)[^\n|]*? )[\"']?"
    r"/etc/(?:rabbitmq/(?:rabbitmq|advanced|conf\.d/)|haproxy/haproxy\.cfg|keepalived/keepalived\.conf)",
    re.MULTILINE,
)
"""Matches ``echo heartbeat = 5 >> /etc/rabbitmq/rabbitmq.conf``, and the same with ``tee`` or ``sed -i``."""
_EXPORT_KEY = re.compile(
    r'"(?:rabbit(?:mq)?_version"\s*:\s*"\d|(?:vhosts|queues|exchanges|policies|permissions)"\s*:\s*\[)'
)
"""Matches ``"rabbit_version": "3`` or ``"queues": [``. An export may have any name, so its content decides."""


def find_settings_edits(files: Mapping[str, Path]) -> list[str]:
    """Return the first place in each script that writes or edits the settings of a broker or a proxy."""
    places = []
    for name, path in files.items():
        text = read_head(path) if _SCRIPT_NAME.fullmatch(path.name) else ""
        if edit := _SETTINGS_EDIT.search(text):
            line = text.count("\n", 0, edit.end()) + 1
            places.append(f"{name}:{line}")
    return places


def has_setup_command(text: str) -> bool:
    """Return whether the text has a command that sets a policy or imports definitions."""
    return _SETUP_COMMAND.search(text) is not None


def is_export(path: Path) -> bool:
    """Return whether the file starts like an export of definitions."""
    head = read_head(path)
    return head.lstrip().startswith("{") and _EXPORT_KEY.search(head) is not None


def find_setup_files(unused: Mapping[str, Path], *, has_definitions: bool) -> list[str]:
    """Return the names of the files that set up the brokers. A README counts only if there are no definitions."""
    names = []
    for name, path in unused.items():
        is_script = _SCRIPT_NAME.fullmatch(path.name)
        is_instructions = not has_definitions and _INSTRUCTIONS_NAME.fullmatch(path.name)
        if (is_script or is_instructions) and has_setup_command(read_head(path)):
            names.append(name)
    return names
