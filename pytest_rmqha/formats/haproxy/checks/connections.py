"""Says where a server's health check connects, and whether it does so with TLS and the PROXY header.

A check uses the server's ``ssl`` and ``send-proxy`` only if the server has neither ``port`` nor ``addr``
(init_srv_check in src/check.c). A ``connect`` step uses none of the server's options unless it says ``default``
(tcpcheck_eval_connect in src/tcpcheck.c).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.formats.haproxy.parser import BackendServer, Directive, Section, find_option_value, get_word

_STEP_KEYWORDS = {"tcp-check": "tcp-check", "httpchk": "http-check"}
"""The keyword of a check's steps, by the option that selects the check."""


@dataclass(frozen=True, kw_only=True)
class CheckConnection:
    """One connection of a health check."""

    server: BackendServer
    connect: Directive | None
    """Its ``connect`` step, or None if the check connects by itself."""
    host: str
    port: int | None
    sends_proxy: bool
    uses_tls: bool
    is_http: bool
    steps: Sequence[Directive]
    """The steps that use this connection."""

    @property
    def line(self) -> int:
        return self.connect.number if self.connect else self.server.line

    @property
    def awaits_reply(self) -> bool:
        return self.is_http or self.uses_tls or any(step.words[1] == "expect" for step in self.steps)


def list_check_connections(backend: Section, sections: Sequence[Section]) -> Iterator[CheckConnection]:
    """Yield the connections of each server that has a check of its own. A script's are unknown."""
    if backend.find_last("option", "external-check"):
        return
    for server in backend.servers:
        if server.find_last("check", "no-check") != "check":
            continue
        kind, steps = _read_check(server, backend, sections)
        for connect, own_steps in _group_by_connection(steps):
            yield _build_connection(server, connect, own_steps, is_http=kind == "httpchk")


def _read_check(server: BackendServer, backend: Section, sections: Sequence[Section]) -> tuple[str, list[Directive]]:
    """Return the kind of the server's check, such as "httpchk", and its steps."""
    owner = backend
    selections = backend.find_all("option")
    if name := server.value_of("healthcheck"):  # HAProxy 3.4 and later
        owner = next((other for other in sections if other.kind == "healthcheck" and other.name == name), Section())
        selections = owner.find_all("type")

    kinds = [get_word(line.words, 1) for line in selections if get_word(line.words, 1) in _STEP_KEYWORDS]
    if not kinds:
        return "", []
    steps = [step for step in owner.find_all(_STEP_KEYWORDS[kinds[-1]]) if len(step.words) > 1]
    own_steps = [step for step in steps if step.number > owner.lines[0].number]
    return kinds[-1], own_steps or steps  # a section's own steps replace those of the defaults


def _group_by_connection(steps: Sequence[Directive]) -> list[tuple[Directive | None, list[Directive]]]:
    groups: list[tuple[Directive | None, list[Directive]]] = []
    for step in steps:
        if step.words[1] == "connect":
            groups.append((step, []))
        elif step.words[1].startswith(("send", "expect")):
            if not groups:
                groups.append((None, []))
            _connect, own_steps = groups[-1]
            own_steps.append(step)
    return groups or [(None, [])]


def _build_connection(
    server: BackendServer, connect: Directive | None, steps: Sequence[Directive], *, is_http: bool
) -> CheckConnection:
    options = connect.words[2:] if connect else ["default"]
    is_default = "default" in options
    address = find_option_value(options, "addr") or server.value_of("addr")
    address_host, _, address_port = address.partition(":")
    server_host, _, server_port = server.address.rpartition(":")
    port = find_option_value(options, "port") or address_port or server.value_of("port") or server_port
    return CheckConnection(
        server=server,
        connect=connect,
        host=address_host or server_host or server.address,
        port=int(port) if port.isdecimal() else None,
        sends_proxy="send-proxy" in options or (is_default and sends_proxy_in_check(server)),
        uses_tls="ssl" in options or (is_default and uses_tls_in_check(server)),
        is_http=is_http,
        steps=steps,
    )


def is_checked_like_traffic(server: BackendServer) -> bool:
    """Return whether a check without a ``connect`` step connects as the clients' traffic does."""
    return not server.value_of("port") and not server.value_of("addr")


def sends_proxy_in_check(server: BackendServer) -> bool:
    if server.find_last("check-send-proxy", "no-check-send-proxy") == "check-send-proxy":
        return True
    return server.sends_proxy and is_checked_like_traffic(server)


def uses_tls_in_check(server: BackendServer) -> bool:
    if stated := server.find_last("check-ssl", "no-check-ssl"):
        return stated == "check-ssl"
    return server.find_last("ssl", "no-ssl") == "ssl" and is_checked_like_traffic(server)
