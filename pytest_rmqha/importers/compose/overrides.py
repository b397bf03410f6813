"""Reports the keys of ``rmqha.yaml`` that have no effect on a Compose project."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.selection.files import INACTIVE
from pytest_rmqha.importers.overrides import Overrides, StatedRole


def find_ineffective_roles(
    overrides: Overrides, project: Mapping[str, Any], named_hosts: Collection[str]
) -> Iterator[UserInputError]:
    """Yield an error for each role that is not that of an active service.

    An inactive service may be ignored, and so may the ``named_hosts``: the peers and the proxies' servers.
    """
    services = project["services"]
    for name, role in overrides.roles.items():
        if name in services:
            continue
        is_inactive = name in project[INACTIVE]
        if role == StatedRole.IGNORE and (is_inactive or name in named_hosts):
            continue
        what = f"roles in {overrides.locate('roles', name)}"
        remedy = (
            "activate its profile" if is_inactive else overrides.advise_spelling("roles", name, services, "remove it")
        )
        yield UserInputError(what, name, f"one of the services {', '.join(services)}", remedy)


def find_ineffective_hosts(overrides: Overrides, members: Sequence[Candidate]) -> Iterator[UserInputError]:
    """Yield an error for each entry under ``hosts`` that no member uses. A service name wins over a host name."""
    used_names = [member.name if member.name in overrides.hosts else member.hostname for member in members]
    for name in overrides.hosts:
        if name not in used_names:
            what = f"hosts in {overrides.locate('hosts', name)}"
            expected = f"one entry each for {', '.join(used_names)}"
            yield UserInputError(
                what, name, expected, overrides.advise_spelling("hosts", name, used_names, "remove it")
            )


def find_ineffective_settings(overrides: Overrides, *, has_opaque_proxy: bool) -> Iterator[UserInputError]:
    """Yield an error for each setting that the project's own files decide."""
    if overrides.build:
        what = f"build in {overrides.locate('build')}"
        yield UserInputError(
            what, overrides.build, "no such key in a Compose project, whose services name their image", "remove the key"
        )
    if overrides.entry_port and not has_opaque_proxy:
        what = f"entry_port in {overrides.locate('entry_port')}"
        expected = "this key only for an opaque proxy, because the port is otherwise read from the files"
        yield UserInputError(what, overrides.entry_port, expected, "remove the key")
