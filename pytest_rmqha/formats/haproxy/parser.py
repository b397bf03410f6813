"""Parses haproxy.cfg into words and sections, with quoting, variables, legacy keywords and inherited defaults.

Parsing has two stages. ``expand_words`` turns a line into words, and ``read_sections`` groups the lines under their
headings. A *proxy* is a ``frontend``, ``backend`` or ``listen`` section; ``find_amqp_sections`` selects those that
carry AMQP.

The rules follow the HAProxy manual (sections 2.2 and 2.3) and parse_line in src/tools.c.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.comments import strip_haproxy_comment
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config
from pytest_rmqha.formats.haproxy.spelling import correct_durations, correct_keyword

_WORD = re.compile(
    r"""(?:
        "(?:\\.|[^"\\])*"   # text in double quotes
      | '[^']*'             # text in single quotes
      | \\.                 # an escaped character
      | \S
    )+""",
    re.VERBOSE,
)
"""Matches one word, in which spaces may be quoted or escaped: ``realm="a b"``."""
_SPECIAL_PART = re.compile(
    r"""
        "((?:\\.|[^"\\])*)"         # "a b"
      | '([^']*)'                   # 'a b'
      | (\\x[0-9A-Fa-f]{2} | \\.)   # an escape, such as \x41
      | (\$)                        # a dollar sign outside quotes
    """,
    re.VERBOSE,
)
"""Matches a part of a word that ``_unquote`` has to rewrite, with a group for each kind."""
_KNOWN_ESCAPE = re.compile(r"\\(x[0-9A-Fa-f]{2}|[\\\"'$# nrt])")
r"""Matches the escapes that HAProxy knows, such as ``\x41``, ``\#`` and ``\n``."""
_CONTROL_CHARACTERS = {"n": "\n", "r": "\r", "t": "\t"}
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n", "\r": r"\r", "\t": r"\t"})
_PLAIN_DOLLAR = "\ue000"
"""Stands for a ``$`` that is escaped or outside double quotes, which starts a variable only in an address.

Quotes are removed before variables are expanded. This private-use character keeps ``'$A'`` apart from ``"$A"``.
"""
_UNEXPANDED = re.compile(_PLAIN_DOLLAR + r"\{\w+(?:-[^}]*)?\}")
"""Matches what ``${NAME}`` outside double quotes becomes."""
_NEEDS_QUOTES = re.compile(r"[\s\"'#\\]|^$")
"""Matches in a word such as ``a b`` or ``a#b``, and matches the empty word."""
_VARIABLE = re.compile(
    r"""\$(?:
        \{ (?P<braced>\w+)
           (?:\[\*\])?                # [*] splits the value into words
           (?:-(?P<default>[^}]*))?   # used if the variable is unset
        \}
      | (?P<bare>\w+)
    )""",
    re.VERBOSE,
)
"""Matches ``$PORT``, ``${PORT}``, ``${PORT-5672}`` and ``${OPTIONS[*]}``."""
_ADDRESS_INDEX = {"bind": 1, "server": 2, "server-template": 3, "listen": 2, "frontend": 2}
"""The index of the word that is an address, by the first word of the line."""
_OPTIONS_WITH_ADDRESS = ("addr", "source")
_PROXY_OPTIONS = ("send-proxy", "send-proxy-v2", "send-proxy-v2-ssl", "send-proxy-v2-ssl-cn")
_LEGACY_KEYWORDS: Mapping[str, tuple[str, ...]] = {
    "contimeout": ("timeout", "connect"),
    "clitimeout": ("timeout", "client"),
    "srvtimeout": ("timeout", "server"),
    "redisp": ("option", "redispatch"),
    "redispatch": ("option", "redispatch"),
}
"""Legacy keywords that HAProxy accepts before 2.1."""

