"""The capabilities for ``rmq_requires``. Each is a function that returns why the stack lacks it, or "".

``reference``, ``mirroring_policy``, ``proxy_amqp``, ``vip_amqp``, ``vip_management`` and ``upgrade`` also depend on
options or configuration files, which ``applicability`` checks. ``disposable``, ``links``, ``disks`` and ``servers``
depend on the back end. A balancer is a proxy that runs HAProxy.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from enum import StrEnum

from pytest_rmqha.backends.protocol import OPTIONAL_CAPABILITIES
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases import KHEPRI, MNESIA, SERIES
from pytest_rmqha.model.releases.series import Series, format_series
from pytest_rmqha.model.topology import HAPROXY, Topology

Lack = Callable[[Topology, str], str]
"""Takes the topology and the name of the release series, and returns why the capability is missing, or ""."""
SeriesCheck = Callable[[Topology, Series], str]


class CountedMember(StrEnum):
    """The kinds of member of which a scenario can require a number. The values appear in messages."""

    BROKER = "broker"
    BALANCER = "balancer"
    DISC_NODE = "disc node"
    RAM_NODE = "RAM node"


def _require_nothing(_topology: Topology, _series: str) -> str:
    """Accept every topology and series. ``applicability`` checks the options and the back end."""
    return ""


def _require_store(store: str) -> SeriesCheck:
    def check(_topology: Topology, series: Series) -> str:
        if series.store == store:
            return ""
        if store in series.stores:
            return f"requires --rmq-store={store} (RabbitMQ {series.name} uses {series.store} in this run)"
        supported = format_series([name for name in SERIES if store in Series(name).stores])
        return f"requires {store.capitalize()} (RabbitMQ {supported}, not {series.name})"

    return check


def _require_mirrors(_topology: Topology, series: Series) -> str:
    supported = format_series([name for name in SERIES if Series(name).has_mirrors])
    return "" if series.has_mirrors else f"requires mirrored queues (RabbitMQ {supported}, not {series.name})"


def _require_series(change: releases.SeriesChange, feature: str) -> SeriesCheck:
    def check(_topology: Topology, series: Series) -> str:
        if change.is_in(series.name):
            return ""
        return f"requires {feature} (RabbitMQ {change.first_series} or later, not {series.name})"

    return check


def _count(topology: Topology, kind: CountedMember) -> int:
    if kind is CountedMember.BROKER:
        return len(topology.brokers)
    if kind is CountedMember.BALANCER:
        return len([balancer for balancer in topology.balancers if balancer.program == HAPROXY])
    node_type = "ram" if kind is CountedMember.RAM_NODE else "disc"
    return len([broker for broker in topology.brokers if broker.node_type == node_type])


def _require(number: int, kind: CountedMember, *, exactly: bool = False, why: str = "") -> Lack:
    """Return a check for a number of members. ``why`` is added to its message."""

    def check(topology: Topology, _series: str) -> str:
        count = _count(topology, kind)
        if count == number or (count > number and not exactly):
            return ""
        bound = "exactly" if exactly else "at least"
        return f"requires {bound} {format_count(number, kind.value)}{why} ({topology.name} has {count})"

    return check


def _require_vip(topology: Topology, _series: str) -> str:
    return "" if topology.vip else f"requires a VIP ({topology.name} has none)"


def _require_orchestrator(topology: Topology, _series: str) -> str:
    return "" if topology.orchestrator else f"requires Kubernetes resources ({topology.name} has none)"


def _require_proxy(topology: Topology, _series: str) -> str:
    return "" if topology.balancers else f"requires a proxy ({topology.name} has none)"


def _require_haproxy(topology: Topology, _series: str) -> str:
    if not topology.balancers or _count(topology, CountedMember.BALANCER):
        return _require_proxy(topology, _series)
    return f"requires HAProxy ({topology.name} has {topology.balancers[0].program}, whose state is not read)"


def _require_no_vip_pair(topology: Topology, _series: str) -> str:
    has_pair = topology.vip and _count(topology, CountedMember.BALANCER) > 1
    return "two balancers share a VIP, so G7 tests their failover instead" if has_pair else ""


def _require_separate_balancers(topology: Topology, _series: str) -> str:
    broker_addresses = {broker.address for broker in topology.brokers}
    for balancer in topology.balancers:
        if balancer.address in broker_addresses:
            return f"requires balancers on hosts without a broker ({balancer.own_name} has one)"
    return ""


def _require_ram(topology: Topology, series: Series) -> str:
    if not series.has_ram_nodes:
        store = "" if series.store_is_by_default else f" on {series.store}"
        return f"requires RAM nodes, which RabbitMQ {series.name} does not support{store}"
    if _count(topology, CountedMember.RAM_NODE):
        return ""
    return f"requires a RAM node ({topology.name} has disc nodes only)"


def _require_all_disc(topology: Topology, _series: str) -> str:
    if _count(topology, CountedMember.RAM_NODE):
        return f"requires disc nodes only ({topology.name} has RAM nodes)"
    return ""


def _require_no_mirrors(_topology: Topology, series: Series) -> str:
    return f"requires a series without mirrored queues (not {series.name})" if series.has_mirrors else ""


def _require_stranded_publishers(_topology: Topology, series: Series) -> str:
    reason = f"on RabbitMQ {series.name} a publisher with default settings recovers, so nothing can be demonstrated"
    return "" if series.strands_publishers else reason


def _require_no_stranded_publishers(_topology: Topology, series: Series) -> str:
    reason = f"on RabbitMQ {series.name} a publisher with default settings may hang, so only the demonstration applies"
    return reason if series.strands_publishers else ""


SERIES_CHECKS: Mapping[str, SeriesCheck] = {
    "mirrors": _require_mirrors,
    "mirroring_policy": _require_mirrors,
    "no_mirrors": _require_no_mirrors,
    "mnesia": _require_store(MNESIA),
    "khepri": _require_store(KHEPRI),
    "ram": _require_ram,
    "safe_dead_lettering": _require_series(releases.SAFE_DEAD_LETTERING, "at-least-once dead-lettering"),
    "streams": _require_series(releases.STREAMS, "streams"),
    "unsynced_classic_queues": _require_series(
        releases.UNSYNCED_CLASSIC_QUEUES, "classic queues that confirm before they sync"
    ),
    "stranded_publishers": _require_stranded_publishers,
    "no_stranded_publishers": _require_no_stranded_publishers,
}
"""The capabilities that depend on the release series and its metadata store."""


def _on_default_store(check: SeriesCheck) -> Lack:
    return lambda topology, series: check(topology, Series(series))


CAPABILITIES: Mapping[str, Lack] = {
    **{name: _on_default_store(check) for name, check in SERIES_CHECKS.items()},
    "reference": _require_nothing,
    "upgrade": _require_nothing,
    "disposable": _require_nothing,
    "disks": _require_nothing,
    "servers": _require_nothing,
    "reboots": _require_nothing,
    "deployed": _require_nothing,
    "rollout": _require_nothing,
    "campaign": _require_nothing,
    "replay": _require_nothing,
    "app": _require_nothing,
    "vip_amqp": _require_vip,
    "vip_management": _require_vip,
    "quorum": _require_nothing,
    "single": _require(1, CountedMember.BROKER, exactly=True),
    "links": _require(2, CountedMember.BROKER),
    "two_nodes": _require(2, CountedMember.BROKER),
    "majority": _require(3, CountedMember.BROKER, why=", so that a majority remains when one fails"),
    "three_nodes": _require(
        3, CountedMember.BROKER, exactly=True, why=", each with its own role and a replica of every queue"
    ),
    "five_nodes": _require(5, CountedMember.BROKER),
    "balancers": _require(1, CountedMember.BALANCER),
    "two_balancers": _require(2, CountedMember.BALANCER),
    "separate_balancers": _require_separate_balancers,
    "vip": _require_vip,
    "kubernetes": _require_orchestrator,
    "haproxy": _require_haproxy,
    "proxy_amqp": _require_proxy,
    "no_vip_pair": _require_no_vip_pair,
    "all_disc": _require_all_disc,
    "two_discs": _require(2, CountedMember.DISC_NODE),
    "one_disc": _require(1, CountedMember.DISC_NODE, exactly=True),
    "two_rams": _require(2, CountedMember.RAM_NODE),
}


def explain_missing(
    needed: tuple[str, ...], topology: Topology, series: Series | str, more: Mapping[str, Lack] | None = None
) -> str:
    """Return why the stack lacks the capabilities, or "". A series given by name uses its default store."""
    series = Series(series) if isinstance(series, str) else series
    reasons = []
    for name in needed:
        if more and name in more:
            reason = more[name](topology, series.name)
        elif name in SERIES_CHECKS:
            reason = SERIES_CHECKS[name](topology, series)
        else:
            reason = CAPABILITIES[name](topology, series.name)
        if reason and reason not in reasons:
            reasons.append(reason)
    return "; ".join(reasons)


def explain_unsupported(needed: Collection[str], offered: Collection[str]) -> str:
    """Return which of the needed capabilities a back end lacks, or ""."""
    lacking = [text for name, text in OPTIONAL_CAPABILITIES.items() if name in needed and name not in offered]
    return f"requires {' and '.join(lacking)}, which this back end does not provide" if lacking else ""
