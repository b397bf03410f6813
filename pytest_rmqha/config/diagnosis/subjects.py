"""Names what a finding is about. A subject has no line number, so it stays the same when a file is edited."""

from __future__ import annotations

from pytest_rmqha.config.diagnosis.rule import Match
from pytest_rmqha.config.diagnosis.tracked_checks import find_block
from pytest_rmqha.config.rabbitmq.declared_queues import UNNAMED
from pytest_rmqha.config.rabbitmq.definitions import Entry
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.model.queues.queue import describe, quote_name

DEFINITIONS = "definitions"


def name_entry(kind: str, entry: Entry) -> str:
    """Return the subject for an entry of the definitions, such as "queue orders in vhost /" or "user guest"."""
    name = str(entry.get("name", UNNAMED))
    return describe(kind, str(entry["vhost"]), name) if "vhost" in entry else f"{kind} {quote_name(name)}"


def name_subject(match: Match) -> str:
    """Return the subject that the finder gave, or else the host, with HAProxy's section or keepalived's block."""
    if match.subject:
        return match.subject
    if match.rule.program == "definitions":
        return DEFINITIONS
    owner = _name_owner(match)
    section = _name_section(match) or _name_block(match)
    return f"{section} on {owner}" if section else owner


def _name_owner(match: Match) -> str:
    """Return the member's host, or its role if several members share the file."""
    member = match.context.member
    role = "brokers" if member.is_broker else "balancers"
    if match.file is None or _is_shared(match.file, match):
        return role
    return member.host.partition(".")[0] if member.host else role


def _is_shared(file: ConfigFile, match: Match) -> bool:
    source, _ = file.place(match.number or match.related_line)
    other_members = [files for files in match.context.stack.members if files is not match.context.files]
    return any(other.origin == source.origin for files in other_members for other in files)


def _name_section(match: Match) -> str:
    if match.file != match.context.haproxy:
        return ""
    number = match.number or match.related_line
    for section in reversed(match.context.sections):
        if section.lines and section.lines[0].number <= number:
            return f"{section.kind} {section.name}".strip()
    return ""


def _name_block(match: Match) -> str:
    statement = find_block(match.file, match.number or match.related_line, match.context)
    return statement.block[0] if statement and statement.block else ""
