"""A line of a haproxy.cfg as haproxy splits it: quotes, escapes, variables and the older names of keywords. Pure.

Rules: haproxy's manual, 2.2 and 2.3, and parse_line in its src/tools.c.

A haproxy.cfg as haproxy takes it: its words, its sections, and what each of them inherits. Pure.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from pytest_rmqha.config.source.comments import of_haproxy
from pytest_rmqha.config.source.config_file import ConfigFile

_WORD = re.compile(r"(?:\"(?:\\.|[^\"\\])*\"|'[^']*'|\\.|\S)+")
_PIECE = re.compile(r"\"((?:\\.|[^\"\\])*)\"|'([^']*)'|(\\x[0-9A-Fa-f]{2}|\\.)|(\$)")
_ESCAPED = re.compile(r"\\(x[0-9A-Fa-f]{2}|[\\\"'$# nrt])")
_CONTROL = {"n": "\n", "r": "\r", "t": "\t"}
_ESCAPES = {"\\": r"\\", '"': r"\"", "\n": r"\n", "\r": r"\r", "\t": r"\t"}
_PLAIN_DOLLAR = "\ue000"
"""One that begins a variable in an address only: it stands outside of double quotes, or behind a backslash."""
_LEFT = re.compile(_PLAIN_DOLLAR + r"\{\w+(?:-[^}]*)?\}")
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
"""What haproxy before 2.1 takes, too."""


def words_of(line: str) -> list[str]:
    """The words of a line without quotes, escapes and comment; an old name of a keyword as today's."""
    return [word.replace(_PLAIN_DOLLAR, "$") for word in _split(line)]


@lru_cache(4096)  # each question about a stack reads its files anew
def _split(line: str) -> tuple[str, ...]:
    found = [_PIECE.sub(_bare, word) for word in _WORD.findall(of_haproxy(line))]
    return (*_OLD_NAMES.get(found[0], found[:1]), *found[1:]) if found else ()


def _bare(piece: re.Match[str]) -> str:
    if piece[1] is not None:
        return _ESCAPED.sub(_meant, piece[1])
    if piece[3]:
        found = _ESCAPED.fullmatch(piece[3])
        return _meant(found) if found and found[1] != "$" else piece[3].replace("$", _PLAIN_DOLLAR)
    return (piece[2] or piece[4] or "").replace("$", _PLAIN_DOLLAR)


def _meant(escaped: re.Match[str]) -> str:
    """Any other character behind a backslash keeps it, as in a regular expression."""
    said = escaped[1]
    if len(said) > 1:
        return chr(int(said[1:], 16))
    return _PLAIN_DOLLAR if said == "$" else _CONTROL.get(said, said)


def typed(words: Iterable[str]) -> str:
    """A line that has these words, with quotes where one needs them only: what patterns are held against."""
    return " ".join(
        '"' + "".join(_ESCAPES.get(character, character) for character in word) + '"'
        if _NEEDS_QUOTES.search(word)
        else word
        for word in words
    )


def filled(word: str, environment: Mapping[str, str]) -> str:
    """With the variables that are known; of another one with what ``${NAME-THIS}`` says, if it does."""

    def value(found: re.Match[str]) -> str:
        return environment.get(found[1] or found[3], found[0] if found[2] is None else found[2])

    return _VARIABLE.sub(value, word)


def has_unfilled(line: str) -> bool:
    """Whether a ``${NAME}`` stays as it is, for it is neither in double quotes nor an address."""
    words = _split(line)
    return any(_LEFT.search(word) and not _is_address(words, at) for at, word in enumerate(words))


def words_with(line: str, environment: Mapping[str, str]) -> list[str]:
    """The words of a line as haproxy takes them where it is started with these variables. ``"${NAME[*]}"`` may be several.

    Variables count in double quotes, and in an address however it is written (env_expand in src/tools.c).
    """
    found: list[str] = []
    words = _split(line)
    for at, word in enumerate(words):
        value = filled(word.replace(_PLAIN_DOLLAR, "$") if _is_address(words, at) else word, environment)
        value = value.replace(_PLAIN_DOLLAR, "$")
        found += value.split() if "[*]" in word and "[*]" not in value else [value]
    return found


