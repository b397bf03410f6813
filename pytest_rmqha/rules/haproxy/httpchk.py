"""Rules for HAProxy's HTTP health checks that always fail against RabbitMQ, or always pass."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.user_patterns import match_name
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import DEFAULT_MANAGEMENT_PORTS
from pytest_rmqha.formats.haproxy.checks.logins import CHECK_USER_TAGS, WRITING_USER
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_AMQP_PORTS,
    Directive,
    Section,
    find_option_value,
    get_word,
    mentions_port,
    read_sections,
)
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import SERVER_LINE, Example, FileTexts, haproxy_cfg, text_file
from pytest_rmqha.rules.engine.rule import FIRST, Certainty, Place, always, finder_rule
from pytest_rmqha.rules.haproxy import evidence
from pytest_rmqha.rules.haproxy.check_needs import (
    find_export_of_users,
    list_declared_users,
    list_management_checks,
    list_servers_without_management,
    list_supplied_logins,
)

SOURCE = "HAProxy manual, option httpchk"
UNAUTHORIZED = 401
DEFAULT_METHOD = "OPTIONS"
"""RabbitMQ answers it without a login."""

_API_PATH = re.compile(r"(/[^/?]+)*?/api/")
"""Matches ``/api/``, also after a path prefix as in ``/rabbitmq/api/``."""
_PUBLIC_PATH = re.compile(
    r"/api/(?:index\.html|auth|version|health/checks/(?:below-node-connection-limit|is-in-service|reached-target-cluster-size|"
    r"ready-to-serve-clients))\b"
)
"""Matches paths that need no login, such as ``/api/version``: no ``is_authorized`` in their rabbit_mgmt_wm_*.erl."""
_TESTING_PATH = re.compile(r"/api/(?:health/checks|healthchecks|aliveness-test)/")
"""Matches the endpoints that test something, such as ``/api/health/checks/alarms``."""
_MATCH_KINDS = ("status", "rstatus", "string", "rstring", "hdr", "fhdr")
_STATUS_RANGE = re.compile(r"(\d+)(?:-(\d+))?", re.ASCII)
"""Matches each item of ``200,300-399``."""

_CHECKED_BY_MANAGEMENT = f"{SERVER_LINE} port 15672"
_CHECK_ALARMS = "option httpchk GET /api/health/checks/local-alarms"
_LOGIN = 'http-check send hdr Authorization "Basic ${CHECK_LOGIN}"'
_CHECK_WITH_VARIABLE = haproxy_cfg(
    _CHECK_ALARMS, 'http-check send hdr Authorization "Basic ${BROKER_CHECK}"', server=_CHECKED_BY_MANAGEMENT
)


@dataclass(frozen=True, kw_only=True)
class _ApiRequest:
    """The last request of a backend's health check to the management API."""

    file: ConfigFile
    section: Section
    number: int
    method: str
    path: str
    has_credentials: bool

    def locate(self, detail: str) -> Place:
        return Place(file=self.file, number=self.number, text=self.path, detail=detail)


@finder_rule(
    id="haproxy.check-without-login",
    title="HAProxy's health check does not log in",
    rank=FIRST,
    source=SOURCE,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.is_in_use, Certainty.WARNING: always},
    message="the management API answers a check without credentials with status 401, so every server is DOWN",
    fix="Send an Authorization header for a user with the tag monitoring.",
    example=Example(
        before=haproxy_cfg(_CHECK_ALARMS, server=_CHECKED_BY_MANAGEMENT),
        after=haproxy_cfg(_CHECK_ALARMS, _LOGIN, server=_CHECKED_BY_MANAGEMENT),
    ),
)
def find_checks_without_login(context: Context) -> Iterator[Place]:
    for request in _list_api_requests(context):
        is_public = request.method == DEFAULT_METHOD or _PUBLIC_PATH.search(request.path)
        if not is_public and not request.has_credentials and not _tolerates_401(request.section):
            problem = f"httpchk requests {request.path} without credentials"
            yield request.locate(f"{problem}, so RabbitMQ answers 401 and every server is DOWN")


