"""Tries to get in at the entry point without a valid login: as guest, at the management API and at statistics pages."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.copy.variable_gaps import VariableGap
from pytest_rmqha.formats.config_file import ConfigFile, join_haproxy_configs
from pytest_rmqha.formats.haproxy.binds import ListeningPorts, listens
from pytest_rmqha.formats.haproxy.parser import split_words
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps, find_page_gaps, list_omitted_access_rules
from pytest_rmqha.scenarios.stage import Stage

STATS_PATHS = ("/haproxy?stats", "/haproxy-stats", "/stats", "/", "/metrics")
GUEST_PATH = "/api/whoami"

# Runs on the load client's host, and prints a GuestLogin. The error names the AMQP method that did not arrive:
# without connection.tune (10.30) the login was refused; without connection.open-ok (10.41), only the vhost was.
GUEST_BY_AMQP = """
import json, sys
from rmqha_client.amqp.patience import open_connection
try:
    open_connection({**json.loads(sys.argv[1]), "user": "guest", "password": "guest", "vhost": "/"}, "probe")
    print("in")
except Exception as error:
    print("out" if "10.30" in str(error) else "in" if "10.41" in str(error) else "unknown", error)
"""

# Runs on the load client's host. It takes pairs of URL and login, and prints the fields of a ProbeAnswer for each.
PROBE_HTTP = """
import base64, http.client, json, os, ssl, sys, urllib.error, urllib.request
unverified = ssl.create_default_context()
unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
if os.path.exists("/run/rmqha/client.pem"):
    unverified.load_cert_chain("/run/rmqha/client.pem")
unreachable = set()
for url, user in json.loads(sys.argv[1]):
    endpoint = url.split("/")[0], url.split("/")[2]
    if endpoint in unreachable:
        continue
    request = urllib.request.Request(url)
    if user:
        request.add_header("Authorization", "Basic " + base64.b64encode(user.encode()).decode())
    code, body = 0, ""
    try:
        with urllib.request.urlopen(request, timeout=2, context=unverified) as answer:
            code, body = answer.status, answer.read(65536).decode(errors="replace")
    except urllib.error.HTTPError as error:
        code = error.code
    except (OSError, ValueError, http.client.HTTPException) as error:
        # A server that times out on one path may still answer the next. Skip the endpoint only if the
        # connection is refused or the TLS handshake fails.
        if isinstance(getattr(error, "reason", error), (ConnectionRefusedError, ssl.SSLError)):
            unreachable.add(endpoint)
    print(json.dumps([url, user, code, "Statistics Report" in body or "pxname" in body]))
