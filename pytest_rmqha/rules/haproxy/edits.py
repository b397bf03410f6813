"""Edits of haproxy.cfg. They change only what serves the brokers, so a default is overridden rather than replaced."""

from __future__ import annotations

import base64
import itertools
import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.formats.editing.blocks import add_to_section
from pytest_rmqha.formats.editing.changes import Change, NotEditable
from pytest_rmqha.formats.editing.json_values import append_entries
from pytest_rmqha.formats.editing.lines import (
    DEFAULT_INDENT,
    append_lines,
    append_words,
    insert_after,
    insert_before,
    read_code,
    read_indent,
    replace_words,
)
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, list_bind_addresses
from pytest_rmqha.formats.haproxy.checks.connections import (
    is_checked_like_traffic,
    sends_proxy_in_check,
    uses_tls_in_check,
)
from pytest_rmqha.formats.haproxy.checks.logins import (
    MEMBER_TAG,
    MEMBER_USER,
    WRITING_LOGIN_VARIABLE,
    WRITING_USER,
    CheckLogin,
    find_login,
)
from pytest_rmqha.formats.haproxy.checks.monitor_pages import may_fail_on_all_balancers
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_INTER,
    PROXIES,
    BackendServer,
    Section,
    SectionLine,
    Sections,
    find_option_value,
    get_word,
    index_sections,
    mentions_port,
    parse_duration,
)
from pytest_rmqha.formats.rabbitmq.broker_settings import is_settings_file
from pytest_rmqha.model.objectives import HEARTBEAT
from pytest_rmqha.model.topology import ServiceEndpoint
from pytest_rmqha.rules.definitions.password_edits import draft_password
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import Match, edit
from pytest_rmqha.rules.haproxy.check_needs import find_export_of_users, list_declared_users
from pytest_rmqha.rules.rabbitmq.edits import shorten_elections

AMQP_TLS_PORT = "5671"
AMQP_HANDSHAKE = ("tcp-check send-binary 414d515000000901", "tcp-check expect binary 01")
"""Sends the header of AMQP 0-9-1, and expects the first byte of a method frame."""
SHUTDOWN_SESSIONS = "on-marked-down shutdown-sessions"
MAXCONN = 1000
CHECK_INTERVAL_SECONDS = 1
CHECK_COUNTS = {"fall": 2, "rise": 2}
"""With the interval and the timeout, these are the timers of the reference, which every remedy and edit uses."""
CHECK_TIMING = {"inter": f"{CHECK_INTERVAL_SECONDS}s", "fall": str(CHECK_COUNTS["fall"])}
FIRST_MONITOR_PORT = 8405
CHECK_TIMEOUT = "2s"
WRITING_CHECK = r".*\b(PUT|POST)\b"  # http-check send meth PUT
_LOGIN_FROM_VARIABLE = f"Authorization: Basic ${{{WRITING_LOGIN_VARIABLE}}}"
_PROXY_OPTION = re.compile(r"\s+(?:check-)?send-proxy\S*")  # send-proxy-v2


def _get_config(context: Context) -> ConfigFile:
    if context.haproxy is None:
        raise NotEditable("a balancer has no haproxy.cfg")
    return context.haproxy


def _find_line(match: Match) -> tuple[Section, SectionLine]:
    lines = _index_lines(index_sections(match.context.sections))
    if match.number not in lines:
        raise NotEditable("the setting is on no line of haproxy.cfg")
    return lines[match.number]


@derived_once
def _index_lines(sections: Sections) -> dict[int, tuple[Section, SectionLine]]:
    return {line.number: (section, line) for section in sections for line in section.lines}


def _list_amqp_proxies(context: Context) -> list[Section]:
    return [section for section in context.all_amqp_sections if section.kind in PROXIES]


def _list_amqp_backends(context: Context) -> list[Section]:
    """Return the sections whose servers are the brokers, and not the next proxy of a chain."""
    backends = []
    for section in _list_amqp_proxies(context):
        if mentions_port([[server.address] for server in section.servers], context.stack.amqp_ports):
            backends.append(section)
    return backends


def _list_backends_without(pattern: str, context: Context) -> list[Section]:
    """Return the AMQP backends in which no effective line matches the pattern."""
    backends = []
    for section in _list_amqp_backends(context):
        lines = select_effective_lines([section], context.sections)
        if not any(re.match(pattern, " ".join(line.words)) for line in lines):
            backends.append(section)
    return backends


