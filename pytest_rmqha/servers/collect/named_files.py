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

from pytest_rmqha.deployment.files.haproxy_paths import expand_crt_list, find_haproxy_paths
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.environment_file import read_environment_file
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.keepalived import parser as keepalived
from pytest_rmqha.formats.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.formats.references import (
    CUTTLEFISH_INCLUDE,
    VALUE_IN_A_FILE,
    VARIABLE,
    find_includes,
    resolve_path,
)
from pytest_rmqha.formats.shell.shell_syntax import strip_script_comments

PATH = re.compile(
    r"""
    (?: (?<![\w:/.$}])                                                  # not within a word, URL or variable,
      | (?<=\s-[A-Za-z]) )                                              # unless that word is an option
    (?: /[\w.@+-]+ ){2,}                                                # two or more components
    """,
    re.VERBOSE,
)
"""Matches ``/etc/mysql/debian.cnf``, also directly after an option such as ``-f``, but not the path of a URL."""
HOME = re.compile(r"(?:~|\$HOME|\$\{HOME\})(?=/)")
"""Matches the ``~`` of ``~/.pgpass``."""
INTERPRETED = re.compile(
    r"""
    (?: ^ | [\s/"'(] )                                                  # the start of a program's name
    (?: (?:ba|da|k|z)?sh | python[\d.]* | perl | ruby ) \s+             # the interpreter
    (?: -[euxlw]+ \s+ )*                                                # its options
    ["']? (/[\w./@+-]+)                                                 # the script
    """,
    re.VERBOSE,
)
"""Matches ``/bin/bash -e /etc/keepalived/check``."""
KEEPALIVED_COMMAND = re.compile(
    r"""
    (?: ^ | [\s{] )                                                     # the start of a keyword
    (?: \w*script                                                       # script, startup_script and so on
      | notify (?!\w*fifo\b) \w*                                        # notify_master, but not notify_fifo
      | misc_path | quorum_up | quorum_down )                           # the commands of a virtual server
    \s+ ["'\\]*                                                         # opening quotes, which may be escaped
    (/[^\s"'\\]+)?                                                      # the program, if its path is absolute
    (.*)                                                                # the arguments
    """,
    re.VERBOSE,
)
"""Matches ``notify_master "/usr/local/bin/promote --now"``. The groups are the program and its arguments."""
KEEPALIVED_FILE = re.compile(r"(?:^|[\s{])(?:file|ca|certificate|key)\s+\"?(/[^\s\"]+)")
"""Matches ``file "/etc/keepalived/maintenance"``."""
HAPROXY_FILE = re.compile(
    r"""
    (?: (?:^|\s)                                                        # a keyword:
        (?: (?!server-state-|pid) [\w-]*file                            # any file but the state and the PID,
          | config | tls-ticket-keys | issuers-chain-path ) [ ]         # or one of these
      | \b map\w* \(                                                    # or the first argument of a map
      | \b jwt_verify \( [^,]* , )                                      # or the second of jwt_verify
    (/[^\s,)]+)                                                         # the path
    """,
    re.VERBOSE,
)
"""Matches ``ssl-dh-param-file /etc/dh.pem`` and ``map_str(/etc/hosts.map)``, which ``find_haproxy_paths`` omits."""
BROKER_FILE = re.compile(
    r"""
    (?: certfile | keyfile | dhfile                                     # a key for TLS,
      | (?<!pid)_file                                                   # for any file but the PID file,
      | definitions | \.path | directory                                # for definitions or a folder,
      | signing_keys\.[\w-]+ )                                          # or for OAuth 2
    [\s=,"'<]+                                                          # a separator of .conf, Erlang or shell
    (/[\w./@+-]+)                                                       # the path
    """,
    re.VERBOSE | re.IGNORECASE,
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


def _treat_as(standard_name: str, file: ConfigFile) -> ConfigFile:
    """Return the file under the name by which a parser selects its input. On a server, it may have any name."""
    return replace(file, name=standard_name)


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
    text = VARIABLE.sub(lambda reference: variables.get(reference[1], reference[0]), file.bare_text)
    if file.name == "rabbitmq-env.conf":
        # Append the final values, which may have been built in several steps or in a sourced file.
        for name, value in variables.items():
            text += f"\n{name}={value}"
    return text


def find_haproxy_files(settings: Sequence[ConfigFile], files: Mapping[str, ConfigFile]) -> Named:
    """Return what HAProxy's settings name. ``settings`` are in the order in which it reads them."""
    if not settings:
        return Named()
    content = b"\n".join(file.content for file in settings)
    config = _treat_as("haproxy.cfg", replace(settings[0], content=content))
    variables = read_haproxy_variables(files)

    parsed_paths = set(_list_parsed_paths(config, variables, files))
    named = _scan_haproxy_lines(config, variables)
    # In "command /usr/bin/agent -f /etc/agent.conf", the parser mistakes the agent's file for a pattern file.
    program_arguments = set(_list_program_arguments(config))
    return replace(named, data=(parsed_paths | named.data) - program_arguments)


def _list_parsed_paths(
    config: ConfigFile, variables: Mapping[str, str], files: Mapping[str, ConfigFile]
) -> Iterator[str]:
    """Yield the paths that the parser finds in haproxy.cfg, and those in each crt-list that has been read."""
    paths = find_haproxy_paths([config], variables)
    yield from paths.named
    for crt_list in paths.lists & files.keys():
        yield from expand_crt_list(files[crt_list], paths)
        # The options of an entry may name files too: site.pem [ca-file /etc/ca.pem]
        entries = files[crt_list].bare_text.replace("[", " ").replace("]", " ")
        yield from HAPROXY_FILE.findall(entries)


def _scan_haproxy_lines(config: ConfigFile, variables: Mapping[str, str]) -> Named:
    """Return the scripts that haproxy.cfg runs, the data files that the parser omits, and all mentioned paths."""
    named = Named()
    for section in read_sections(config, variables):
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
    return named


def read_haproxy_variables(files: Mapping[str, ConfigFile]) -> dict[str, str]:
    for path in ("/etc/default/haproxy", "/etc/sysconfig/haproxy"):
        if path in files:
            return read_environment_file(files[path].text).variables
    return {}


def _list_program_arguments(file: ConfigFile) -> Iterator[str]:
    for _, line in file.bare_lines:
        match line.split():
            case ["command", _program, *arguments]:
                yield from arguments


def find_keepalived_files(main: ConfigFile, included: Sequence[ConfigFile], host: str) -> Named:
    """Return what keepalived's settings name, under the conditions of this host and of any other."""
    named = Named()
    files = [_treat_as("keepalived.conf", main), *included]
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
    text = strip_script_comments(script.text)
    named = Named(scripts=set(INTERPRETED.findall(text)), mentioned=find_paths(text))
    for path in neighbours:
        name = re.escape(PurePosixPath(path).name)
        whole_name = re.compile(rf"(?<![\w.-]){name}(?![\w.-])")  # "lib.sh" in "$DIR/lib.sh", but not in "mylib.sh"
        if whole_name.search(text):
            named.mentioned.add(path)
    return named
