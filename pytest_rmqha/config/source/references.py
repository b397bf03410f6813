"""Finds the paths and patterns in the container that a configuration file refers to."""

from __future__ import annotations

import os.path
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from pytest_rmqha.config.source.comments import is_cuttlefish, strip_keepalived_comment
from pytest_rmqha.config.source.config_file import ConfigFile

_PATH = re.compile(r"(?<![\w./:~*-])/(?:[\w.+@%-]+/)*[\w+@%-][\w.+@%-]*")
_NO_PATTERN = re.compile(r"(?!/?[\w.+@%/-]*[*?\[{])")
KEEPALIVED_INCLUDE = re.compile(r"include[rmwba]?[ \t]+(.+)")
WITH_PARAMETER = re.compile(r"(?<![^\s\"'])[^\s\"']*\$\{[^\s\"']*")
CUTTLEFISH_INCLUDE = re.compile(r"[ \t]*include[ \t]+([\w.*/-]+)[ \t]*", re.ASCII)
VALUE_IN_A_FILE = re.compile(r"\$\(<\s*([^)]+?)\s*\)")
VARIABLE = re.compile(r"\$\(\s*([^()<\s][^()]*?)\s*\)")
"""A reference in rabbitmq.conf to another setting or an environment variable (cuttlefish_generator.erl)."""
_SCRIPT_COMMAND = re.compile(
    r"\s*(?:script|notify\w*|misc_path)\s+[\"']*(?:\S*/(?:\w*sh|python[\d.]*|perl|env)\s.*|\S+)"
)
"""Matches ``script "/usr/bin/mysqladmin`` without the arguments that follow, but the whole line of an interpreter."""

# System paths and files created at run time are not expected in a configuration folder.
_FILES = re.compile(r"/(?:etc|usr|opt|srv|home|root|bin|sbin|lib|lib64|mnt|media|var)/")
_RUNTIME_PATHS = re.compile(r"/(?:var/(?:run|log|lib|cache|tmp|spool)|usr/share/zoneinfo|etc/default)(?:/|$)")


def _strip_parameters(file: ConfigFile) -> Sequence[tuple[int, str]]:
    """Return the lines without words that contain keepalived parameters: ``${D}/two.conf`` is not ``/two.conf``."""
    if not _may_be_keepalived_file(file):
        return file.bare_lines
    return [(number, WITH_PARAMETER.sub("", line)) for number, line in file.bare_lines]


def _may_be_keepalived_file(file: ConfigFile) -> bool:
    path = PurePosixPath(file.target)
    return not (file.is_script or path.suffix in (".cfg", ".config", ".json") or "rabbitmq" in path.parts)


def find_paths(line: str) -> Iterator[str]:
    """Yield the absolute paths in a line, except those that begin a pattern."""
    return (match[0].rstrip(".") for match in _PATH.finditer(line) if _NO_PATTERN.match(line, match.end()))


def find_required_paths(files: Iterable[ConfigFile]) -> Iterator[tuple[ConfigFile, int, str]]:
    """Yield (file, line number, path) for each path that a configuration file, not a script, needs at startup."""
    for file in files:
        if PurePosixPath(file.target).suffix in (".conf", ".cfg", ".config"):
            for number, line in _strip_parameters(file):
                paths = (found.rstrip(".") for found in _PATH.findall(_strip_script_arguments(line)))
                yield from ((file, number, at) for at in paths if _FILES.match(at) and not _RUNTIME_PATHS.match(at))


def _strip_script_arguments(line: str) -> str:
    """keepalived needs only the script. An argument may be another service's file, which is not in the folder."""
    command = _SCRIPT_COMMAND.match(line)
    return command[0] if command else line


def resolve_path(file: ConfigFile, name: str) -> str:
    """Resolve a path relative to the file's folder in the container."""
    return os.path.normpath(PurePosixPath(file.target).parent / name)


def find_includes(file: ConfigFile, language: re.Pattern[str]) -> Iterator[tuple[int, str]]:
    """Yield the line number and the absolute path or pattern of each include directive."""
    for number, line in file.bare_lines:
        if found := language.fullmatch(line.strip(" \t")):
            yield number, resolve_path(file, found[1].strip("\"' \t"))


def find_references(file: ConfigFile, environment: Mapping[str, str]) -> Iterator[str]:
    """Yield every path and pattern in a file, except HAProxy's relative paths.

    ``environment`` holds the variables that rabbitmq.conf may use in a path.
    """
    has_variables = is_cuttlefish(file.target)
    for _, line in _strip_parameters(file):
        yield from find_paths(VARIABLE.sub(lambda v: environment.get(v[1], v[0]), line) if has_variables else line)
    if _may_be_keepalived_file(file):
        yield from (path for _, path in find_includes(file, KEEPALIVED_INCLUDE) if "$" not in path)
    if is_cuttlefish(file.target):
        yield from (path for _, path in find_includes(file, CUTTLEFISH_INCLUDE))
        yield from (resolve_path(file, name) for _, line in file.bare_lines for name in VALUE_IN_A_FILE.findall(line))


def detect_language(file: ConfigFile) -> str:
    """Return "rabbitmq", "keepalived", "unclear" or "" (empty), judging by the first line that is not an include.

    Both programs read ``conf.d/*.conf``, and a configuration folder may have one ``conf.d`` for both.
    """
    lines = (line.strip() for line in map(strip_keepalived_comment, file.lines))
    first = next((line for line in lines if line and not KEEPALIVED_INCLUDE.fullmatch(line)), "")
    if re.match(r"[\w.\\-]+\s*=", first):
        return "rabbitmq"
    if re.match(r"[$@~]|[\w-]+(?:\s+\S+)?\s*\{|(?:vrrp|static|virtual|global)_", first):
        return "keepalived"
    return first and "unclear"
