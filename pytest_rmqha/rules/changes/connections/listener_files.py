"""Finds the files that an existing listener needs, and that are replaced by files which only the change names.

The copy generates a certificate wherever the files name one, so a run cannot notice a misspelt path.
"""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.certificates import list_broker_tls_files, list_crt_list_entries
from pytest_rmqha.deployment.files.haproxy_paths import find_haproxy_paths
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, get_member
from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.haproxy.dependencies import list_needed_sections
from pytest_rmqha.formats.rabbitmq.messaging_listeners import read_messaging_listeners
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, compare_proxies
from pytest_rmqha.rules.changes.connections.proxy import Proxy
from pytest_rmqha.rules.changes.revision import Revision, quote_line
from pytest_rmqha.rules.changes.subjects import name_all

_Needs = Mapping[str, Sequence[SourceLine]]
"""The files that a member's listeners need, by a name for their use that stays the same in a change."""
_CLIENT_SETTINGS = re.compile(r"auth_|cluster_formation|peer_discovery|definitions|shovel|amqp_client")
"""Matches a part of the TLS settings with which a broker connects to others, such as ``auth_ldap.ssl_options.``."""
_ASSUMED_KEYWORDS = ("-f", "lua-load", "lua-load-per-thread")
"""The copy does not make these files up, so it reports one that is missing by itself."""


def find_replaced_proxy_files(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = _map_proxy_needs(deployed.files, old)
        after = _map_proxy_needs(tested.files, new)
        return _compare_needs(before, after, tested.files.members[new], "HAProxy cannot start")

    return compare_proxies(deployed, tested, compare)


def find_replaced_broker_files(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = _map_broker_needs(deployed.files.members[old])
        after = _map_broker_needs(tested.files.members[new])
        return _compare_needs(before, after, tested.files.members[new], "the broker cannot offer TLS, or cannot start")

    return compare_brokers(deployed, tested, compare)


def _map_proxy_needs(files: Configuration, service: str) -> _Needs:
    """Return by port the files on its ``bind`` lines, and those of all other lines on which it depends."""
    member = get_member(files.balancers.get(service, ()))
    paths = find_haproxy_paths(member, member.environment)
    arguments = [argument for argument in paths.arguments if argument.keyword not in _ASSUMED_KEYWORDS]
    if not arguments:
        return {}

    proxy = Proxy(files, service)
    stores = [section for section in proxy.sections if section.kind == "crt-store"]
    listed = list(list_crt_list_entries(member, paths))
    needs = defaultdict(list)
    for bind in read_binds(member, member.environment):
        sections = [*list_needed_sections(proxy.sections_by_line[bind.line], proxy.sections), *stores]
        for argument in arguments:
            line = argument.line
            if line.words[0] == "bind":
                is_needed = line.number == bind.line
            else:
                is_needed = proxy.sections_by_line.get(line.number) in sections
            if is_needed and not argument.name.startswith("@"):  # which names no file
                needs[str(bind.port)].append(SourceLine(bind.file, line.number, argument.path))
                needs[str(bind.port)] += [entry for entry in listed if entry.file.target == argument.path]
    return needs


def _map_broker_needs(files: Sequence[ConfigFile]) -> _Needs:
    has_tls_listener = any(listener.tls for listener in read_messaging_listeners(files))
    needs = defaultdict(list)
    for tls_file in list_broker_tls_files(files, get_member(files).environment):
        is_unused = tls_file.owner.endswith("ssl_options.") and not has_tls_listener
        if not is_unused and not _CLIENT_SETTINGS.search(tls_file.owner):
            needs[tls_file.owner + tls_file.role].append(tls_file.reference)
    return needs


def _compare_needs(before: _Needs, after: _Needs, supplied: Sequence[ConfigFile], harm: str) -> Iterator[Loss]:
    known_paths = {file.target for file in supplied if not file.is_generated}
    known_paths.update(reference.text for references in before.values() for reference in references)
    for use, references in after.items():
        kept_paths = {reference.text for reference in references}
        replaced = [reference for reference in before.get(use, ()) if reference.text not in kept_paths]
        unknown = [reference for reference in references if not _is_known(reference.text, known_paths)]
        if not replaced or not unknown:
            continue
        old_names = name_all(reference.text for reference in replaced)
        new_names = name_all(reference.text for reference in unknown)
        command = shlex.join(["ls", *sorted({reference.text for reference in unknown})])
        yield Loss(
            subject=f"file of a listener: {old_names} -> {new_names}",
            text=f"a listener needs {new_names} in place of {old_names}, and nothing shows that the host has that",
            example=f"{harm} if '{command}' fails there for root",
            before=quote_line(*replaced[0]),
            after=quote_line(*unknown[0]),
        )


def _is_known(path: str, known_paths: Collection[str]) -> bool:
    """Return whether it is one of the files, or a folder that holds one."""
    return any(PurePosixPath(known).is_relative_to(path) for known in known_paths)