def _override(match: Match, statement: str) -> Iterator[Change]:
    """Put a statement in the place of the matched one, for the sections that serve AMQP."""
    context = match.context
    config = _get_config(context)
    owner, _ = _find_line(match)
    for section in _list_amqp_proxies(context):
        if section is owner:
            yield replace_words(config, match.number, r"\S.*", statement)
        elif any(line.number == match.number for line in select_effective_lines([section], context.sections)):
            yield add_to_section(config, section, [statement])


@edit("Keep an idle client connected for three times the heartbeat timeout.")
def raise_idle_timeout(match: Match, _: Configuration) -> Iterator[Change]:
    heartbeat = match.context.stack.heartbeat
    if heartbeat > HEARTBEAT:  # then the heartbeat is what needs a change
        return
    _section, line = _find_line(match)
    yield from _override(match, f"timeout {line.words[1]} {math.ceil(3 * heartbeat / 60)}m")


@edit("Give up on an unreachable broker after 3 s, and try another.")
def shorten_connect_timeout(match: Match, _: Configuration) -> Iterator[Change]:
    yield from _override(match, "timeout connect 3s")


@edit("Fail the health check of a frozen broker after 2 s.")
def shorten_check_timeout(match: Match, _: Configuration) -> Iterator[Change]:
    yield from _override(match, f"timeout check {CHECK_TIMEOUT}")


@edit("Forward AMQP as TCP, and not as HTTP.")
def use_tcp_mode(match: Match, _: Configuration) -> Iterator[Change]:
    yield from _override(match, "mode tcp")


@edit("Retry a failed connection on another broker.", adds_to_all_backends=True)
def retry_connections(match: Match, _: Configuration) -> Iterator[Change]:
    if match.number:
        _section, line = _find_line(match)
        yield from _override(match, "retries 3" if line.words[0] == "retries" else "option redispatch")
        return
    for section in _list_backends_without("(no )?option redispatch", match.context):
        yield add_to_section(_get_config(match.context), section, ["option redispatch"])


@edit(f"Accept {MAXCONN} connections.", caution="Raise it further if you have more clients.")
def raise_maxconn(match: Match, _: Configuration) -> Iterator[Change]:
    if not match.context.is_tested:  # no run reaches this limit, which may be deliberate
        return
    _section, line = _find_line(match)
    if line.words[0] == "maxconn":
        yield from _override(match, f"maxconn {MAXCONN}")
    else:
        yield replace_words(_get_config(match.context), match.number, r"\bmaxconn\s+(?P<old>\d+)", str(MAXCONN))


def set_connection_limit(match: Match, keyword: str, value: int) -> Iterator[Change]:
    """Give the matched line's ``maxconn`` or ``minconn`` this value. A default is overridden for AMQP only."""
    section, line = _find_line(match)
    if section.kind == "defaults" and line.words[0] == keyword:
        yield from _override(match, f"{keyword} {value}")
    else:
        last_value = rf".*\b{keyword}\s+(?P<old>\d\S*)"
        yield replace_words(_get_config(match.context), match.number, last_value, str(value))


@edit("Stop sending the PROXY protocol, which the brokers do not expect.")
def stop_sending_proxy(match: Match, files: Configuration) -> Iterator[Change]:
    for broker in match.context.stack.brokers:
        if not any(files.is_own(file) for file in broker.files if is_settings_file(file)):
            raise NotEditable("the settings of your brokers are not in the folder, and may expect it")
    for unread in files.deployment.unread_settings.values():
        if unread:
            raise NotEditable(f"{unread} was not read, and may make the brokers expect it")
    if any(broker.get_value("proxy_protocol") == "true" for broker in match.context.stack.brokers):
        raise NotEditable("some of the brokers do expect it")
    # A check that still sent the header would get only the broker's refusal.
    numbers = {match.number}
    for section in _list_amqp_backends(match.context):
        numbers.update(line.number for line in section.find_all() if _PROXY_OPTION.search(" ".join(line.words)))
    for number in sorted(numbers):
        _require_only_brokers(replace(match, number=number))
        yield replace_words(_get_config(match.context), number, f"(?:{_PROXY_OPTION.pattern})+", "")


@edit("Send the PROXY header in the health check too, because the brokers expect it.")
def send_proxy_in_check(match: Match, _: Configuration) -> Iterator[Change]:
    _require_only_brokers(match)
    _section, line = _find_line(match)
    option = "send-proxy" if line.words[1] == "connect" else "check-send-proxy"
    yield append_words(_get_config(match.context), match.number, option)


