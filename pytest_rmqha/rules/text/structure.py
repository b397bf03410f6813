"""Rules for files whose structure is broken. Most keywords and values are left to the programs' own checkers.

No finding is fatal, because those checkers decide whether a run starts. None quotes a line, which may hold a secret.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.formats.config_file import ConfigFile, LineProblem, find_file
from pytest_rmqha.formats.erlang.erlang_expressions import parse_expressions
from pytest_rmqha.formats.erlang.erlang_terms import ErlangSyntaxError, UnsupportedTermError, parse_terms
from pytest_rmqha.formats.haproxy.structure import (
    find_invalid_durations,
    find_misspelt_keywords,
    find_undefined_backends,
    find_unmatched_conditions,
    list_certain_lines,
)
from pytest_rmqha.formats.keepalived.braces import find_unmatched_braces
from pytest_rmqha.formats.keepalived.headings import find_misspelt_headings
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    SERVER_LINE,
    Example,
    FileTexts,
    haproxy_cfg,
    keepalived_conf,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, describe_unread, finder_rule
from pytest_rmqha.rules.preflight.vrrp import KEEPALIVED_MANUAL
from pytest_rmqha.rules.rabbitmq.release_series import get_version
from pytest_rmqha.rules.text.characters import is_template

_PUNCTUATION = re.compile(r"[^\w\s]+")
"""Matches a word that cannot be a keyword, such as ``}`` or ``=======``."""
_CONFLICT_MARKER = re.compile(r"([<=>|])\1{6}")
"""Matches the start of ``<<<<<<< HEAD``."""
_INI_LINE = re.compile(r"\s*(;|[\w.-]+\s*:)")
"""Matches ``; comment`` and ``heartbeat: 20``."""
_REWRITING_COMMAND = re.compile(r"\b(sed|envsubst|tee)\b|>\s*\S+\.(cfg|conf)\b")
"""Matches in ``sed -i s/A/B/ haproxy.cfg`` and ``cat backends >> haproxy.cfg``."""
_CONFIG_ARGUMENT = re.compile(r"(?<!\S)-f\s+(\S*(?:haproxy|\.cfg)\S*)")
"""Captures the path in ``-f /etc/haproxy/backends.cfg``."""


def _name_unread_source(context: Context) -> str:
    """Return what may complete or rewrite the member's files before its program reads them, or an empty string."""
    if context.member.is_broker:
        return context.member.unread_settings
    container = context.stack.find_container(context.files)
    if container is None:
        return ""
    if _REWRITING_COMMAND.search(container.start_script):
        return "what the start command writes"
    for path in _CONFIG_ARGUMENT.findall(container.start_script):
        if "haproxy.cfg" not in path:
            return f"what HAProxy loads from {path}"
    return ""


def _report(problems: Sequence[LineProblem], context: Context) -> Iterator[Place]:
    """Yield the places of the problems, except in a template, whose structure is not final."""
    files = {problem.file for problem in problems}
    templates = [file for file in files if is_template(file)]
    for problem in problems:
        if problem.file in templates:
            continue
        yield Place(
            file=problem.file,
            number=min(problem.line, len(problem.file.bare_lines)),  # the end of a file counts as its last line
            text=problem.reason,
            detail=problem.reason,
            depends_on=describe_unread(_name_unread_source(context)),
        )


@finder_rule(
    id="rabbitmq.not-a-setting",
    title="A line of rabbitmq.conf is not a setting",
    rank=FIRST,
    source="conf_parse.peg",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="RabbitMQ does not start if a line is not a setting, an include or a comment",
    fix="Write the line as 'name = value', or remove it.",
    example=Example(before=rabbitmq_conf("heartbeat 20"), after=rabbitmq_conf("heartbeat = 20")),
)
def find_lines_without_setting(context: Context) -> Iterator[Place]:
    if not context.member.is_broker:
        return
    problems = []
    for file, number, text in context.settings.malformed:
        may_be_converted = file.origin.suffix in (".yaml", ".yml") and _INI_LINE.match(text)  # by the Cluster Operator
        if not may_be_converted:
            reason = "this line is not of the form 'name = value', so RabbitMQ does not start"
            problems.append(LineProblem(file, number, reason))
    yield from _report(problems, context)


@finder_rule(
    id="rabbitmq.invalid-terms",
    title="A file of Erlang terms has a syntax error",
    files=["advanced.config"],
    rank=FIRST,
    source="Erlang manual, file:consult/1",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="RabbitMQ does not start if it cannot parse advanced.config, rabbitmq.config or enabled_plugins",
    fix="Close every bracket, separate the items with commas, and end the list with a full stop.",
    example=Example(
        before=text_file("advanced.config", "[{rabbit, [{heartbeat, 20}]."),
        after=text_file("advanced.config", "[{rabbit, [{heartbeat, 20}]}]."),
    ),
)
def find_invalid_terms(context: Context) -> Iterator[Place]:
    if not context.member.is_broker:
        return
    has_only_terms = releases.EVALUATED_ADVANCED_CONFIG.is_missing_from(get_version(context))
    for file in _list_term_files(context):
        parse = parse_expressions if file.name == "advanced.config" and not has_only_terms else parse_terms
        try:
            parse(file.text)
        except UnsupportedTermError:
            continue
        except ErlangSyntaxError as error:
            problem = LineProblem(file, error.line, f"RabbitMQ cannot parse this file: {error.why}")
            yield from _report([problem], context)


