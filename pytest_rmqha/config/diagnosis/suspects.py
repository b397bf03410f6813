"""From a broken measure back to the lines that can have caused it, as ``file:line: text``.

A red run measured what clients and operators see; these are the places where one looks first, found by the keys that
govern the measure and whose values can do it harm. They are suspects, not proof: the verdict never depends on them. Pure.

Which measures a single line of a configuration governs, by the rules that name suspect lines. Pure.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from pytest_rmqha.config.diagnosis.context import Context, WholeStack
from pytest_rmqha.config.diagnosis.rule import NOTIFIED, Rule
from pytest_rmqha.config.diagnosis.rules.measures import MEASURES as MEASURES
from pytest_rmqha.config.haproxy.parser import USUAL_AMQP, Lines, typed, words_of
from pytest_rmqha.config.keepalived.parser import ReadLine, read
from pytest_rmqha.config.loading.origin import Files, imported_definitions
from pytest_rmqha.config.rabbitmq.definitions import definitions_of, line_of
from pytest_rmqha.config.source.comments import without_comment
from pytest_rmqha.config.source.config_file import TARGETS, ConfigFile, haproxy_texts, member_of
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.location import MAX_SHOWN, Location, format_locations
from pytest_rmqha.masking.words import veiled

_VALUE = r'(?:\s*:\s*(?:"[^"]*"|[\w.-]+))?'
_OF_ADDRESSES = re.compile(r"(?:unicast_peer|virtual_ipaddress)\b")
AS_WRITTEN = ("rabbitmq.conf", "haproxy.cfg")
"""What is quoted as it stands there, and not as it is understood."""
LONGEST = 160  # of a line of Erlang terms or a block of addresses that is quoted; of a longer one what it states is


def suspects(
    measure: str,
    members: Iterable[Files],
    most: int = MAX_SHOWN,
    line: Line | None = None,
    beside: Iterable[Files] = (),
) -> str:
    """``; see FILE:LINE: TEXT (why) …``, or nothing where no line is suspect. ``members``: the files of each.

    ``line``: the RabbitMQ line of the brokers, where it is known; what does nothing there is no suspect. A password in a line
    of a file is ``***``. ``beside``: the files of members that are in order, for comparison. KeyError for a measure that has no rules: a spelling mistake of ours.
    """
    return format_locations(find_suspects([measure], members, line=line, beside=beside), most)


def find_suspects(
    measures: Iterable[str], members: Iterable[Files], line: Line | None = None, beside: Iterable[Files] = ()
) -> list[Location]:
    """``FILE:LINE: TEXT (why)`` of every suspect, each place once, those of the first measure first. The rest as ``suspects``."""
    known = list(members)
    stack = WholeStack([*known, *beside])
    in_force = [r for measure in measures for r in MEASURES[measure] if line is None or r.means_something_to(line)]
    rules = [rule.of_ports(stack.amqp) for rule in in_force]
    contexts = [Context(stack, files) for files in known]
    found: dict[tuple[str, str], Location] = {}
    for location in (one for rule in rules for context in contexts for one in _told(rule, context)):
        found.setdefault((location.position, location.text), location)
    return list(found.values())


def _lines_of(rule: Rule, context: Context) -> Mapping[ConfigFile, Lines]:
    """What a member's files say that the rule is about, file by file, without comments."""
    files = context.own
    if rule.file == "keepalived.conf":
        names, read_there = context.keepalived
        return {file: _with_addresses([line for line in read_there if line.file == file]) for file in names}
    if rule.file == "definitions.json":
        return {file: _of_definitions(file, rule, context) for file in imported_definitions(files)}
    if rule.file == "rabbitmq.conf":
        stated = [(one.file, (one.line, f"{one.key} = {one.value}")) for one in context.settings.values.values()]
        return {file: [line for of, line in stated if of == file] for file in context.settings.files}
    if rule.file == "*.sh":
        return {file: _live(file) for file in files if file.is_script and _checks_haproxy(file, context)}
    if rule.file == NOTIFIED:
        return {file: _live(file) for file in files if file.is_script and _is_notified(file, context)}
    if rule.file == "haproxy.cfg":
        return {cfg: serving if rule.amqp else everything for cfg, everything, serving in context.haproxy}
    return {file: _live(file) for file in files if _is_of(rule, file)}


def _of_definitions(file: ConfigFile, rule: Rule, context: Context) -> Lines:
    """Every line, or each key of the entries that the rule is about, with its value."""
    if rule.entries is None:
        return _live(file)
    section, counts = rule.entries
    return [
        (line_of(file, section, entry, key), json.dumps({key: value}, ensure_ascii=False))
        for entry in definitions_of(file).get(section, [])
        if counts(entry, context)
        for key, value in entry.items()
    ]


def _with_addresses(lines: Iterable[ReadLine]) -> Lines:
    """Each line; the heading of a block of addresses with all of the block, for they are what is right or wrong in it."""
    found: list[tuple[int, str]] = []
    heading: int | None = None
    for line in lines:
        if heading is not None:
            found[heading] = (found[heading][0], f"{found[heading][1]} {line.text}")
        elif _OF_ADDRESSES.match(line.text):
            heading = len(found)
        found.append((line.number, line.text))
        heading = None if "}" in line.text else heading
    return found


def _is_of(rule: Rule, file: ConfigFile) -> bool:
    return file.name.endswith(rule.file[1:]) if rule.file[0] == "*" else file.name == rule.file


def _names(script: ConfigFile) -> re.Pattern[str]:
    return re.compile(rf"{re.escape(script.target)}(?![\w.-])")


