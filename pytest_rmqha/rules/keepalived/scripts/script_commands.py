"""Reads what keepalived's checks and notify scripts do.

Only a few plain commands are known. Any other may change something, which turns an edit into a decision, or withholds
a prediction.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from pytest_rmqha.formats.shell.shell_syntax import SimpleCommand, list_pipelines

_HARMLESS_OUTPUT = re.compile(r"[\d&]?>>?(?:&\d|&?/dev/null\b|.+\.log\b)")  # 2>&1, >/dev/null, >>check.log
_CASE_LABEL = re.compile(r"^\s*[\w*|\"']+\)")  # MASTER)
_PORT_OF_URL = re.compile(r"(?:https?://)?(?:localhost|127\.0\.0\.1):(\d+)(?:/.*)?")  # http://127.0.0.1:8405/alive
_CONNECT_ONLY = re.compile(r"-\w*z\w*")  # -z, -zv
_SENDING_OPTION = re.compile(
    r"-[A-Za-z]*[XdFTK]|--(?:request|data|json|form|upload|unix|abstract|config|post|method|body)"
)
"""Matches ``-X``, ``-sd`` and ``--unix-socket``, with which a request can change something."""
_INVERSION = re.compile(
    r"(?<!\S)!\s"  # ! pidof haproxy
    r"|&&\s*(?:exit\s+[1-9]|false\b)"  # pidof haproxy && exit 1
    r"|\|\|\s*(?:exit\s+0|true\b)"  # pidof haproxy || exit 0
)
_VARIABLE = re.compile(r"\$\{?(\w+)")  # $ROLE, ${1}
_PROBED_VARIABLE = re.compile(r"\b(\w+)=[\"]?(?:\$\(|`|\$\?)")  # count=$(pgrep -c haproxy), status=$?
_URL = re.compile(
    r"(?:(?P<scheme>https?)://(?:[^/@]*@)?)?"
    r"(?P<host>localhost|\d+(?:\.\d+){3})(?::(?P<port>\d{1,5}))?(?P<path>/.*)?"
)
"""Matches ``http://127.0.0.1:8405/alive`` and ``localhost``."""
_REROUTING_OPTION = re.compile(r"-[A-Za-z]*[xKH]|--(?:unix|abstract|\w*proxy|resolve|connect-to|config|header)")
"""Matches ``-x`` and ``--resolve``, with which an address among the arguments need not be the target."""
_FAIL_OPTION = re.compile(r"-[A-Za-z]*f|--fail")  # -fsS
_FATAL_SIGNAL = (
    r"(?![^;&|]*"  # not followed, within this command,
    r"\s-(?:s\s*|-signal[\s=])?"  # by -, -s or --signal
    r"(?:SIG)?(?:0|HUP|1|USR2|12)\b)"  # and a signal that the program survives
)
"""Matches unless the rest of the command names a harmless signal, such as ``-0``, ``-HUP`` or ``-s USR2``."""
_LOCAL_HOSTS = frozenset({"localhost", "127.0.0.1"})

_SIGNALLERS = frozenset({"kill", "killall", "pkill"})
_SERVICE_MANAGERS = frozenset({"systemctl", "service"})
_STARTERS = frozenset({"haproxy", "sleep"})
"""What a check runs to start HAProxy again."""
_QUERIES = frozenset({"is-active", "status"})
_PROCESS_FINDERS = frozenset({"pidof", "pgrep", *_SIGNALLERS, *_SERVICE_MANAGERS})
_PROCESS_LISTERS = frozenset({"ps", "ss", "netstat", "lsof"})
_HTTP_CLIENTS = frozenset({"curl", "wget"})
_TCP_CLIENTS = frozenset({"nc", "ncat", "netcat"})
_TESTS = frozenset({"test", "[", "[["})
_FILTERS = frozenset({"grep", "egrep", "wc", "head", "tail", "cut"})
_NEUTRAL = frozenset({"echo", "printf", "logger", "date", "exit", "true", "false", "set"})
_FILE_TESTS = frozenset({"-d", "-e", "-f", "-r", "-s", "-S", "-w", "-x"})
_HAPROXY = frozenset({"haproxy", "haproxy.service", "/usr/sbin/haproxy", "/usr/local/sbin/haproxy"})
_REPORTERS = frozenset({"mail", "mailx", "sendmail", "hostname", "cat", "tee", "case", "esac", "local"})
"""What a notify script needs beyond the observers to report a change of state."""