Lines = Sequence[tuple[int, str]]
"""The number and text of each line."""
SECONDS = {"us": 1e-6, "ms": 1e-3, "": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
"""The seconds in each unit of time. A duration without a unit is in milliseconds."""
DEFAULT_AMQP_PORTS = (5672, 5671)
PROXIES = ("frontend", "backend", "listen")
_HEADING = re.compile(
    r"global|defaults|frontend|backend|listen|userlist|peers|resolvers|mailers|cache|program|ring|http-errors"
    r"|log-forward|log-profile|fcgi-app|crt-store|traces|acme|healthcheck|namespace_list"
)
"""Matches a keyword that starts a section."""
_DURATION = re.compile(r"(\d+)(us|ms|s|m|h|d|)")
"""Matches ``30s``, and ``5000`` without a unit."""
COMPUTED_PART = re.compile(r"[%$].*")
"""Matches the part of a backend's name that the files do not show, as in ``mq_%[ssl_fc_sni]`` or ``mq_${SITE}``."""
# HAProxy's defaults for a server. The interval is in seconds.
DEFAULT_INTER = 2.0
DEFAULT_FALL = 3
DEFAULT_RISE = 2

MAX_TEMPLATE_SERVERS = 10_000


def split_words(line: str) -> list[str]:
    """Split a line into words, removing quotes, escapes and the comment. Translate legacy keywords and slips."""
    return [word.replace(_PLAIN_DOLLAR, "$") for word in _tokenise(line)]


def split_as_written(line: str) -> list[str]:
    """Split a line into words, removing quotes, escapes and the comment."""
    return [_SPECIAL_PART.sub(_unquote, word) for word in _WORD.findall(strip_haproxy_comment(line))]


@lru_cache(maxsize=20_000)  # each balancer, and each edited version of a file, has mostly the same lines
def _tokenise(line: str) -> tuple[str, ...]:
    """Split a line as ``split_words`` does, but keep the ``_PLAIN_DOLLAR`` placeholders."""
    if line.lstrip()[:1] in ("", "#"):
        return ()
    words = correct_keyword(split_as_written(line), is_indented=line[:1].isspace())
    if words and words[0] in _LEGACY_KEYWORDS:
        words = [*_LEGACY_KEYWORDS[words[0]], *words[1:]]
    return tuple(correct_durations(words))


def get_word(words: Sequence[str], index: int) -> str:
    """Return the word at this index, or "" if the line is shorter."""
    return words[index] if index < len(words) else ""


def find_option_value(options: Sequence[str], key: str) -> str:
    """Return the word after the last ``key``, or "" if there is none."""
    following_words = dict(itertools.pairwise(options))
    return following_words.get(key, "")


def _unquote(piece: re.Match[str]) -> str:
    """Return the text that a ``_SPECIAL_PART`` stands for."""
    double_quoted, single_quoted, escape, dollar = piece.groups()
    if double_quoted is not None:
        return _KNOWN_ESCAPE.sub(_decode_escape, double_quoted)
    if single_quoted is not None:
        return single_quoted.replace("$", _PLAIN_DOLLAR)
    if dollar:
        return _PLAIN_DOLLAR
    known_escape = _KNOWN_ESCAPE.fullmatch(escape)
    if known_escape and escape != r"\$":  # only in double quotes can a dollar sign be escaped
        return _decode_escape(known_escape)
    return escape.replace("$", _PLAIN_DOLLAR)


def _decode_escape(escaped: re.Match[str]) -> str:
    """Decode an escape. Unknown escapes never get here: they keep their backslash."""
    code = escaped[1]
    if code.startswith("x"):
        return chr(int(code[1:], 16))
    return _PLAIN_DOLLAR if code == "$" else _CONTROL_CHARACTERS.get(code, code)


def join_words(words: Iterable[str]) -> str:
    """Join words into a normalised line for pattern matching, with quotes only where needed."""
    return " ".join(_quote(word) for word in words)


def _quote(word: str) -> str:
    if not _NEEDS_QUOTES.search(word):
        return word
    escaped = word.translate(_ESCAPES)
    return f'"{escaped}"'


def expand_variables(word: str, environment: Mapping[str, str]) -> str:
    """Expand known variables, and use the default in ``${NAME-DEFAULT}`` for unknown ones."""

    def substitute(variable: re.Match[str]) -> str:
        name = variable["braced"] or variable["bare"]
        fallback = variable[0] if variable["default"] is None else variable["default"]
        return environment.get(name, fallback)

    return _VARIABLE.sub(substitute, word)


def list_variable_names(word: str) -> list[str]:
    return [variable["braced"] or variable["bare"] for variable in _VARIABLE.finditer(word)]


def has_unexpanded_variable(line: str) -> bool:
    """Return whether a ``${NAME}`` stays unexpanded because it is neither in double quotes nor in an address."""
    words = _tokenise(line)
    return any(_UNEXPANDED.search(word) and not _is_address(words, index) for index, word in enumerate(words))


def expand_words(line: str, environment: Mapping[str, str]) -> list[str]:
    """Split a line into words and expand its variables. ``"${NAME[*]}"`` may yield several words.

    Variables are expanded in double quotes, and always in an address (env_expand in src/tools.c).
    """
    expanded: list[str] = []
    words = _tokenise(line)
    for index, word in enumerate(words):
        if _is_address(words, index):
            word = word.replace(_PLAIN_DOLLAR, "$")
        value = expand_variables(word, environment).replace(_PLAIN_DOLLAR, "$")
        is_expanded_list = "[*]" in word and "[*]" not in value
        if is_expanded_list:
            expanded += value.split()
        else:
            expanded.append(value)
    return correct_durations(expanded)


class VariableUse(NamedTuple):
    """A variable that HAProxy expands in a line."""

    name: str
    has_default: bool
    is_in_address: bool
    is_argument: bool
    """Whether it is a whole word, or the port of an address."""


def list_variable_uses(line: str) -> Iterator[VariableUse]:
    """Yield the variables that ``expand_words`` would expand."""
    words = _tokenise(line)
    for index, word in enumerate(words):
        is_address = _is_address(words, index)
        if is_address:
            word = word.replace(_PLAIN_DOLLAR, "$")
        rest = _VARIABLE.sub("", word)
        for variable in _VARIABLE.finditer(word):
            name = variable["braced"] or variable["bare"]
            if name[0].isdecimal():  # no variable's name; HAProxy refuses it
                continue
            is_port = is_address and variable.end() == len(word) and rest.endswith(":")
            yield VariableUse(
                name=name,
                has_default=variable["default"] is not None,
                is_in_address=is_address,
                is_argument=not rest or is_port,
            )


def _is_address(words: Sequence[str], index: int) -> bool:
    if index == 0:
        return False
    return index == _ADDRESS_INDEX.get(words[0]) or words[index - 1] in _OPTIONS_WITH_ADDRESS


def parse_duration(word: str) -> float | None:
    """Convert an HAProxy duration to seconds, or return None if it is invalid."""
    match = _DURATION.fullmatch(word)
    if match is None:
        return None
    amount, unit = match.groups()
    return int(amount) * SECONDS[unit]


class SectionLine(NamedTuple):
    """A line as it is written, and its words with variables expanded. All callers share it, so none may change it."""

    number: int
    text: str
    words: Sequence[str]

    def starts_with(self, *key: str) -> bool:
        return tuple(self.words[: len(key)]) == key


class Directive(NamedTuple):
    """The number and the expanded words of a line that applies to a section."""

    number: int
    words: Sequence[str]


class ServerLine(NamedTuple):
    """A ``server``, ``server-template`` or ``default-server`` line. ``name`` and ``from`` came with HAProxy 3.5."""

    name: str
    """Empty for the unnamed ``default-server``, the only one from which a server inherits by itself."""
    origin: str
    """The word after ``from``, if any: ``none``, ``be:BACKEND`` or ``srv:BACKEND/NAME``."""
    options: Sequence[str]


def parse_server_line(words: Sequence[str]) -> ServerLine | None:
    """Return the parts of the line, or None if it sets no options of servers."""
    match words:
        case ["default-server", "name", name, *options] | ["server", name, _, *options]:
            pass
        case ["server-template", name, _, _, *options]:
            pass
        case ["default-server", *options]:
            name = ""
        case _:
            return None
    if get_word(options, 0) == "from":
        return ServerLine(name, origin=get_word(options, 1), options=options[2:])
    return ServerLine(name, origin="", options=options)


class _OptionSet(NamedTuple):
    """The options of a server or a ``default-server``, and the lines that have set them."""

    options: Sequence[str] = ()
    lines: Sequence[Directive] = ()


@dataclass(frozen=True)
class BackendServer:
    """A ``server`` or ``server-template``. ``options`` starts with those that it inherits from ``defaults``."""

    words: Sequence[str]
    address: str
    options: list[str]
    line: int
    defaults: Sequence[Directive] = ()

    def find_last(self, *words: str) -> str:
        """Return whichever of the words, such as ``check`` and ``no-check``, comes last, or "" if there is none."""
        for option in reversed(self.options):
            if option in words:
                return option
        return ""

    def value_of(self, key: str) -> str:
        """Return the effective value of an option such as ``port``, or "" if it is not set."""
        return find_option_value(self.options, key)

    @property
    def names(self) -> list[str]:
        """Return the server names. ``server-template PREFIX 3`` creates PREFIX1 to PREFIX3."""
        if self.words[0] == "server":
            return [self.words[1]]
        first, _, last = self.words[2].rpartition("-")  # "3", or a range such as "2-5"
        first = first or "1"
        if not (first.isdecimal() and last.isdecimal()):
            return []
        prefix = self.words[1]
        numbers = range(int(first), int(last) + 1)
        return [f"{prefix}{number}" for number in numbers[:MAX_TEMPLATE_SERVERS]]

    @property
    def is_checked(self) -> bool:
        """Return whether a dead host is marked DOWN. An agent that cannot be reached changes nothing."""
        has_own_check = self.find_last("check", "no-check") == "check"
        return has_own_check or "track" in self.options

    @property
    def sends_proxy(self) -> bool:
        """Return whether the clients' traffic begins with the PROXY header."""
        return any(self.find_last(option, f"no-{option}") == option for option in _PROXY_OPTIONS)

    @property
    def is_disabled(self) -> bool:
        return self.find_last("disabled", "enabled") == "disabled"

    @property
    def is_balanced(self) -> bool:
        """Return whether the balancing algorithm may choose it. With ``weight 0``, only a rule can."""
        return not self.is_disabled and self.value_of("weight") != "0"

    @property
    def is_backup(self) -> bool:
        """Return whether this is a backup server, which is used only when all others are down."""
        return self.find_last("backup", "no-backup") == "backup"


@dataclass(eq=False)
class Section:
    """A section of haproxy.cfg. ``lines`` starts with the heading, and ``inherits`` is its ``defaults`` section."""

    kind: str = ""
    name: str = ""
    inherits: Section | None = None
    lines: list[SectionLine] = field(default_factory=list)
    neighbours: Mapping[str, Section] = field(default_factory=dict, repr=False)
    """The backends and the ``defaults`` sections of its file, by name."""

    @cached_property
    def _lines_by_start(self) -> Mapping[tuple[str, ...], Sequence[SectionLine]]:
        """The lines by their first word, and by their first two."""
        lines: dict[tuple[str, ...], list[SectionLine]] = {}
        for line in self.lines:
            for start in {tuple(line.words[:1]), tuple(line.words[:2])}:
                lines.setdefault(start, []).append(line)
        return lines

    def find_last(self, *key: str) -> Directive | None:
        """Return the last line that starts with ``key``, here or else in the inherited defaults."""
        directives = self.find_all(*key)
        return directives[-1] if directives else None

    def find_all(self, *key: str) -> list[Directive]:
        """Return every line that starts with ``key``, inherited ones first."""
        inherited = self.inherits.find_all(*key) if self.inherits else []
        candidates = self._lines_by_start.get(key[:2], ()) if key else self.lines
        if not candidates:
            return inherited
        own = [Directive(line.number, line.words) for line in candidates if line.starts_with(*key)]
        return inherited + own

    def ancestors(self) -> Iterator[Section]:
        if self.inherits:
            yield self.inherits
            yield from self.inherits.ancestors()

    @cached_property
    def servers(self) -> list[BackendServer]:
        """The servers, each with the options that it inherits. No caller may change them."""
        return self._servers_and_option_sets[0]

    @cached_property
    def _servers_and_option_sets(self) -> tuple[list[BackendServer], Mapping[str, _OptionSet]]:
        """The servers, and by name the final options of each server and ``default-server`` (HAProxy manual, 5.2)."""
        option_sets = {"": self.inherits._get_option_set("")} if self.inherits else {}
        servers = []
        for line in self.lines:
            parsed = parse_server_line(line.words)
            if parsed is None:
                continue
            is_default = line.starts_with("default-server")
            if parsed.origin:
                base = self._find_origin(parsed.origin, option_sets)
            else:
                base = option_sets.get(parsed.name if is_default else "", _OptionSet())
            options = [*base.options, *parsed.options]
            option_sets[parsed.name] = _OptionSet(options, (*base.lines, Directive(line.number, line.words)))
            if not is_default:
                address = line.words[_ADDRESS_INDEX[line.words[0]]]
                servers.append(
                    BackendServer(
                        words=line.words, address=address, options=options, line=line.number, defaults=base.lines
                    )
                )
        return servers, option_sets

    def _get_option_set(self, name: str) -> _OptionSet:
        return self._servers_and_option_sets[1].get(name, _OptionSet())

    def _find_origin(self, origin: str, own_sets: Mapping[str, _OptionSet]) -> _OptionSet:
        """Return the options that ``from`` names. There are none for ``none``, or for a name that HAProxy refuses."""
        kind, _, path = origin.partition(":")
        if kind == "be":
            section_name, name = path, ""
        elif kind == "srv":
            section_name, _, name = path.rpartition("/")
        else:
            return _OptionSet()
        if section_name in ("", self.name):
            return own_sets.get(name, _OptionSet())
        section = self.neighbours.get(section_name)
        if section is None or section.lines[0].number > self.lines[0].number:
            return _OptionSet()
        return section._get_option_set(name)

    def qualify_names(self, server: BackendServer) -> list[str]:
        """Return the names of one of this section's servers as "backend/server"."""
        return [f"{self.name}/{name}" for name in server.names]

    @property
    def is_frontend(self) -> bool:
        return self.kind in ("frontend", "listen")

    @property
    def is_backend(self) -> bool:
        return self.kind in ("backend", "listen")

    @cached_property
    def side(self) -> str:
        """Return the kind, but "frontend" for a ``listen`` section that passes every client to a backend."""
        if self.kind != "listen":
            return self.kind
        if self.find_last("default_backend"):
            return "frontend"
        if self.find_last("use_backend") and not self.servers:
            return "frontend"
        return "listen"

    @property
    def is_http(self) -> bool:
        mode = self.find_last("mode")
        return mode is not None and get_word(mode.words, 1) == "http"

    @property
    def is_disabled(self) -> bool:
        disabled = self.find_last("disabled")
        if disabled is None:
            return False
        enabled = self.find_last("enabled")
        return enabled is None or enabled.number < disabled.number


class Sections(list[Section]):
    """The sections of one configuration, in file order. All callers share them, so none may change the list.

    What is derived from all sections is kept here, so that a question about one of them need not read the others.
    """

    @cached_property
    def _by_kind(self) -> Mapping[str, Sequence[Section]]:
        by_kind: dict[str, list[Section]] = {}
        for section in self:
            by_kind.setdefault(section.kind, []).append(section)
        return by_kind

    @cached_property
    def _backends_by_name(self) -> Mapping[str, Sequence[Section]]:
        by_name: dict[str, list[Section]] = {}
        for section in self:
            if section.is_backend:
                by_name.setdefault(section.name, []).append(section)
        return by_name

    @cached_property
    def _servers_by_words(self) -> Mapping[tuple[str, ...], Sequence[tuple[Section, BackendServer]]]:
        by_words: dict[tuple[str, ...], list[tuple[Section, BackendServer]]] = {}
        for section in self:
            for server in section.servers:
                by_words.setdefault(tuple(server.words), []).append((section, server))
        return by_words

    @cached_property
    def used_backend_names(self) -> Collection[str]:
        """The names in the rules of all sections, as they are written."""
        return collect_backends(self)

    def select_kind(self, kind: str) -> Sequence[Section]:
        return self._by_kind.get(kind, ())

    def select_named_backends(self, names: Iterable[str]) -> list[Section]:
        """Return the ``backend`` and ``listen`` sections that have exactly these names, in file order."""
        backends: list[Section] = []
        for name in set(names):
            backends += self._backends_by_name.get(name, ())
        return sorted(backends, key=lambda backend: backend.lines[0].number)

    def find_servers(self, words: Sequence[str]) -> Sequence[tuple[Section, BackendServer]]:
        """Return the servers that a line with these words declares, each with its section."""
        return self._servers_by_words.get(tuple(words), ())


def index_sections(sections: Iterable[Section]) -> Sections:
    """Return the sections as ``Sections``. This costs nothing for the result of ``read_sections``."""
    return sections if isinstance(sections, Sections) else Sections(sections)


def iter_condition_depths(sections: Iterable[Section]) -> Iterator[tuple[SectionLine, int]]:
    """Yield each line with words, other than ``.if`` and ``.endif``, and the number of conditions that are open."""
    depth = 0
    for section in sections:
        for line in section.lines:
            if not line.words:
                continue
            if line.words[0] == ".if":
                depth += 1
            elif line.words[0] == ".endif":
                depth -= 1
            else:
                yield line, depth


def merge_global_sections(sections: Iterable[Section]) -> Section:
    """Return the lines of all ``global`` sections as one section, which is how HAProxy applies them."""
    lines = []
    for section in sections:
        if section.kind == "global":
            lines += section.lines
    return Section(kind="global", lines=lines)


def read_balancer_sections(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> list[Section]:
    """Return the sections of the HAProxy configuration among a balancer's files, if it has one."""
    config = find_haproxy_config(files)
    return read_sections(config, environment) if config else []


def read_sections(file: ConfigFile, environment: Mapping[str, str] | None = None) -> list[Section]:
    """Return the sections in file order. The first one holds any lines before the first heading.

    A section inherits from the defaults that it names with ``from``; a proxy otherwise inherits from the preceding
    defaults (HAProxy manual, 4). ``environment`` holds the variables that HAProxy is started with.
    """
    variables = tuple((environment or {}).items())
    return _read_with_variables(file, variables)


@derived_once
def _read_with_variables(file: ConfigFile, variables: tuple[tuple[str, str], ...]) -> Sections:
    """Balancers that differ only in variables which the file does not name, such as HOSTNAME, share the result."""
    text = file.text
    return _parse_sections(file, tuple((name, value) for name, value in variables if name in text))


@derived_once
def _parse_sections(file: ConfigFile, environment: tuple[tuple[str, str], ...]) -> Sections:
    variables = dict(environment)
    sections = Sections([Section()])
    defaults: list[Section] = []
    neighbours: dict[str, Section] = {}
    for number, text in enumerate(file.lines, 1):
        words = expand_words(text, variables)
        set_variables(words, variables)
        if words and _HEADING.fullmatch(words[0]):
            name = words[1] if len(words) > 1 and words[1] != "from" else ""
            section = Section(kind=words[0], name=name, inherits=_find_defaults(words, defaults), neighbours=neighbours)
            sections.append(section)
            if section.is_backend or section.kind == "defaults":
                neighbours[name] = section
            if section.kind == "defaults":
                defaults.append(section)
        sections[-1].lines.append(SectionLine(number, text, words))
    return sections


def _find_defaults(heading: Sequence[str], earlier_defaults: Sequence[Section]) -> Section | None:
    """Return the defaults that the section with this heading inherits."""
    if "from" in heading[1:-1]:  # backend amqp from tcp_defaults
        name = heading[heading.index("from") + 1]
        for defaults in reversed(earlier_defaults):
            if defaults.name == name:
                return defaults
    if heading[0] in PROXIES and earlier_defaults:
        return earlier_defaults[-1]
    return None


def set_variables(words: Sequence[str], variables: dict[str, str]) -> None:
    """Apply a directive that changes variables for the following lines (HAProxy manual, 3.1)."""
    match words:
        case ["setenv", name, value, *_]:
            variables[name] = value
        case ["presetenv", name, value, *_]:
            variables.setdefault(name, value)
        case ["unsetenv", *names]:
            for name in names:
                variables.pop(name, None)
        case ["resetenv", *names]:
            for name in variables.keys() - set(names):
                del variables[name]


def mentions_port(lines: Iterable[Sequence[str]], ports: Iterable[int]) -> bool:
    """Return whether one of the ports appears as a whole number in any line, given as its words."""
    alternatives = "|".join(str(port) for port in ports)
    any_port = re.compile(rf"\b({alternatives})\b")
    return any(any_port.search(" ".join(words)) for words in lines)


def find_amqp_sections(sections: Iterable[Section], ports: Collection[int] = DEFAULT_AMQP_PORTS) -> list[Section]:
    """Return the proxies with an AMQP port, and their backends, frontends and health checks, in file order.

    ``ports`` holds the brokers' ports; the default AMQP ports always count.
    """
    return list(_select_amqp_sections(index_sections(sections), frozenset(ports)))


@derived_once
def _select_amqp_sections(sections: Sections, ports: frozenset[int]) -> Sequence[Section]:
    unused = set(find_unused_backends(sections))
    candidates = [section for section in sections if section not in unused]

    with_port = [section for section in candidates if _has_amqp_port(section, ports)]
    selected = {*with_port, *_find_connected_sections(with_port, candidates)}
    return [section for section in candidates if section in selected]


def _find_connected_sections(with_port: Sequence[Section], candidates: Sequence[Section]) -> list[Section]:
    """Return the backends and checks that the sections with an AMQP port use, and the frontends that use them."""
    backends_with_port = {section.name for section in with_port if section.is_backend}
    used_backends: set[str] = set()
    used_checks: set[str] = set()
    for section in with_port:
        used_backends.update(_select_amqp_backends(section, backends_with_port))
        used_checks.update(server.value_of("healthcheck") for server in section.servers)  # HAProxy 3.4 and later

    connected = []
    for section in candidates:
        is_used_backend = section.kind == "backend" and section.name in used_backends
        is_used_check = section.kind == "healthcheck" and section.name in used_checks
        leads_to_amqp = section.is_frontend and any(name in backends_with_port for name in list_backends(section))
        if is_used_backend or is_used_check or leads_to_amqp:
            connected.append(section)
    return connected


def _select_amqp_backends(frontend: Section, backends_with_port: Collection[str]) -> list[str]:
    """Return the frontend's backends with an AMQP port, or all of them if none has one.

    The others are left out because one frontend may serve both AMQP and the management API.
    """
    backends = list_backends(frontend)
    amqp_backends = [name for name in backends if name in backends_with_port]
    return amqp_backends or backends


def _has_amqp_port(section: Section, broker_ports: Collection[int]) -> bool:
    lines = [line.words for line in section.lines]
    return section.kind != "defaults" and mentions_port(lines, {*broker_ports, *DEFAULT_AMQP_PORTS})


def find_unused_backends(sections: Sequence[Section]) -> list[Section]:
    """Return the backends that no frontend can select."""
    frontends = [section for section in sections if section.is_frontend]
    if not frontends:
        return []
    used = set(select_backends(collect_backends(frontends), sections))
    return [section for section in sections if section.kind == "backend" and section not in used]


def list_backend_rules(frontend: Section) -> list[Directive]:
    """Return the lines that name a backend as their second word, in the order in which HAProxy tries them."""
    rules = frontend.find_all("use_backend")
    if default := frontend.find_last("default_backend"):
        rules.append(default)
    return [rule for rule in rules if len(rule.words) > 1]


def select_backends(names: Collection[str], sections: Iterable[Section]) -> list[Section]:
    """Return the backends that these names may select. A computed name may select any that starts as it does."""
    prefixes = tuple(COMPUTED_PART.sub("", name) for name in names if COMPUTED_PART.search(name))
    if not prefixes:
        return index_sections(sections).select_named_backends(names)
    backends = [section for section in sections if section.is_backend]
    return [backend for backend in backends if backend.name in names or backend.name.startswith(prefixes)]


def list_backends(section: Section) -> list[str]:
    """Return the names in a frontend's rules, as they are written."""
    return [rule.words[1] for rule in list_backend_rules(section)]


def collect_backends(frontends: Iterable[Section]) -> set[str]:
    """Return the names in the rules of all these frontends."""
    names: set[str] = set()
    for frontend in frontends:
        names.update(list_backends(frontend))
    return names