@edit(
    "Accept clients on all addresses, including the VIP.",
    question="May the port be open on every interface? Otherwise bind the VIP, with net.ipv4.ip_nonlocal_bind = 1.",
)
def bind_everywhere(match: Match, _: Configuration) -> Iterator[Change]:
    section, line = _find_line(match)
    if section not in _list_amqp_proxies(match.context):
        return
    port = line.words[1].rpartition(":")[2]
    binds = [bind for proxy in match.context.sections for bind in list_bind_addresses(proxy)]
    if any(bind.line != match.number and bind.address.endswith(f":{port}") for bind in binds):
        raise NotEditable(f"another bind line has the port {port}")
    host_of_only_address = r"\bbind\s+(?P<old>(?!127\.)[\d.]+):\d+(?!\S)"  # the host in "bind 192.0.2.1:5672"
    yield replace_words(_get_config(match.context), match.number, host_of_only_address, "*")


@edit("Move the address from the heading to a bind line, because HAProxy no longer starts otherwise.")
def move_address_to_bind(match: Match, _: Configuration) -> Iterator[Change]:
    config = _get_config(match.context)
    section, _heading = _find_line(match)
    address = read_code(config, match.number).split(maxsplit=2)[2]
    body = [line for line in section.lines[1:] if line.words]
    indent = read_indent(config, body[0].number) if body else DEFAULT_INDENT
    yield replace_words(config, match.number, r"^\s*\S+\s+\S+(?P<old>\s.*)", "")
    yield insert_after(config, match.number, [f"bind {address}"], indent)


@edit("Disconnect the clients of a broker that is DOWN, so that they move to another.", adds_to_all_backends=True)
def shut_down_sessions(match: Match, _: Configuration) -> Iterator[Change]:
    config = _get_config(match.context)
    for section in _list_amqp_backends(match.context):
        lacking = [server for server in section.servers if not server.value_of("on-marked-down")]
        with_origin = [server for server in lacking if "from" in server.words[3:5]]  # no default-server reaches them
        for server in with_origin:
            yield append_words(config, server.line, SHUTDOWN_SESSIONS)
        if lacking == with_origin:
            continue
        first_server = section.servers[0].line
        defaults = [line for line in section.lines if line.starts_with("default-server") and line.number < first_server]
        defaults = [line for line in defaults if not line.starts_with("default-server", "name")]
        if defaults:
            yield append_words(config, defaults[-1].number, SHUTDOWN_SESSIONS)
        else:
            yield add_to_section(config, section, [f"default-server {SHUTDOWN_SESSIONS}"])


@edit("Check the health of each broker, so that a dead one gets no clients.")
def check_server(match: Match, _: Configuration) -> Iterator[Change]:
    config = _get_config(match.context)
    _section, line = _find_line(match)
    if "no-check" in line.words:
        yield replace_words(config, match.number, r"\bno-check\b", "check")
    else:
        yield append_words(config, match.number, "check")


@edit(
    "Make the health check wait for an AMQP reply, which a frozen broker does not send.",
    caution="The brokers log each check as a connection.",
    adds_to_all_backends=True,
)
def check_amqp_reply(match: Match, _: Configuration) -> Iterator[Change]:
    for section in _list_amqp_backends(match.context):
        has_reply = section.find_last("tcp-check", "expect") or section.find_last("option", "httpchk")
        if not has_reply:
            yield add_to_section(_get_config(match.context), section, _draft_amqp_check(section, match.context))


def _draft_amqp_check(section: Section, context: Context) -> list[str]:
    lines = [] if section.find_last("option", "tcp-check") else ["option tcp-check"]
    if section.find_last("tcp-check") or not all(is_checked_like_traffic(server) for server in section.servers):
        lines.append(_draft_amqp_connect(section, context))
    else:  # the check connects as clients do
        _require_plain_port(section, context)
    return [*lines, *AMQP_HANDSHAKE]


def _draft_amqp_connect(section: Section, context: Context) -> str:
    connect = f"tcp-check connect port {_require_plain_port(section, context)}"
    if any(server.sends_proxy or sends_proxy_in_check(server) for server in section.servers):
        connect += " send-proxy"
    return connect


