"""Reads the stack's files from one host. ``named_files`` decides which they are; no other file leaves the host."""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import BROKER_TARGETS, DROP_INS, ConfigFile, MemberFiles
from pytest_rmqha.servers.collect import named_files
from pytest_rmqha.servers.collect.named_accounts import read_account_files
from pytest_rmqha.servers.collect.named_files import Named
from pytest_rmqha.servers.collect.programs import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.servers.collect.survey import Survey
from pytest_rmqha.servers.ssh.remote_files import NEVER_READ, RemoteFile, RemoteFileSystem

HOSTS = "/etc/hosts"
HOSTNAME = "/etc/hostname"
SYSCTL = "/etc/sysctl.conf"
HAPROXY_VARIABLES = ("/etc/default/haproxy", "/etc/sysconfig/haproxy")
MAIN_FILES = {HAPROXY: "/etc/haproxy/haproxy.cfg", KEEPALIVED: "/etc/keepalived/keepalived.conf"}
MAX_ROUNDS = 12

HOOK = re.compile(r"/etc/(?:keepalived|haproxy)/[^/]+/.+")
"""Matches ``/etc/keepalived/notify.d/10-log``, which a script may run by naming only its folder."""


@dataclass
class FetchedFiles:
    """The files of one host that were read, and those that were left there."""

    files: dict[str, RemoteFile] = field(default_factory=dict)
    withheld: set[str] = field(default_factory=set)  # mentioned by a script or a setting, but not the stack's
    unread: set[str] = field(default_factory=set)
    """The withheld files, the other files in mentioned folders, and those that a data file mentions."""


def read_host_files(host: Survey) -> FetchedFiles:
    """Read the settings of the host's programs, running or not, and what these name."""
    fetcher = _FileFetcher(host)
    result = fetcher.read()
    for program in MAIN_FILES:
        _join_into_main_file(host, program, fetcher.settings.get(program, ()), result.files)

    result.files[HOSTNAME] = RemoteFile(f"{host.hostname}\n".encode())
    if HAPROXY in (*host.programs, *host.stopped):
        value = int(host.ssh.must("cat /proc/sys/net/ipv4/ip_nonlocal_bind"))
        text = f"# The value of the running kernel\nnet.ipv4.ip_nonlocal_bind = {value}\n"
        result.files[SYSCTL] = RemoteFile(text.encode())
    if MAIN_FILES.keys() & {*host.programs, *host.stopped}:
        _add_accounts(host, result.files)
    result.withheld -= result.files.keys()
    return result


def _add_accounts(host: Survey, files: dict[str, RemoteFile]) -> None:
    """Add the entries of the users and groups that a balancer's files name."""
    texts = {path: _to_config_file(path, file) for path, file in files.items()}
    main_files = _select(texts, MAIN_FILES.values())  # first, so that no namesake is taken for one
    member = MemberFiles(
        [*main_files, *(file for file in texts.values() if file not in main_files)],
        host=host.hostname.partition(".")[0],
        environment=named_files.read_haproxy_variables(texts),
    )
    for path, content in read_account_files(host.ssh, member).items():
        files[path] = RemoteFile(content)


def _join_into_main_file(host: Survey, program: str, settings: Sequence[str], files: dict[str, RemoteFile]) -> None:
    """If a program was started with other files, add their content under its standard path, which a copy reads."""
    main = MAIN_FILES[program]
    started_with = _list_command_line_settings(host, program)
    if not started_with or started_with[0].startswith(main):
        return
    parts = [files[path] for path in settings if path in files]
    if parts:
        content = b"\n".join(part.content or b"" for part in parts)
        files[main] = RemoteFile(content, changed=max(part.changed for part in parts))


def _list_command_line_settings(host: Survey, program: str) -> list[str]:
    """Return the files and folders of settings on the command line of HAProxy or keepalived."""
    arguments = host.programs[program].arguments if program in host.programs else ()
    paths = []
    for option, value in itertools.pairwise([*arguments, ""]):  # padded, so that the last one is examined too
        if option in ("-f", "--use-file"):
            paths.append(value)
        elif option.startswith("--use-file="):
            paths.append(option.partition("=")[2])
    return [os.path.normpath(path) for path in paths if path.startswith("/")]


