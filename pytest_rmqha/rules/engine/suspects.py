"""Applies the diagnosis rules: finds the configuration lines that can explain a symptom.

These lines are suspects, not proof. No verdict depends on them.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

from pytest_rmqha.base.text.location import MAX_SHOWN, Location, format_locations
from pytest_rmqha.deployment.deployment import SCRIPTED_SETTINGS
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.comments import strip_comment
from pytest_rmqha.formats.config_file import (
    BALANCER_TARGETS,
    BROKER_TARGETS,
    ConfigFile,
)
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS, join_words, split_words
from pytest_rmqha.formats.rabbitmq.broker_settings import has_computed_structure
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import WHOLE_FILE, Certainty, Match, Place, Rule, any_line_matches, describe_unread
from pytest_rmqha.rules.engine.searched_lines import select_lines
from pytest_rmqha.rules.engine.stack_context import StackContext, TopologyFacts
from pytest_rmqha.rules.engine.subjects import anchor, name_entries

MAX_QUOTE = 160
"""A longer line of Erlang terms is quoted as the setting that it makes, and a longer block by its heading."""
_STANDARD_NAMES = frozenset((*BROKER_TARGETS, *BALANCER_TARGETS))
_DROP_INS = {"rabbitmq.conf": "*.conf", "haproxy.cfg": "*.cfg"}
"""The names of the further files that a program loads, by its main file."""
_APPENDED_TEXT = re.compile(r"\becho [^$`;&|>\n]*>>\s*\S+")
"""Matches ``echo 'heartbeat = 5' >> rabbitmq.conf``, but no text that needs a shell to evaluate."""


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
    symptoms: Iterable[str],
    members: Iterable[Files],
    series: Series | None = None,
    beside: Iterable[Files] = (),
    facts: TopologyFacts | None = None,
) -> list[Location]:
    """Return each suspect line in the files of ``members`` once, in the order of ``symptoms``. Secrets are masked.

    ``find_matches`` explains the other arguments. Raise KeyError for an unknown symptom.
    """
    rules = []
    for symptom in symptoms:
        rules += RULES[symptom]

    matches = find_matches(rules, members, series, beside, facts)
    # A run watches the servers of every section, but its clients use only one listener.
    matches = [match for match in matches if match.context.is_tested or match.rule.all_sections]

    distinct: dict[tuple[str, str], Location] = {}
    for match in _prefer_planned(matches):
        location = locate_match(match)
        distinct.setdefault((location.position, location.quote), location)
    return list(distinct.values())


def _prefer_planned(matches: Sequence[Match]) -> Iterator[Match]:
    """Leave out a rule's mere suspicions if the plan states its defect at other lines.

    They stay if they may concern another queue or another section, whose failure the plan's lines would not explain.
    """
    planned_rules = {match.rule.id for match in matches if match.kind}
    for match in matches:
        has_other_subjects = match.rule.program == "definitions" or match.rule.all_sections
        if has_other_subjects or match.rule.id not in planned_rules or match.kind or match.supports(Certainty.WARNING):
            yield match


def find_matches(
    rules: Iterable[Rule],
    members: Iterable[Files],
    series: Series | None = None,
    beside: Iterable[Files] = (),
    facts: TopologyFacts | None = None,
) -> list[Match]:
    """Return the matches of each rule in each member's files. A file that members share is matched for each of them.

    ``series`` is the brokers' release series, if known; settings without effect in it are ignored. ``beside`` has the
    files of healthy members, for comparison only. Without ``facts``, a defect that depends on them is not reported.
    """
    return RulePass(members, series, beside, facts).find_matches(rules)


class RulePass:
    """Applies rules to the members of one stack, each rule at most once. ``find_matches`` explains the arguments."""

    def __init__(
        self,
        members: Iterable[Files],
        series: Series | None = None,
        beside: Iterable[Files] = (),
        facts: TopologyFacts | None = None,
    ) -> None:
        searched = list(members)
        self._stack = StackContext([*searched, *beside], series, facts)
        self._contexts = [Context(self._stack, files) for files in searched]
        self._matches: dict[Rule, list[Match]] = {}

    def find_matches(self, rules: Iterable[Rule]) -> list[Match]:
        matches = []
        for rule in rules:
            if rule not in self._matches:
                self._matches[rule] = [_allow_for_scripts(match) for match in self._apply(rule)]
            matches += self._matches[rule]
        return matches

    def _apply(self, rule: Rule) -> Iterator[Match]:
        if not rule.applies_to(self._stack.series):
            return
        for kind in rule.files:
            prepared = replace(rule, files=[kind]) if len(rule.files) > 1 else rule
            prepared = prepared.with_ports(self._stack.amqp_ports)
            for context in self._contexts:
                if kind == "haproxy.cfg" and len(context.listeners) > 1:
                    yield from _apply_to_listeners(prepared, context)
                else:
                    yield from _apply_rule(prepared, context)


def _allow_for_scripts(match: Match) -> Match:
    """Return the match as a mere suspect if a script may write the setting that it misses.

    Without the match, a known defect would count as repaired, and a failure would lose its cause.
    """
    return replace(match, at_most=Certainty.SUSPECT) if _misses_scripted_setting(match) else match


def _misses_scripted_setting(match: Match) -> bool:
    """Return whether the match says that a setting is missing which a script may write."""
    is_missing_setting = match.rule.program == "rabbitmq" and match.number == WHOLE_FILE
    if not is_missing_setting or match.depends_on != describe_unread(SCRIPTED_SETTINGS):
        return False
    files = match.context.stack.configuration
    if files is None or not match.rule.setting:
        return True
    containers = files.deployment.containers.values()
    scripts = "\n".join(f"{container.start_script}\n{container.build_steps}" for container in containers)
    return match.rule.setting in scripts or "/etc/rabbitmq" in _APPENDED_TEXT.sub("", scripts)


def locate_match(match: Match) -> Location:
    """Return a match as a failure lists it: where the plan has it, with secrets masked."""
    match = anchor(match)
    rule = match.rule
    if match.file is None:
        text = f"{match.text} on the brokers that have no such file"
        return Location(rule.file, text=text, why=rule.message, fix=match.fix, rule=rule.id)
    number = match.number or match.related_line
    location = locate(match.file, number, match.text, why=rule.message, fix=match.fix, rule=rule.id)
    return replace(location, subject=name_entries(match))


def _apply_to_listeners(rule: Rule, balancer: Context) -> Iterator[Match]:
    """Yield the rule's matches in an HAProxy with several AMQP listeners, each in the context of its listener."""
    if rule.finder or rule.all_sections:
        for match in _apply_rule(rule, balancer):
            yield replace(match, context=balancer.listeners_by_line.get(match.number, balancer))
        return
    for listener in balancer.listeners:
        for match in _search_lines(rule, listener):
            if listener.is_tested or match.kind:  # without a failure to explain, a suspicion is not enough
                yield match


