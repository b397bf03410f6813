"""Applies the diagnosis rules: finds the configuration lines that can explain a symptom.

These lines are suspects, not proof. No verdict depends on them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from pytest_rmqha.config.diagnosis.context import Context, StackContext
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS, NOTIFY_SCRIPTS, START_SCRIPTS, Rule
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.haproxy.parser import DEFAULT_AMQP_PORTS, Lines, join_words, split_words
from pytest_rmqha.config.keepalived.parser import ReadLine, read
from pytest_rmqha.config.loading.origin import Files, find_imported_definitions
from pytest_rmqha.config.rabbitmq.definitions import find_entry_line, read_definitions
from pytest_rmqha.config.source.comments import strip_comment
from pytest_rmqha.config.source.config_file import TARGETS, ConfigFile, get_member, join_haproxy_configs
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.location import MAX_SHOWN, Location, format_locations

MAX_QUOTE = 160
"""A longer line of Erlang terms is quoted as the setting that it makes, and a longer block by its heading."""
_JSON_VALUE = r'(?:\s*:\s*(?:"[^"]*"|[\w.-]+))?'
_ADDRESS_BLOCK = re.compile(r"(?:unicast_peer|virtual_ipaddress)\b")
_STANDARD_NAMES = frozenset(name for names in TARGETS.values() for name in names)
_DROP_INS = {"rabbitmq.conf": "*.conf", "haproxy.cfg": "*.cfg"}


def suspects(
    measure: str,
    members: Iterable[Files],
    most: int = MAX_SHOWN,
    line: Line | None = None,
    beside: Iterable[Files] = (),
) -> str:
    """Return the suspects for one symptom as ``; see FILE:LINE: TEXT (why), ...``, or an empty string. See ``find_suspects``."""
    return format_locations(find_suspects([measure], members, line, beside), most)


def find_suspects(
    symptoms: Iterable[str], members: Iterable[Files], line: Line | None = None, beside: Iterable[Files] = ()
) -> list[Location]:
    """Return each suspect line in the files of ``members`` once, in the order of ``symptoms``. Secrets are masked.

    ``line`` is the brokers' release series, if known; settings without effect in it are ignored. ``beside`` has the files of
    healthy members, for comparison only. Raise KeyError for an unknown symptom.
    """
    searched = list(members)
    stack = StackContext([*searched, *beside])
    rules = [rule.with_ports(stack.amqp) for symptom in symptoms for rule in RULES[symptom] if rule.applies_to(line)]
    contexts = [Context(stack, files) for files in searched]
    found: dict[tuple[str, str], Location] = {}
    for location in (one for rule in rules for context in contexts for one in _apply(rule, context)):
        found.setdefault((location.position, location.text), location)
    return list(found.values())


def find_searched_files(kind: str, members: Sequence[Files]) -> list[ConfigFile]:
    """Return the files that a rule with this ``file`` searches."""
    stack, rule = StackContext(members), Rule(id="", symptoms=(), message="", fix="", file=kind)
    return [file for files in members for file in _lines_of(rule, Context(stack, files))]


def _lines_of(rule: Rule, context: Context) -> Mapping[ConfigFile, Lines]:
    """Return the member's lines that the rule searches, by file and without comments."""
    files = context.own
    if rule.file == "keepalived.conf":
        names, loaded = context.keepalived
        return {file: _with_addresses([line for line in loaded if line.file == file]) for file in names}
    if rule.file == "definitions.json":
        return {file: _definition_lines(file, rule, context) for file in find_imported_definitions(files)}
    if rule.file == "rabbitmq.conf":
        settings = [(one.file, (one.line, f"{one.key} = {one.value}")) for one in context.settings.values.values()]
        return {file: [line for source, line in settings if source == file] for file in context.settings.files}
    if get_member(files).is_broker:
        is_script_rule = rule.file == START_SCRIPTS
        return {f: _code_lines(f) for f in files if (f.is_script if is_script_rule else f.name == rule.file)}
    if rule.file == CHECK_SCRIPTS:
        return {file: _code_lines(file) for file in files if file.is_script and _is_check_script(file, context)}
    if rule.file == NOTIFY_SCRIPTS:
        return {file: _code_lines(file) for file in files if file.is_script and _is_notify_script(file, context)}
    if rule.file == "haproxy.cfg":
        return {cfg: everything if rule.all_sections else serving for cfg, everything, serving in context.haproxy}
    return {file: _code_lines(file) for file in files if file.name == rule.file}


def _definition_lines(file: ConfigFile, rule: Rule, context: Context) -> Lines:
    """Return every line, or else each key and value of the entries that the rule selects."""
    if rule.entries is None:
        return _code_lines(file)
    section, is_selected = rule.entries
    return [
        (find_entry_line(file, section, entry, key), json.dumps({key: value}, ensure_ascii=False))
        for entry in read_definitions(file).get(section, [])
        if is_selected(entry, context)
        for key, value in entry.items()
    ]


def _with_addresses(lines: Iterable[ReadLine]) -> Lines:
    """Return the lines, with each address block also appended to its heading, so that a rule sees the addresses."""
    found: list[tuple[int, str]] = []
    heading: int | None = None
    for line in lines:
        if heading is not None:
            found[heading] = (found[heading][0], f"{found[heading][1]} {line.text}")
        elif _ADDRESS_BLOCK.match(line.text):
            heading = len(found)
        found.append((line.number, line.text))
        heading = None if "}" in line.text else heading
    return found


