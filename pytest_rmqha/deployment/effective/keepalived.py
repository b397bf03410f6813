"""Reads keepalived's settings as one host sees them. The scope is the outer block."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting, declare
from pytest_rmqha.deployment.files.opaque import find_in_setting, find_in_text
from pytest_rmqha.formats.config_file import MemberFiles, SourceLine
from pytest_rmqha.formats.keepalived.parser import Statement, read
from pytest_rmqha.model.setting_changes import Program

GAPS = Scope("what could not be read")
PARAMETER = "parameter"

_DEFINITION = re.compile(r"\$\w+=")  # $VIP=192.0.2.10
_UNORDERED_BLOCKS = ("unicast_peer", "track_script", "authentication", "notification_email")


@derived_once
def read_keepalived(files: MemberFiles, member: str) -> Sequence[Setting]:
    """Return the settings. The statements of an inner block are the values of its heading."""
    declarations: dict[Scope, Setting] = {}
    ordered = []
    unordered = []
    for statement in read(files, files.host).statements:
        setting = _read_statement(statement, member)
        if statement.outer_name:
            declarations.setdefault(
                setting.scope, declare(Program.KEEPALIVED, setting.scope, statement.heading, member)
            )
        if setting.key in _UNORDERED_BLOCKS:
            unordered.append(setting)
        else:
            ordered.append(setting)
    return (
        *declarations.values(),
        *ordered,
        *sorted(unordered, key=lambda setting: setting.value),
        *_read_gaps(files, member),
    )


def _read_gaps(files: MemberFiles, member: str) -> Iterator[Setting]:
    """Yield the lines that could not be read or followed. If there are any, they may use any parameter."""
    loaded = read(files, files.host)
    if loaded.is_complete:
        return
    lines = [("line", line) for line in (*loaded.unparsed, *loaded.unavailable_includes)]
    for file in loaded.files:
        definitions = [(number, text.strip()) for number, text in file.bare_lines if _DEFINITION.search(text)]
        lines += [(PARAMETER, SourceLine(file, number, text)) for number, text in definitions]
    for key, line in lines:
        quote = Quote(line.text, find_in_text) if line.text.startswith("include") else None
        yield Setting(
            member=member, program=Program.KEEPALIVED, scope=GAPS, key=key, value=line.text, line=line, quote=quote
        )


def read_commands(files: MemberFiles) -> str:
    """Return the text of all that keepalived may run: its commands, and the balancer's scripts."""
    statements = read(files, files.host).statements
    commands = [statement.command for statement in statements if statement.keyword.startswith(("script", "notify"))]
    scripts = [file.bare_text for file in files if file.is_script]
    return "\n".join([*commands, *scripts])


def _read_statement(statement: Statement, member: str) -> Setting:
    key, *words = (*statement.inner_blocks, *statement.words)
    if statement.keyword.startswith(("script", "notify")) and '"' in statement.line.text:
        words = [*words[: len(statement.inner_blocks)], statement.command]  # its inner quotes matter
    return Setting(
        member=member,
        program=Program.KEEPALIVED,
        scope=Scope(statement.outer_kind, statement.outer_name),
        key=key,
        value=" ".join(words),
        line=statement.line,
        quote=_quote(statement, " ".join(words)),
    )


def _quote(statement: Statement, value: str) -> Quote:
    """A statement that does not begin its line may be a script's argument that follows a brace."""
    if not statement.line.text.lstrip().startswith(statement.keyword):
        return Quote(value, find_in_text)
    if statement.inner_blocks:
        return Quote(" ".join(statement.words), find_in_setting)
    return Quote(value, find_in_setting, f"{statement.keyword} ")
