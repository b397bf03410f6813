"""Parses the output of ``haproxy -c``, ``keepalived -t`` and the broker's own check into findings."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.formats.config_file import BALANCER_TARGETS
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.findings.finding import ERROR, WARNING, Finding, select_errors

HAPROXY_CHECK = "haproxy -c"
KEEPALIVED_CHECK = "keepalived -t"

_HAPROXY_CFG = BALANCER_TARGETS["haproxy.cfg"]
_HAPROXY_MESSAGE = re.compile(r"\[(?P<level>ALERT|WARNING)\][^:]*?\(\d+\) : (?:config : )?(?P<text>.*)")
"""Matches ``[ALERT]    (1) : config : TEXT``."""
_HAPROXY_PLACE = re.compile(r"(?:parsing )?\[(?P<file>/[^\]]*?):(?P<line>\d+)\]\s*:?\s*")
"""Matches ``parsing [/etc/haproxy/haproxy.cfg:12] :``."""
_HAPROXY_SUMMARY = re.compile(r"(Fatal errors found in configuration|Error\(s\) found in configuration file)\b")
"""Matches the closing alerts, which add nothing to those before them."""
_ABOUT_MACHINE = re.compile(r"This configuration binds \d+ threads to a total of")
"""Matches a warning about the cores of the machine that runs the copy."""
_UNKNOWN_SYNTAX = re.compile(
    r"unknown (?:keyword|option|directive|action|fetch|converter)|only supports"
    r"|not supported any|no longer supported|unsupported|deprecated|(?:been|was) removed"
)
"""Matches in ``unknown keyword 'init-state'``."""

_KEEPALIVED_CONF = BALANCER_TARGETS["keepalived.conf"]
_KEEPALIVED_MESSAGE = re.compile(r"\((?:(?P<file>[^()]*?): )?Line (?P<line>\d+)\) (?P<text>.*)")
"""Matches ``(Line 7) TEXT`` and ``(conf.d/vip.conf: Line 7) TEXT``. An included file may have a relative path."""
_KEEPALIVED_VERSION = re.compile(r"v(\d+)\.(\d+)\.(\d+)")
"""Matches ``v2.2.8``."""
_KEEPALIVED_FATAL_TEXT = "Non-existent interface specified in configuration"

# The exit codes for "no problem", "runs with errors" and "script security" (keepalived's lib/scheduler.h).
_OLD_NONFATAL_CODES = (0, 4, 5)
_NEW_NONFATAL_CODES = (0, 5, 6)
_NEW_CODES_SINCE = (2, 2, 0)

_BROKER_COLUMNS = 4
_SYNTAX_ERROR = re.compile(r"Syntax error in (\S+) after line (\d+)")
"""Matches ``Syntax error in /etc/rabbitmq/rabbitmq.conf after line 3``."""
_TRANSLATED_KEY = re.compile(r"[Tt]ranslation for '?\w+\.(\w+(?:\.\w+)*)")
"""Captures ``disk_free_limit`` in ``Translation for 'rabbit.disk_free_limit'``."""
_POSSIBLE_KEY = re.compile(r"[\w.$-]+")
"""Matches any word that could be a key, such as ``log.console.level``."""
_QUOTED_VALUE = re.compile(r'"([^"]+)"')


def parse_haproxy_output(code: int, output: str) -> list[Finding]:
    """Parse ``haproxy -c``. An ALERT is an error. Exit codes 0 and 2 (no listener) may come without a message."""
    findings = []
    for line in output.splitlines():
        message = _HAPROXY_MESSAGE.search(line)
        if message and not _HAPROXY_SUMMARY.match(message["text"]) and not _ABOUT_MACHINE.match(message["text"]):
            findings.append(_parse_haproxy_message(message["level"], message["text"]))

    if code != 0 and not select_errors(findings):
        lines = output.strip().splitlines()
        last_line = lines[-1] if lines else "no output"
        text = f"exited with code {code}: {last_line}"
        findings.append(Finding(file=_HAPROXY_CFG, line=0, severity=ERROR, text=text, source=HAPROXY_CHECK))
    return findings


def is_about_syntax(finding: Finding) -> bool:
    """Return whether HAProxy has rejected something that another of its versions may accept."""
    return finding.source == HAPROXY_CHECK and bool(_UNKNOWN_SYNTAX.search(finding.text))


def _parse_haproxy_message(level: str, text: str) -> Finding:
    file = _HAPROXY_CFG
    line = 0
    if place := _HAPROXY_PLACE.search(text):
        file = place["file"]
        line = int(place["line"])
        text = _HAPROXY_PLACE.sub("", text, count=1)
    severity = ERROR if level == "ALERT" else WARNING
    return Finding(file=file, line=line, severity=severity, text=text.strip(), source=HAPROXY_CHECK)


def parse_keepalived_output(code: int, output: str, version: str) -> list[Finding]:
    """Parse ``keepalived -t``. Only problems that prevent keepalived from starting are errors.

    The exit code reflects the mildest problem (lib/parser.c), and 2.1.5 can exit with 0 regardless, so messages are
    always reported and fatal ones are recognised by their text.
    """
    severity = WARNING if code in _get_nonfatal_codes(version) else ERROR
    messages = [line.strip() for line in output.splitlines() if line.strip()]
    if code != 0 and not messages:
        messages = [f"exited with code {code}"]
    return [_parse_keepalived_message(message, severity) for message in messages]


def _get_nonfatal_codes(version: str) -> tuple[int, ...]:
    """Return the exit codes with which keepalived still starts. An unknown version is treated as an old one."""
    match = _KEEPALIVED_VERSION.search(version)
    if match is None:
        return _OLD_NONFATAL_CODES
    numbers = tuple(int(number) for number in match.groups())
    return _NEW_NONFATAL_CODES if numbers >= _NEW_CODES_SINCE else _OLD_NONFATAL_CODES


def _parse_keepalived_message(text: str, severity: str) -> Finding:
    file = _KEEPALIVED_CONF
    line = 0
    if message := _KEEPALIVED_MESSAGE.match(text):
        file = message["file"] or _KEEPALIVED_CONF
        line = int(message["line"])
        text = message["text"]
    if text.startswith(_KEEPALIVED_FATAL_TEXT):
        severity = ERROR
    text = text.removeprefix("WARNING - ")
    return Finding(file=file, line=line, severity=severity, text=text, source=KEEPALIVED_CHECK)


def parse_broker_output(rows: Iterable[Sequence[str]], files: Files) -> list[Finding]:
    """Parse the broker's rows of severity, file, line (0 if unknown) and text.

    cuttlefish names only the key that it rejects, so its position is looked up in the files.
    """
    findings = []
    for row in rows:
        if len(row) != _BROKER_COLUMNS:
            continue
        severity, file, number, text = row
        if syntax_error := _SYNTAX_ERROR.search(text):
            file, number = syntax_error.groups()
        line = int(number) if number.isdigit() else 0
        if not line:
            file, line = _locate_key(text, file, files)
        findings.append(Finding(file=file, line=line, severity=severity, text=text, source="the broker's own check"))
    return findings


def _locate_key(text: str, target: str, files: Files) -> tuple[str, int]:
    """Return the position of the rejected setting. ``.config`` files are skipped, as cuttlefish applies them later."""
    words = set(_POSSIBLE_KEY.findall(text))
    quoted_values = set(_QUOTED_VALUE.findall(text))
    erlang_keys = _TRANSLATED_KEY.findall(text)

    conf_files = [file for file in files if not file.name.endswith(".config")]
    for key, setting in read_settings(conf_files).values.items():
        is_named = key in words or any(_translates_to(key, erlang_key) for erlang_key in erlang_keys)
        if is_named or setting.value in quoted_values:
            return setting.file.target, setting.line
    return target, 0


def _translates_to(key: str, erlang_key: str) -> bool:
    """Return whether a key sets the Erlang key or a part of it, as ``a.b_c`` sets ``a_b_c``."""
    name = key.replace(".", "_")
    erlang_name = erlang_key.replace(".", "_")
    return name == erlang_name or name.startswith(f"{erlang_name}_")