@dataclass(frozen=True)
class ShellCommand:
    """A program without its folder, and its arguments without their quotes."""

    program: str
    arguments: tuple[str, ...]
    writes_file: bool  # other than a log

    @property
    def only_observes(self) -> bool:
        if self.writes_file:
            return False
        if self.program in _SIGNALLERS:
            return "-0" in self.arguments
        if self.program in _SERVICE_MANAGERS:
            return not _QUERIES.isdisjoint(self.arguments)
        if self.program in _TCP_CLIENTS:  # what it sends may be a command for HAProxy's socket
            return any(_CONNECT_ONLY.fullmatch(argument) for argument in self.arguments)
        if self.program in _HTTP_CLIENTS:
            return not any(_SENDING_OPTION.match(argument) for argument in self.arguments)
        observers = _PROCESS_FINDERS | _PROCESS_LISTERS | _TESTS | _FILTERS | _NEUTRAL
        return self.program in observers

    @property
    def may_send_request(self) -> bool:
        """Whether it may wait for another program's answer. To connect, as ``nc -z`` does, needs none."""
        if self.program in _SIGNALLERS | _SERVICE_MANAGERS | _STARTERS or "/init.d/" in self.program:
            return False
        return self.program in _HTTP_CLIENTS or not self.only_observes

    def names(self, service: str) -> bool:
        """Return whether the program or an argument is the service, its unit or its init script."""
        words = " ".join([self.program, *self.arguments]).split()  # an argument may be a command, as that of su -c
        names = {PurePosixPath(word).name for word in words}
        return service in names or f"{service}.service" in names

    @property
    def operands(self) -> list[str]:
        return [argument for argument in self.arguments if not argument.startswith("-")]


@dataclass(frozen=True)
class HaproxyPorts:
    """The ports that the local HAProxy binds. On its ``own`` ones it answers whatever the state of any server."""

    bound: Collection[int]
    own: Collection[int]


@dataclass(frozen=True, kw_only=True)
class ScriptRequest:
    """The target of curl, wget or nc. The last has no path."""

    host: str
    port: int
    path: str = ""
    fails_on_error_status: bool = False

    def __str__(self) -> str:
        path, mark, _ = self.path.partition("?")  # a query may hold a secret
        return f"{self.host}:{self.port}{path}{mark}"


def build_stop_pattern(service: str) -> str:
    """Return a pattern for ``pkill haproxy``, ``systemctl stop haproxy`` and ``service haproxy stop``, for example."""
    return (
        rf"\b(?:(?:pkill|killall|kill)\b{_FATAL_SIGNAL}"  # pkill -9
        r"|(?:systemctl|docker|podman)\s(?:[^;&|]*\s)?(?:stop|kill|mask)\b)"  # or systemctl stop,
        rf"[^;&|]*\b{service}(?![\w/-])"  # applied to haproxy, but not to haproxy-exporter
        rf"|(?:\bservice\s+|/init\.d/){service}\s+stop\b"  # service haproxy stop
    )


def list_requests(lines: Iterable[str]) -> Iterator[ScriptRequest]:
    """Yield the requests whose host and port are written out."""
    for pipeline in _split_pipelines(lines):
        for command in pipeline:
            if command.program in _HTTP_CLIENTS:
                yield from _list_http_requests(command)
            elif command.program in _TCP_CLIENTS:
                match command.arguments:
                    case [*_, host, port] if port.isdecimal():
                        yield ScriptRequest(host=host, port=int(port))


def _list_http_requests(command: ShellCommand) -> Iterator[ScriptRequest]:
    if any(_REROUTING_OPTION.match(argument) for argument in command.arguments):
        return
    fails = command.program == "wget" or any(_FAIL_OPTION.match(argument) for argument in command.arguments)
    for operand in command.operands:
        if url := _URL.fullmatch(operand):
            default_port = 443 if url["scheme"] == "https" else 80
            port = int(url["port"] or default_port)
            yield ScriptRequest(host=url["host"], port=port, path=url["path"] or "/", fails_on_error_status=fails)


def depends_on_one_request(lines: Sequence[str]) -> bool:
    """Return whether the lines send one request, and have no other evidence on which they could pass."""
    probes = [pipeline for pipeline in _split_pipelines(lines) if _is_probe(pipeline[0])]
    has_one_request = len(probes) == 1 and len(list(list_requests(lines))) == 1
    return has_one_request and only_observe(lines) and not _INVERSION.search("\n".join(lines))


def only_observe(lines: Iterable[str]) -> bool:
    """Return whether every command is known to change nothing."""
    return all(command.only_observes for pipeline in _split_pipelines(lines) for command in pipeline)


