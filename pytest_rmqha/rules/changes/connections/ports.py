"""Finds the messaging ports and entry addresses that close, or that demand something new of their clients."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import PublishedPort
from pytest_rmqha.formats.rabbitmq.messaging_listeners import find_closing_line, find_plugin_list
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.entrances import (
    OWN_ADDRESS,
    Demand,
    Entrance,
    list_broker_entrances,
    list_local_entrances,
    list_proxy_entrances,
    map_blocking_lines,
    map_listeners,
    map_vips,
)
from pytest_rmqha.rules.changes.connections.hosts import compare_brokers, compare_proxies, pair_members
from pytest_rmqha.rules.changes.connections.proxy_protocol import map_switches
from pytest_rmqha.rules.changes.revision import Revision, quote_line


def find_closed_listeners(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    """Yield the losses of the clients that connect to a broker itself. The files cannot show that there are none."""
    switched_ports = map_switches(deployed.files, tested.files)

    def compare(old: str, new: str) -> Iterator[Loss]:
        remaining = list_broker_entrances(tested.files, new)
        for entrance in list_broker_entrances(deployed.files, old):
            if entrance.port in switched_ports and Demand.PROXY_HEADER in entrance.demands:
                # The clients that send the header are the proxies, and they change too.
                entrance = replace(entrance, demands={**entrance.demands, Demand.NO_PROXY_HEADER: None})
            loss = _compare_entrance(entrance, f"port {entrance.port}", _select_same(entrance, remaining))
            if loss is None:
                continue
            granting = find_plugin_list(deployed.files.members[old], entrance.protocol)
            closing = find_closing_line(
                tested.files.members[new], entrance.protocol, tls=Demand.TLS in entrance.demands
            )
            before = loss.before or (quote_line(*granting) if granting else None)
            after = loss.after or (quote_line(*closing) if closing else None)
            if after and any(line and line.text == after.text for line in (before, entrance.line)):
                after = None  # an unchanged line explains nothing
            yield replace(loss, before=before, after=after)

    return compare_brokers(deployed, tested, compare, with_added=False)


def find_closed_proxy_ports(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    old_listeners = map_listeners(deployed.files)
    # A listener that a broker has closed is reported there, and not again for each proxy in front of it.
    new_listeners = old_listeners | map_listeners(tested.files)
    old_vips = map_vips(deployed.files)
    lost_vips = old_vips.keys() - map_vips(tested.files).keys()

    def compare(old: str, new: str) -> Iterator[Loss]:
        remaining = list_proxy_entrances(tested.files, new, new_listeners)
        former = list_proxy_entrances(deployed.files, old, old_listeners)
        blocking_lines = map_blocking_lines(tested.files, new)
        moved_lines = _map_moved_lines(former, remaining)
        for entrance in former:
            successors = _select_same(entrance, remaining)
            for address in _list_dialled_addresses(entrance, list(old_vips)):
                place = f"port {entrance.port} of {address}" if address else f"port {entrance.port}"
                loss = _compare_entrance(entrance, place, _select_reachable(successors, address))
                if loss and address not in lost_vips:
                    after = loss.after or blocking_lines.get(entrance.port) or moved_lines.get(entrance.protocol)
                    is_port_gone = all(other.port != entrance.port for other in remaining)
                    yield replace(loss, after=after, closed_port=entrance.port if is_port_gone else None)

        local_ports = {entrance.port for entrance in (*remaining, *list_local_entrances(tested.files, new))}
        for entrance in list_local_entrances(deployed.files, old):
            if entrance.port not in local_ports:
                yield _describe_closing(entrance, f"port {entrance.port}")

    return compare_proxies(deployed, tested, compare)


def _list_dialled_addresses(entrance: Entrance, vips: Sequence[str]) -> Sequence[str]:
    """Return where its clients connect. Those of a balancer with a VIP are not meant to use the host's own address."""
    if entrance.address is None:
        return vips or [OWN_ADDRESS]
    return [entrance.address]


def _select_same(entrance: Entrance, others: Sequence[Entrance]) -> list[Entrance]:
    return [other for other in others if (other.protocol, other.port) == (entrance.protocol, entrance.port)]


def _select_reachable(entrances: Sequence[Entrance], address: str) -> list[Entrance]:
    return [entrance for entrance in entrances if entrance.address in (None, address)]


def _map_moved_lines(former: Sequence[Entrance], remaining: Sequence[Entrance]) -> dict[str, QuotedLine | None]:
    """Return by protocol the first line that offers it on a new port or address."""
    former_places = {(entrance.address, entrance.port) for entrance in former}
    lines: dict[str, QuotedLine | None] = {}
    for entrance in remaining:
        if (entrance.address, entrance.port) not in former_places:
            lines.setdefault(entrance.protocol, entrance.line)
    return lines


