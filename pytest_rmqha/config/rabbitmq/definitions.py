"""Definitions as people save them, and which RabbitMQ reads them that way. Pure.

RabbitMQ up to 3.10 decodes JSON with jsx, which takes a byte order mark, comments, a comma before the end, bytes that are no
UTF-8, and in strings control characters and a backslash before any letter, as in "^amq\\."; since 3.11 it decodes with thoas,
which takes none of these (rabbit_json.erl, jsx's README). Since 4.2.5 it takes the byte order mark off before that
(``decode/1`` in rabbit_definitions.erl).

In which line of a definitions file an entry stands, or one of its keys: a JSON reader forgets that. Pure.

What all definitions of a stack say together: which policy a queue gets, and who has no mirror. Pure.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Any

from pytest_rmqha.config.source.config_file import ConfigFile, in_utf8
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding, about
from pytest_rmqha.config.source.patterns import of_policy
from pytest_rmqha.expectations.line import numbered

STRICT, TAKES_THE_MARK = (3, 11), (4, 3)
SOURCE = "rabbit_json.erl"
_STRING_OR_COMMENT = re.compile(r'"(?:\\.|[^"\\])*"|//[^\n]*|/\*.*?\*/', re.DOTALL)
_STRING_OR_COMMA = re.compile(r'"(?:\\.|[^"\\])*"|,(?=\s*[\]}])', re.DOTALL)

_ESCAPE = re.compile(r'\\(?:["\\/bfnrt]|u[0-9A-Fa-f]{4})?')


def parsed(file: ConfigFile) -> Any:
    """What the file says to a RabbitMQ that reads it at all; ValueError where none does."""
    return from_text(in_utf8(file.content).decode(errors="replace"))


def from_text(text: str) -> Any:
    """``parsed``, of text."""
    try:
        return json.loads(text)
    except ValueError:
        return json.loads(_as_jsx_reads(text), strict=False)


def definitions_of(file: ConfigFile) -> Mapping[str, list[Mapping[str, Any]]]:
    """The sections of a definitions file as lists of objects; empty where it can't be read that way."""
    try:
        body = parsed(file)
    except ValueError:
        return {}
    return (
        {k: [o for o in v if isinstance(o, dict)] for k, v in body.items() if isinstance(v, list)}
        if isinstance(body, dict)
        else {}
    )


def unreadable(file: ConfigFile, line: str) -> Iterator[Finding]:
    """Why a RabbitMQ of that line does not read the file, or that only it does; an unknown line is a new one."""
    is_lenient = () < numbered(line) < STRICT
    severity = WARNING if is_lenient else ERROR
    only = "RabbitMQ up to 3.10 imports it all the same, 3.11 and later do not"
    encoding = json.detect_encoding(file.content)
    if encoding not in ("utf-8", "utf-8-sig"):
        yield about(
            file, 1, f"saved in {encoding.upper()}, and RabbitMQ reads UTF-8 alone: save it as UTF-8", SOURCE, ERROR
        )
        return
    if encoding == "utf-8-sig" and () < numbered(line) < TAKES_THE_MARK:
        text = "begins with a byte order mark (BOM), which RabbitMQ 3.11 to 4.2.4 refuse; save it as UTF-8 without BOM"
        yield about(file, 1, text, SOURCE, WARNING if numbered(line) == (4, 2) else severity)
    try:
        file.content.decode()
    except UnicodeDecodeError as error:
        at = file.content.count(b"\n", 0, error.start) + 1
        why = f"no UTF-8: {error.reason} at byte {error.start}"
        yield about(file, at, f"{why}; RabbitMQ up to 3.10 puts � there, later ones refuse it", SOURCE, severity)
    text = in_utf8(file.content).decode(errors="replace")
    try:
        json.loads(text)
    except json.JSONDecodeError as error:
        is_read = is_lenient and _is_json(_as_jsx_reads(text))
        why = f"no JSON: {error.msg} (column {error.colno})" + (f"; {only}" if is_read else "")
        yield about(file, error.lineno, why, SOURCE if is_read else "JSON", WARNING if is_read else ERROR)


def _as_jsx_reads(text: str) -> str:
    """Without comments and a comma before the end of a list, each unknown escape as it stands; each line keeps its number."""
    bare = _STRING_OR_COMMENT.sub(lambda m: m[0] if m[0][0] == '"' else " " + "\n" * m[0].count("\n"), text)
    escaped = _ESCAPE.sub(lambda m: m[0] if len(m[0]) > 1 else r"\\", bare)
    return _STRING_OR_COMMA.sub(lambda m: m[0] if m[0][0] == '"' else "", escaped)


def _is_json(text: str) -> bool:
    try:
        json.loads(text, strict=False)
    except ValueError:
        return False
    return True


