"""Says where a finding is, and what it is about. A subject has no line number, so it outlasts an edit of the file."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import replace

from pytest_rmqha.deployment.configuration import NAMED_SECTIONS
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import UNNAMED
from pytest_rmqha.formats.definitions.definitions import Entry, find_entries_with
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.rules.engine.rule import WHOLE_FILE, Certainty, Match
from pytest_rmqha.rules.engine.whole_deployment import BROKERS, locate_brokers
from pytest_rmqha.rules.haproxy.certainty import list_client_backends, list_tested_instances
from pytest_rmqha.rules.keepalived.tracked_checks import find_block

DEFINITIONS = "definitions"


def name_entry(kind: str, entry: Entry) -> str:
    """Return the subject for an entry of the definitions, such as "queue orders in vhost /" or "user guest"."""
    name = str(entry.get("name", UNNAMED))
    return describe(kind, str(entry["vhost"]), name) if "vhost" in entry else f"{kind} {quote_name(name)}"


def name_entries(match: Match) -> str:
    """Return the entries of the definitions that a match is about, if any. Its line may have all of an export."""
    if match.rule.program != "definitions" or match.file is None:
        return ""
    if match.subject or match.number == WHOLE_FILE:
        return match.subject

    names = []
    for section, kind in NAMED_SECTIONS.items():
        for entry in find_entries_with(match.file, section, match.number, match.text):
            names.append(name_entry(kind, entry))
    return format_list(names)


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
    sections = match.context.sections  # only the first one, which precedes every heading, may be empty
    index = bisect_right(sections, number, lo=1, key=lambda section: section.lines[0].number) - 1
    return f"{sections[index].kind} {sections[index].name}".strip() if sections else ""


def _name_block(match: Match) -> str:
    statement = find_block(match.file, match.related_line or match.number, match.context)
    return statement.block[0] if statement and statement.block else ""


def anchor(match: Match) -> Match:
    """Give a missing setting the heading of the section, instance or service in which it belongs."""
    if match.rule.can_claim(Certainty.WARNING):  # it must equal the warning of ``check_stack``
        return match
    files = match.context.stack.configuration
    has_no_file = match.file is None or match.file.is_generated
    if has_no_file and match.context.member.is_broker and files and files.deployment.containers:
        service = locate_brokers(files)
        return replace(match, file=service.file, number=service.number, subject=match.subject or BROKERS)
    if match.number != WHOLE_FILE or match.related_line != WHOLE_FILE:
        return match
    if match.rule.program == "haproxy" and (backends := list_client_backends(match.context)):
        return replace(match, related_line=backends[0].lines[0].number)
    if match.rule.program == "keepalived" and (instances := list_tested_instances(match.context)):
        return replace(match, file=instances[0].line.file, related_line=instances[0].line.number)
    return match