def _path_pattern(script: ConfigFile) -> re.Pattern[str]:
    return re.compile(rf"{re.escape(script.target)}(?![\w.-])")


def _find_calls(script: ConfigFile, context: Context) -> list[str] | None:
    """Return the keywords with which keepalived calls the script, except in untracked checks; None if no line names it."""
    name = _path_pattern(script)
    if not any(name.search(line.text) for line in read(context.own, get_member(context.own).host).lines):
        return None
    return [line.text.split()[0] for line in context.keepalived[1] if name.search(line.text)]


def _is_check_script(script: ConfigFile, context: Context) -> bool:
    """Return False for a notify script, an untracked check, and an external check that only HAProxy runs."""
    calls = _find_calls(script, context)
    if calls is not None:
        return not all(word.startswith("notify") for word in calls)
    return not any(
        _path_pattern(script).search(line) for cfg in join_haproxy_configs(context.own) for _, line in cfg.bare_lines
    )


def _is_notify_script(script: ConfigFile, context: Context) -> bool:
    calls = _find_calls(script, context) or ()
    return any(word.startswith("notify") and word != "notify_stop" for word in calls)


def _code_lines(file: ConfigFile) -> Lines:
    return [(number, line) for number, line in file.bare_lines if line.strip()]


def _any_matches(pattern: str, lines: Iterable[tuple[int, str]]) -> bool:
    return any(re.match(pattern, line) for _, line in lines)


def _cancelled(context: Context) -> Lines:
    """Return each ``nopreempt`` line that keepalived ignores."""
    instances = [one for one in context.instances if "nopreempt" in one.values and not one.never_preempts]
    lines = [instance.values["nopreempt"][0] for instance in instances]
    return [(line.number, line.text) for line in lines]


def locate(file: ConfigFile, line: int, text: str, why: str, fix: str, rule: str = "") -> Location:
    """Return the location of a line, or of the file if ``line`` is 0. The file is named ``FOLDER/FILE``."""
    source, number = file.place(line)
    return Location("/".join(source.origin.parts[-2:]), number or None, text, why, fix, rule)


def _apply(rule: Rule, context: Context) -> Iterator[Location]:
    lines = _lines_of(rule, context)
    everything = [line for of_file in lines.values() for line in of_file]
    cancelled = _cancelled(context) if rule.only_if or rule.unless else ()
    in_force = [line for line in everything if line not in cancelled]
    has_defaults_only = not lines and rule.file == "rabbitmq.conf" and get_member(context.own).is_broker
    if (not lines and not has_defaults_only) or (rule.only_if and not _any_matches(rule.only_if, in_force)):
        return
    if rule.unless and _any_matches(rule.unless, in_force):
        return
    is_missing = rule.required and not _any_matches(rule.required, everything)
    if is_missing and (not rule.default or _is_suspect(rule, rule.default, context)):
        text = f"{rule.setting} is not set"
        if has_defaults_only:
            yield Location(rule.file, text=text, why=rule.message, fix=rule.fix, rule=rule.id)
        else:
            yield locate(next(iter(lines)), 0, text, rule.message, rule.fix, rule.id)
    for file, of_file in lines.items() if rule.pattern else ():
        for number, line in of_file:
            for text in _quote_matches(rule, file, number, line, context):
                yield locate(file, number, text, rule.message, rule.fix, rule.id)


def _is_suspect(rule: Rule, text: str, context: Context) -> bool:
    return rule.predicate is None or rule.predicate(text, context)


def _quote_matches(rule: Rule, file: ConfigFile, number: int, line: str, context: Context) -> Iterator[str]:
    """Yield the line if it is suspect. JSON lines can be of any length, so yield only the matching keys and their values."""
    if rule.file.endswith(".json"):
        entries = (found[0] for found in re.finditer(rule.pattern.removeprefix(".*") + _JSON_VALUE, line))
        yield from (entry for entry in entries if _is_suspect(rule, entry, context))
    elif re.match(rule.pattern, line) and _is_suspect(rule, line, context):
        written = file.bare_lines[number - 1][1] if rule.file in ("rabbitmq.conf", "haproxy.cfg") else line
        is_long = file.name.endswith(".config") and len(written) > MAX_QUOTE
        shown = (line if is_long else written).strip()
        is_long_block = rule.file == "keepalived.conf" and len(shown) > MAX_QUOTE
        yield f"{shown.partition('{')[0]}{{ …" if is_long_block else shown


def find_symptoms(name: str, line: str) -> frozenset[str]:
    """Return the symptoms that a line can affect, whatever its value and context. ``name`` is its file's name or path."""
    file = PurePosixPath(name).name
    text = join_words(split_words(line)) if file.endswith(".cfg") else strip_comment(name, line)
    return frozenset(
        symptom
        for symptom, rules in RULES.items()
        if text.strip() and any(_searches(rule, file) and _line_matches(rule, text) for rule in rules)
    )


def _searches(rule: Rule, name: str) -> bool:
    """Return whether the rule searches a file of this name. Definitions and drop-ins can have any name."""
    pattern = rule.file if name in _STANDARD_NAMES else _DROP_INS.get(rule.file, rule.file)
    return fnmatchcase(name, "*.json" if rule.file == "definitions.json" else pattern)


def _line_matches(rule: Rule, text: str) -> bool:
    usual = rule.with_ports(DEFAULT_AMQP_PORTS)
    return rule.entries is None and any(re.match(one, text) for one in (usual.pattern, usual.required) if one)