_PIECE = re.compile(r'"(?:\\.|[^"\\])*"|//[^\n]*|/\*.*?\*/|[{}\[\]:\n]', re.DOTALL)
_IN_AN_ENTRY = ["{", "[", "{"]
Keys = dict[str, int]
"""Key -> its line, of one entry and of the objects in it; the empty key is where the entry begins."""


def line_of(file: ConfigFile, section: str, entry: Mapping[str, Any], key: str = "name") -> int:
    """Where the entry has that key, else where it begins; 0 if the file has no such entry."""
    keys = _by_entry(file).get((section, json.dumps(entry)), {})
    return keys.get(key, keys.get("", 0))


@lru_cache(maxsize=8)
def _by_entry(file: ConfigFile) -> Mapping[tuple[str, str], Keys]:
    found = _sections("\n".join(file.lines))
    return {
        (section, json.dumps(entry)): keys
        for section, entries in definitions_of(file).items()
        for entry, keys in zip(entries, found.get(section, ()), strict=False)
    }


def _sections(text: str) -> Mapping[str, list[Keys]]:
    found: dict[str, list[Keys]] = defaultdict(list)
    inside: list[str] = []
    number, section, last, last_at = 1, "", "", 0
    for piece in (match[0] for match in _PIECE.finditer(text)):
        if piece[0] == '"':
            last, last_at = piece[1:-1], number
        elif piece in ("{", "["):
            inside.append(piece)
            if inside == _IN_AN_ENTRY:
                found[section].append({"": number})
        elif piece in ("}", "]"):
            del inside[-1:]
        elif piece == ":" and len(inside) == 1:
            section, found[last] = last, []
        elif piece == ":" and inside[:3] == _IN_AN_ENTRY:
            keys = found[section][-1]
            if inside == _IN_AN_ENTRY or last not in keys:  # its own key wins over one further in
                keys[last] = last_at
        number += piece.count("\n")
    return found


CLASSIC = (None, "undefined", "classic", "rabbit_classic_queue")
"""What the type of a classic queue is called; the last one is what Erlang terms say (rabbit.schema)."""
Entry = Mapping[str, Any]
"""One queue, policy or user of definitions."""


@dataclass(frozen=True)
class Defined:
    """``bodies``: section -> its entries, of each file. ``usual_type``: of queues in vhosts that state none."""

    bodies: Sequence[Mapping[str, list[Entry]]]
    usual_type: str | None

    def every(self, section: str) -> list[Entry]:
        return [entry for body in self.bodies for entry in body.get(section, [])]

    @cached_property
    def policies(self) -> list[Entry]:
        """The one that wins first."""
        return sorted(self.every("policies"), key=_turn)

    @cached_property
    def unmirrored(self) -> list[tuple[Entry, Entry | None]] | None:
        """Durable classic queues without a mirror, each with the policy that it has instead; None where no queue is known."""
        usual = {str(vhost.get("name")): _usual_type(vhost) for vhost in self.every("vhosts")}
        types = [(queue, usual.get(str(queue.get("vhost"))) or self.usual_type) for queue in self.every("queues")]
        queues = [queue for queue, its in types if _is_classic(queue, its)]
        policies = [policy for policy in self.policies if applies_to_queues(policy)]
        reached = [(queue, next((p for p in policies if reaches(p, queue)), None)) for queue in queues]
        return [(q, p) for q, p in reached if p is None or not mirrors(p)] if types else None

    def policies_with(self, key: str, value: object) -> list[Entry]:
        """Policies that say so; those of operators are parameters, and none of them."""
        return [policy for policy in self.policies if policy.get(key) == value]


def applies_to_queues(policy: Entry) -> bool:
    return policy.get("apply-to", "all") in ("all", "queues", "classic_queues")


def reaches(policy: Entry, queue: Entry) -> bool:
    """Whether its pattern matches the queue, in the same vhost. One that can't be read here does."""
    if policy.get("vhost") != queue.get("vhost"):
        return False
    pattern = of_policy(str(policy.get("pattern", "")))
    return pattern is None or pattern.search(str(queue.get("name"))) is not None


def mirrors(policy: Entry) -> bool:
    definition = policy.get("definition")
    return isinstance(definition, dict) and "ha-mode" in definition


def _turn(policy: Entry) -> int:
    """The highest priority is the first."""
    priority = policy.get("priority")
    return -priority if isinstance(priority, int) else 0


def _usual_type(vhost: Entry) -> str | None:
    """Of its queues that state none (``add_vhost`` in rabbit_definitions.erl)."""
    metadata = vhost.get("metadata")
    return metadata.get("default_queue_type") if isinstance(metadata, dict) else None


def _is_classic(queue: Entry, usual: str | None) -> bool:
    """Of those that are durable, as one is that says nothing of it."""
    arguments = queue.get("arguments")
    stated = arguments.get("x-queue-type") if isinstance(arguments, dict) else None
    return bool(queue.get("durable", True)) and (stated or usual) in CLASSIC
