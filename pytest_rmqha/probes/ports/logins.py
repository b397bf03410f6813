"""Logs in to the management API through the entry point.

Several logins must succeed in a row, because one alone may miss a dead broker.
"""

from __future__ import annotations

import http.client
import math
from dataclasses import dataclass
from http import HTTPStatus

from pytest_rmqha.base import clock, dialling
from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.client.amqp.tls import create_unverified_context
from pytest_rmqha.deployment.copy.variable_gaps import VariableGap
from pytest_rmqha.errors import ConnectionClosed, HarnessError, RequestTimeout, UnexpectedResponse
from pytest_rmqha.formats.haproxy.access_rules import NoResponse, Refusal
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.routes import find_refusals
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.topology import ServiceEndpoint
from pytest_rmqha.probes.ports.port_gaps import find_management_gaps
from pytest_rmqha.scenarios.stage import Stage

IN_A_ROW = 4  # the first login, and one more per broker
LOGIN_WITHIN = seconds(20)  # longer than any limit on the first login
PAGE_WITHIN = seconds(5)
HTTP_TIMEOUT = 3
MAX_PAGE_BYTES = 65536
KEPT_OUT = "the management API at the entry point has an access rule, and did not answer the test client"
LOGIN_NOT_TESTED = Note(NOT_TESTED, f"logins, because {KEPT_OUT}")


@dataclass(frozen=True)
class Login:
    """The result of repeated logins through the entry point."""

    after: float  # seconds until the first of IN_A_ROW consecutive successful logins, or infinity
    names: frozenset[str] = frozenset()  # the cluster names that they returned
    page: bool = False  # whether / serves the management UI
    why: str = ""  # the last error, if the logins did not succeed
    gaps: tuple[VariableGap, ...] = ()  # with any, no login was tried
    is_kept_out: bool = False  # then no login was tried either

    @property
    def worked(self) -> bool:
        return math.isfinite(self.after)


class _LoginStreak:
    """The successful logins since the last failure."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self.times: list[float] = []
        self.cluster_names: set[str] = set()
        self.last_error: str | None = None

    def log_in(self) -> int:
        """Try one more login, and return the length of the streak."""
        try:
            cluster_name = self._stage.name_through_the_vip()
        except (HarnessError, KeyError) as error:
            self.times.clear()
            self.cluster_names.clear()
            self.last_error = f"{type(error).__name__}: {error}"
        else:
            self.times.append(clock.now())
            self.cluster_names.add(cluster_name)
        return len(self.times)


def _predict_refusals(stage: Stage) -> set[Refusal]:
    """Return how the proxies' access rules may refuse the management API to the test client.

    On a copy, that client is in the proxies' network. On servers, its address is not known.
    """
    endpoint = stage.services.management_at_vip
    if endpoint is None:
        return set()
    files = stage.stack.config_files
    broker_ports = amqp_ports(files.values())
    refusals: set[Refusal] = set()
    for proxy in stage.stack.topology.balancers:
        client = ClientTraits(
            address=proxy.address if stage.is_disposable else "",
            tls=endpoint.tls,
            port=endpoint.port,
            may_send_names=True,  # its headers are not evaluated
            path=f"{endpoint.prefix}/api/cluster-name",
        )
        refusals |= find_refusals(files.get(proxy.service, ()), dict(proxy.environment), client, broker_ports)
    return refusals


def is_kept_out(stage: Stage) -> bool:
    """Return whether logins fail as an access rule makes them. Ask before the fault, which could explain it too."""
    refusals = _predict_refusals(stage)
    return bool(refusals) and all(_observe_refusal(stage) in refusals for _ in range(IN_A_ROW))


def _observe_refusal(stage: Stage) -> Refusal | None:
    """Try a login. A server error is no refusal, because HAProxy also gives one if it has no broker."""
    try:
        stage.name_through_the_vip()
    except UnexpectedResponse as error:
        return error.status if error.status < HTTPStatus.INTERNAL_SERVER_ERROR else None
    except ConnectionClosed:
        return NoResponse.CLOSED
    except RequestTimeout:
        return NoResponse.SILENT
    except (HarnessError, KeyError):
        return None
    return None


def probe_login(stage: Stage, since: float) -> Login:
    """Log in through the entry point, on a new connection each time, until ``IN_A_ROW`` succeed or time runs out.

    A failure is returned, not raised, because a stack need not expose its management API there.
    """
    if gaps := find_management_gaps(stage):
        return Login(after=math.inf, gaps=gaps)
    streak = _LoginStreak(stage)
    what = f"{IN_A_ROW} logins in a row at the management API through the entry point"
    if matches_in_time(streak.log_in, lambda length: length >= IN_A_ROW, what=what, within=LOGIN_WITHIN, every=0.1):
        return Login(after=streak.times[0] - since, names=frozenset(streak.cluster_names), page=_await_page(stage))

    why = streak.last_error or f"only {len(streak.times)} of {IN_A_ROW} logins completed in {LOGIN_WITHIN}"
    return Login(after=math.inf, why=why)


def _await_page(stage: Stage) -> bool:
    endpoint = stage.services.management_at_vip
    return matches_in_time(
        lambda: endpoint is not None and is_management_page(stage.entry_addresses[0], endpoint),
        bool,
        what="the management UI through the entry point",
        within=PAGE_WITHIN,
        ignore=(OSError, http.client.HTTPException),
    )


def is_management_page(address: str, endpoint: ServiceEndpoint) -> bool:
    """Return whether / serves the management UI, which needs no login (3.8 to 4.3). Raise OSError if unreachable."""
    host, port = dialling.locate(address, endpoint.port, HTTP_TIMEOUT)
    connection: http.client.HTTPConnection
    if endpoint.tls:
        connection = http.client.HTTPSConnection(host, port, timeout=HTTP_TIMEOUT, context=create_unverified_context())
    else:
        connection = http.client.HTTPConnection(host, port, timeout=HTTP_TIMEOUT)
    try:
        connection.request("GET", f"{endpoint.prefix}/", headers={"Host": f"{address}:{endpoint.port}"})
        answer = connection.getresponse()
        return answer.status == 200 and b"rabbitmq" in answer.read(MAX_PAGE_BYTES).lower()
    finally:
        connection.close()
