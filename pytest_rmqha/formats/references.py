"""Finds the paths and patterns in the container that a configuration file refers to."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from functools import lru_cache
from pathlib import PurePosixPath

from pytest_rmqha.formats.comments import is_cuttlefish, strip_keepalived_comment
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine

_PATH = re.compile(
    r"(?<![\w./:~*-])/"  # a slash that does not continue a URL, a path or a pattern
    r"(?:[\w.+@%-]+/)*"  # the folders
    r"[\w+@%-][\w.+@%-]*"  # a name that does not start with a dot
)
"""Matches ``/etc/haproxy/site.pem``, but not the path in a URL or the rest of a relative path."""
_REST_OF_PATTERN = re.compile(r"/?[\w.+@%/-]*[*?\[{]")
"""Matches from the end of a path up to a wildcard: the ``/*`` in ``/etc/conf.d/*.conf``."""
_FOLDER_OF_SCRIPTS = re.compile(r"(/etc/keepalived(?:/[\w.-]+)+)/[\w.-]*\*(?:\.sh)?(?![\w.])")
"""Captures the folder in ``for check in /etc/keepalived/checks.d/*``."""
KEEPALIVED_INCLUDE = re.compile(r"include[rmwba]?[ \t]+(.+)")
"""Matches ``include conf.d/*.conf``, and its stricter variants such as ``includer``."""
WITH_PARAMETER = re.compile(r"(?<![^\s\"'])[^\s\"']*\$\{[^\s\"']*")
"""Matches a whole word that contains a keepalived parameter, such as ``${DIR}/two.conf``."""
CUTTLEFISH_INCLUDE = re.compile(r"[ \t]*include[ \t]+([\w.*/-]+)[ \t]*", re.ASCII)
"""Matches ``include conf.d/*.conf`` in rabbitmq.conf."""
VALUE_IN_A_FILE = re.compile(r"\$\(<\s*([^)]+?)\s*\)")
"""Matches ``$(</run/secrets/password)`` in rabbitmq.conf."""
VARIABLE = re.compile(r"\$\(\s*([^()<\s][^()]*?)\s*\)")
"""Matches ``$(NAME)`` in rabbitmq.conf: another setting or an environment variable (cuttlefish_generator.erl)."""
_SCRIPT_COMMAND = re.compile(
    r"\s*(?:script|notify\w*|misc_path)\s+[\"']*"  # a keepalived keyword that runs a command
    r"(?:\S*/(?:\w*sh|python[\d.]*|perl|env)\s.*"  # an interpreter, whose arguments name the script
    r"|\S+)"  # or any other program
)
"""Matches ``script "/usr/bin/mysqladmin`` without the arguments that follow, but the whole line of an interpreter."""

_INSTALLED_PATH = re.compile(r"/(?:etc|usr|opt|srv|home|root|bin|sbin|lib|lib64|mnt|media|var)/")
"""Matches the start of ``/etc/ssl/site.pem``, but not of ``/dev/log`` or of a URI such as ``/stats``."""
_RUNTIME_PATH = re.compile(r"/(?:var/(?:run|log|lib|cache|tmp|spool)|usr/share/zoneinfo|etc/default)(?:/|$)")
"""Matches the start of paths such as ``/var/run/haproxy.pid``, which are not expected in a configuration folder."""
_PATH_AS_VALUE = re.compile(r"/[^/:$*\n][^:$*\n]*(?=:|\Z)")
"""Matches ``/data/k.pem`` and the first path in ``/a:/b``, but not ``/``, a pattern or a path with a variable."""
_PATH_IN_URI = re.compile(r"[?&]\w*file=(/[^&\s$]+)(?=&|\Z)")
"""Matches ``?cacertfile=/certs/ca.pem`` in the URI of a shovel."""
_ERLANG_STRING = re.compile(r'"((?:[^"\\]|\\.)*)"')
"""Matches ``"text"``."""
_ERLANG_PART = re.compile(
    r"""(?:\b(?P<map_key>[a-z]\w*)\s*=>\s*(?:<<\s*|\#)?)?
        (?: (?P<opening>\{) (?:\s*(?P<tuple_key>[a-z][\w@]*|'[^']*')\s*,)?
          | (?P<strings>(?:"(?:[^"\\]|\\.)*"\s*)+)
        )
      | (?P<closing>\})
      | '(?:[^'\\]|\\.)*' | \$\\?.   # an atom or a character, which may contain a brace or a quotation mark
    """,
    re.VERBOSE,
)
"""Matches ``{keyfile,``, ``"text"``, ``file => "text"`` and ``}``."""
_RABBITMQ_LINE = re.compile(r"[\w.\\-]+\s*=")
"""Matches ``log.console =``."""
_KEEPALIVED_LINE = re.compile(r"[$@~]|[\w-]+(?:\s+\S+)?\s*\{|(?:vrrp|static|virtual|global)_")
"""Matches the start of ``$NAME=value``, ``@lb1 priority 100``, ``track_script {`` and ``global_defs``."""


