"""Applies the diagnosis rules: finds the configuration lines that can explain a symptom.

These lines are suspects, not proof. No verdict depends on them.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from pytest_rmqha.base.location import MAX_SHOWN, Location, format_locations
from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.rule import Rule
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.diagnosis.searched_lines import select_lines
from pytest_rmqha.config.diagnosis.stack_context import StackContext
from pytest_rmqha.config.haproxy.parser import DEFAULT_AMQP_PORTS, Lines, join_words, split_words
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.comments import strip_comment
from pytest_rmqha.config.source.config_file import (
    BALANCER_TARGETS,
    BROKER_TARGETS,
    ConfigFile,
)
from pytest_rmqha.model.expectations.series import Series

WHOLE_FILE = 0
"""The line number with which ``locate`` refers to a file as a whole."""
MAX_QUOTE = 160
"""A longer line of Erlang terms is quoted as the setting that it makes, and a longer block by its heading."""
_STANDARD_NAMES = frozenset((*BROKER_TARGETS, *BALANCER_TARGETS))
_DROP_INS = {"rabbitmq.conf": "*.conf", "haproxy.cfg": "*.cfg"}
"""The names of the further files that a program loads, by its main file."""


def suspects(
    measure: str,
    members: Iterable[Files],
    most: int = MAX_SHOWN,
    line: Series | None = None,
    beside: Iterable[Files] = (),
) -> str:
    """Format ``find_suspects`` for one symptom as ``; see FILE:LINE: TEXT (why), ...``, or as an empty string.

    ``measure`` is the symptom, ``most`` the number of suspects to show, and ``line`` the release series.
    """
    return format_locations(find_suspects([measure], members, line, beside), most)


def find_suspects(
    symptoms: Iterable[str], members: Iterable[Files], series: Series | None = None, beside: Iterable[Files] = ()
) -> list[Location]:
    """Return each suspect line in the files of ``members`` once, in the order of ``symptoms``. Secrets are masked.

    ``series`` is the brokers' release series, if known; settings without effect in it are ignored. ``beside`` has the
    files of healthy members, for comparison only. Raise KeyError for an unknown symptom.
    """
    searched = list(members)
    stack = StackContext([*searched, *beside])
    contexts = [Context(stack, files) for files in searched]
    rules = []
    for symptom in symptoms:
        rules += [rule.with_ports(stack.amqp_ports) for rule in RULES[symptom] if rule.applies_to(series)]

    distinct: dict[tuple[str, str], Location] = {}
    for rule in rules:
        for context in contexts:
            for location in _apply_rule(rule, context):
                distinct.setdefault((location.position, location.text), location)
    return list(distinct.values())


def _any_matches(pattern: str, lines: Lines) -> bool:
    return any(re.match(pattern, text) for _, text in lines)


def _find_ignored_nopreempt(context: Context) -> Lines:
    """Return each ``nopreempt`` line that keepalived ignores."""
    lines = [instance.values["nopreempt"].line for instance in context.instances if instance.ignores_nopreempt]
    return [(line.number, line.text) for line in lines]


def locate(file: ConfigFile, number: int, text: str, why: str, fix: str, rule: str = "") -> Location:
    """Return the location of a line, or of the ``WHOLE_FILE``. The file is named ``FOLDER/FILE``."""
    source, number_in_source = file.place(number)
    return Location(file=source.short_origin, line=number_in_source or None, text=text, why=why, fix=fix, rule=rule)


def _apply_rule(rule: Rule, context: Context) -> Iterator[Location]:
    """Yield the rule's suspects in one member's files."""
    lines_by_file = select_lines(rule.file, context, entries=rule.entries, all_sections=rule.all_sections)
    may_run_on_defaults = rule.file == "rabbitmq.conf" and context.member.is_broker
    if not lines_by_file and not may_run_on_defaults:
        return
    all_lines = list(itertools.chain.from_iterable(lines_by_file.values()))
    if not _meets_conditions(rule, all_lines, context):
        return

    if _lacks_required_setting(rule, all_lines, context):
        yield _locate_missing_setting(rule, list(lines_by_file))
    if rule.pattern:
        for file, lines in lines_by_file.items():
            for number, text in lines:
                for quote in _quote_matches(rule, file, number, text, context):
                    yield locate(file, number, quote, why=rule.message, fix=rule.fix, rule=rule.id)


def _meets_conditions(rule: Rule, lines: Lines, context: Context) -> bool:
    """Return whether the lines satisfy the rule's ``only_if`` and ``unless``."""
    if not rule.only_if and not rule.unless:
        return True
    ignored = _find_ignored_nopreempt(context)
    in_force = [(number, text) for number, text in lines if (number, text) not in ignored]
    if rule.unless and _any_matches(rule.unless, in_force):
        return False
    if rule.only_if:
        return _any_matches(rule.only_if, in_force)
    return True


