"""Parses haproxy.cfg into words and sections, with quoting, variables, legacy keywords and inherited defaults.

The rules follow the HAProxy manual (2.2 and 2.3) and parse_line in src/tools.c.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from pytest_rmqha.config.source.comments import strip_haproxy_comment
from pytest_rmqha.config.source.config_file import ConfigFile

_WORD = re.compile(r"(?:\"(?:\\.|[^\"\\])*\"|'[^']*'|\\.|\S)+")
_PIECE = re.compile(r"\"((?:\\.|[^\"\\])*)\"|'([^']*)'|(\\x[0-9A-Fa-f]{2}|\\.)|(\$)")
_ESCAPED = re.compile(r"\\(x[0-9A-Fa-f]{2}|[\\\"'$# nrt])")
_CONTROL = {"n": "\n", "r": "\r", "t": "\t"}
_ESCAPES = {"\\": r"\\", '"': r"\"", "\n": r"\n", "\r": r"\r", "\t": r"\t"}
_PLAIN_DOLLAR = "\ue000"
"""A placeholder for a ``$`` that is escaped or outside double quotes. It starts a variable only in an address."""
_UNEXPANDED = re.compile(_PLAIN_DOLLAR + r"\{\w+(?:-[^}]*)?\}")
_NEEDS_QUOTES = re.compile(r"[\s\"'#\\]|^$")
_VARIABLE = re.compile(r"\$(?:\{(\w+)(?:\[\*\])?(?:-([^}]*))?\}|(\w+))")
_ADDRESS_AT = {"bind": 1, "server": 2, "server-template": 3, "listen": 2, "frontend": 2}
_BEFORE_AN_ADDRESS = ("addr", "source")
_OLD_NAMES: Mapping[str, tuple[str, ...]] = {
    "contimeout": ("timeout", "connect"),
    "clitimeout": ("timeout", "client"),
    "srvtimeout": ("timeout", "server"),
    "redisp": ("option", "redispatch"),
    "redispatch": ("option", "redispatch"),
}
"""Legacy keywords that HAProxy accepts before 2.1."""
Lines = Sequence[tuple[int, str]]
SECONDS = {"us": 1e-6, "ms": 1e-3, "": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
DEFAULT_AMQP_PORTS = (5671, 5672)
PROXIES = ("frontend", "backend", "listen")
_HEADING = re.compile(
    r"global|defaults|frontend|backend|listen|userlist|peers|resolvers|mailers|cache|program|ring|http-errors"
    r"|log-forward|log-profile|fcgi-app|crt-store|traces|acme|healthcheck|namespace_list"
)
_DURATION = re.compile(r"(\d+)(us|ms|s|m|h|d|)")
_SERVER_ADDRESS_AT = {"server": 2, "server-template": 3}
MAX_TEMPLATE_SERVERS = 10_000
_SWITCHES = ("no", "default")
_NAMED = ("timeout", "option")
"""Keywords whose setting is identified by the next word."""
_IGNORED_BY: Mapping[tuple[str, ...], str] = {
    **{("timeout", side): "backend" for side in ("client", "client-fin", "client-hs")},
    **{("timeout", side): "frontend" for side in ("server", "server-fin", "connect", "check", "queue", "tunnel")},
    **{("option", name): "frontend" for name in ("redispatch", "httpchk", "tcp-check")},
    **{(word,): "frontend" for word in ("balance", "retries", "fullconn")},
    ("maxconn",): "backend",
}
"""The side of a proxy that ignores each of these defaults (HAProxy manual, 4.1)."""


def split_words(line: str) -> list[str]:
    """Split a line into words, removing quotes, escapes and the comment, and translating legacy keywords."""
    return [word.replace(_PLAIN_DOLLAR, "$") for word in _split(line)]


@lru_cache(4096)  # the same files are parsed for every query
def _split(line: str) -> tuple[str, ...]:
    found = [_PIECE.sub(_unquote, word) for word in _WORD.findall(strip_haproxy_comment(line))]
    return (*_OLD_NAMES.get(found[0], found[:1]), *found[1:]) if found else ()


def _unquote(piece: re.Match[str]) -> str:
    if piece[1] is not None:
        return _ESCAPED.sub(_decode_escape, piece[1])
    if piece[3]:
        found = _ESCAPED.fullmatch(piece[3])
        return _decode_escape(found) if found and found[1] != "$" else piece[3].replace("$", _PLAIN_DOLLAR)
    return (piece[2] or piece[4] or "").replace("$", _PLAIN_DOLLAR)


def _decode_escape(escaped: re.Match[str]) -> str:
    """Decode an escape. Unknown escapes never get here: they keep their backslash."""
    code = escaped[1]
    if len(code) > 1:
        return chr(int(code[1:], 16))
    return _PLAIN_DOLLAR if code == "$" else _CONTROL.get(code, code)


def join_words(words: Iterable[str]) -> str:
    """Join words into a normalised line for pattern matching, with quotes only where needed."""
    escapes = str.maketrans(_ESCAPES)
    return " ".join(f'"{word.translate(escapes)}"' if _NEEDS_QUOTES.search(word) else word for word in words)


def expand_variables(word: str, environment: Mapping[str, str]) -> str:
    """Expand known variables, and use the default in ``${NAME-DEFAULT}`` for unknown ones."""

    def value(found: re.Match[str]) -> str:
        return environment.get(found[1] or found[3], found[0] if found[2] is None else found[2])

    return _VARIABLE.sub(value, word)


def has_unexpanded_variable(line: str) -> bool:
    """Return whether a ``${NAME}`` stays unexpanded because it is neither in double quotes nor in an address."""
    words = _split(line)
    return any(_UNEXPANDED.search(word) and not _is_address(words, at) for at, word in enumerate(words))


def expand_words(line: str, environment: Mapping[str, str]) -> list[str]:
    """Split a line into words and expand its variables. ``"${NAME[*]}"`` may yield several words.

    Variables are expanded in double quotes, and always in an address (env_expand in src/tools.c).
    """
    found: list[str] = []
    words = _split(line)
    for at, word in enumerate(words):
        value = expand_variables(word.replace(_PLAIN_DOLLAR, "$") if _is_address(words, at) else word, environment)
        value = value.replace(_PLAIN_DOLLAR, "$")
        found += value.split() if "[*]" in word and "[*]" not in value else [value]
    return found


def _is_address(words: Sequence[str], at: int) -> bool:
    return at == _ADDRESS_AT.get(words[0]) or words[max(at - 1, 0)] in _BEFORE_AN_ADDRESS


def parse_duration(word: str) -> float | None:
    """Convert an HAProxy duration to seconds, or return None if it is invalid."""
    found = _DURATION.fullmatch(word)
    return int(found[1]) * SECONDS[found[2]] if found else None


@dataclass(frozen=True)
class BackendServer:
    """A ``server`` or ``server-template``. ``options`` starts with those of preceding ``default-server`` lines."""

    words: list[str]
    address: str
    options: list[str]

    def find_last(self, *words: str) -> str:
        """Return whichever of the words, such as ``check`` and ``no-check``, comes last, or "" if there is none."""
        return next((word for word in reversed(self.options) if word in words), "")

    def value_of(self, key: str) -> str:
        return next((value for word, value in reversed([*itertools.pairwise(self.options)]) if word == key), "")

    @property
    def names(self) -> list[str]:
        """Return the server names. ``server-template PREFIX 3`` creates PREFIX1 to PREFIX3."""
        if self.words[0] == "server":
            return [self.words[1]]
        first, _, last = self.words[2].rpartition("-")
        first = first or "1"
        if not (first.isdecimal() and last.isdecimal()):
            return []
        return [f"{self.words[1]}{number}" for number in range(int(first), int(last) + 1)[:MAX_TEMPLATE_SERVERS]]

    @property
    def is_checked(self) -> bool:
        return self.find_last("check", "no-check") == "check" or bool(self.find_last("track", "agent-check"))

    @property
    def waits(self) -> bool:
        """Return whether this is a backup server, which is used only when all others are down."""
        return self.find_last("backup", "no-backup") == "backup"


@dataclass(eq=False)
class Section:
    """A section. ``lines`` holds (number, text, expanded words), heading first; ``inherits`` is its defaults."""

    kind: str = ""
    name: str = ""
    inherits: Section | None = None
    lines: list[tuple[int, str, list[str]]] = field(default_factory=list)

    def find_last(self, *key: str) -> tuple[int, list[str]] | None:
        """Return (line, words) for the last line that starts with ``key``, here or else in the inherited defaults."""
        return next(reversed(self.find_all(*key)), None)

    def find_all(self, *key: str) -> list[tuple[int, list[str]]]:
        """Return (line, words) for every line that starts with ``key``, inherited ones first."""
        above = self.inherits.find_all(*key) if self.inherits else []
        return above + [(number, words) for number, _, words in self.lines if tuple(words[: len(key)]) == key]

    def ancestors(self) -> Iterator[Section]:
        if self.inherits:
            yield self.inherits
            yield from self.inherits.ancestors()

    @property
    def servers(self) -> list[BackendServer]:
        above = self.inherits.find_all("default-server") if self.inherits else []
        default_options, found = [word for _, words in above for word in words[1:]], []
        for words in (words for _, _, words in self.lines if words):
            at = _SERVER_ADDRESS_AT.get(words[0])
            if words[0] == "default-server":
                default_options = default_options + words[1:]
            elif at and len(words) > at:
                found.append(BackendServer(words, words[at], default_options + words[at + 1 :]))
        return found

    @property
    def side(self) -> str:
        """Return the kind, but "frontend" for a ``listen`` section that passes every client to a backend."""
        forwards = self.find_last("default_backend") or (self.find_last("use_backend") and not self.servers)
        return "frontend" if self.kind == "listen" and forwards else self.kind

    @property
    def is_http(self) -> bool:
        mode = self.find_last("mode")
        return mode is not None and mode[1][1:2] == ["http"]

    @property
    def is_disabled(self) -> bool:
        off, on = self.find_last("disabled"), self.find_last("enabled")
        return off is not None and (on is None or on[0] < off[0])


def read_sections(file: ConfigFile, environment: Mapping[str, str] | None = None) -> list[Section]:
    """Return the sections in file order. The first one holds any lines before the first heading.

    A section inherits from the defaults that it names with ``from``; a proxy otherwise inherits from the preceding
    defaults (HAProxy manual, 4). ``environment`` holds the variables that HAProxy is started with.
    """
    known = dict(environment or {})
    found, last, by_name = [Section()], None, dict[str, Section]()
    for number, text in enumerate(file.lines, 1):
        words = expand_words(text, known)
        _set_variables(words, known)
        if words and _HEADING.fullmatch(words[0]):
            name = words[1] if len(words) > 1 and words[1] != "from" else ""
            base = by_name.get(words[words.index("from") + 1]) if "from" in words[1:-1] else None
            inherits = base or (last if words[0] in PROXIES else None)
            found.append(Section(words[0], name, inherits))
            if words[0] == "defaults":
                last = by_name[name] = found[-1]
        found[-1].lines.append((number, text, words))
    return found


def _set_variables(words: Sequence[str], known: dict[str, str]) -> None:
    """Apply a directive that changes variables for the following lines (HAProxy manual, 3.1)."""
    match words:
        case ["setenv", name, value, *_]:
            known[name] = value
        case ["presetenv", name, value, *_]:
            known.setdefault(name, value)
        case ["unsetenv", *names]:
            for name in names:
                known.pop(name, None)
        case ["resetenv", *names]:
            for name in known.keys() - {*names}:
                del known[name]


def find_amqp_sections(sections: Iterable[Section], ports: Collection[int] = DEFAULT_AMQP_PORTS) -> list[Section]:
    """Return the proxies with an AMQP port, their backends and their frontends.

    ``ports`` holds the brokers' ports; the default AMQP ports always count.
    """
    everything, port = list(sections), re.compile(rf"\b({'|'.join(map(str, {*ports, *DEFAULT_AMQP_PORTS}))})\b")
    idle = find_unused_backends(everything)
    known = [section for section in everything if section not in idle]
    serving = [
        s for s in known if s.kind != "defaults" and any(port.search(" ".join(words)) for _, _, words in s.lines)
    ]
    names = {section.name for section in serving if section.kind in ("backend", "listen")}
    # If one frontend serves both AMQP and the management API, keep only its backends with an AMQP port.
    leads_to = [list_backends(section) for section in serving]
    used = {name for backends in leads_to for name in names.intersection(backends) or backends}
    checks = {other for section in serving for other in _list_health_checks(section)}
    return [
        section
        for section in known
        if section in serving
        or (section.kind == "backend" and section.name in used)
        or (section.kind == "healthcheck" and section.name in checks)
        or (section.kind in ("frontend", "listen") and not names.isdisjoint(list_backends(section)))
    ]


def find_unused_backends(sections: Sequence[Section]) -> list[Section]:
    """Return the backends that no frontend refers to, or nothing if a backend is chosen dynamically."""
    fronts = [section for section in sections if section.kind in ("frontend", "listen")]
    named = {name for section in fronts for name in list_backends(section)}
    if not fronts or any(name.startswith(("%[", "$")) for name in named):
        return []
    return [section for section in sections if section.kind == "backend" and section.name not in named]


def _list_health_checks(section: Section) -> Iterator[str]:
    """Yield the names of the ``healthcheck`` sections that the servers use (HAProxy 3.4 and later)."""
    for _, words in (*section.find_all("default-server"), *section.find_all("server")):
        yield from (name for key, name in itertools.pairwise(words) if key == "healthcheck")


def list_backends(section: Section) -> list[str]:
    """Return the backends to which a frontend may send a client."""
    default = section.find_last("default_backend")
    chosen = [words for _, words in section.find_all("use_backend")] + ([default[1]] if default else [])
    return [words[1] for words in chosen if len(words) > 1]


def select_effective_lines(serving: Sequence[Section], sections: Sequence[Section]) -> list[tuple[int, list[str]]]:
    """Return the lines of the ``serving`` sections and of their defaults, except defaults that all of them override.

    Without any such section, return all lines.
    """
    kept = [(number, words) for section in serving or sections for number, _, words in section.lines]
    for defaults in (section for section in sections if section.kind == "defaults"):
        children = [section for section in serving if defaults in section.ancestors()]
        for number, _, words in defaults.lines if children else ():
            if not all(_overrides(child, words, defaults) for child in children):
                kept.append((number, words))
    return sorted(kept)


def _overrides(child: Section, words: Sequence[str], defaults: Section) -> bool:
    """Return whether a default is irrelevant to the section, or is overridden by it or by intermediate defaults."""
    if child.side == _IGNORED_BY.get(_get_setting_key(words)):
        return True
    between = [child, *child.ancestors()]
    key = _get_setting_key(words)
    below = between[: between.index(defaults)]
    return bool(key) and any(_get_setting_key(own) == key for section in below for _, _, own in section.lines)


def _get_setting_key(words: Sequence[str]) -> tuple[str, ...]:
    """Return the setting that a line assigns, or () if such lines do not override each other."""
    bare = words[1:] if words[:1] and words[0] in _SWITCHES else words
    if bare[:1] and bare[0] in _NAMED:
        return tuple(bare[:2])
    return tuple(bare[:1]) if bare[:1] and bare[0] in ("mode", "balance", "retries", "maxconn", "fullconn") else ()


def find_idle_timeouts(
    haproxy: ConfigFile, ports: Collection[int] = DEFAULT_AMQP_PORTS, environment: Mapping[str, str] | None = None
) -> list[tuple[int, str, float]]:
    """Return (line, "client", "server" or "tunnel", seconds) for each timeout that closes an idle AMQP connection.

    ``timeout tunnel`` replaces the other two on an established TCP connection, and 0 means no limit (HAProxy manual).
    """
    sections = read_sections(haproxy, environment)
    proxies = [section for section in sections if section.kind in PROXIES]
    relevant = [s for s in find_amqp_sections(sections, ports) if s.kind in PROXIES] or proxies
    relevant = relevant or [section for section in sections if section.kind == "defaults"]
    found: dict[int, tuple[int, str, float]] = {}
    for section in (section for section in relevant if not section.is_http):
        backends = [s for s in relevant if s.kind in ("backend", "listen") and s.name in list_backends(section)]
        ends = backends if section.side == "frontend" and backends else [section]
        is_tunnel = all(end.find_last("timeout", "tunnel") for end in ends)
        sides = {"frontend": ("client",), "backend": ("server",)}.get(section.side, ("client", "server"))
        for end, side in [(e, "tunnel") for e in ends] if is_tunnel else [(section, side) for side in sides]:
            directive = end.find_last("timeout", side)
            limit = parse_duration(directive[1][2]) if directive and len(directive[1]) > 2 else None
            if directive and limit:
                found[directive[0]] = (directive[0], side, limit)
    return [found[number] for number in sorted(found)]


def find_backup_servers(haproxy: ConfigFile) -> frozenset[str]:
    """Return "backend/server" for each backup server."""
    backups = ((section, server) for section in read_sections(haproxy) for server in section.servers if server.waits)
    return frozenset(f"{section.name}/{name}" for section, server in backups for name in server.names)
