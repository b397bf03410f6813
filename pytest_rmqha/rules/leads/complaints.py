"""Finds the lines about which keepalived or HAProxy has said something that can explain a broken link.

A program that warns about a line goes on without it. That can explain a failure if the line governs the way in which
the link has failed. Any other warning stays one.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean_log
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.config_file import ConfigFile, find_file, find_haproxy_config, get_member
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.keepalived import parser as keepalived
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.rules.leads.governing import GOVERNORS
from pytest_rmqha.rules.leads.ranking import StackFiles
from pytest_rmqha.rules.leads.settings import Use
from pytest_rmqha.rules.leads.trails import follow_checks
from pytest_rmqha.rules.leads.vocabulary import KEEPALIVED_KEYWORDS, Component
from pytest_rmqha.rules.preflight.checker_output import HAPROXY_CHECK, KEEPALIVED_CHECK

LEAST_SIMILARITY = 0.8
FAILED_EVERYWHERE = "keepalived's check failed on every balancer at once"
FIX_SHARED_FAILURE = (
    "Keep the check from failing on all balancers together: let it ask a page that HAProxy answers itself, and that "
    "fails for want of brokers only while another balancer has one, as 'Health checks' in the manual shows."
)

_PROGRAMS = {KEEPALIVED_CHECK: Component.KEEPALIVED, HAPROXY_CHECK: Component.HAPROXY}
_NAMES = {Component.KEEPALIVED: "keepalived", Component.HAPROXY: "HAProxy"}
_ROUTINE = re.compile(r"Truncating auth_pass|duplicate|deprecated|will still be processed", re.IGNORECASE)
"""Matches in a warning about a line that has its intended effect nonetheless."""
_UNKNOWN_KEYWORD = re.compile(r"Unknown keyword '(?:vrrp_)?(?P<word>.+)'")
"""Matches ``Unknown keyword 'nopremt'``."""
_OPENS_UNKNOWN_BLOCK = "Unexpected '{'"
_INSTANCE = re.compile(r"\((?P<name>[^\s()]+)\)")
"""Matches ``(VI_1)``, with which keepalived begins a warning about an instance."""
_DROPPED_CHECK = re.compile(r"(?:Disabling track|ignoring tracked) script (?P<name>\S+)")
"""Matches in ``Disabling track script chk due to insecure``."""
_IGNORED_RULES = re.compile(r"'(?P<proxy>[^']+)' uses (?P<keyword>[\w-]+) rules without")
"""Matches in ``backend 'amqp' uses tcp-check rules without 'option tcp-check', so the rules are ignored``."""


class _Complaint(NamedTuple):
    """All that a program says about one line of the user's file."""

    program: Component
    file: ConfigFile
    line: int
    texts: list[str]

    def is_at(self, file: ConfigFile, line: int) -> bool:
        source, number = file.place(line)
        return (source.origin, number) == (self.file.origin, self.line)


def find_complaints(mode: FailureMode, warnings: Sequence[Finding], stack: StackFiles) -> list[Location]:
    """Return the lines that a program has complained about and that govern this failure, with the program's words."""
    complaints = _group_by_line(warnings, stack)
    locations = []
    for complaint in complaints:
        if _governs(complaint, mode, stack) and not _is_in_other_instance(complaint, stack):
            locations.append(_locate(_find_origin(complaint, complaints)))
    return list(dict.fromkeys(locations))


def locate_failed_checks(broken: BrokenLink, stack: StackFiles) -> list[Location]:
    """Return the line that decides a check, if keepalived has given up the VIP for it on every balancer."""
    balancers = {host for host, files in stack.members.items() if find_file(files, "keepalived.conf")}
    if broken.mode is not FailureMode.VIP_UNHELD or not broken.failed_checks or set(broken.hosts) != balancers:
        return []
    locations = []
    for host in broken.hosts:
        if lead := next(follow_checks(stack.members[host], broken.failed_checks), None):
            location = Location(lead.file, lead.line, lead.text, why=FAILED_EVERYWHERE, fix=FIX_SHARED_FAILURE)
            locations.append(replace(location, is_reported=True))
    return list(dict.fromkeys(locations))