def _require_plain_port(section: Section, context: Context) -> str:
    """Return the port that all servers have. Raise NotEditable if there is none, or if it may need TLS."""
    ports = {server.address.rpartition(":")[2] for server in section.servers}
    tls_ports = {AMQP_TLS_PORT, *map(str, context.stack.tls_ports)}
    has_tls_option = any("ssl" in server.options or uses_tls_in_check(server) for server in section.servers)
    uses_tls = has_tls_option or not ports.isdisjoint(tls_ports)
    if len(ports) != 1 or uses_tls:
        raise NotEditable(f"the servers of {section.name} use TLS, or different ports")
    return ports.pop()


def _draft_writing_check(match: Match, files: Configuration, login: str = _LOGIN_FROM_VARIABLE) -> Iterator[Change]:
    config = _get_config(match.context)
    management = _require_plain_management(match, files)
    backends = _list_backends_without(WRITING_CHECK, match.context)
    if backends != _list_amqp_backends(match.context):
        raise NotEditable("another section already has a check that writes; copy that one")

    request = (
        rf"PUT {management.prefix}/api/global-parameters/{WRITING_USER} HTTP/1.0\r\n{login}\r\n"
        r"Content-Type: application/json\r\nContent-Length: 11\r\n\r\n{\"value\":1}"
    )
    for section in backends:
        changes, lines = _draft_request_step(match.context, section, management.port, request, statuses="20[14]")
        yield from changes
        if not section.find_last("timeout", "check"):  # otherwise the whole check must end within inter
            lines.append(f"timeout check {CHECK_TIMEOUT}")
        yield from _time_writing_check(config, section, lines)


@edit(
    f"Make the health check write to the metadata store as the new user {WRITING_USER}, "
    "which an isolated broker fails.",
    caution=(
        "Create the user before you reload HAProxy, or the check takes every broker out of service. Until the brokers "
        "have restarted with the new settings, an election can do so too, for some seconds. "
        f"{shorten_elections.caution}"
    ),
    question="May the balancers hold that user's password, which can set any global parameter, even the cluster name?",
    make_block=_draft_writing_check,
    adds_to_all_backends=True,
    has_conditions=True,
)
def check_by_writing(match: Match, files: Configuration) -> Iterator[Change]:
    """Draft the writing check of docs/health-checks.md, and elections that are short enough for it.

    A check that outlasted an election with the default settings would notice a frozen broker too late.
    """
    check = list(_draft_writing_check(match, files, _draft_login(WRITING_USER)))
    if check:
        _refuse_existing_user(WRITING_USER, match, files)
    password = draft_password(WRITING_USER)
    for file in _find_files_for_user(files):
        yield from append_entries(file, "users", [{"name": WRITING_USER, "password": password, "tags": "policymaker"}])
    yield from shorten_elections.make(match, files)
    yield from check


@edit(
    f"Make the health check log in as the new user {MEMBER_USER}, which a broker with an empty disk does not know.",
    caution=(
        f"Create the user by hand, with the tag {MEMBER_TAG}, before you reload HAProxy and whenever you rebuild the "
        "cluster. Without it, or if the balancers cannot reach the management port, the check takes every broker out "
        "of service. Follow 'Health checks' in the manual."
    ),
    question="May the health of the brokers depend on their management API, and on a user that no file creates?",
    tested_by="C17",
)
def check_membership(match: Match, files: Configuration) -> Iterator[Change]:
    """Draft the login check of docs/health-checks.md. It involves no other node, so it passes during a partition."""
    config = _get_config(match.context)
    section, _heading = _find_line(match)
    if all(server.value_of("track") for server in section.servers):  # the backend that they track gets the check
        return
    management = _require_plain_management(match, files)
    _refuse_existing_user(MEMBER_USER, match, files)
    if any(server.find_last("check", "no-check") != "check" for server in section.servers):
        raise NotEditable(f"a server of {section.name} has no health check of its own")
    if any(_checks_elsewhere(server, section) for server in section.servers):
        raise NotEditable(f"the check of {section.name} goes to another address or port, which it would replace")

    export = find_export_of_users(match.context.stack)
    is_declared = MEMBER_USER in list_declared_users(match.context.stack)
    if export and not is_declared:  # without the user, it would prove that the check fails
        password = draft_password(MEMBER_USER)
        yield from append_entries(export, "users", [{"name": MEMBER_USER, "password": password, "tags": MEMBER_TAG}])

    request = rf"GET {management.prefix}/api/whoami HTTP/1.0\r\n{_draft_login(MEMBER_USER)}\r\n\r\n"
    changes, lines = _draft_request_step(match.context, section, management.port, request, statuses="200")
    yield from changes
    intervals = [parse_duration(server.value_of("inter")) or DEFAULT_INTER for server in section.servers]
    if not section.find_last("timeout", "check") and min(intervals) <= DEFAULT_INTER:
        lines.append(f"timeout check {CHECK_TIMEOUT}")  # otherwise the longer check must still end within inter
    yield insert_before(config, section.servers[0].line, lines)