def observe_only_haproxy(lines: Sequence[str], ports: HaproxyPorts) -> bool:
    """Return whether the lines change nothing, and their result depends on the local HAProxy and on nothing else."""
    code = "\n".join(lines)
    if _INVERSION.search(code) or not set(_VARIABLE.findall(code)) <= set(_PROBED_VARIABLE.findall(code)):
        return False
    has_probe = False
    for pipeline in _split_pipelines(lines):
        if not all(command.only_observes for command in pipeline):
            return False
        if _is_probe(pipeline[0]):
            if not _probes_haproxy(pipeline, ports):
                return False
            has_probe = True
    return has_probe


def may_await_reply(lines: Iterable[str]) -> bool:
    return any(command.may_send_request for pipeline in _split_pipelines(lines) for command in pipeline)


def _list_actions(lines: Iterable[str]) -> Iterator[ShellCommand]:
    for pipeline in _split_pipelines(lines):
        yield from (command for command in pipeline if not command.only_observes)


def acts_on(service: str, lines: Iterable[str]) -> bool:
    """Return whether a command does more to the service than to observe it or to mention it in a message."""
    actions = _list_actions(_CASE_LABEL.sub("", line) for line in lines)
    return any(command.names(service) and command.program not in _NEUTRAL | _REPORTERS for command in actions)


def stops_keepalived(lines: Iterable[str]) -> bool:
    """Return whether a command acts on keepalived, as a check does that releases the VIP by stopping it."""
    return any(command.names("keepalived") for command in _list_actions(lines))


def is_known_program(name: str) -> bool:
    return name in _PROCESS_FINDERS | _PROCESS_LISTERS | _HTTP_CLIENTS | _TCP_CLIENTS | _STARTERS


def asks_nothing(lines: Iterable[str]) -> bool:
    """Return whether the lines have the same result on any host, as ``exit 1`` has."""
    commands = [command for pipeline in _split_pipelines(lines) for command in pipeline]
    return all(command.program in _NEUTRAL and not command.writes_file for command in commands)


def may_stop_keepalived(lines: Iterable[str]) -> bool:
    """Return whether the lines do anything but observe, and start HAProxy again."""
    for command in _list_actions(lines):
        starts_haproxy = command.program in _STARTERS or command.names("haproxy")
        if not starts_haproxy or command.names("keepalived"):
            return True
    return False


def only_report(lines: Iterable[str]) -> bool:
    """Return whether a notify script is known to do nothing but write a message."""
    for pipeline in _split_pipelines(_CASE_LABEL.sub("", line) for line in lines):
        for command in pipeline:
            if not command.only_observes and command.program not in _REPORTERS:
                return False
    return True


def _split_pipelines(lines: Iterable[str]) -> Iterator[list[ShellCommand]]:
    for pipeline in list_pipelines("\n".join(lines)):
        if commands := list(filter(None, map(_describe_command, pipeline))):
            yield commands


def _describe_command(command: SimpleCommand) -> ShellCommand | None:
    redirections = [item for item in command.redirections if not _HARMLESS_OUTPUT.match(item.operator + item.target)]
    if not command.words and not redirections:
        return None
    path, *arguments = command.words or [""]
    program = path if "/init.d/" in path else PurePosixPath(path).name
    writes_file = any(">" in redirection.operator for redirection in redirections)
    return ShellCommand(program, tuple(arguments), writes_file)


def _is_probe(command: ShellCommand) -> bool:
    """Return whether the first command of a pipeline asks about the state of something."""
    if command.program in _TESTS:
        return not _FILE_TESTS.isdisjoint(command.arguments)
    return command.program not in _NEUTRAL


def _probes_haproxy(pipeline: list[ShellCommand], ports: HaproxyPorts) -> bool:
    probe = pipeline[0]
    if probe.program in _PROCESS_FINDERS:
        names = set(probe.operands) - _QUERIES
        return bool(names) and names <= _HAPROXY
    if probe.program in _PROCESS_LISTERS:
        return any(not _HAPROXY.isdisjoint(command.arguments) for command in pipeline)
    if probe.program in _TESTS:
        return any(operand.endswith(("haproxy.pid", "haproxy.sock")) for operand in probe.operands)
    if probe.program in _HTTP_CLIENTS:
        urls = [_PORT_OF_URL.fullmatch(operand) for operand in probe.operands if ":" in operand]
        return bool(urls) and all(url is not None and int(url[1]) in ports.own for url in urls)
    if probe.program in _TCP_CLIENTS:
        is_local = not _LOCAL_HOSTS.isdisjoint(probe.operands)
        return is_local and probe.operands[-1].isdecimal() and int(probe.operands[-1]) in ports.bound
    return False