class ConfLanguage(StrEnum):
    """The syntax of a ``.conf`` file."""

    RABBITMQ = "rabbitmq"
    KEEPALIVED = "keepalived"
    UNCLEAR = "unclear"
    EMPTY = ""


def _strip_parameters(file: ConfigFile) -> Sequence[tuple[int, str]]:
    """Return the lines without words that contain keepalived parameters: ``${D}/two.conf`` is not ``/two.conf``."""
    if not _may_be_keepalived_file(file):
        return file.bare_lines
    return [(number, WITH_PARAMETER.sub("", line)) for number, line in file.bare_lines]


def _may_be_keepalived_file(file: ConfigFile) -> bool:
    path = PurePosixPath(file.target)
    if file.is_script or path.suffix in (".cfg", ".config", ".json"):
        return False
    return "rabbitmq" not in path.parts


def find_paths(line: str) -> Iterator[str]:
    """Yield the absolute paths in a line, except those that begin a pattern."""
    for match in _PATH.finditer(line):
        begins_a_pattern = _REST_OF_PATTERN.match(line, match.end())
        if not begins_a_pattern:
            yield match[0].rstrip(".")


def find_required_paths(files: Iterable[ConfigFile]) -> Iterator[SourceLine]:
    """Yield each path that a configuration file, not a script, needs at startup."""
    for file in files:
        if PurePosixPath(file.target).suffix not in (".conf", ".cfg", ".config"):
            continue
        for number, line in _strip_parameters(file):
            for match in _PATH.finditer(_strip_script_arguments(line)):
                path = match[0].rstrip(".")
                if _INSTALLED_PATH.match(path) and not _RUNTIME_PATH.match(path):
                    yield SourceLine(file, number, path)


def find_paths_in_value(value: str) -> list[str]:
    """Return the paths in the value of a broker's setting: the value itself, or the files that a URI names."""
    if path := _PATH_AS_VALUE.match(value.strip('"')):
        return [path[0]]
    return _PATH_IN_URI.findall(value)


def find_erlang_strings(file: ConfigFile) -> Iterator[tuple[int, str, str]]:
    """Yield the line, key and text of each string in a file of Erlang terms, even if the file cannot be parsed.

    The key joins the atoms under which the string is nested, as in ``rabbit.ssl_options.keyfile``.
    """
    text = file.bare_text
    enclosing_keys: list[str] = []
    for part in _ERLANG_PART.finditer(text):
        if part["opening"]:
            tuple_key = (part["tuple_key"] or "").strip("'").replace(".", "_")
            enclosing_keys.append(_join_keys(part["map_key"], tuple_key))
        elif part["closing"] and enclosing_keys:
            enclosing_keys.pop()
        elif part["strings"]:
            line = text.count("\n", 0, part.start("strings")) + 1
            pieces = _ERLANG_STRING.findall(part["strings"])  # "a" "b" is one string
            yield line, _join_keys(*enclosing_keys, part["map_key"]), "".join(pieces)