def _refuse_existing_user(user: str, match: Match, files: Configuration) -> None:
    """Raise NotEditable if the user is not the draft's own, because the draft would replace its password."""
    is_drafted = find_login(files.balancers.values(), user) == CheckLogin(user, draft_password(user))
    if user in list_declared_users(match.context.stack) and not is_drafted:
        raise NotEditable(f"your files already create the user {user}")


def _checks_elsewhere(server: BackendServer, section: Section) -> bool:
    has_other_port = server.value_of("port") not in ("", server.address.rpartition(":")[2])
    return bool(server.value_of("addr")) or (has_other_port and not section.find_last("tcp-check", "connect"))


def _require_plain_management(match: Match, files: Configuration) -> ServiceEndpoint:
    if files.services.management.tls:
        raise NotEditable("it needs the management API without TLS")
    if files.services.management.port in match.context.stack.local_management_ports:
        raise NotEditable("it needs the management API, which listens only on a loopback address")
    return files.services.management


def _draft_login(user: str) -> str:
    encoded = base64.b64encode(f"{user}:{draft_password(user)}".encode()).decode()
    return f"Authorization: Basic {encoded}"


def _draft_request_step(
    context: Context, section: Section, port: int, request: str, *, statuses: str
) -> tuple[list[Change], list[str]]:
    """Add an HTTP request to the end of a section's check.

    Return the changes to the steps that it has, and the lines to insert above its first server.
    """
    if section.find_last("option", "httpchk"):
        raise NotEditable(f"{section.name} has an HTTP check, which it would replace")
    if section.find_last("option", "external-check"):
        raise NotEditable(f"{section.name} has an external check, which it would replace")
    steps = [line for line in section.lines if line.starts_with("tcp-check")]
    if not steps and section.find_last("tcp-check"):
        raise NotEditable(f"{section.name} inherits the steps of its check, which it would replace")
    if steps and steps[-1].number > section.servers[0].line:
        raise NotEditable(f"the check of {section.name} has steps below a server")

    changes: list[Change] = []
    lines = [] if section.find_last("option", "tcp-check") else ["option tcp-check"]
    if not steps:
        lines += [_draft_amqp_connect(section, context), *AMQP_HANDSHAKE]
    elif not section.find_last("tcp-check", "connect"):  # a check with several connections must begin with one
        changes.append(insert_before(_get_config(context), steps[0].number, [_draft_amqp_connect(section, context)]))
    lines += [
        f"tcp-check connect port {port}",
        f'tcp-check send "{request}"',
        f'tcp-check expect rstring "^HTTP/1.[01] {statuses}"',
    ]
    return changes, lines


def _find_files_for_user(files: Configuration) -> list[ConfigFile]:
    """Return the definitions that have users, or else all of them. Each broker may have a file of its own."""
    if not files.definitions:
        raise NotEditable("its user needs a file of definitions. Add the output of 'rabbitmqctl export_definitions'")
    with_users = [file for file in files.definitions if "users" in read_definitions(file)]
    return with_users or files.definitions


def _time_writing_check(config: ConfigFile, section: Section, lines: list[str]) -> Iterator[Change]:
    """Insert the check's lines, and set its timing on each server line that states one, or else as a default."""
    defaults = []
    for option, value in CHECK_TIMING.items():
        stating = [server for server in section.servers if option in server.words[3:]]
        for server in stating:
            if find_option_value(server.words, option) != value:
                yield replace_words(config, server.line, rf"\s{option}\s+(?P<old>\d\w*)", value)
        if any(server.value_of(option) != value for server in section.servers if server not in stating):
            defaults += [option, value]
    default_line = [" ".join(["default-server", *defaults])] if defaults else []
    yield insert_before(config, section.servers[0].line, [*lines, *default_line])


