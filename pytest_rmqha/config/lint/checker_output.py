"""Parses the output of ``haproxy -c``, ``keepalived -t`` and the broker's check, which ``adapters.preflight`` runs."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, select_errors

_HAPROXY = re.compile(r"\[(ALERT|WARNING)\][^:]*?\(\d+\) : (?:config : )?(.*)")
_HAPROXY_PLACE = re.compile(r"(?:parsing )?\[(/[^\]]*?):(\d+)\]\s*:?\s*")
_KEEPALIVED_PLACE = re.compile(r"\((?:([^()]*?): )?Line (\d+)\) (.*)")
_CANT_RUN = re.compile(r"Non-existent interface specified in configuration")
_AFTER_LINE = re.compile(r"Syntax error in (\S+) after line (\d+)")
_TRANSLATED = re.compile(r"[Tt]ranslation for '?\w+\.(\w+(?:\.\w+)*)")
_SUMMARIES = re.compile(r"(Fatal errors found in configuration|Error\(s\) found in configuration file)\b")


def parse_haproxy_output(code: int, output: str) -> list[Finding]:
    """Parse ``haproxy -c``. An ALERT is an error. Exit codes 0 and 2 (no listener) may come without a message."""
    found = []
    for line in output.splitlines():
        match = _HAPROXY.search(line)
        if match and not _SUMMARIES.match(match[2]):
            place = _HAPROXY_PLACE.search(match[2])
            text = (_HAPROXY_PLACE.sub("", match[2], count=1) if place else match[2]).strip()
            file, number = (place[1], int(place[2])) if place else ("/etc/haproxy/haproxy.cfg", 0)
            found.append(Finding(file, number, ERROR if match[1] == "ALERT" else WARNING, text, "haproxy -c"))
    if code != 0 and not select_errors(found):
        last = output.strip().splitlines()[-1:] or ["no output"]
        found.append(Finding("/etc/haproxy/haproxy.cfg", 0, ERROR, f"exited with code {code}: {last[0]}", "haproxy -c"))
    return found


def parse_keepalived_output(code: int, output: str, version: str) -> list[Finding]:
    """Parse ``keepalived -t``. Only problems that prevent keepalived from starting are errors.

    The exit codes for "cannot run", "runs with errors" and "script security" are 3, 4 and 5 up to 2.1.5, and 4, 5 and 6
    since 2.2.0 (lib/scheduler.h). If the version is unknown, 4 is a warning. The code reflects the mildest problem
    (lib/parser.c), and 2.1.5 can exit with 0 regardless, so messages are always reported and fatal ones are recognised
    by their text. Included files may be named by a relative path.
    """
    known = re.search(r"v(\d+)\.(\d+)\.(\d+)", version)
    has_new_codes = known is not None and tuple(int(n) for n in known.groups()) >= (2, 2, 0)
    severity = WARNING if code in ((0, 5, 6) if has_new_codes else (0, 4, 5)) else ERROR
    found = []
    for line in filter(None, map(str.strip, output.splitlines())):
        match = _KEEPALIVED_PLACE.match(line)
        file, number, text = (match[1], int(match[2]), match[3]) if match else (None, 0, line)
        line_severity = ERROR if _CANT_RUN.match(text) else severity
        text = text.removeprefix("WARNING - ")
        found.append(Finding(file or "/etc/keepalived/keepalived.conf", number, line_severity, text, "keepalived -t"))
    if found or code == 0:
        return found
    return [Finding("/etc/keepalived/keepalived.conf", 0, severity, f"exited with code {code}", "keepalived -t")]


def parse_broker_output(rows: Iterable[Sequence[str]], files: Files) -> list[Finding]:
    """Parse the broker's rows of severity, file, line (0 if unknown) and text.

    cuttlefish names only the key that it rejects, so its position is looked up in the files.
    """
    found = []
    for severity, file, number, text in (row for row in rows if len(row) == 4):
        if syntax := _AFTER_LINE.search(text):
            file, number = syntax[1], syntax[2]
        at = int(number) if number.isdigit() else 0
        place = (file, at) if at else _locate_key(text, file, files)
        found.append(Finding(*place, severity, text, "the broker's own check"))
    return found


def _locate_key(text: str, target: str, files: Files) -> tuple[str, int]:
    """Return the position of the rejected setting. ``.config`` files are skipped, as cuttlefish applies them later."""
    words, quoted = set(re.findall(r"[\w.$-]+", text)), set(re.findall(r'"([^"]+)"', text))
    read = read_settings([file for file in files if not file.name.endswith(".config")]).values.values()
    translated = _TRANSLATED.findall(text)
    found = (one for one in read if one.key in words or one.value in quoted or _translates_to(one.key, translated))
    return next(((one.file.target, one.line) for one in found), (target, 0))


def _translates_to(key: str, translated: Iterable[str]) -> bool:
    """Return whether a key maps to one of the Erlang keys, as ``a.b_c`` maps to ``a_b_c``."""
    return any(f"{key}.".replace(".", "_").startswith(f"{name}.".replace(".", "_")) for name in translated)
