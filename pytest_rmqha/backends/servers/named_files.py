"""Decides which files of a host belong to the stack, from the text of those that have been read so far.

What the settings of RabbitMQ, HAProxy or keepalived name as settings, certificate, definitions or script belongs to it.
What only a script or its arguments name may be another service's secret, so it belongs only if it is a script too.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath

from pytest_rmqha.config.haproxy.parser import read_sections
from pytest_rmqha.config.keepalived import parser as keepalived
from pytest_rmqha.config.loading.haproxy_paths import expand_crt_list, find_haproxy_paths
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.references import (
    CUTTLEFISH_INCLUDE,
    VALUE_IN_A_FILE,
    VARIABLE,
    find_includes,
    resolve_path,
)

PATH = re.compile(r"(?:(?<![\w:/.$}])|(?<=\s-[A-Za-z]))(?:/[\w.@+-]+){2,}")
"""Matches ``/etc/mysql/debian.cnf``, also directly after an option such as ``-f``, but not the path of a URL."""
HOME = re.compile(r"(?:~|\$HOME|\$\{HOME\})(?=/)")
"""Matches the ``~`` of ``~/.pgpass``."""
INTERPRETED = re.compile(
    r"(?:^|[\s/\"'(])(?:(?:ba|da|k|z)?sh|python[\d.]*|perl|ruby)\s+(?:-[euxlw]+\s+)*[\"']?(/[\w./@+-]+)"
)
"""Matches ``/bin/bash -e /etc/keepalived/check``."""
KEEPALIVED_COMMAND = re.compile(
    r"(?:^|[\s{])(?:\w*script|notify(?!\w*fifo\b)\w*|misc_path|quorum_up|quorum_down)\s+[\"'\\]*(/[^\s\"'\\]+)?(.*)"
)
"""Matches ``notify_master "/usr/local/bin/promote --now"``. The groups are the program and its arguments."""
KEEPALIVED_FILE = re.compile(r"(?:^|[\s{])(?:file|ca|certificate|key)\s+\"?(/[^\s\"]+)")
"""Matches ``file "/etc/keepalived/maintenance"``."""
HAPROXY_FILE = re.compile(
    r"(?:(?:^|\s)(?:(?!server-state-|pid)[\w-]*file|config|tls-ticket-keys|issuers-chain-path) "
    r"|\bmap\w*\(|\bjwt_verify\([^,]*,)(/[^\s,)]+)"
)
"""Matches ``ssl-dh-param-file /etc/dh.pem`` and ``map_str(/etc/hosts.map)``, which ``find_haproxy_paths`` omits."""
BROKER_FILE = re.compile(
    r"(?:certfile|keyfile|dhfile|(?<!pid)_file|definitions|\.path|directory|signing_keys\.[\w-]+)"
    r"[\s=,\"'<]+(/[\w./@+-]+)",
    re.IGNORECASE,
)
"""Matches ``ssl_options.keyfile = /etc/mq.key``, ``{certfile, "/etc/mq.pem"}`` and ``ENABLED_PLUGINS_FILE=/srv/a``."""
BROKER_SETTINGS = re.compile(r"(?:CONFIG_FILES?=|-ssl_dist_optfile\s+|-config\s+)[\"']?(/[\w./@+*-]+)")
"""Matches ``RABBITMQ_CONFIG_FILE=/srv/mq/rabbitmq``, which may lack its suffix."""
BROKER_FOLDER = "/etc/rabbitmq/"


@dataclass
class Named:
    """The paths and patterns that some files name."""

    settings: set[str] = field(default_factory=set)  # configuration files, which may name further files
    data: set[str] = field(default_factory=set)  # such as certificates; paths in them are not followed
    scripts: set[str] = field(default_factory=set)  # programs that are run, which may name further files
    mentioned: set[str] = field(default_factory=set)  # every other path


def find_paths(text: str) -> set[str]:
    """Return the absolute paths in a text. A home folder is taken to be root's, who usually runs the scripts."""
    return {os.path.normpath(path) for path in PATH.findall(HOME.sub("/root", text))}