def _join_keys(*keys: str | None) -> str:
    return ".".join(key for key in keys if key)


def find_absolute_includes(file: ConfigFile) -> Iterator[SourceLine]:
    """Yield each file that rabbitmq.conf includes by an absolute path. For a pattern, yield its folder."""
    for number, line in file.bare_lines:
        include = CUTTLEFISH_INCLUDE.fullmatch(line)
        if include and include[1].startswith("/"):
            start, wildcard, _ = include[1].partition("*")
            yield SourceLine(file, number, posixpath.dirname(start) if wildcard else start)


def _strip_script_arguments(line: str) -> str:
    """Remove a keepalived script's arguments, which may name another service's files that are not in the folder."""
    command = _SCRIPT_COMMAND.match(line)
    return command[0] if command else line


def resolve_path(file: ConfigFile, name: str) -> str:
    """Resolve a path relative to the file's folder in the container."""
    return _resolve_beside(file.target, name)


@lru_cache(maxsize=1024)
def _resolve_beside(target: str, name: str) -> str:
    folder = posixpath.dirname(target)
    return posixpath.normpath(posixpath.join(folder, name))


def find_includes(file: ConfigFile, language: re.Pattern[str]) -> Iterator[tuple[int, str]]:
    """Yield the line number and the absolute path or pattern of each include directive."""
    for number, line in file.bare_lines:
        if include := language.fullmatch(line.strip(" \t")):
            yield number, resolve_path(file, include[1].strip("\"' \t"))


def find_references(file: ConfigFile, environment: Mapping[str, str]) -> tuple[str, ...]:
    """Return every path and pattern in a file, except HAProxy's relative paths.

    ``environment`` holds the variables that rabbitmq.conf may use in a path.
    """
    text = file.text
    mentioned_variables = tuple((name, value) for name, value in environment.items() if name in text)
    return _list_references(file, mentioned_variables)


@lru_cache(maxsize=64)  # members share most files, and a folder is loaded several times while it is checked
def _list_references(file: ConfigFile, variables: tuple[tuple[str, str], ...]) -> tuple[str, ...]:
    return tuple(_search_references(file, dict(variables)))


def _search_references(file: ConfigFile, environment: Mapping[str, str]) -> Iterator[str]:
    is_rabbitmq_conf = is_cuttlefish(file.target)
    for _, line in _strip_parameters(file):
        if is_rabbitmq_conf:
            line = VARIABLE.sub(lambda variable: environment.get(variable[1], variable[0]), line)
        yield from find_paths(line)
        yield from _FOLDER_OF_SCRIPTS.findall(line)

    if _may_be_keepalived_file(file):
        for _, path in find_includes(file, KEEPALIVED_INCLUDE):
            if "$" not in path:
                yield path

    if is_rabbitmq_conf:
        for _, path in find_includes(file, CUTTLEFISH_INCLUDE):
            yield path
        for _, line in file.bare_lines:
            for name in VALUE_IN_A_FILE.findall(line):
                yield resolve_path(file, name)


def detect_language(file: ConfigFile) -> ConfLanguage:
    """Return the syntax of a file, judging by its first line that is not an include.

    Both programs read ``conf.d/*.conf``, and a configuration folder may have one ``conf.d`` for both.
    """
    for line in file.lines:
        text = strip_keepalived_comment(line).strip()
        if not text or KEEPALIVED_INCLUDE.fullmatch(text):
            continue
        if _RABBITMQ_LINE.match(text):
            return ConfLanguage.RABBITMQ
        if _KEEPALIVED_LINE.match(text):
            return ConfLanguage.KEEPALIVED
        return ConfLanguage.UNCLEAR
    return ConfLanguage.EMPTY