class _FileFetcher:
    """Reads a host's files in rounds, until they name no further one.

    For example, the first round reads keepalived.conf, the second its check script, and the third a library of shell
    functions that this script loads.
    """

    def __init__(self, host: Survey) -> None:
        self.host = host
        self._remote = RemoteFileSystem(host.ssh)
        self.settings: dict[str, list[str]] = {}  # the files that each program starts with
        self._included: dict[str, set[str]] = {RABBITMQ: set(), KEEPALIVED: set()}  # what the settings include
        self._scripts: set[str] = set()  # the paths that are known to be scripts

    def read(self) -> FetchedFiles:
        """Read the files that the programs start with, and then those that each round has named."""
        wanted = self._list_first_files()
        for _ in range(MAX_ROUNDS):
            self._remote.fetch(wanted)
            named = self._find_named()
            mentioned_files = self._remote.expand(named.mentioned)
            has_new_scripts = self._add_scripts(named, mentioned_files)

            needed = {*named.settings, *self._remote.expand(named.data), *self._scripts}
            wanted = {path for path in needed - self._remote.requested if not NEVER_READ.fullmatch(path)}
            # A file that has turned out to be a script must be searched for paths, even if it was read earlier.
            if not wanted and not has_new_scripts:
                return self._build_result(named, needed, mentioned_files)
        raise ToolFailed(f"{self.host.ssh}: the programs' files name each other more than {MAX_ROUNDS} levels deep")

    def _add_scripts(self, named: Named, mentioned_files: Sequence[str]) -> bool:
        """Record the files that are named as scripts or turn out to be scripts. Return whether any is new."""
        known_count = len(self._scripts)
        candidates = [path for path in mentioned_files if path in named.mentioned or HOOK.fullmatch(path)]
        self._scripts.update(self._remote.expand(named.scripts))
        self._scripts.update(self._remote.detect_new_scripts(candidates))
        return len(self._scripts) > known_count

    def _build_result(self, named: Named, needed: set[str], mentioned_files: Sequence[str]) -> FetchedFiles:
        """Return the files that were read, together with the paths that were named but stayed on the host."""
        mentioned_by_name = named.mentioned.intersection(mentioned_files)  # not merely through their folder
        withheld = (needed | mentioned_by_name) - self._remote.files.keys()
        unread = {*mentioned_files, *withheld, *self._list_mentioned_in_data(named)} - self._remote.files.keys()
        return FetchedFiles(self._remote.files, withheld, unread)

    def _list_first_files(self) -> set[str]:
        """Return the files that the programs read at startup, without included files, and fill ``settings``."""
        programs = {*self.host.programs, *self.host.stopped}
        paths = {HOSTS}
        if RABBITMQ in programs:
            broker_files = self._list_broker_files()
            # Definitions are read too, but are not searched for paths.
            self.settings[RABBITMQ] = [path for path in broker_files if not path.endswith(".json")]
            paths.update(broker_files)
        if HAPROXY in programs:
            self.settings[HAPROXY] = self._list_haproxy_settings()
            paths.update(HAPROXY_VARIABLES, self._remote.list_matching(DROP_INS["balancer"]))
        if KEEPALIVED in programs:
            started_with = _list_command_line_settings(self.host, KEEPALIVED)
            main = started_with[-1] if started_with else MAIN_FILES[KEEPALIVED]  # the last option wins
            self.settings[KEEPALIVED] = [main]
        return paths.union(*self.settings.values())

    def _list_broker_files(self) -> list[str]:
        """Return RabbitMQ's standard files, those that the broker reports, and its drop-ins."""
        reported = [path for path in self.host.broker.get("files", ()) if path.startswith("/")]
        return [*BROKER_TARGETS.values(), *reported, *self._remote.list_matching(DROP_INS["broker"])]

    def _list_haproxy_settings(self) -> list[str]:
        """Return HAProxy's files in the order in which it reads them. Each ``-f`` may name a file or a folder."""
        started_with = _list_command_line_settings(self.host, HAPROXY) or [MAIN_FILES[HAPROXY]]
        paths = []
        for path in started_with:
            paths += [path, *self._remote.list_matching(f"{path}/*.cfg")]
        return paths

    def _find_named(self) -> Named:
        """Return what the settings and scripts name. The patterns of further settings are resolved to files."""
        texts = {
            path: _to_config_file(path, file) for path, file in self._remote.files.items() if file.content is not None
        }

        by_program = self._find_named_in_settings(texts)
        named = Named(settings=self._resolve_includes(by_program))
        parts = list(by_program.values())
        parts += [self._find_named_in_script(script) for script in _select(texts, self._scripts)]
        for part in parts:
            named.data |= part.data
            named.scripts |= part.scripts
            named.mentioned |= part.mentioned
        return named

    def _resolve_includes(self, by_program: Mapping[str, Named]) -> set[str]:
        """Record the files that each program's settings include, for the next round, and return all of them."""
        included: set[str] = set()
        for program in self._included.keys() & by_program.keys():
            self._included[program].update(self._remote.expand(by_program[program].settings))
            included |= self._included[program]
        return included

    def _find_named_in_settings(self, texts: Mapping[str, ConfigFile]) -> dict[str, Named]:
        """Return what the settings of each program name."""
        broker_paths = [*self.settings.get(RABBITMQ, ()), *sorted(self._included[RABBITMQ])]
        haproxy_paths = self.settings.get(HAPROXY, ())
        by_program = {
            RABBITMQ: named_files.find_broker_files(_select(texts, broker_paths)),
            HAPROXY: named_files.find_haproxy_files(_select(texts, haproxy_paths), texts),
        }
        for main in _select(texts, self.settings.get(KEEPALIVED, ())):
            included = _select(texts, sorted(self._included[KEEPALIVED]))
            by_program[KEEPALIVED] = named_files.find_keepalived_files(main, included, self.host.name)
        return by_program

    def _find_named_in_script(self, script: ConfigFile) -> Named:
        """Return what a script names. A bare name counts for a file in its own folder, or in one that it mentions."""
        folder = PurePosixPath(script.target).parent
        mentioned = named_files.find_script_files(script, ()).mentioned
        neighbours = self._remote.expand({f"{folder}/*", f"{folder}/.[!.]*", *mentioned})
        return named_files.find_script_files(script, neighbours)

    def _list_mentioned_in_data(self, named: Named) -> list[str]:
        """Return the files that a data file mentions, such as an error page. Earlier versions collected them."""
        paths: set[str] = set()
        for path in self._remote.expand(named.data):
            file = self._remote.files.get(path)
            if file and file.content:
                paths |= named_files.find_paths(decode_text(file.content))
        return self._remote.expand(paths)


def _select(texts: Mapping[str, ConfigFile], paths: Iterable[str]) -> list[ConfigFile]:
    """Return the files at these paths that have been read, each once."""
    return [texts[path] for path in dict.fromkeys(paths) if path in texts]


def _to_config_file(path: str, file: RemoteFile) -> ConfigFile:
    mode = 0o700 if file.is_executable else 0o600
    return ConfigFile(
        name=PurePosixPath(path).name, origin=Path(path), target=path, content=file.content or b"", mode=mode
    )
