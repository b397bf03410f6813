"""Tells from the files whether a stack mirrors queues."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.formats.definitions.definitions import is_mirroring_policy, iter_policies
from pytest_rmqha.formats.shell.shell_syntax import strip_script_comments

_POLICY_COMMAND = re.compile(
    r"ha-mode|set_(?:operator_)?policy|import_definitions|rabbitmqadmin|/api/(?:policies|definitions)"
)
"""Matches a command that may set a policy, such as ``rabbitmqctl set_policy``."""
_ONE_COPY = re.compile(r"ha-params\W+1\b")
"""Matches ``"ha-params": 1``, however a shell quotes it."""


def keeps_one_copy(command: SourceLine) -> bool:
    return _ONE_COPY.search(command.text) is not None


def is_instruction(command: SourceLine) -> bool:
    """Return whether the command stands in a README, so that nobody may have run it."""
    return command.file.name.lower().startswith("readme")


def sets_policies_by_command(files: Configuration) -> bool:
    """Return whether a job, a script or a command may set policies that the definitions lack."""
    return bool(files.deployment.skipped_setup) or any(map(_POLICY_COMMAND.search, _iter_commands(files)))


def declares_mirroring(files: Configuration) -> bool:
    """Return whether the definitions, a script or a command set a mirroring policy. This needs no broker."""
    for file in files.definitions:
        if any(is_mirroring_policy(policy) for _, _, policy in iter_policies(file)):
            return True
    return any("ha-mode" in command for command in _iter_commands(files))


def _iter_commands(files: Configuration) -> Iterator[str]:
    """Yield the brokers' scripts, without comments, and the Compose settings of every service."""
    for broker_files in files.brokers.values():
        for file in broker_files:
            if file.is_script:
                yield strip_script_comments(file.text)
    for service in files.deployment.services.values():
        yield str(service.settings)
