"""The certificates that each proxy and broker serves.

They are read from a TLS handshake. The configured files stand in where a handshake does not show them: behind a VIP that a
standby does not hold, behind the PROXY protocol, and for other server names.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import PurePosixPath

from experiments.probes.amqp_ports import list_binds, list_listeners
from pytest_rmqha import dialling
from pytest_rmqha.checkers.certificates import Certificate, format_date, read_chain
from pytest_rmqha.client.tls import create_unverified_context
from pytest_rmqha.config.loading.haproxy_paths import find_haproxy_paths, read_crt_list
from pytest_rmqha.config.loading.nginx_streams import find_forwarded
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.testing import (
    KNOWN_RISK,
    NOT_TESTED,
    Count,
    Diagnosis,
    LeasedStack,
    Location,
    Note,
    Outcome,
    Verdict,
    check,
    format_count,
    format_list,
)

TIMEOUT = 2.0
CERTIFICATE_KEYS = {"amqp/ssl": "ssl_options.certfile", "https": "management.ssl.certfile"}


@dataclass(frozen=True)
class TlsPort:
    """A TLS port of a member. Each certificate comes with its file, or None if the tested files do not include it."""

    member: str
    port: int
    certificates: tuple[tuple[Certificate, ConfigFile | None], ...]

    def __str__(self) -> str:
        return f"port {self.port} of {self.member}"


def read_tls_ports(stack: LeasedStack) -> tuple[TlsPort, ...]:
    return (*_read_proxies(stack), *_read_brokers(stack))


def _read_proxies(stack: LeasedStack) -> Iterator[TlsPort]:
    for proxy in stack.entry_proxies:
        files = stack.config_files[proxy.service]
        if proxy not in stack.balancers:
            ports = {
                one.port for one in (stack.services.front, *find_forwarded(files, list_listeners(stack))) if one.tls
            }
            if not ports and dialling.probe(proxy.address, 5671) == "open":
                ports = {5671}
            for port in sorted(ports):
                yield _describe(proxy.service, port, _fetch(proxy.address, port), files, ())
            continue
        paths = find_haproxy_paths(files, dict(stack.topology.member(proxy.service).environment))
        for bind in list_binds(stack, proxy.service):
            if "ssl" not in bind.options or not bind.port:
                continue
            options = [(key, str(PurePosixPath(paths.crt_base, to))) for key, to in itertools.pairwise(bind.options)]
            named = [path for key, path in options if key in ("crt", "default-crt")]
            listed = {value for key, value in itertools.pairwise(bind.options) if key == "crt-list"}
            lists = (file for file in files if file.target in paths.lists and file.target.endswith(tuple(listed)))
            named += [path for file in lists for _, path in read_crt_list(file, paths)]
            is_held = any(
                vip and vip.address == bind.host and proxy in vip.holders() for vip in (stack.vip, *stack.other_vips)
            )
            served = _fetch(bind.host if is_held else proxy.address, bind.port)
            yield _describe(proxy.service, bind.port, served, files, named)


def _read_brokers(stack: LeasedStack) -> Iterator[TlsPort]:
    listeners = stack.cluster.any_answering().api.get("overview", 30)["listeners"]
    for node in stack.cluster.nodes:
        files = stack.config_files[node.service]
        protocols = {one["port"]: one["protocol"] for one in listeners if one["node"] == node.name}
        for port, protocol in protocols.items():
            if protocol.endswith("/ssl") or protocol.startswith("https"):
                served = _fetch(node.address, port)
                setting = read_settings(files).values.get(CERTIFICATE_KEYS.get(protocol, ""))
                named = [setting.value] if setting and not served else []
                yield _describe(node.service, port, served, files, named)


def _fetch(address: str, port: int) -> list[Certificate]:
    """Return the served certificate and its intermediates, which a broker may take from its file of trusted CAs."""
    try:
        with dialling.connect(address, port, TIMEOUT) as plain, create_unverified_context().wrap_socket(plain) as tls:
            chain = tls._sslobj.get_unverified_chain()  # type: ignore[attr-defined]  # public from Python 3.13 on
            return read_chain("".join(one.public_bytes() for one in chain or ()).encode())
    except (OSError, ValueError):
        return []


def _describe(
    member: str, port: int, served: Sequence[Certificate], files: Sequence[ConfigFile], named: Sequence[str]
) -> TlsPort:
    """Combine the served chain with the chains in its file and in the ``named`` files and folders."""
    found: dict[Certificate, ConfigFile | None] = dict.fromkeys(served)
    for file in files:
        chain, path = read_chain(file.content), PurePosixPath(file.target)
        is_named = not {path, path.parent}.isdisjoint(map(PurePosixPath, named))
        if is_named or (served and chain[:1] == served[:1] and found[chain[0]] is None):
            found |= dict.fromkeys(chain, file)
        else:
            found |= {one: file for one in served[1:] if one in chain and found[one] is None}
    return TlsPort(member, port, tuple(found.items()))


def check_certificates(ports: Sequence[TlsPort], now: datetime) -> Verdict:
    found, locations = [], []
    for port in ports:
        for certificate, file in port.certificates:
            if not certificate.is_generated and (problem := certificate.describe_invalidity(now)):
                found.append(f"{_name_certificate(port, file)} {problem}")
                fix = "Replace the certificate."
                locations += [Location(str(file.origin), None, f"a certificate {problem}", fix=fix)] if file else []
    read = [port for port in ports if port.certificates]
    if ports and not read:
        reason = f"no certificate could be read, neither from a file nor on {format_list([*map(str, ports)])}"
        return Verdict(Outcome.UNDECIDED, "certificates_are_valid", reason)
    reason = format_list(found, 3, "; ") or f"none is out of date on {format_count(len(read), 'TLS port')}"
    diagnosis = Diagnosis(tuple(dict.fromkeys(locations)))
    return check("certificates_are_valid", not found, reason, diagnosis, Count(len(found), "certificates"))


def list_certificate_notes(ports: Iterable[TlsPort], now: datetime) -> Iterator[Note]:
    for port in ports:
        own = [(certificate, file) for certificate, file in port.certificates if not certificate.is_generated]
        if not own:
            why = "the run generated its certificate" if port.certificates else "its certificate could not be read"
            yield Note(NOT_TESTED, f"certificate dates: {why}", (str(port),))
        for certificate, file in own:
            if certificate.expires_soon(now):
                text = f"expires on {format_date(certificate.not_after)}"
                yield Note(KNOWN_RISK, text, (_name_certificate(port, file),))


def _name_certificate(port: TlsPort, file: ConfigFile | None) -> str:
    return f"a certificate in {file.origin} ({port})" if file else f"the certificate on {port}"
