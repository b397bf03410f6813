"""The programs' own checkers, as findings: what ``haproxy -c``, ``keepalived -t`` and the broker's check printed. Pure.

They are run by ``adapters.preflight``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_settings import settings_of
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, errors

_HAPROXY = re.compile(r"\[(ALERT|WARNING)\][^:]*?\(\d+\) : (?:config : )?(.*)")
_HAPROXY_PLACE = re.compile(r"(?:parsing )?\[(/[^\]]*?):(\d+)\]\s*:?\s*")
_KEEPALIVED_PLACE = re.compile(r"\((?:([^()]*?): )?Line (\d+)\) (.*)")
_CANT_RUN = re.compile(r"Non-existent interface specified in configuration")
_AFTER_LINE = re.compile(r"Syntax error in (\S+) after line (\d+)")
_TRANSLATED = re.compile(r"[Tt]ranslation for '?\w+\.(\w+(?:\.\w+)*)")
_SUM_UPS = re.compile(r"(Fatal errors found in configuration|Error\(s\) found in configuration file)\b")


def haproxy_said(code: int, said: str) -> list[Finding]:
    """``haproxy -c``: an ALERT is an error, a WARNING is none; 0 and 2 (nothing to serve) may come without either."""
    found = []
    for line in said.splitlines():
        told = _HAPROXY.search(line)
        if told and not _SUM_UPS.match(told[2]):
            place = _HAPROXY_PLACE.search(told[2])
            text = (_HAPROXY_PLACE.sub("", told[2], count=1) if place else told[2]).strip()
            file, number = (place[1], int(place[2])) if place else ("/etc/haproxy/haproxy.cfg", 0)
            found.append(Finding(file, number, ERROR if told[1] == "ALERT" else WARNING, text, "haproxy -c"))
    if code != 0 and not errors(found):
        last = said.strip().splitlines()[-1:] or ["it said nothing"]
        found.append(Finding("/etc/haproxy/haproxy.cfg", 0, ERROR, f"ended with {code}: {last[0]}", "haproxy -c"))
    return found


def keepalived_said(code: int, said: str, version: str) -> list[Finding]:
    """``keepalived -t``: an error is what it says it can't run with; with everything else it starts, and goes wrong later.

    "Can't run", "runs with errors" and "script security" are 3, 4 and 5 up to 2.1.5, and 4, 5 and 6 since 2.2.0
    (keepalived's lib/scheduler.h), so its version has to be known; where it isn't, 4 is taken for a warning. The code is
    the mildest of what it found (lib/parser.c), and 2.1.5 was seen to end with 0 after all of it: so what it says counts
    whatever the code, and a sentence that it can't run after is known by its words. An included file is named as it was found,
    which may be by a relative path.
    """
    known = re.search(r"v(\d+)\.(\d+)\.(\d+)", version)
    moved = known is not None and tuple(int(n) for n in known.groups()) >= (2, 2, 0)
    severity = WARNING if code in ((0, 5, 6) if moved else (0, 4, 5)) else ERROR
    found = []
    for line in filter(None, map(str.strip, said.splitlines())):
        told = _KEEPALIVED_PLACE.match(line)
        file, number, text = (told[1], int(told[2]), told[3]) if told else (None, 0, line)
        its = ERROR if _CANT_RUN.match(text) else severity
        text = text.removeprefix("WARNING - ")
        found.append(Finding(file or "/etc/keepalived/keepalived.conf", number, its, text, "keepalived -t"))
    if found or code == 0:
        return found
    return [Finding("/etc/keepalived/keepalived.conf", 0, severity, f"ended with {code}", "keepalived -t")]


def broker_said(rows: Iterable[Sequence[str]], files: Files) -> list[Finding]:
    """Rows of severity, file, line (0: not known) and text, as the broker's check prints them.

    cuttlefish names the key that it refuses but neither its file nor its line: that is looked up in the files.
    """
    found = []
    for severity, file, number, text in (row for row in rows if len(row) == 4):
        if syntax := _AFTER_LINE.search(text):
            file, number = syntax[1], syntax[2]
        at = int(number) if number.isdigit() else 0
        place = (file, at) if at else _place_of_key(text, file, files)
        found.append(Finding(*place, severity, text, "the broker's own check"))
    return found


def _place_of_key(text: str, target: str, files: Files) -> tuple[str, int]:
    """Of the setting that is in force; advanced.config is put on top only after cuttlefish has read everything else."""
    words, quoted = set(re.findall(r"[\w.$-]+", text)), set(re.findall(r'"([^"]+)"', text))
    read = settings_of([file for file in files if not file.name.endswith(".config")]).values.values()
    translated = _TRANSLATED.findall(text)
    found = (one for one in read if one.key in words or one.value in quoted or _becomes(one.key, translated))
    return next(((one.file.target, one.line) for one in found), (target, 0))


def _becomes(key: str, translated: Iterable[str]) -> bool:
    """A translation is called after the Erlang key that it makes: ``classic_queue_default_version`` of ``classic_queue.default_version``."""
    return any(f"{key}.".replace(".", "_").startswith(f"{name}.".replace(".", "_")) for name in translated)
