"""Reads and checks the certificates that each proxy and broker serves.

They are read from a TLS handshake. The configured files stand in where a handshake does not show them: behind a VIP
that a standby does not hold, behind the PROXY protocol, and for other server names.

A certificate that the run has generated is listed as not tested.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import PurePosixPath

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.checkers.audit.certificates import Certificate, format_date, has_undecodable, read_chain
from pytest_rmqha.client.amqp.tls import create_unverified_context
from pytest_rmqha.deployment.facts.broker_routes import resolve
from pytest_rmqha.deployment.files.certificates import find_missing_certificates
from pytest_rmqha.deployment.files.haproxy_paths import HaproxyPaths, find_haproxy_paths, read_crt_list
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, Bind
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.nginx.nginx_streams import find_forwarded
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.probes.ports.amqp_ports import list_binds, list_listeners
from pytest_rmqha.scenarios.checks import Count, check
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node

TIMEOUT = 2.0
AMQPS_PORT = 5671
# The setting that names a listener's certificate, by its protocol in the management API.
CERTIFICATE_KEYS = {"amqp/ssl": "ssl_options.certfile", "https": "management.ssl.certfile"}
ONLY_CERTIFICATES = "/-----BEGIN CERTIFICATE-----/,/-----END CERTIFICATE-----/p"
"""A script for ``sed -n``, which leaves out the private key that the file may hold too."""


@dataclass(frozen=True)
class TlsPort:
    """A TLS port of a member. Each certificate comes with its file, or None if the tested files do not include it."""

    member: str
    port: int
    certificates: tuple[tuple[Certificate, ConfigFile | None], ...]
    has_undecodable: bool = False
    """Whether it has a further certificate, which could not be decoded."""

    def __str__(self) -> str:
        return f"port {self.port} of {self.member}"


def read_tls_ports(stage: Stage) -> tuple[TlsPort, ...]:
    """Return the TLS ports of all proxies and brokers, with their certificates."""
    stack = stage.stack
    ports: list[TlsPort] = []
    for proxy in stack.entry_proxies:
        if proxy in stack.balancers:
            ports += _read_haproxy(stack, proxy)
        else:
            ports += _read_other_proxy(stack, proxy)
    ports += _read_brokers(stack)
    return tuple(ports)


def _read_haproxy(stack: LeasedStack, proxy: Balancer) -> Iterator[TlsPort]:
    files = stack.config_files[proxy.service]
    paths = find_haproxy_paths(files, dict(stack.topology.member(proxy.service).environment))
    for bind in list_binds(stack, proxy.service):
        if "ssl" not in bind.options or not bind.port:
            continue
        named = _list_certificate_paths(bind, files, paths)
        served = _fetch_chain(_choose_address(stack, proxy, bind), bind.port) or _read_supplied(stack, proxy, named)
        yield _build_port(proxy.service, bind.port, served, files, named)


def _list_certificate_paths(bind: Bind, files: Sequence[ConfigFile], paths: HaproxyPaths) -> list[str]:
    """Return the certificate files and folders that a bind line names, directly or in a ``crt-list``."""
    named = []
    list_names = []
    for option, value in itertools.pairwise(bind.options):
        if option in ("crt", "default-crt"):
            named.append(str(PurePosixPath(paths.crt_base, value)))
        elif option == "crt-list":
            list_names.append(value)

    for file in files:
        if file.target in paths.lists and file.target.endswith(tuple(list_names)):
            named += [path for _, path in read_crt_list(file, paths)]
    return named


def _choose_address(stack: LeasedStack, proxy: Balancer, bind: Bind) -> str:
    """Return the VIP that the line binds, if the proxy holds it, and otherwise the proxy's own address."""
    is_name = bind.host not in WILDCARD_HOSTS and not is_ipv4(bind.host)
    addresses = resolve(bind.host, stack.topology) if is_name else [bind.host]
    for vip in (stack.vip, *stack.other_vips):
        if vip and vip.address in addresses and proxy in vip.holders():
            return vip.address
    return proxy.address


def _read_supplied(stack: LeasedStack, member: Balancer | Node, named: Sequence[str]) -> bytes:
    """Return the certificates that a copy has in place of a ``named`` file which the folder lacks."""
    if stack.disposable is None:
        return b""
    environment = dict(stack.topology.member(member.service).environment)
    for missing in find_missing_certificates(stack.config_files[member.service], environment=environment):
        if PurePosixPath(missing.path) in map(PurePosixPath, named):
            return member.try_run("sed", "-n", ONLY_CERTIFICATES, missing.place).out.encode()
    return b""


def _read_other_proxy(stack: LeasedStack, proxy: Balancer) -> Iterator[TlsPort]:
    """Read the TLS ports that the proxy is known to forward. If there are none, try the standard one."""
    files = stack.config_files[proxy.service]
    endpoints = [stack.services.front, *find_forwarded(files, list_listeners(stack))]
    ports = {endpoint.port for endpoint in endpoints if endpoint.tls}
    if not ports and dialling.probe(proxy.address, AMQPS_PORT) == PortState.OPEN:
        ports = {AMQPS_PORT}
    for port in sorted(ports):
        served = _fetch_chain(proxy.address, port)
        yield _build_port(proxy.service, port, served, files, named=())