def find_broker_files(settings: Sequence[ConfigFile]) -> Named:
    """Return what RabbitMQ's settings name."""
    named = Named()
    environment = read_env_conf(settings, {})
    variables = {name: assignment.value for name, assignment in environment.last.items()}
    named.settings.update(path for _, path in environment.sourced)
    for file in settings:
        text = _expand_variables(file, variables)
        named.settings.update(path for _, path in find_includes(file, CUTTLEFISH_INCLUDE))
        for path in BROKER_SETTINGS.findall(text):
            named.settings.update((path, f"{path}.conf", f"{path}.config"))
        named.data.update(BROKER_FILE.findall(text))
        named.data.update(resolve_path(file, name) for name in VALUE_IN_A_FILE.findall(text))
        for path in find_paths(text):
            if path.startswith(BROKER_FOLDER):
                named.data.add(path)
            else:
                named.mentioned.add(path)
    return named


def _expand_variables(file: ConfigFile, variables: Mapping[str, str]) -> str:
    """Return the file's text without comments, and with the values of the known variables filled in."""
    text = VARIABLE.sub(lambda reference: variables.get(reference[1], reference[0]), _strip_comments(file))
    if file.name == "rabbitmq-env.conf":
        for name, value in variables.items():
            text += f"\n{name}={value}"
    return text


def find_haproxy_files(settings: Sequence[ConfigFile], files: Mapping[str, ConfigFile]) -> Named:
    """Return what HAProxy's settings name. ``settings`` are in the order in which it reads them."""
    named = Named()
    if not settings:
        return named
    content = b"\n".join(file.content for file in settings)
    joined = replace(settings[0], name="haproxy.cfg", content=content)
    variables = _read_haproxy_variables(files)

    paths = find_haproxy_paths([joined], variables)
    named.data.update(paths.named)
    for crt_list in paths.lists & files.keys():
        named.data.update(expand_crt_list(files[crt_list], paths))
        # The options of an entry stand in brackets, and may name files too.
        entries = _strip_comments(files[crt_list]).replace("[", " ").replace("]", " ")
        named.data.update(HAPROXY_FILE.findall(entries))

    for section in read_sections(joined, variables):
        for _, _, words in section.lines:
            line = " ".join(words)
            match words:
                case ["external-check", "command", program, *_] | ["command", program, *_]:
                    named.scripts.update((program, *INTERPRETED.findall(line)))
                case ["lua-load" | "lua-load-per-thread", program, *_]:
                    named.scripts.add(program)
                case _:
                    named.data.update(HAPROXY_FILE.findall(line))
            named.mentioned |= find_paths(line)

    # The parser takes the word after any -f for a pattern file, even among the arguments of a program.
    named.data -= set(_list_program_arguments(joined))
    return named


def _read_haproxy_variables(files: Mapping[str, ConfigFile]) -> dict[str, str]:
    for path in ("/etc/default/haproxy", "/etc/sysconfig/haproxy"):
        if path in files:
            environment = read_env_conf([replace(files[path], name="rabbitmq-env.conf")], {})  # both are shell
            return {name: assignment.value for name, assignment in environment.last.items()}
    return {}


def _list_program_arguments(file: ConfigFile) -> Iterator[str]:
    for _, line in file.bare_lines:
        words = line.split()
        if words and words[0] == "command":
            yield from words[2:]


def find_keepalived_files(main: ConfigFile, included: Sequence[ConfigFile], host: str) -> Named:
    """Return what keepalived's settings name, under the conditions of this host and of any other."""
    named = Named()
    files = [replace(main, name="keepalived.conf"), *included]
    for reading in (keepalived.read(files, host), keepalived.read(files)):
        named.settings.update(pattern for _, pattern in reading.included)
        for line in (*reading.lines, *reading.unparsed):
            if command := KEEPALIVED_COMMAND.search(line.text):
                if program := command[1]:
                    named.scripts.add(program)
                named.scripts.update(INTERPRETED.findall(line.text))
            else:
                named.data.update(KEEPALIVED_FILE.findall(line.text))
            named.mentioned |= find_paths(line.text)
    return named


def find_script_files(script: ConfigFile, neighbours: Sequence[str]) -> Named:
    """Return what a script names. It may build the path of one of its ``neighbours``, so their names are enough."""
    text = "\n".join(line for line in script.lines if not line.lstrip().startswith("#"))
    named = Named(scripts=set(INTERPRETED.findall(text)), mentioned=find_paths(text))
    for path in neighbours:
        name = re.escape(PurePosixPath(path).name)
        whole_name = re.compile(rf"(?<![\w.-]){name}(?![\w.-])")  # "lib.sh" in "$DIR/lib.sh", but not in "mylib.sh"
        if whole_name.search(text):
            named.mentioned.add(path)
    return named


def _strip_comments(file: ConfigFile) -> str:
    return "\n".join(line for _, line in file.bare_lines)