def _apply_rule(rule: Rule, context: Context) -> Iterator[Match]:
    """Yield the rule's matches in one member's files."""
    if rule.finder is None:
        yield from _search_lines(rule, context)
        return
    for place in rule.finder(context):
        yield _match_place(rule, context, place)


def _match_place(rule: Rule, context: Context, place: Place) -> Match:
    match = Match(rule=rule, context=context, **vars(place))
    if match.file is None or match.number == WHOLE_FILE:
        return replace(match, depends_on=match.depends_on or _name_unread_settings(rule, context))
    return replace(match, text=_quote_line(rule, match.file, match.number, match.text))


def _search_lines(rule: Rule, context: Context) -> Iterator[Match]:
    """Yield the matches of the rule's ``required`` and ``pattern``."""
    lines_by_file = select_lines(rule.file, context, all_sections=rule.all_sections)
    may_run_on_defaults = rule.file == "rabbitmq.conf" and context.member.is_broker
    if not lines_by_file and not may_run_on_defaults:
        return
    all_lines = list(itertools.chain.from_iterable(lines_by_file.values()))
    if rule.only_if and not rule.only_if(all_lines, context):
        return

    if rule.required and not any_line_matches(rule.required, all_lines):
        yield _match_missing_setting(rule, context, list(lines_by_file))
    if rule.pattern:
        for file, lines in lines_by_file.items():
            for number, text in lines:
                for quote in _quote_matches(rule, file, number, text, context):
                    yield Match(rule=rule, context=context, file=file, number=number, text=quote)


def _match_missing_setting(rule: Rule, context: Context, files: Sequence[ConfigFile]) -> Match:
    return Match(
        rule=rule,
        context=context,
        file=files[0] if files else None,
        number=WHOLE_FILE,
        text=rule.absence or f"{rule.setting} is not set",
        depends_on=_name_unread_settings(rule, context),
    )


def _name_unread_settings(rule: Rule, context: Context) -> str:
    """Return what may have a setting that the rule misses."""
    is_about_settings = rule.program == "rabbitmq" and bool(rule.pattern or rule.required)
    if not is_about_settings:
        return ""
    computed_files = [file.name for file in context.settings.files if has_computed_structure(file)]
    return describe_unread(context.member.unread_settings or next(iter(computed_files), ""))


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
    return any(_is_of_kind(name, kind) for kind in rule.files)


def _is_of_kind(name: str, kind: str) -> bool:
    """Return whether a file of this name can be of this kind. Definitions and drop-ins can have any name."""
    if kind == "definitions.json":
        return name.endswith(".json")
    if kind in _DROP_INS and name not in _STANDARD_NAMES:
        return fnmatchcase(name, _DROP_INS[kind])
    return fnmatchcase(name, kind)


def _line_matches(rule: Rule, text: str) -> bool:
    rule = rule.with_ports(DEFAULT_AMQP_PORTS)
    return any(re.match(pattern, text) for pattern in (rule.pattern, rule.required) if pattern)
