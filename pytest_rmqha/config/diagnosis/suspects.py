"""Applies the diagnosis rules: finds the configuration lines that can explain a symptom.

These lines are suspects, not proof. No verdict depends on them.
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from pytest_rmqha.config.diagnosis.context import Context, StackContext
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS, NOTIFY_SCRIPTS, START_SCRIPTS, EntryFilter, Rule
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.haproxy.parser import DEFAULT_AMQP_PORTS, Lines, join_words, split_words
from pytest_rmqha.config.keepalived.parser import ReadLine
from pytest_rmqha.config.loading.origin import Files, find_imported_definitions
from pytest_rmqha.config.rabbitmq.definitions import find_entry_line, read_definitions
from pytest_rmqha.config.source.comments import strip_comment
from pytest_rmqha.config.source.config_file import (
    BALANCER_TARGETS,
    BROKER_TARGETS,
    ConfigFile,
    get_member,
    join_haproxy_configs,
)
from pytest_rmqha.expectations.series import Series
from pytest_rmqha.location import MAX_SHOWN, Location, format_locations

MAX_QUOTE = 160
"""A longer line of Erlang terms is quoted as the setting that it makes, and a longer block by its heading."""
_ADDRESS_BLOCK = re.compile(r"(?:unicast_peer|virtual_ipaddress)\b")
"""Matches the start of ``unicast_peer {`` and ``virtual_ipaddress {``."""
_STANDARD_NAMES = frozenset((*BROKER_TARGETS, *BALANCER_TARGETS))
_DROP_INS = {"rabbitmq.conf": "*.conf", "haproxy.cfg": "*.cfg"}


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
        rules += [rule.with_ports(stack.amqp) for rule in RULES[symptom] if rule.applies_to(series)]

    distinct: dict[tuple[str, str], Location] = {}
    for rule in rules:
        for context in contexts:
            for location in _apply_rule(rule, context):
                distinct.setdefault((location.position, location.text), location)
    return list(distinct.values())


def find_searched_files(kind: str, members: Sequence[Files]) -> list[ConfigFile]:
    """Return the files that a rule with this ``file`` searches."""
    stack = StackContext(members)
    searched: list[ConfigFile] = []
    for files in members:
        searched += _select_lines(kind, Context(stack, files)).keys()
    return searched


def _select_lines(
    kind: str, context: Context, *, entries: EntryFilter | None = None, all_sections: bool = False
) -> Mapping[ConfigFile, Lines]:
    """Return the numbered lines of the member's files of this kind, without comments. ``Rule`` explains the options."""
    if kind == "keepalived.conf":
        return {file: _list_keepalived_lines(file, context) for file in context.keepalived.files}
    if kind == "definitions.json":
        return {file: _list_definition_lines(file, entries, context) for file in find_imported_definitions(context.own)}
    if kind == "rabbitmq.conf":
        return {file: _list_setting_lines(file, context) for file in context.settings.files}
    if kind == "haproxy.cfg" and not get_member(context.own).is_broker:
        if context.haproxy is None:
            return {}
        lines = context.haproxy_lines if all_sections else context.haproxy_amqp_lines
        return {context.haproxy: lines}
    return {file: _list_code_lines(file) for file in context.own if _is_of_kind(file, kind, context)}


def _is_of_kind(file: ConfigFile, kind: str, context: Context) -> bool:
    is_broker = get_member(context.own).is_broker
    if kind == START_SCRIPTS and is_broker:
        return file.is_script
    if kind == CHECK_SCRIPTS and not is_broker:
        return file.is_script and _is_check_script(file, context)
    if kind == NOTIFY_SCRIPTS and not is_broker:
        return file.is_script and _is_notify_script(file, context)
    return file.name == kind


def _list_setting_lines(file: ConfigFile, context: Context) -> Lines:
    """Return the file's effective settings in the notation of rabbitmq.conf."""
    settings = context.settings.values.values()
    return [(setting.line, f"{setting.key} = {setting.value}") for setting in settings if setting.file == file]


def _list_definition_lines(file: ConfigFile, entries: EntryFilter | None, context: Context) -> Lines:
    """Return every line, or else each key and value of the entries that the filter selects."""
    if entries is None:
        return _list_code_lines(file)
    section, is_selected = entries
    lines = []
    for entry in read_definitions(file).get(section, []):
        if is_selected(entry, context):
            for key, value in entry.items():
                number = find_entry_line(file, section, entry, key)
                lines.append((number, json.dumps({key: value}, ensure_ascii=False)))
    return lines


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


def _join_up_to_closing_brace(lines: Iterable[ReadLine]) -> str:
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
    for config in join_haproxy_configs(context.own):
        if any(_names_script(text, script) for _, text in config.bare_lines):
            return True
    return False


def _is_notify_script(script: ConfigFile, context: Context) -> bool:
    return any(keyword.startswith("notify") and keyword != "notify_stop" for keyword in _find_calls(script, context))


def _list_code_lines(file: ConfigFile) -> Lines:
    return [(number, text) for number, text in file.bare_lines if text.strip()]


def _any_matches(pattern: str, lines: Lines) -> bool:
    return any(re.match(pattern, text) for _, text in lines)


def _find_cancelled_lines(context: Context) -> Lines:
    """Return each ``nopreempt`` line that keepalived ignores."""
    lines = [instance.values["nopreempt"].line for instance in context.instances if instance.ignores_nopreempt]
    return [(line.number, line.text) for line in lines]


def locate(file: ConfigFile, number: int, text: str, why: str, fix: str, rule: str = "") -> Location:
    """Return the location of a line, or of the file if its ``number`` is 0. The file is named ``FOLDER/FILE``."""
    source, number_in_source = file.place(number)
    return Location(file=source.short_origin, line=number_in_source or None, text=text, why=why, fix=fix, rule=rule)


def _apply_rule(rule: Rule, context: Context) -> Iterator[Location]:
    """Yield the rule's suspects in one member's files."""
    lines_by_file = _select_lines(rule.file, context, entries=rule.entries, all_sections=rule.all_sections)
    may_run_on_defaults = rule.file == "rabbitmq.conf" and get_member(context.own).is_broker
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
    cancelled = _find_cancelled_lines(context)
    in_force = [(number, text) for number, text in lines if (number, text) not in cancelled]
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
    return locate(files[0], 0, text, why=rule.message, fix=rule.fix, rule=rule.id)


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
