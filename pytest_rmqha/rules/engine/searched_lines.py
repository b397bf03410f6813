"""Selects the lines that a diagnosis rule searches, and rewrites them in the form that its pattern expects.

A rule names a *kind* of file: a main file such as "rabbitmq.conf", which includes everything that its program loads,
or a role of scripts such as ``CHECK_SCRIPTS``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from pytest_rmqha.deployment.origin import Files, find_imported_definitions
from pytest_rmqha.formats.config_file import (
    ConfigFile,
    SourceLine,
    join_haproxy_configs,
)
from pytest_rmqha.formats.haproxy.parser import Lines
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import CHECK_SCRIPTS, NOTIFY_SCRIPTS, START_SCRIPTS
from pytest_rmqha.rules.engine.stack_context import StackContext

_ADDRESS_BLOCK = re.compile(r"(?:unicast_peer|virtual_ipaddress)\b")
"""Matches the start of ``unicast_peer {`` and ``virtual_ipaddress {``."""


def find_searched_files(kind: str, members: Sequence[Files]) -> list[ConfigFile]:
    """Return the files that a rule for this kind searches."""
    stack = StackContext(members)
    searched: list[ConfigFile] = []
    for files in members:
        searched += select_lines(kind, Context(stack, files)).keys()
    return searched


def select_lines(kind: str, context: Context, *, all_sections: bool = False) -> Mapping[ConfigFile, Lines]:
    """Return the numbered lines of the member's files of this kind, without comments. ``Rule`` explains the option."""
    if kind == "keepalived.conf":
        return {file: _list_keepalived_lines(file, context) for file in context.keepalived.files}
    if kind == "definitions.json":
        return {file: _list_code_lines(file) for file in find_imported_definitions(context.files)}
    if kind == "rabbitmq.conf":
        return {file: _list_setting_lines(file, context) for file in context.settings.files}
    if kind == "haproxy.cfg" and not context.member.is_broker:
        if context.haproxy is None:
            return {}
        lines = context.haproxy_lines if all_sections else context.haproxy_amqp_lines
        return {context.haproxy: lines}
    return {file: _list_code_lines(file) for file in context.files if _is_of_kind(file, kind, context)}


def _is_of_kind(file: ConfigFile, kind: str, context: Context) -> bool:
    is_broker = context.member.is_broker
    if kind == START_SCRIPTS and is_broker:
        return file.is_script and _may_run_at_start(file, context)
    if kind == CHECK_SCRIPTS and not is_broker:
        return file.is_script and _is_check_script(file, context)
    if kind == NOTIFY_SCRIPTS and not is_broker:
        return file.is_script and _is_notify_script(file, context)
    return file.name == kind


def _may_run_at_start(script: ConfigFile, context: Context) -> bool:
    """Return False for a script that a Compose service only mounts, for someone to run by hand."""
    container = context.stack.find_container(context.files)
    return container is None or bool(container.unread_image) or script.name in container.start_script


def _list_setting_lines(file: ConfigFile, context: Context) -> Lines:
    """Return the file's effective settings in the notation of rabbitmq.conf."""
    settings = context.settings.values.values()
    return [(setting.line, f"{setting.key} = {setting.value}") for setting in settings if setting.file == file]


def _list_keepalived_lines(file: ConfigFile, context: Context) -> Lines:
    """Return the lines, with each address block also appended to its heading, so that a rule sees the addresses.

    For example, the line ``unicast_peer {`` becomes ``unicast_peer { 192.0.2.2 }``.
    """
    file_lines = [line for line in context.keepalived_lines if line.file == file]
    lines = []
    is_in_block = False
    for index, line in enumerate(file_lines):
        text = line.text
        if not is_in_block and _ADDRESS_BLOCK.match(text):
            is_in_block = True
            text = _join_up_to_closing_brace(file_lines[index:])
        lines.append((line.number, text))
        if "}" in line.text:
            is_in_block = False
    return lines


def find_address_block(instance: VrrpInstance, keyword: str, context: Context) -> SourceLine:
    """Return the heading of an instance's address block with the addresses appended, or else the instance's heading."""
    lines = context.keepalived.lines
    for index in range(context.keepalived.line_positions[instance.line] + 1, len(lines)):
        line = lines[index]
        if line.text.startswith("vrrp_instance"):
            break
        block = _ADDRESS_BLOCK.match(line.text)
        if block and block[0] == keyword:
            from_here = (lines[later] for later in range(index, len(lines)))
            return SourceLine(line.file, line.number, _join_up_to_closing_brace(from_here))
    return instance.line


def _join_up_to_closing_brace(lines: Iterable[SourceLine]) -> str:
    texts = []
    for line in lines:
        texts.append(line.text)
        if "}" in line.text:
            break
    return " ".join(texts)


def _names_script(text: str, script: ConfigFile) -> bool:
    whole_path = rf"{re.escape(script.target)}(?![\w.-])"  # /etc/check.sh, but not /etc/check.sh.old
    return re.search(whole_path, text) is not None


def _find_calls(script: ConfigFile, context: Context) -> list[str]:
    """Return the keywords with which keepalived calls the script, except in untracked checks."""
    return [line.text.split()[0] for line in context.keepalived_lines if _names_script(line.text, script)]


def _is_check_script(script: ConfigFile, context: Context) -> bool:
    """Return whether keepalived may run the script as part of a tracked check."""
    is_named_by_keepalived = any(_names_script(line.text, script) for line in context.keepalived.lines)
    if is_named_by_keepalived:
        return any(not keyword.startswith("notify") for keyword in _find_calls(script, context))
    # A script that neither program names may still be called by a check.
    return not _is_named_by_haproxy(script, context)


def _is_named_by_haproxy(script: ConfigFile, context: Context) -> bool:
    for config in join_haproxy_configs(context.files):
        if any(_names_script(text, script) for _, text in config.bare_lines):
            return True
    return False


def _is_notify_script(script: ConfigFile, context: Context) -> bool:
    return any(keyword.startswith("notify") and keyword != "notify_stop" for keyword in _find_calls(script, context))


def _list_code_lines(file: ConfigFile) -> Lines:
    return [(number, text) for number, text in file.bare_lines if text.strip()]