@finder_rule(
    id="haproxy.check-without-method",
    title="HAProxy's health check never runs the test that it names",
    pattern=r"\s*(option\s+httpchk|http-check\s+send)\b",
    source=SOURCE,
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.is_in_use},
    depends_on="whether a broker that fails that test has to be taken out of service",
    message="without a method HAProxy sends OPTIONS, which RabbitMQ answers with 200 without running the test",
    fix=(
        "Once the same GET request succeeds on every broker, name that method, and send an Authorization header for a "
        "user with the tag monitoring, unless the path is /api/health/checks/alarms, which fails on every broker."
    ),
    example=Example(
        before=haproxy_cfg("option httpchk /api/health/checks/local-alarms", server=_CHECKED_BY_MANAGEMENT),
        after=haproxy_cfg(_CHECK_ALARMS, _LOGIN, server=_CHECKED_BY_MANAGEMENT),
    ),
)
def find_checks_without_method(context: Context) -> Iterator[Place]:
    for request in _list_api_requests(context):
        if request.method == DEFAULT_METHOD and _TESTING_PATH.search(request.path):
            yield request.locate(f"httpchk sends OPTIONS to {request.path}, which answers 200 without running its test")


@finder_rule(
    id="haproxy.http-check-of-amqp",
    title="HAProxy sends an HTTP check to the AMQP port",
    rank=FIRST,
    source=SOURCE,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.is_in_use, Certainty.WARNING: always},
    message="the AMQP port does not answer an HTTP check, so every server is DOWN",
    fix="Set 'check port' to the management port.",
    example=Example(
        before=haproxy_cfg("option httpchk"), after=haproxy_cfg("option httpchk", server=_CHECKED_BY_MANAGEMENT)
    ),
)
def find_http_checks_of_amqp(context: Context) -> Iterator[Place]:
    amqp_ports = {*DEFAULT_AMQP_PORTS, *context.stack.amqp_ports}
    for file, section, httpchk in _find_http_checks(context):
        for port in _list_check_ports(section):
            if port.isdecimal() and int(port) in amqp_ports:
                problem = f"httpchk sends HTTP to the AMQP port {port}, so every server is DOWN"
                remedy = "set 'check port' to the management port"
                yield Place(file=file, number=httpchk.number, text="option httpchk", detail=f"{problem}; {remedy}")
                break


def _export_users(*names: str) -> FileTexts:
    export = {"rabbitmq_version": "4.3.0", "users": [{"name": name, "tags": ["policymaker"]} for name in names]}
    return _CHECK_WITH_VARIABLE | text_file(TOPOLOGY_FILE, json.dumps(export, indent=2))


@finder_rule(
    id="haproxy.check-user-missing",
    title="The user of HAProxy's health check does not exist",
    pattern=r".*\bBasic\s",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="the export of the cluster lacks the user as which the check logs in, so every server is DOWN",
    fix="Create it with 'rabbitmqctl add_user' and 'rabbitmqctl set_user_tags', and export the definitions again.",
    example=Example(before=_export_users("app"), after=_export_users("app", WRITING_USER)),
)
def find_missing_check_users(context: Context) -> Iterator[Place]:
    export = find_export_of_users(context.stack) if _has_own_haproxy(context) else None
    if export is None or context.haproxy is None:
        return
    for login in list_supplied_logins(context):
        if login.user not in list_declared_users(context.stack):
            needs = f"the user {login.user} with the tag {CHECK_USER_TAGS[login.user]}"
            detail = f"the check needs {needs}, which the export {export.origin.name} lacks, so every server is DOWN"
            yield Place(file=context.haproxy, number=login.line, text=login.user, detail=detail)


@finder_rule(
    id="haproxy.check-plugin-missing",
    title="HAProxy's health check asks a plugin that is not enabled",
    pattern=r".*\bport\s",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="the check connects to the management port of a broker without that plugin, so its server is DOWN",
    fix="Run 'rabbitmq-plugins enable rabbitmq_management' on each broker, which adds the plugin to enabled_plugins.",
    example=Example(
        before=_CHECK_WITH_VARIABLE | text_file("enabled_plugins", "[rabbitmq_prometheus]."),
        after=_CHECK_WITH_VARIABLE | text_file("enabled_plugins", "[rabbitmq_management,rabbitmq_prometheus]."),
    ),
)
def find_checks_without_plugin(context: Context) -> Iterator[Place]:
    if context.haproxy is None or not _has_own_haproxy(context):
        return
    if brokers := list_servers_without_management(context.stack):
        for section in list_management_checks(context):
            heading = section.lines[0]
            detail = f"the check needs rabbitmq_management, which enabled_plugins lacks on {format_list(brokers)}"
            yield Place(file=context.haproxy, number=heading.number, text=" ".join(heading.words), detail=detail)