def _compare_entrance(entrance: Entrance, place: str, successors: Sequence[Entrance]) -> Loss | None:
    """Return what the clients of an entrance lose, if none of its successors admits them."""
    if not successors:
        return _describe_closing(entrance, place)
    successor = min(successors, key=lambda candidate: len(_list_new_demands(entrance, candidate)))
    demands = _list_new_demands(entrance, successor)
    if not demands:
        return None
    needs = " and ".join(demands)
    former_lines = [line for demand, line in entrance.demands.items() if line and demand not in successor.demands]
    return Loss(
        subject=f"{entrance.name} at {place}: needs {needs}",
        text=f"the clients of {entrance.name} at {place} now need {needs}",
        example="a client that connects as it does today fails in the handshake",
        before=former_lines[0] if former_lines else entrance.line,
        after=successor.demands[demands[0]] or successor.line,
    )


def _list_new_demands(old: Entrance, new: Entrance) -> list[Demand]:
    knows_transport = Demand.TLS in old.demands or Demand.PLAIN in old.demands
    unknown = () if knows_transport else (Demand.PLAIN,)
    return [demand for demand in new.demands if demand not in old.demands and demand not in unknown]


def _describe_closing(entrance: Entrance, place: str) -> Loss:
    return Loss(
        subject=f"{entrance.name} at {place}: closed",
        text=f"{place} no longer serves {entrance.name} to today's clients",
        example=f"a client that is configured for {place} can no longer connect",
        before=entrance.line,
    )


def find_lost_addresses(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    """Yield the VIPs that go, and without a VIP, the proxies that go. Clients dial their addresses."""
    proxies = deployed.files.topology.balancers
    listeners = map_listeners(deployed.files)
    entrances = {proxy.service: list_proxy_entrances(deployed.files, proxy.service, listeners) for proxy in proxies}
    old_vips = map_vips(deployed.files)
    new_vips = map_vips(tested.files)
    moved_line = next((line for vip, line in new_vips.items() if vip not in old_vips), None)

    for vip, line in old_vips.items():
        is_used = vip == deployed.files.topology.vip or any(_select_reachable(own, vip) for own in entrances.values())
        if is_used and vip not in new_vips:
            yield _describe_lost_address(f"the VIP {vip}", line, moved_line)
    if not old_vips:
        removed = pair_members(proxies, tested.files.topology.balancers).removed
        for proxy in proxies:
            if proxy.service in removed and entrances[proxy.service]:
                yield _describe_lost_address(f"the proxy {proxy.own_name}", entrances[proxy.service][0].line, None)


def _describe_lost_address(name: str, before: QuotedLine | None, after: QuotedLine | None) -> Loss:
    return Loss(
        subject=f"{name}: gone",
        text=f"The clients of {name} lose their entry address",
        example=f"a client that is configured for {name}, or for a name of it, can no longer connect",
        before=before,
        after=after,
    )


def find_unpublished_ports(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    """Yield the messaging ports that Compose or a Service of Kubernetes no longer offers."""
    old_listeners = map_listeners(deployed.files)
    new_listeners = old_listeners | map_listeners(tested.files)
    remaining = list(_list_published(tested.files, new_listeners))
    new_ports = tested.files.deployment.published_ports
    former = list(_list_published(deployed.files, old_listeners))
    former_texts = {published.line.text for published, _entrance in former}
    added = [entrance for published, entrance in remaining if published.line.text not in former_texts]

    for published, entrance in former:
        # If only the port behind it has changed, that has been reported.
        if any(new.maps_like(published) for new in new_ports):
            continue
        successors = [other for new, other in remaining if new.serves_clients_of(published)]
        place = f"port {entrance.port} of {published.entry}"
        if loss := _compare_entrance(entrance, place, _select_same(entrance, successors)):
            moved_line = next((other.line for other in added if other.protocol == entrance.protocol), None)
            yield replace(loss, after=loss.after or moved_line)


def _list_published(files: Configuration, listeners: dict[int, Entrance]) -> Iterator[tuple[PublishedPort, Entrance]]:
    """Yield each published port that leads to a messaging port, with the entrance that it makes of that."""
    targets = {
        proxy.service: list_proxy_entrances(files, proxy.service, listeners) for proxy in files.topology.balancers
    }
    for published in files.deployment.published_ports:
        line = quote_line(*published.line)
        for target in targets.get(published.service, listeners.values()):
            if published.target in (None, target.port):
                yield published, replace(target, port=published.port or target.port, line=line)