"""


class GuestLogin(StrEnum):
    """The result of an AMQP login as guest with the default password."""

    ACCEPTED = "in"
    REFUSED = "out"
    UNKNOWN = "unknown"


class ProbeAnswer(NamedTuple):
    """The answer to one HTTP request."""

    url: str
    user: str  # "name:password", or empty for a request without a login
    code: int  # 0 if the server did not answer
    is_statistics: bool


@dataclass(frozen=True)
class LoginAnswers:
    """The addresses that gave a clear answer to a probe. Any other answer, such as 404, shows nothing about logins."""

    refusing_guest: tuple[str, ...] = ()
    requiring_login: tuple[str, ...] = ()
    public: tuple[str, ...] = ()  # such as metrics, or the form of the management UI

    def describe(self) -> str:
        """Describe an entry point on which the probes have found nothing that must be closed."""
        clauses = []
        if self.refusing_guest:
            clauses.append(f"guest's default password is refused at {', '.join(self.refusing_guest)}")
        if self.requiring_login:
            clauses.append(f"a login is required at {format_list(self.requiring_login)}")
        if self.public:
            clauses.append(f"no login is required at {format_list(self.public)}, which this check allows")
        return "; ".join(clauses)


@dataclass(frozen=True, kw_only=True)
class EndpointFindings:
    """The result of all attempts to get in without a valid login."""

    open_endpoints: Mapping[str, str]  # a message for each address that needs no valid login
    answered: int  # the number of endpoints that answered
    guest_by_amqp: GuestLogin
    access: LoginAnswers = LoginAnswers()
    omitted_rules: tuple[Location, ...] = ()  # the copy lacks them, and a page is open that they may guard
    gaps: tuple[VariableGap, ...] = ()  # their ports were not probed
    unread: tuple[str, ...] = ()  # haproxy.cfg lines whose port could not be determined


def _list_config_files(stage: Stage) -> list[ConfigFile]:
    files: list[ConfigFile] = []
    for member_files in stage.stack.config_files.values():
        files += member_files
    return files


def _read_listeners(stage: Stage) -> ListeningPorts:
    environment: dict[str, str] = {}
    for balancer in stage.stack.topology.balancers:
        environment.update(balancer.environment)
    return listens(_list_config_files(stage), environment)


def probe_endpoints(stage: Stage) -> EndpointFindings:
    """Try to get in without a valid login at every address of the entry point, over HTTP and AMQP."""
    answers = _probe_http(stage)
    findings = _describe_open_pages(answers)
    open_ports = {urlsplit(url).port for url in findings}
    rule_by_port = {port: rule for port, rule in list_omitted_access_rules(stage) if port in open_ports}
    findings = {url: finding for url, finding in findings.items() if urlsplit(url).port not in rule_by_port}
    answered = len([answer for answer in answers if answer.code > 0])

    logins = set()
    refusing_ports = []
    for host in stage.stack.front.split(","):
        address = f"{host}:{stage.services.front.port}"
        login = _log_in_as_guest(stage, host)
        logins.add(login)
        if login is not GuestLogin.UNKNOWN:
            answered += 1
        if login is GuestLogin.ACCEPTED:
            findings[address] = f"guest can log in with the default password at {address}"
        elif login is GuestLogin.REFUSED:
            refusing_ports.append(address)
    return EndpointFindings(
        open_endpoints=findings,
        answered=answered,
        guest_by_amqp=_choose_worst(logins),
        omitted_rules=tuple(rule_by_port.values()),
        access=summarise_access(answers, refusing_ports),
        gaps=_find_endpoint_gaps(stage),
        unread=_read_listeners(stage).unparsed,
    )


def summarise_access(answers: Sequence[ProbeAnswer], refusing_ports: Sequence[str]) -> LoginAnswers:
    """Sort the HTTP answers. ``refusing_ports`` are the AMQP addresses that have refused guest."""
    refusals = [answer for answer in answers if answer.code == HTTPStatus.UNAUTHORIZED]
    served = [answer for answer in answers if answer.code == HTTPStatus.OK and not answer.is_statistics]
    return LoginAnswers(
        refusing_guest=(*refusing_ports, *(answer.url for answer in refusals if answer.user)),
        requiring_login=tuple(answer.url for answer in refusals if not answer.user),
        public=tuple(answer.url for answer in served if not answer.user),
    )


def _log_in_as_guest(stage: Stage, host: str) -> GuestLogin:
    endpoint = stage.services.front
    address = json.dumps({"host": host, "port": endpoint.port, "tls": endpoint.tls})
    output = stage.stack.client.run("python3", "-c", GUEST_BY_AMQP, address)
    first_word = output.partition(" ")[0].strip()
    try:
        return GuestLogin(first_word)
    except ValueError:
        return GuestLogin.UNKNOWN


def _choose_worst(logins: set[GuestLogin]) -> GuestLogin:
    if GuestLogin.ACCEPTED in logins:
        return GuestLogin.ACCEPTED
    if GuestLogin.UNKNOWN in logins:
        return GuestLogin.UNKNOWN
    return GuestLogin.REFUSED


def _find_endpoint_gaps(stage: Stage) -> tuple[VariableGap, ...]:
    return (*find_management_gaps(stage), *find_page_gaps(stage))


def _probe_http(stage: Stage) -> list[ProbeAnswer]:
    unjudged_ports = {port for gap in _find_endpoint_gaps(stage) for port in gap.ports}
    requests = []
    for address in stage.entry_addresses:
        for url, login in _list_requests(stage, address):
            if urlsplit(url).port not in unjudged_ports:
                requests.append((url, login))
    timeout = 20 + 2.0 * len(requests)  # enough even if every request times out
    output = stage.stack.client.run("python3", "-c", PROBE_HTTP, json.dumps(requests), within=timeout)
    return [ProbeAnswer(*json.loads(line)) for line in output.splitlines()]


def _list_requests(stage: Stage, address: str) -> list[tuple[str, str]]:
    """Return the URL and login of each request to one address."""
    requests = [(url, "") for url in _list_statistics_urls(stage, address)]
    # A proxy other than HAProxy may forward the brokers' management port, so that is tried.
    management = stage.services.management_at_vip if stage.balancers else stage.services.management
    if management:
        url = management.url(address)
        requests += [(f"{url}{GUEST_PATH}", "guest:guest"), (f"{url}/api/overview", "")]
    return requests


def is_probed_as_guest(address: str) -> bool:
    """Return whether an open endpoint has accepted guest, over AMQP or HTTP. Any other one needs no login."""
    is_amqp = "://" not in address
    return is_amqp or address.endswith(GUEST_PATH)


def _describe_open_pages(answers: Sequence[ProbeAnswer]) -> dict[str, str]:
    findings = {}
    statistics_urls: dict[str, str] = {}
    for answer in answers:
        if answer.is_statistics:
            # "stats uri /" serves the same page under every path, so only the first of each port counts.
            first_url = statistics_urls.setdefault(urlsplit(answer.url).netloc, answer.url)
            if answer.url != first_url:
                continue
        if finding := _describe_open_endpoint(answer.url, answer.user, answer.code, answer.is_statistics):
            findings[answer.url] = finding
    return findings


def _describe_open_endpoint(url: str, user: str, code: int, is_statistics: bool) -> str:
    if code == HTTPStatus.OK and is_statistics and not user:
        return f"the statistics page at {url} requires no login"
    if code == HTTPStatus.OK and "/api/" in url:
        return f"guest can log in with the default password at {url}" if user else f"{url} requires no login"
    return ""


def _list_statistics_urls(stage: Stage, address: str) -> list[str]:
    """Return the URLs to probe: each non-AMQP HAProxy port, over HTTP and HTTPS, with every likely path."""
    paths = _list_statistics_paths(stage)
    ports = _read_listeners(stage).ports - {stage.services.front.port}
    urls = []
    for port in sorted(ports):
        for scheme in ("http", "https"):  # the certificate is not verified
            urls += [f"{scheme}://{address}:{port}{path}" for path in paths]
    return urls


def _list_statistics_paths(stage: Stage) -> list[str]:
    """Return the configured paths of statistics pages, and then the common ones."""
    configured = []
    for file in join_haproxy_configs(_list_config_files(stage)):
        for line in file.lines:
            match split_words(line):
                case ["stats", "uri", path, *_]:
                    configured.append(path)
    return list(dict.fromkeys([*configured, *STATS_PATHS]))