def _has_own_haproxy(context: Context) -> bool:
    files = context.stack.configuration
    return context.haproxy is not None and (files is None or files.is_own(context.haproxy))


def _find_http_checks(context: Context) -> Iterator[tuple[ConfigFile, Section, Directive]]:
    """Yield each backend whose servers are checked over HTTP, with its file and its ``option httpchk`` line."""
    if context.member.is_broker or context.haproxy is None:
        return
    if "httpchk" not in context.haproxy.text:  # saves parsing the file
        return
    for section in read_sections(context.haproxy):
        if not section.is_backend or not section.servers:
            continue
        httpchk = None
        for option in section.find_all("option"):
            name = get_word(option.words, 1)
            if name == "httpchk":
                httpchk = option
            elif name.endswith("-check"):  # only the last kind of check applies
                httpchk = None
        if httpchk:
            yield context.haproxy, section, httpchk


def _list_check_ports(section: Section) -> Iterator[str]:
    """Yield the port on which each server gets the section's check."""
    connect_options: list[str] = []
    for directive in section.find_all("http-check", "connect"):
        connect_options += directive.words
    connect_port = find_option_value(connect_options, "port")

    for server in section.servers:
        if "check" in server.options and "healthcheck" not in server.options:
            traffic_port = server.address.rpartition(":")[2]
            yield connect_port or server.value_of("port") or traffic_port


def _checks_port(section: Section, directives: Sequence[Directive], ports: Iterable[int]) -> bool:
    """Return whether the servers or their check name one of the ports."""
    lines = [(*server.words, *server.options) for server in section.servers]
    lines += [tuple(directive.words) for directive in directives]
    return mentions_port(lines, ports)


def _list_api_requests(context: Context) -> Iterator[_ApiRequest]:
    # Other services also have an /api/.
    ports = {*DEFAULT_MANAGEMENT_PORTS, *context.stack.management_ports}
    for file, section, httpchk in _find_http_checks(context):
        directives = [httpchk, *section.find_all("http-check")]
        request = _find_last_api_request(directives)
        if request is not None and _checks_port(section, directives, ports):
            directive, path = request
            yield _ApiRequest(
                file=file,
                section=section,
                number=directive.number,
                method=_find_method(httpchk, section),
                path=path,
                has_credentials=_sends_credentials(directives),
            )


def _find_last_api_request(directives: Sequence[Directive]) -> tuple[Directive, str] | None:
    """Return the line and the path of the last request to the management API."""
    for directive in reversed(directives):
        for word in reversed(directive.words):
            if _API_PATH.match(word):
                return directive, word
    return None


def _find_method(httpchk: Directive, section: Section) -> str:
    """Return the method of the last request. ``option httpchk`` with a single argument names only the path."""
    send = section.find_last("http-check", "send")
    if send and (method := find_option_value(send.words, "meth")):
        return method
    match httpchk.words:
        case [_, _, method, _, *_]:
            return method
    return DEFAULT_METHOD


def _sends_credentials(directives: Sequence[Directive]) -> bool:
    return any("authorization" in " ".join(directive.words).lower() for directive in directives)


def _tolerates_401(section: Section) -> bool:
    expectations = section.find_all("http-check", "expect")
    return bool(expectations) and all(_accepts_401(expectation.words) for expectation in expectations)


def _accepts_401(expect: Sequence[str]) -> bool:
    """Return whether ``http-check expect [!] KIND PATTERN`` accepts status 401, or True if that is unknown."""
    for index, (kind, pattern) in enumerate(itertools.pairwise(expect)):
        if kind not in _MATCH_KINDS:
            continue
        is_match = _matches_401(kind, pattern)
        if is_match is None:
            return True
        is_negated = expect[index - 1] == "!"
        return not is_match if is_negated else is_match
    return True


def _matches_401(kind: str, pattern: str) -> bool | None:
    """Return whether the pattern matches RabbitMQ's 401 response, or None if that is unknown."""
    if kind == "status":
        return any(int(first) <= UNAUTHORIZED <= int(last or first) for first, last in _STATUS_RANGE.findall(pattern))
    if kind == "rstatus":
        return match_name(pattern, str(UNAUTHORIZED))
    if kind in ("string", "rstring"):
        return False
    return None