def _is_address(words: Sequence[str], at: int) -> bool:
    return at == _ADDRESS_AT.get(words[0]) or words[max(at - 1, 0)] in _BEFORE_AN_ADDRESS


Lines = Sequence[tuple[int, str]]
"""(number, text) of a file's lines."""
SECONDS = {"us": 1e-6, "ms": 1e-3, "": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
USUAL_AMQP = (5671, 5672)
PROXIES = ("frontend", "backend", "listen")
_HEADING = re.compile(
    r"global|defaults|frontend|backend|listen|userlist|peers|resolvers|mailers|cache|program|ring|http-errors"
    r"|log-forward|log-profile|fcgi-app|crt-store|traces|acme|healthcheck|namespace_list"
)
_LIMIT = re.compile(r"(\d+)(us|ms|s|m|h|d|)")
_SERVER_ADDRESS_AT = {"server": 2, "server-template": 3}
"""Which word of the line it is."""
MOST_OF_A_TEMPLATE = 10_000
_SWITCHES = ("no", "default")
_NAMED = ("timeout", "option")
"""Keywords that set something else for each word that follows them."""
_MEANS_NOTHING_TO: Mapping[tuple[str, ...], str] = {
    **{("timeout", side): "backend" for side in ("client", "client-fin", "client-hs")},
    **{("timeout", side): "frontend" for side in ("server", "server-fin", "connect", "check", "queue", "tunnel")},
    **{("option", name): "frontend" for name in ("redispatch", "httpchk", "tcp-check")},
    **{(word,): "frontend" for word in ("balance", "retries", "fullconn")},
    ("maxconn",): "backend",
}
"""What defaults set for one side of a proxy only (the manual's table in 4.1)."""


def seconds_of(word: str) -> float | None:
    """Of a time as haproxy writes it; None where it is no such time."""
    found = _LIMIT.fullmatch(word)
    return int(found[1]) * SECONDS[found[2]] if found else None


@dataclass(frozen=True)
class Server:
    """A ``server`` or ``server-template``. ``options``: what ``default-server`` lines before it say, then its own."""

    words: list[str]
    address: str
    options: list[str]

    def last_of(self, *words: str) -> str:
        """Which of the words counts, as of ``check`` and ``no-check``; nothing where none is stated."""
        return next((word for word in reversed(self.options) if word in words), "")

    def value_of(self, key: str) -> str:
        return next((value for word, value in reversed([*itertools.pairwise(self.options)]) if word == key), "")

    @property
    def names(self) -> list[str]:
        """``server-template PREFIX 3`` makes PREFIX1 to PREFIX3."""
        if self.words[0] == "server":
            return [self.words[1]]
        first, _, last = self.words[2].rpartition("-")
        first = first or "1"
        if not (first.isdecimal() and last.isdecimal()):
            return []
        return [f"{self.words[1]}{number}" for number in range(int(first), int(last) + 1)[:MOST_OF_A_TEMPLATE]]

    @property
    def is_checked(self) -> bool:
        return self.last_of("check", "no-check") == "check" or bool(self.last_of("track", "agent-check"))

    @property
    def waits(self) -> bool:
        """It gets a client only when every other server is down."""
        return self.last_of("backup", "no-backup") == "backup"


@dataclass(eq=False)
class Section:
    """``lines``: (number, text, words), its heading first, variables replaced in the words. ``inherits``: the defaults that it begins with, if any."""

    kind: str = ""
    name: str = ""
    inherits: Section | None = None
    lines: list[tuple[int, str, list[str]]] = field(default_factory=list)

    def stated(self, *key: str) -> tuple[int, list[str]] | None:
        """(line, words) of what is in force: the last such line here, or else in the defaults that it inherits."""
        own = [(number, words) for number, _, words in self.lines if tuple(words[: len(key)]) == key]
        return own[-1] if own else self.inherits.stated(*key) if self.inherits else None

    def all_stated(self, *key: str) -> list[tuple[int, list[str]]]:
        """Every such line that is in force, those of its defaults first."""
        above = self.inherits.all_stated(*key) if self.inherits else []
        return above + [(number, words) for number, _, words in self.lines if tuple(words[: len(key)]) == key]

    def ancestors(self) -> Iterator[Section]:
        if self.inherits:
            yield self.inherits
            yield from self.inherits.ancestors()

    @property
    def servers(self) -> list[Server]:
        above = self.inherits.all_stated("default-server") if self.inherits else []
        usual, found = [word for _, words in above for word in words[1:]], []
        for words in (words for _, _, words in self.lines if words):
            at = _SERVER_ADDRESS_AT.get(words[0])
            if words[0] == "default-server":
                usual = usual + words[1:]
            elif at and len(words) > at:
                found.append(Server(words, words[at], usual + words[at + 1 :]))
        return found

    @property
    def side(self) -> str:
        """Its kind; "frontend" also of a ``listen`` that hands every client to a backend: its own servers' side is idle."""
        hands_on = self.stated("default_backend") or (self.stated("use_backend") and not self.servers)
        return "frontend" if self.kind == "listen" and hands_on else self.kind

    @property
    def is_http(self) -> bool:
        mode = self.stated("mode")
        return mode is not None and mode[1][1:2] == ["http"]

    @property
    def is_disabled(self) -> bool:
        off, on = self.stated("disabled"), self.stated("enabled")
        return off is not None and (on is None or on[0] < off[0])


def sections_of(lines: Lines, environment: Mapping[str, str] | None = None) -> list[Section]:
    """In the order of the file; the first has what stands before any heading.

    A proxy and a ``defaults`` inherit from the defaults that they name with ``from``; a proxy that names none from the
    last ones before it (haproxy's manual, 4). ``environment``: the variables that haproxy is started with.
    """
    known = dict(environment or {})
    found, last, by_name = [Section()], None, dict[str, Section]()
    for number, text in lines:
        words = words_with(text, known)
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
    """What a line says of variables holds from the next one on (haproxy's manual, 3.1)."""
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


def sections_in(file: ConfigFile, environment: Mapping[str, str] | None = None) -> list[Section]:
    return sections_of(list(enumerate(file.lines, 1)), environment)


def words_by_line(sections: Iterable[Section]) -> Mapping[int, list[str]]:
    return {number: words for section in sections for number, _, words in section.lines}


def serving_amqp(sections: Iterable[Section], ports: Collection[int] = USUAL_AMQP) -> list[Section]:
    """Proxies with a port of AMQP, the backends that they use and the front ends that use them; none where no line has one.

    ``ports``: the brokers' own, beside the usual ones.
    """
    everything, port = list(sections), re.compile(rf"\b({'|'.join(map(str, {*ports, *USUAL_AMQP}))})\b")
    idle = {id(section) for section in unused_backends(everything)}
    known = [section for section in everything if id(section) not in idle]
    serving = [
        s for s in known if s.kind != "defaults" and any(port.search(" ".join(words)) for _, _, words in s.lines)
    ]
    names = {section.name for section in serving if section.kind in ("backend", "listen")}
    # One front end may have AMQP's port and the management's: then its backend with AMQP's port is told from the others.
    leads_to = [backends_of(section) for section in serving]
    used = {name for backends in leads_to for name in names.intersection(backends) or backends}
    checks = {other for section in serving for other in _checks_of(section)}
    return [
        section
        for section in known
        if section in serving
        or (section.kind == "backend" and section.name in used)
        or (section.kind == "healthcheck" and section.name in checks)
        or (section.kind in ("frontend", "listen") and not names.isdisjoint(backends_of(section)))
    ]


def unused_backends(sections: Sequence[Section]) -> list[Section]:
    """Those that no front end names: of a move to another cluster, say. None where a name is found by a request only."""
    fronts = [section for section in sections if section.kind in ("frontend", "listen")]
    named = {name for section in fronts for name in backends_of(section)}
    if not fronts or any(name.startswith(("%[", "$")) for name in named):
        return []
    return [section for section in sections if section.kind == "backend" and section.name not in named]


def _checks_of(section: Section) -> Iterator[str]:
    """The sections ``healthcheck`` that its servers name (haproxy 3.4 and later)."""
    for _, words in (*section.all_stated("default-server"), *section.all_stated("server")):
        yield from (name for key, name in itertools.pairwise(words) if key == "healthcheck")


def backends_of(section: Section) -> list[str]:
    """The backends that a front end may send a client to."""
    default = section.stated("default_backend")
    chosen = [words for _, words in section.all_stated("use_backend")] + ([default[1]] if default else [])
    return [words[1] for words in chosen if len(words) > 1]


def of_amqp(lines: Lines, ports: Collection[int] = USUAL_AMQP, environment: Mapping[str, str] | None = None) -> Lines:
    """The lines of sections that serve AMQP and of the defaults that they inherit, without what all of them override.

    All of them where no section has AMQP's port: then nobody can tell which ones are AMQP's.
    """
    sections = sections_of(lines, environment)
    serving = serving_amqp(sections, ports)
    return lines_for(serving, sections) if serving else lines


def lines_for(serving: Sequence[Section], sections: Iterable[Section]) -> Lines:
    """The lines of some of the sections, and of the defaults that they inherit, without what all of them override."""
    kept = [(number, text) for section in serving for number, text, _ in section.lines]
    for defaults in (section for section in sections if section.kind == "defaults"):
        heirs = [section for section in serving if defaults in section.ancestors()]
        for number, text, words in defaults.lines if heirs else ():
            if not all(_overrides(heir, words, defaults) for heir in heirs):
                kept.append((number, text))
    return sorted(kept)


def _overrides(heir: Section, words: Sequence[str], defaults: Section) -> bool:
    """Whether the heir, or defaults between the two, states the same again, or it means nothing to the heir."""
    if heir.side == _MEANS_NOTHING_TO.get(_key(words)):
        return True
    between = [heir, *heir.ancestors()]
    key = _key(words)
    return bool(key) and any(_key(own) == key for s in between[: between.index(defaults)] for _, _, own in s.lines)


def _key(words: Sequence[str]) -> tuple[str, ...]:
    """What a line sets, for lines of which one replaces the other; () for others."""
    bare = words[1:] if words[:1] and words[0] in _SWITCHES else words
    if bare[:1] and bare[0] in _NAMED:
        return tuple(bare[:2])
    return tuple(bare[:1]) if bare[:1] and bare[0] in ("mode", "balance", "retries", "maxconn", "fullconn") else ()


def idle_limits(
    haproxy: ConfigFile, ports: Collection[int] = USUAL_AMQP, environment: Mapping[str, str] | None = None
) -> list[tuple[int, str, float]]:
    """(line, "client", "server" or "tunnel", seconds) of what cuts an idle AMQP client, each line once.

    ``timeout tunnel`` replaces the other two once a TCP connection is established, and 0 is for ever (haproxy's manual).
    """
    sections = sections_in(haproxy, environment)
    proxies = [section for section in sections if section.kind in PROXIES]
    judged = [s for s in serving_amqp(sections, ports) if s.kind in PROXIES] or proxies
    judged = judged or [section for section in sections if section.kind == "defaults"]
    found: dict[int, tuple[int, str, float]] = {}
    for section in (section for section in judged if not section.is_http):
        behind = [s for s in judged if s.kind in ("backend", "listen") and s.name in backends_of(section)]
        ends = behind if section.side == "frontend" and behind else [section]
        is_tunnel = all(end.stated("timeout", "tunnel") for end in ends)
        sides = {"frontend": ("client",), "backend": ("server",)}.get(section.side, ("client", "server"))
        for end, side in [(e, "tunnel") for e in ends] if is_tunnel else [(section, side) for side in sides]:
            stated = end.stated("timeout", side)
            limit = seconds_of(stated[1][2]) if stated and len(stated[1]) > 2 else None
            if stated and limit:
                found[stated[0]] = (stated[0], side, limit)
    return [found[number] for number in sorted(found)]


def waiting_servers(haproxy: ConfigFile) -> frozenset[str]:
    """ "backend/server" of those that get a client only when every other server is down (``backup``)."""
    return frozenset(
        f"{section.name}/{name}"
        for section in sections_in(haproxy)
        for server in section.servers
        if server.waits
        for name in server.names
    )