def _read_brokers(stack: LeasedStack) -> Iterator[TlsPort]:
    listeners = stack.cluster.any_answering().api.get("overview", 30)["listeners"]
    for node in stack.cluster.nodes:
        files = stack.config_files[node.service]
        protocols = {listener["port"]: listener["protocol"] for listener in listeners if listener["node"] == node.name}
        for port, protocol in protocols.items():
            if protocol.endswith("/ssl") or protocol.startswith("https"):
                served = _fetch_chain(node.address, port)
                setting = read_settings(files).values.get(CERTIFICATE_KEYS.get(protocol, ""))
                named = [setting.value] if setting and not served else []
                served = served or _read_supplied(stack, node, named)
                yield _build_port(node.service, port, served, files, named)


def _fetch_chain(address: str, port: int) -> bytes:
    """Return the served certificates as PEM. A broker may take the intermediates from its file of trusted CAs."""
    try:
        with dialling.connect(address, port, TIMEOUT) as plain, create_unverified_context().wrap_socket(plain) as tls:
            chain = tls._sslobj.get_unverified_chain()  # type: ignore[attr-defined]  # public from Python 3.13 on
            pem = "".join(certificate.public_bytes() for certificate in chain or ())
            return pem.encode()
    except (OSError, ValueError):
        return b""


# A certificate is attributed to a file so that a failure can name it. A file that the configuration names wins;
# otherwise it is the first file that has the certificate. A chain begins with its leaf.
def _build_port(
    member: str, port: int, served_pem: bytes, files: Sequence[ConfigFile], named: Sequence[str]
) -> TlsPort:
    """Combine the served chain with the chains in its file and in the ``named`` files and folders."""
    named_paths = {PurePosixPath(name) for name in named}
    named_files = [file for file in files if _is_named(file, named_paths)]
    served = read_chain(served_pem)
    intermediates = served[1:]
    sources: dict[Certificate, ConfigFile | None] = dict.fromkeys(served)
    for file in files:
        chain = read_chain(file.content)
        if not chain:
            continue
        leaf = chain[0]
        is_served = bool(served) and leaf == served[0]
        if file in named_files or (is_served and sources[leaf] is None):
            for certificate in chain:
                sources[certificate] = file
        else:
            for certificate in intermediates:
                if certificate in chain and sources[certificate] is None:
                    sources[certificate] = file
    pems = [served_pem, *(file.content for file in named_files)]
    return TlsPort(member, port, tuple(sources.items()), any(map(has_undecodable, pems)))


def _is_named(file: ConfigFile, named_paths: Collection[PurePosixPath]) -> bool:
    path = PurePosixPath(file.target)
    return path in named_paths or path.parent in named_paths


def explain_nothing_to_check(ports: Sequence[TlsPort]) -> str:
    """Return why there is no certificate of the user's to check, or "". An unreadable one may be the user's."""
    if not ports:
        return "requires a TLS port, and this stack has none"
    if all(port.certificates and not _list_user_certificates(port) for port in ports):
        return f"requires a certificate of yours, but the run generated those on {format_list(ports)}"
    return ""


def check_certificates(ports: Sequence[TlsPort], now: datetime) -> Verdict:
    """Check that each of the user's certificates is valid at the time ``now``."""
    readable = [port for port in ports if port.certificates]
    if not any(_list_user_certificates(port) for port in readable):
        reason = f"no certificate could be read, neither from a file nor on {format_list(ports)}"
        return Verdict(Outcome.UNDECIDED, "certificates_are_valid", reason)

    problems = []
    locations = []
    failed_ports = []
    for port in readable:
        for certificate, file in _list_user_certificates(port):
            problem = certificate.describe_invalidity(now)
            if not problem:
                continue
            problems.append(f"{_name_certificate(port, file)} {problem}")
            failed_ports.append(port)
            if file:
                fix = "Replace the certificate."
                locations.append(Location(str(file.origin), None, f"a certificate {problem}", fix=fix))

    undecodable = [port for port in ports if port.has_undecodable]
    if undecodable and not problems:
        reason = f"a certificate on {format_list(undecodable)} is malformed, so its dates could not be read; reissue it"
        return Verdict(Outcome.UNDECIDED, "certificates_are_valid", reason)
    if problems:
        reason = format_list(problems, separator="; ")
    else:
        checked = [port for port in readable if _list_user_certificates(port)]
        reason = f"none of your certificates is out of date on {format_count(len(checked), 'TLS port')}"
    diagnosis = Diagnosis(tuple(dict.fromkeys(locations)))
    return check(
        "certificates_are_valid",
        not problems,
        reason,
        diagnosis,
        Count(len(problems), "certificates"),
        severity=Severity.OUTAGE,
    ).about(failed_ports, readable)


def list_certificate_notes(ports: Iterable[TlsPort], now: datetime) -> Iterator[Note]:
    """Yield a note for each port whose dates were not checked, and for each certificate that expires soon."""
    for port in ports:
        certificates = _list_user_certificates(port)
        if not certificates:
            why = "the run generated its certificate" if port.certificates else "its certificate could not be read"
            yield Note(NOT_TESTED, f"certificate dates: {why}", (str(port),))
        for certificate, file in certificates:
            if certificate.expires_soon(now):
                text = f"expires on {format_date(certificate.not_after)}"
                yield Note(KNOWN_RISK, text, (_name_certificate(port, file),))


def _list_user_certificates(port: TlsPort) -> list[tuple[Certificate, ConfigFile | None]]:
    return [(certificate, file) for certificate, file in port.certificates if not certificate.is_generated]


def _name_certificate(port: TlsPort, file: ConfigFile | None) -> str:
    return f"a certificate in {file.origin} ({port})" if file else f"the certificate on {port}"