def _list_term_files(context: Context) -> list[ConfigFile]:
    """Return the files of Erlang terms that the broker reads."""
    files = [file for file in context.settings.files if file.name in ("advanced.config", "rabbitmq.config")]
    plugins = find_file(context.files, "enabled_plugins")
    variables = ("ENABLED_PLUGINS", "ENABLED_PLUGINS_FILE")
    is_overridden = any(get_variable(name, context.files, context.member.environment).value for name in variables)
    if plugins and not is_overridden:
        files.append(plugins)
    return files


def _route_to(backend: str) -> FileTexts:
    frontend = ["frontend amqp", "    bind :5672", f"    default_backend {backend}"]
    return text_file("haproxy.cfg", *frontend, "backend brokers", f"    {SERVER_LINE}")


@finder_rule(
    id="haproxy.undefined-backend",
    title="HAProxy refers to a backend that is not defined",
    rank=FIRST,
    source="HAProxy manual, use_backend",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="HAProxy does not start if default_backend or use_backend names no backend or listen section",
    fix="Correct the name, or supply the section that defines the backend.",
    example=Example(before=_route_to("broker"), after=_route_to("brokers")),
)
def find_references_to_undefined_backends(context: Context) -> Iterator[Place]:
    if context.member.is_broker or context.haproxy is None:
        return
    problems = []
    for number, name in find_undefined_backends(context.sections):
        reason = f"no backend or listen section is named {name}, so HAProxy does not start"
        problems.append(LineProblem(context.haproxy, number, reason))
    yield from _report(problems, context)


@finder_rule(
    id="haproxy.broken-structure",
    title="The structure of haproxy.cfg is broken",
    rank=FIRST,
    source="HAProxy manual, 2.1 and 2.4",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="HAProxy does not start with an unmatched .if or .endif, or with a line that begins with no keyword",
    fix="Give each .if one .endif, and remove stray lines such as the markers of a merge conflict.",
    example=Example(
        before=haproxy_cfg(".if defined(DEBUG)", "option tcplog"),
        after=haproxy_cfg(".if defined(DEBUG)", "option tcplog", ".endif"),
    ),
)
def find_broken_haproxy_structure(context: Context) -> Iterator[Place]:
    if context.member.is_broker or context.haproxy is None:
        return
    reasons = list(find_unmatched_conditions(context.sections))
    for line in list_certain_lines(context.sections):
        if _PUNCTUATION.fullmatch(line.words[0]):
            reasons.append((line.number, "this line does not begin with a keyword"))
    problems = [LineProblem(context.haproxy, number, f"{why}, so HAProxy does not start") for number, why in reasons]
    yield from _report(problems, context)


@finder_rule(
    id="haproxy.misspelt-keyword",
    title="A keyword of HAProxy is misspelt",
    rank=FIRST,
    source="HAProxy manual, 2.1",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="HAProxy does not start with an unknown keyword, and its keywords are in lower case",
    fix="Write the keyword as in HAProxy's manual: in lower case, and between plain spaces.",
    example=Example(before=haproxy_cfg("Option tcplog"), after=haproxy_cfg("option tcplog")),
)
def find_misspelt_haproxy_keywords(context: Context) -> Iterator[Place]:
    if context.member.is_broker or context.haproxy is None:
        return
    reasons = find_misspelt_keywords(context.sections)
    problems = [LineProblem(context.haproxy, number, f"HAProxy does not start: {why}") for number, why in reasons]
    yield from _report(problems, context)


@finder_rule(
    id="haproxy.invalid-duration",
    title="HAProxy cannot read a duration",
    rank=FIRST,
    source="HAProxy manual, Time format",
    harm=Severity.NO_START,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="HAProxy does not start with a duration that is not a whole number with one of its units",
    fix="Write the duration as a whole number and one unit in lower case: us, ms, s, m, h or d.",
    example=Example(before=haproxy_cfg("timeout check 5S"), after=haproxy_cfg("timeout check 5s")),
)
def find_invalid_haproxy_durations(context: Context) -> Iterator[Place]:
    if context.member.is_broker or context.haproxy is None:
        return
    reasons = find_invalid_durations(context.sections, context.member.environment)
    problems = [LineProblem(context.haproxy, number, f"{why}, so HAProxy does not start") for number, why in reasons]
    yield from _report(problems, context)


@finder_rule(
    id="keepalived.broken-structure",
    title="The structure of keepalived.conf is broken",
    rank=FIRST,
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="keepalived logs an unmatched brace or a conflict marker, and ignores settings that are in the wrong block",
    fix="Give each opening brace one closing brace, and resolve any merge conflict.",
    example=Example(
        before=keepalived_conf("track_interface {", "    eth0"),
        after=keepalived_conf("track_interface {", "    eth0", "}"),
    ),
)
def find_broken_keepalived_structure(context: Context) -> Iterator[Place]:
    if context.member.is_broker:
        return
    problems = list(find_unmatched_braces(context.keepalived))
    for line in context.keepalived.lines:
        if _CONFLICT_MARKER.match(line.text):
            reason = "this line marks a merge conflict; keepalived skips it, and reads both sides"
            problems.append(LineProblem(line.file, line.number, reason))
    yield from _report(problems, context)


@finder_rule(
    id="keepalived.misspelt-block",
    title="The keyword of a block in keepalived.conf is misspelt",
    rank=FIRST,
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    hides_settings=True,
    message="keepalived logs an unknown keyword, and starts without its block",
    fix="Write the keyword as in keepalived's manual, in lower case.",
    example=Example(
        before={name: text.replace("vrrp_script", "Vrrp_script") for name, text in keepalived_conf().items()},
        after=keepalived_conf(),
    ),
)
def find_misspelt_keepalived_blocks(context: Context) -> Iterator[Place]:
    if not context.member.is_broker:
        yield from _report(list(find_misspelt_headings(context.keepalived.statements)), context)