def _lacks_required_setting(rule: Rule, lines: Lines, context: Context) -> bool:
    """Return whether the setting is missing, and has no default that the rule accepts."""
    if not rule.required or _any_matches(rule.required, lines):
        return False
    if rule.default:  # judged as if the user had written it
        return _is_suspect(rule, rule.default, context)
    return True


def _locate_missing_setting(rule: Rule, files: Sequence[ConfigFile]) -> Location:
    text = f"{rule.setting} is not set"
    if not files:
        return Location(rule.file, text=text, why=rule.message, fix=rule.fix, rule=rule.id)
    return locate(files[0], WHOLE_FILE, text, why=rule.message, fix=rule.fix, rule=rule.id)


def _is_suspect(rule: Rule, text: str, context: Context) -> bool:
    return rule.predicate is None or rule.predicate(text, context)


def _quote_matches(rule: Rule, file: ConfigFile, number: int, text: str, context: Context) -> Iterator[str]:
    """Yield the line if it is suspect. Of JSON, whose lines can be of any length, yield only keys with their values."""
    if rule.file.endswith(".json"):
        for key_and_value in rule.find_json_matches(text):
            if _is_suspect(rule, key_and_value, context):
                yield key_and_value
    elif re.match(rule.pattern, text) and _is_suspect(rule, text, context):
        yield _quote_line(rule, file, number, text)


def _quote_line(rule: Rule, file: ConfigFile, number: int, text: str) -> str:
    """Return the line as the user wrote it, rather than as it was normalised, unless that is too long."""
    if rule.file in ("rabbitmq.conf", "haproxy.cfg"):
        _, written = file.bare_lines[number - 1]
        is_long_term = file.name.endswith(".config") and len(written) > MAX_QUOTE
        if not is_long_term:
            return written.strip()

    quote = text.strip()
    if rule.file == "keepalived.conf" and len(quote) > MAX_QUOTE:
        heading = quote.partition("{")[0]
        return heading + "{ …"
    return quote


def find_symptoms(name: str, written: str) -> frozenset[str]:
    """Return the symptoms that a line can affect, whatever its value and context. ``name`` is a file name or path."""
    file = PurePosixPath(name).name
    text = join_words(split_words(written)) if file.endswith(".cfg") else strip_comment(name, written)
    if not text.strip():
        return frozenset()

    symptoms = set()
    for symptom, rules in RULES.items():
        if any(_searches_file(rule, file) and _line_matches(rule, text) for rule in rules):
            symptoms.add(symptom)
    return frozenset(symptoms)


def _searches_file(rule: Rule, name: str) -> bool:
    """Return whether the rule searches a file of this name. Definitions and drop-ins can have any name."""
    if rule.file == "definitions.json":
        return name.endswith(".json")
    if rule.file in _DROP_INS and name not in _STANDARD_NAMES:
        return fnmatchcase(name, _DROP_INS[rule.file])
    return fnmatchcase(name, rule.file)


def _line_matches(rule: Rule, text: str) -> bool:
    if rule.entries is not None:
        return False
    rule = rule.with_ports(DEFAULT_AMQP_PORTS)
    return any(re.match(pattern, text) for pattern in (rule.pattern, rule.required) if pattern)