@edit("Mark a broker DOWN or UP within seconds.")
def check_more_often(match: Match, _: Configuration) -> Iterator[Change]:
    config = _get_config(match.context)
    section, line = _find_line(match)
    if section.kind != "defaults" and not _serves_brokers(section, match.context):
        return
    _require_only_brokers(match)
    for option in ("inter", "fastinter", "downinter"):
        seconds = parse_duration(find_option_value(line.words, option))
        if seconds is not None and seconds > CHECK_INTERVAL_SECONDS:
            yield replace_words(config, match.number, rf"\s{option}\s+(?P<old>\d\w*)", CHECK_TIMING["inter"])
    for backend in match.context.sections if section.kind == "defaults" else [section]:
        is_timed_by_line = backend.servers and section in (backend, *backend.ancestors())
        if is_timed_by_line and not backend.find_last("timeout", "check"):  # or the whole check must end within inter
            yield add_to_section(config, backend, [f"timeout check {CHECK_TIMEOUT}"])
    for option, most in CHECK_COUNTS.items():
        count = find_option_value(line.words, option)
        if count.isdecimal() and int(count) > most:
            yield replace_words(config, match.number, rf"\s{option}\s+(?P<old>\d+)", str(most))


def _serves_brokers(section: Section, context: Context) -> bool:
    names = [name for server in section.servers for name in section.qualify_names(server)]
    return not context.unrelated_servers.issuperset(names)


def _require_only_brokers(match: Match) -> None:
    """Raise NotEditable if the matched line is a default that other services may inherit."""
    section, _ = _find_line(match)
    if section.kind == "defaults" and match.context.unrelated_servers:
        raise NotEditable("the line is also a default for other services")


@edit(
    "Remove the space that cuts the URI of the statistics page short.",
    question="Is that the URI that you mean? The page no longer answers at the shorter one.",
)
def join_stats_uri(match: Match, _: Configuration) -> Iterator[Change]:
    yield replace_words(_get_config(match.context), match.number, r"\buri\s+\S+(?P<old>\s+)\S", "")


@edit(
    "Require the user admin and a random password for the statistics page.",
    question="Can your monitoring log in with them? You can bind the page to 127.0.0.1 instead.",
)
def protect_stats_page(match: Match, _: Configuration) -> Iterator[Change]:
    yield insert_after(_get_config(match.context), match.number, [f"stats auth admin:{draft_password('admin')}"])


def provide_monitor_page(context: Context) -> tuple[str, list[Change]]:
    """Return the URL of a page that HAProxy itself answers, and the changes that add one if it has none."""
    for section in context.sections:
        if url := _find_monitor_url(section, context):
            return url, []

    port = next(list_free_ports(context))
    page = format_monitor_page("keepalived_check", port, context)
    return f"http://127.0.0.1:{port}/alive", [append_sections(page, context)]


def list_free_ports(context: Context) -> Iterator[int]:
    """Yield the ports for new pages, which this balancer's HAProxy does not mention."""
    all_words = [line.words for section in context.sections for line in section.lines]
    return (port for port in itertools.count(FIRST_MONITOR_PORT) if not mentions_port(all_words, [port]))


def format_monitor_page(name: str, port: int, context: Context, *conditions: str) -> list[str]:
    body = [f"bind 127.0.0.1:{port}", "mode http", "monitor-uri /alive", *conditions]
    return format_section("keepalived's check asks here.", f"frontend {name}", body, context)


def format_section(comment: str, heading: str, body: Sequence[str], context: Context) -> list[str]:
    """Return the lines of a new section, with the indentation of the file."""
    body_lines = [line for section in context.sections for line in section.lines[1:]]
    statements = [line for line in body_lines if line.words]
    indent = read_indent(_get_config(context), statements[-1].number) if statements else DEFAULT_INDENT
    return ["", f"# {comment}", heading, *(indent + line for line in body)]


def append_sections(lines: Sequence[str], context: Context) -> Change:
    config = _get_config(context)
    last_file, _ = config.place(len(config.lines))
    return append_lines(last_file, lines)


def _find_monitor_url(section: Section, context: Context) -> str:
    """Return the section's ``monitor-uri`` if a plain local request reaches it, and some balancer always passes it."""
    uri = section.find_last("monitor-uri")
    if uri is None or not section.is_frontend or not section.is_http:
        return ""
    if may_fail_on_all_balancers(section, context.sections):
        return ""
    path = get_word(uri.words, 1)
    for bind in list_bind_addresses(section):
        host, _, port = bind.address.rpartition(":")
        is_local = host in WILDCARD_HOSTS or host == "127.0.0.1"
        is_plain = len(bind.text.partition("#")[0].split()) == 2
        if is_local and is_plain and port.isdecimal() and re.fullmatch(r"[\w/.-]+", path):
            return f"http://127.0.0.1:{port}{path}"
    return ""