def _group_by_line(warnings: Sequence[Finding], stack: StackFiles) -> list[_Complaint]:
    by_line: dict[tuple[str, int], _Complaint] = {}
    for warning in warnings:
        if warning.source not in _PROGRAMS or _ROUTINE.search(warning.text):
            continue
        for file, line in _find_lines(warning, stack):
            empty = _Complaint(program=_PROGRAMS[warning.source], file=file, line=line, texts=[])
            by_line.setdefault((str(file.origin), line), empty).texts.append(warning.text)
    return list(by_line.values())


def _find_lines(warning: Finding, stack: StackFiles) -> Iterator[tuple[ConfigFile, int]]:
    """Yield the line that the warning states, or else those that it describes."""
    for files in stack.members.values():
        for file in files:
            if str(file.origin) != warning.file:
                continue
            if warning.line:
                yield file, warning.line
            elif warning.source == KEEPALIVED_CHECK:
                yield from _find_keepalived_lines(warning.text, files)
            else:
                yield from _find_ignored_rules(warning.text, files)


def _find_keepalived_lines(text: str, files: Sequence[ConfigFile]) -> Iterator[tuple[ConfigFile, int]]:
    """Yield the command of a check that is dropped, or the setting of an instance that the warning names first."""
    if check := _DROPPED_CHECK.search(text):
        wanted = (check["name"], "script")
    elif instance := _INSTANCE.match(text):
        wanted = (instance["name"], next((word for word in text.split() if word in KEEPALIVED_KEYWORDS), ""))
    else:
        return
    for statement in keepalived.read(files, get_member(files).host).statements:
        if (statement.outer_name, statement.keyword) == wanted:
            yield statement.line.file.place(statement.line.number)


def _find_ignored_rules(text: str, files: Sequence[ConfigFile]) -> Iterator[tuple[ConfigFile, int]]:
    ignored = _IGNORED_RULES.search(text)
    config = find_haproxy_config(files)
    if ignored is None or config is None:
        return
    for section in read_sections(config, get_member(files).environment):
        if section.name == ignored["proxy"]:
            yield from (config.place(line.number) for line in section.find_all(ignored["keyword"]))


def _governs(complaint: _Complaint, mode: FailureMode, stack: StackFiles) -> bool:
    patterns = [governor.keys for governor in GOVERNORS[mode] if governor.program is complaint.program]
    return any(re.search(pattern, key) for key in _list_keys(complaint, stack) for pattern in patterns)


def _list_keys(complaint: _Complaint, stack: StackFiles) -> Iterator[str]:
    """Yield the keys of the settings that the line was meant to make. A word that resembles none may be a secret."""
    for text in complaint.texts:
        if unknown := _UNKNOWN_KEYWORD.match(text):
            word = unknown["word"].lower()
            yield from difflib.get_close_matches(word, KEEPALIVED_KEYWORDS, n=1, cutoff=LEAST_SIMILARITY)
            return
    for setting in stack.settings:
        if setting.use is not Use.OTHER_PROXY and complaint.is_at(setting.file, setting.line):
            yield setting.key


def _is_in_other_instance(complaint: _Complaint, stack: StackFiles) -> bool:
    """Return whether the line belongs to a VRRP instance that has only other addresses than the clients' VIP."""
    for files in stack.members.values():
        host = get_member(files).host
        vrrp = read_vrrp(files, host)
        if vrrp is None or not stack.vip:
            continue
        others = {instance.line for instance in vrrp.instances if instance.vips and stack.vip not in instance.vips}
        for statement in keepalived.read(files, host).statements:
            if statement.heading in others and complaint.is_at(statement.line.file, statement.line.number):
                return True
    return False


def _find_origin(complaint: _Complaint, complaints: Sequence[_Complaint]) -> _Complaint:
    """Return the first unknown block before the complaint, if any. Its closing brace ends the enclosing block early."""
    for earlier in complaints:
        is_before = earlier.file == complaint.file and earlier.line < complaint.line
        if is_before and any(text.startswith(_OPENS_UNKNOWN_BLOCK) for text in earlier.texts):
            return earlier
    return complaint


def _locate(complaint: _Complaint) -> Location:
    program = _NAMES[complaint.program]
    words = clean_log("; ".join(dict.fromkeys(complaint.texts)))
    return Location(
        file=complaint.file.shown_path,
        line=complaint.line,
        text=f"{program} reports “{words}”",
        fix=f"Correct what {program} reports, until 'rmqha config check' no longer repeats it, and run again.",
        is_reported=True,
    )
