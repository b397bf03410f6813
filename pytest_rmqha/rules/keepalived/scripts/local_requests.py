"""Compares the requests that a keepalived check sends to its own host with what HAProxy serves there."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.binds import (
    WILDCARD_HOSTS,
    list_bind_addresses,
    list_destinations,
    parse_port_range,
)
from pytest_rmqha.formats.haproxy.parser import Section, get_word
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.keepalived.scripts.script_commands import ScriptRequest, depends_on_one_request, list_requests

_LOCALHOST = frozenset({"localhost", "127.0.0.1", "::1", "[::1]"})
_OTHER_ANSWERS = ("stats", "http-request", "http-error", "errorfile", "errorfiles", "errorloc", "redirect")
"""The keywords with which a section without servers can answer a request for another path than its monitor-uri."""


class UnservedRequest(NamedTuple):
    """A request that HAProxy does not serve. Unless it is ``meant_for_haproxy``, another program may do so."""

    request: ScriptRequest
    reason: str
    meant_for_haproxy: bool

    def __str__(self) -> str:
        return f"{self.request}, but {self.reason}"


def find_unserved_requests(code: Sequence[str], context: Context) -> Iterator[UnservedRequest]:
    frontends = [section for section in context.sections if section.is_frontend and not section.is_disabled]
    if not frontends or any(_has_unknown_address(section) for section in frontends):
        return
    for request in list_requests(code):
        is_local = request.host.startswith("127.") or request.host in ("localhost", context.member.address)
        if is_local and (unserved := _explain(request, frontends, context)):
            yield unserved


def find_fatal_request(code: Sequence[str], context: Context) -> UnservedRequest | None:
    """Return the request because of which a check can never pass, if the files prove that."""
    if not depends_on_one_request(code):
        return None
    return next((unserved for unserved in find_unserved_requests(code, context) if unserved.meant_for_haproxy), None)


def _has_unknown_address(section: Section) -> bool:
    return any("$" in bind.address or "fd@" in bind.address for bind in list_bind_addresses(section))


def _explain(request: ScriptRequest, frontends: Sequence[Section], context: Context) -> UnservedRequest | None:
    other_hosts = []
    for section in frontends:
        for host in _list_bound_hosts(section, request.port):
            if _may_accept(host, request):
                return _explain_wrong_path(request, section, context)
            other_hosts.append(host)

    if _may_reach_broker(request, context):
        return None
    for section in frontends:
        if request.path not in ("", "/") and request.path in _list_pages(section):
            addresses = ", ".join(bind.address for bind in list_bind_addresses(section))
            return UnservedRequest(request, f"HAProxy serves that page on {addresses}", meant_for_haproxy=True)
    if other_hosts:
        reason = f"HAProxy binds that port only on {', '.join(other_hosts)}"
        # A web server often has the same port on its host as HAProxy has on the VIP.
        return UnservedRequest(request, reason, meant_for_haproxy=not _may_reach_other_server(request, context))
    return UnservedRequest(request, "HAProxy does not bind that port", meant_for_haproxy=False)


def _list_bound_hosts(section: Section, port: int) -> Iterator[str]:
    for bind in list_bind_addresses(section):
        ports = parse_port_range(bind.address)
        if ports and ports.includes(port):
            yield bind.address.rpartition(":")[0]


def _may_accept(bound_host: str, request: ScriptRequest) -> bool:
    if bound_host in (*WILDCARD_HOSTS, request.host) or _LOCALHOST.issuperset((bound_host, request.host)):
        return True
    return not is_ipv4(bound_host)  # a name may have any address


def _may_reach_broker(request: ScriptRequest, context: Context) -> bool:
    stack = context.stack
    shares_host = context.member.address in stack.broker_hosts
    return shares_host and request.port in (*stack.amqp_ports, *stack.non_amqp_ports)


def _may_reach_other_server(request: ScriptRequest, context: Context) -> bool:
    if request.port in context.stack.amqp_ports:
        return False
    servers = [server for section in context.sections for server in section.servers]
    return any(server.address.endswith(f":{request.port}") for server in servers)


def _list_pages(section: Section) -> list[str]:
    directives = [*section.find_all("monitor-uri"), *section.find_all("stats", "uri")]
    return [directive.words[-1] for directive in directives]


def _explain_wrong_path(request: ScriptRequest, section: Section, context: Context) -> UnservedRequest | None:
    """A section that has only a ``monitor-uri`` answers any other path with status 503."""
    monitor = section.find_last("monitor-uri")
    if monitor is None or not request.fails_on_error_status or list_destinations(section, context.sections):
        return None
    page = get_word(monitor.words, 1)
    has_variable = "$" in page or "$" in request.path
    if request.path == page or has_variable or any(section.find_last(keyword) for keyword in _OTHER_ANSWERS):
        return None
    return UnservedRequest(request, f"HAProxy serves only {page} there", meant_for_haproxy=True)