def _calls_of(script: ConfigFile, context: Context) -> list[str] | None:
    """By which words the member's keepalived calls it, without checks that nobody tracks; None where no line names it."""
    its_name = _names(script)
    if not any(its_name.search(line.text) for line in read(context.own, member_of(context.own).host).lines):
        return None
    return [line.text.split()[0] for line in context.keepalived[1] if its_name.search(line.text)]


def _checks_haproxy(script: ConfigFile, context: Context) -> bool:
    """Not where keepalived calls it when something has happened, or never, or haproxy alone does, to check a broker."""
    calls = _calls_of(script, context)
    if calls is not None:
        return not all(word.startswith("notify") for word in calls)
    return not any(_names(script).search(line) for cfg in haproxy_texts(context.own) for _, line in cfg.bare_lines)


def _is_notified(script: ConfigFile, context: Context) -> bool:
    """Not where it is called at keepalived's own end alone."""
    calls = _calls_of(script, context) or ()
    return any(word.startswith("notify") and word != "notify_stop" for word in calls)


def _live(file: ConfigFile) -> Lines:
    """(number, line) of those that say something, without their comments."""
    return [(number, line) for number, line in file.bare_lines if line.strip()]


def _states(pattern: str, lines: Iterable[tuple[int, str]]) -> bool:
    return any(re.match(pattern, line) for _, line in lines)


def _cancelled(context: Context) -> Lines:
    """Each ``nopreempt`` that keepalived drops."""
    instances = [one for one in context.instances if "nopreempt" in one.values and not one.never_preempts]
    stated = [instance.values["nopreempt"][0] for instance in instances]
    return [(line.number, line.text) for line in stated]


def locate(file: ConfigFile, line: int, text: str, why: str = "", fix: str = "", rule: str = "") -> Location:
    """Return the location of a line, or of the file if ``line`` is 0. The file is named ``FOLDER/FILE``."""
    source, number = file.place(line)
    return Location("/".join(source.origin.parts[-2:]), number or None, text, why, fix, rule)


def _told(rule: Rule, context: Context) -> Iterator[Location]:
    """What the rule finds in one member's files, and why it is suspect."""
    lines = _lines_of(rule, context)
    everything = [line for of_file in lines.values() for line in of_file]
    cancelled = _cancelled(context) if rule.given or rule.without else ()
    in_force = [line for line in everything if line not in cancelled]
    if not lines or (rule.given and not _states(rule.given, in_force)):
        return
    if rule.without and _states(rule.without, in_force):
        return
    is_stated = bool(rule.unless) and _states(rule.unless, everything)
    is_missed = not (rule.harms and rule.usual) or rule.harms(rule.usual, context)
    if rule.unless and not is_stated and is_missed and rule.shows in ("", rule.unless):
        yield locate(next(iter(lines)), 0, f"nothing says {_key(rule.unless)}", "" if rule.shows else rule.why)
    if rule.shows and not (is_stated and rule.unless != rule.shows):
        for file, of_file in lines.items():
            for number, line in of_file:
                found = _excerpts(rule, file, number, line, context)
                yield from (locate(file, number, text, rule.why) for text in found)


def _excerpts(rule: Rule, file: ConfigFile, number: int, line: str, context: Context) -> Iterator[str]:
    """The line; of a JSON file, whose lines may be of any length, what matches and its value. Never a password."""

    def does_harm(text: str) -> bool:
        return rule.harms is None or rule.harms(text, context)

    if not rule.file.endswith(".json"):
        if re.match(rule.shows, line) and does_harm(line):
            stands = file.bare_lines[number - 1][1] if rule.file in AS_WRITTEN else line
            is_long = file.name.endswith(".config") and len(stands) > LONGEST
            shown = (line if is_long else stands).strip()
            is_long_block = rule.file == "keepalived.conf" and len(shown) > LONGEST
            yield veiled(f"{shown.partition('{')[0]}{{ …" if is_long_block else shown)
    else:
        entries = (found[0] for found in re.finditer(rule.shows.removeprefix(".*") + _VALUE, line))
        yield from (veiled(entry) for entry in entries if does_harm(entry))


def _key(pattern: str) -> str:
    """The words of a pattern, for people."""
    return re.sub(r"\\[sb][*+]?|\.\*|[()\\]", " ", pattern).replace("|", " or ").replace("  ", " ").strip(' "=')


KNOWN = frozenset(name for names in TARGETS.values() for name in names)
FURTHER = {"rabbitmq.conf": "*.conf", "haproxy.cfg": "*.cfg"}


def governed(name: str, line: str) -> frozenset[str]:
    """``name``: the file's, or its path in the container. Whether the line is wrong does not matter, nor what stands around it."""
    file = PurePosixPath(name).name
    text = typed(words_of(line)) if file.endswith(".cfg") else without_comment(name, line)
    return frozenset(
        measure
        for measure, rules in MEASURES.items()
        if text.strip() and any(_is_about(rule, file) and _line_matches(rule, text) for rule in rules)
    )


def _is_about(rule: Rule, name: str) -> bool:
    """A broker loads its definitions from a file of any name, and programs read further files of settings."""
    pattern = rule.file if name in KNOWN else FURTHER.get(rule.file, rule.file)
    return fnmatchcase(name, "*.json" if rule.file == "definitions.json" else pattern)


def _line_matches(rule: Rule, text: str) -> bool:
    usual = rule.of_ports(USUAL_AMQP)
    return rule.entries is None and any(re.match(pattern, text) for pattern in (usual.shows, usual.unless) if pattern)
