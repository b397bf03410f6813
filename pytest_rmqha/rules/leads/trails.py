"""Follows an observation through the files: from a failed check to its page, or from an address to its line."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import PurePosixPath

from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, get_member
from pytest_rmqha.formats.haproxy.binds import find_listener
from pytest_rmqha.formats.haproxy.parser import Section, get_word, read_sections
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.keepalived.scripts.script_commands import ScriptRequest, list_requests
from pytest_rmqha.rules.keepalived.tracked_checks import list_checks
from pytest_rmqha.rules.leads.quoting import OMITTED, make_lead

_REFUSES_REQUESTS = (("monitor", "fail"), ("http-request", "deny"), ("http-request", "return"), ("tcp-request",))
_SEPARATORS = re.compile(r"[\s:]+")


def follow_checks(files: Sequence[ConfigFile], names: Collection[str]) -> Iterator[Lead]:
    """Yield the lines on which these checks of keepalived depend. Without names, take each one that is tracked.

    The conditions of a page come first, because they can fail a check although HAProxy works.
    """
    for check in list_checks(Context(StackContext([files]), files)):
        is_concerned = check.name in names if names else bool(check.tracked_by)
        if not is_concerned:
            continue
        sections = _read_sections(files)
        requests = list(list_requests(check.lines))
        for request in requests:
            yield from _find_page_lines(files, sections, request, _REFUSES_REQUESTS)
        if not names:  # nothing says that the check itself is at fault
            continue
        for script in check.scripts:
            numbers = [number for number, text in script.bare_lines if any(list_requests([text]))]
            for number in numbers:
                yield make_lead(script, number, "the script's request", "check")
            if not numbers:
                yield make_lead(script, 0, "the script", "check")
        for request in requests:
            yield from _find_page_lines(files, sections, request, [("monitor-uri",), ("stats", "uri"), ("bind",)])
        yield make_lead(check.command.file, check.command.number, f"script {OMITTED}", "check")


def _read_sections(files: Sequence[ConfigFile]) -> Sequence[Section]:
    config = find_haproxy_config(files)
    return read_sections(config, get_member(files).environment) if config else ()


def _find_page_lines(
    files: Sequence[ConfigFile], sections: Sequence[Section], request: ScriptRequest, keys: Sequence[tuple[str, ...]]
) -> Iterator[Lead]:
    """Yield the lines with these keywords in the section that answers the request, and the ACLs that they name."""
    config = find_haproxy_config(files)
    listener = find_listener(request.host, request.port, sections)
    if config is None or listener is None:
        return
    for key in keys:
        for directive in listener.section.find_all(*key):
            yield make_lead(config, directive.number, f"{' '.join(key)} {OMITTED}", "page")
            conditions = {word.removeprefix("!") for word in directive.words[len(key) :]}
            for acl in listener.section.find_all("acl"):
                if get_word(acl.words, 1) in conditions:
                    yield make_lead(config, acl.number, f"acl {OMITTED}", "page")


def follow_address(files: Sequence[ConfigFile], address: str) -> Iterator[Lead]:
    """Yield the lines that give a server this address: in a file of saved states, which wins, or in haproxy.cfg."""
    config = find_haproxy_config(files)
    if config is None:
        return
    sections = _read_sections(files)
    wanted = set(_SEPARATORS.split(address))
    for file in _list_state_files(files, sections):
        for number, text in enumerate(file.lines, 1):
            if wanted.issubset(_SEPARATORS.split(text)):
                yield make_lead(file, number, f"the saved state of {address}", "address")
                break
    for section in sections:
        for server in section.servers:
            if server.address == address:
                yield make_lead(config, server.line, f"server {OMITTED} {address}", "address")


def _list_state_files(files: Sequence[ConfigFile], sections: Sequence[Section]) -> list[ConfigFile]:
    """Return the files of saved states. That of a single backend has the backend's name, unless it states another."""
    names = set()
    for section in sections:
        if section.find_last("load-server-state-from-file"):
            names.add(section.name)
        for keyword in ("server-state-file", "server-state-file-name"):
            names.update(PurePosixPath(get_word(line.words, 1)).name for line in section.find_all(keyword))
    return [file for file in files if PurePosixPath(file.target).name in names]
