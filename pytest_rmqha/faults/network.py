"""Faults of the links between brokers (Toxiproxy) and of one member's network (packet filter).

A cut is confirmed when nothing sent through the link's proxies is answered. For a clean cut, both ends must also report
the peer as down; they notice a silent cut only after the net tick time.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from pytest_rmqha.base import dialling
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError, PortRefused
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.objectives import CLEAN_PARTITION, SILENT_PARTITION
from pytest_rmqha.model.protocols import Filter
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.dead_ends import explain_lasting_split
from pytest_rmqha.stack.links import STREAMS, Link, Links, apply_in_parallel

EPMD_NAMES_REQUEST = b"\x00\x01n"
"""Asks epmd, Erlang's port mapper, for its nodes. It answers with lines such as ``name rabbit at port 25672``."""
LONGEST_ANSWER = 65536  # bytes
ROUND_TRIP_FACTOR = 1.8
"""A round trip must take this multiple of the added latency: once for each direction, less a tolerance of 10 %."""


def epmd_answers(link: Link, timeout: float = 1.0) -> bool:
    """Return whether the peer's epmd answers through the link's proxy and names the broker.

    Reading stops when the peer closes the connection, after ``timeout`` seconds, or after 64 KiB.
    """
    if link.probe is not None:
        return link.probe(timeout)

    deadline = now() + timeout
    short_name, _, _ = link.target.name.partition("@")
    expected = f"name {short_name} at port ".encode()
    epmd_proxy = link.server.read(link.proxies[0])
    host, port = str(epmd_proxy["listen"]).rsplit(":", 1)
    try:
        with dialling.connect(host, int(port), timeout) as connection:
            connection.sendall(EPMD_NAMES_REQUEST)
            return _receives(connection, expected, deadline)
    except OSError:
        return False


def _receives(connection: socket.socket, expected: bytes, deadline: float) -> bool:
    """Read from the connection, and return whether ``expected`` arrives before the deadline."""
    answer = b""
    while expected not in answer:
        remaining = deadline - now()
        if remaining <= 0 or len(answer) >= LONGEST_ANSWER:
            return False
        connection.settimeout(remaining)
        chunk = connection.recv(4096)
        if not chunk:
            return False
        answer += chunk
    return True


def _is_healthy(cluster: Cluster, links: Sequence[Link]) -> bool:
    """Return whether the links are clear, and every node sees all nodes running and no partition."""
    names = frozenset(node.name for node in cluster.nodes)
    try:
        if not all(link.is_clear() for link in links):
            return False
        return all(node.running_peers() == names and not _sees_partition(node) for node in cluster.nodes)
    except HarnessError:
        return False


def _sees_partition(node: Node) -> bool:
    return any(entry.get("partitions") for entry in node.view().values())


def _cut_silently(
    title: str, cluster: Cluster, links: tuple[Link, ...], swallow: Callable[[Link], None], targets: tuple[str, ...]
) -> Fault:
    """Return a fault that drops data by applying ``swallow`` to each link. The connections stay open."""
    return Fault(
        title=title,
        inject=lambda: apply_in_parallel(links, swallow),
        heal=lambda: apply_in_parallel(links, Link.restore),
        in_effect=lambda: not any(epmd_answers(link) for link in links),
        is_gone=lambda: _is_healthy(cluster, links),
        targets=targets,
        undone=lambda: all(link.is_clear() and epmd_answers(link) for link in links),
        measures=(Symptom.HEALED,),
        kinds=(FaultKind.LINKS,),
        explain_no_recovery=lambda: explain_lasting_split(cluster),
        situation=SILENT_PARTITION,
    )


def _cut_both_ways(
    title: str, cluster: Cluster, links: Links, chosen: tuple[Link, ...], targets: tuple[str, ...], *, silently: bool
) -> Fault:
    """Return a fault that drops all data on the chosen links and, unless ``silently``, closes their connections."""
    silent = _cut_silently(title, cluster, chosen, Link.swallow, targets)
    if silently:
        return silent
    # A clean cut differs in how it is made and undone, and in that the brokers notice it at once.
    return replace(
        silent,
        inject=lambda: links.close_at_once(chosen),
        heal=lambda: links.open_again(chosen),
        in_effect=lambda: silent.in_effect() and _all_noticed(chosen),
        situation=CLEAN_PARTITION,
    )


def _all_noticed(links: Sequence[Link]) -> bool:
    """Return whether no end of a link reports its peer as running. All ends are queried at once."""
    with ThreadPoolExecutor(max_workers=max(1, len(links))) as pool:
        still_sees_peer = list(pool.map(lambda link: _sees(link.source, link.target), links))
    return not any(still_sees_peer)


def _sees(node: Node, peer: Node) -> bool:
    """Return whether ``node`` reports ``peer`` as running.

    A paused node has no management API and counts as seeing no peer. A timeout propagates, because it means that the
    API is waiting for a peer that the node still considers alive.
    """
    try:
        return peer.name in node.running_peers()
    except PortRefused:
        return False


def isolated(cluster: Cluster, links: Links, node: Node, *, silently: bool = False) -> Fault:
    """Cut all links between one broker and its peers. Clients and balancers can still reach it."""
    manner = "silently" if silently else "cleanly"
    title = f"{node} {manner} cut off from its peers"
    return _cut_both_ways(title, cluster, links, links.around(node), (node.service,), silently=silently)


def pair_cut(cluster: Cluster, links: Links, a: Node, b: Node, *, silently: bool = False) -> Fault:
    """Cut only the link between two brokers, which causes a partial partition."""
    manner = "silently" if silently else "cleanly"
    title = f"link {a}–{b} {manner} cut"
    return _cut_both_ways(title, cluster, links, links.between(a, b), (a.service, b.service), silently=silently)


def one_way_cut(cluster: Cluster, links: Links, speaker: Node, listener: Node) -> Fault:
    """Drop the traffic between two brokers in one direction. That is the one from ``speaker`` to ``listener``."""
    return _cut_silently(
        title=f"traffic from {speaker} to {listener} dropped",
        cluster=cluster,
        links=links.between(speaker, listener),
        swallow=lambda link: link.swallow_from(speaker),
        targets=(speaker.service, listener.service),
    )


def _round_trip(link: Link) -> float | None:
    """Return the seconds that epmd takes to answer through the link, or None if it does not."""
    started_at = now()
    if not epmd_answers(link, timeout=10):
        return None
    return now() - started_at


def shows_latency(round_trip: float | None, milliseconds: int) -> bool:
    """Return whether a round trip, in seconds, is long enough to prove this latency in each direction."""
    measured = round_trip or 0.0  # None means that there was no answer
    return measured >= ROUND_TRIP_FACTOR * milliseconds / 1000


def _has_toxics_both_ways(link: Link) -> bool:
    return all(len(link.server.toxics(proxy)) == len(STREAMS) for proxy in link.proxies)


def _format_links(links: Sequence[Link]) -> str:
    return ", ".join(str(link) for link in links)


def slowed(cluster: Cluster, links: tuple[Link, ...], *, milliseconds: int) -> Fault:
    """Add latency in each direction of the links. The probe measures a round trip through each."""

    def in_effect() -> bool:
        return all(shows_latency(_round_trip(link), milliseconds) for link in links)

    return Fault(
        title=f"{milliseconds} ms on {_format_links(links)}",
        inject=lambda: apply_in_parallel(links, lambda link: link.delay(milliseconds)),
        heal=lambda: apply_in_parallel(links, Link.restore),
        in_effect=in_effect,
        is_gone=lambda: _is_healthy(cluster, links),
        within=seconds(max(15, 2 * len(links))),  # the links are probed in sequence
        targets=tuple(str(link) for link in links),
        undone=lambda: all(link.is_clear() for link in links),
    )


def narrowed(cluster: Cluster, links: tuple[Link, ...], *, kilobytes_per_second: int) -> Fault:
    """Limit the bandwidth in each direction. The probe queries the proxies, because a limit shows only under load."""
    return Fault(
        title=f"{kilobytes_per_second} kB/s on {_format_links(links)}",
        inject=lambda: apply_in_parallel(links, lambda link: link.narrow(kilobytes_per_second)),
        heal=lambda: apply_in_parallel(links, Link.restore),
        in_effect=lambda: all(_has_toxics_both_ways(link) for link in links),
        is_gone=lambda: _is_healthy(cluster, links),
        targets=tuple(str(link) for link in links),
        undone=lambda: all(link.is_clear() for link in links),
    )


def packets_dropped(
    member: str,
    drops: Filter,
    rules: Sequence[tuple[str, str]],
    *,
    title: str,
    gone: Callable[[], bool],
    alive: Callable[[], bool] = lambda: True,
) -> Fault:
    """Add drop rules in a member's network namespace. The fault is in effect once they have dropped a packet.

    ``alive`` reports whether the affected program still runs, because the rules also drop packets of a frozen member.
    """
    return Fault(
        title=title,
        inject=lambda: drops.drop(rules),
        heal=drops.lift,
        in_effect=lambda: (drops.dropped() or 0) > 0 and alive(),
        is_gone=lambda: drops.dropped() is None and gone(),
        within=seconds(15),
        gone_within=seconds(60),
        targets=(member,),
        undone=lambda: drops.dropped() is None,
    )


def unplugged(member: str, drops: Filter, *, gone: Callable[[], bool]) -> Fault:
    """Drop all of a member's traffic except loopback, as if its network cable were unplugged."""
    rules = (("input", 'iifname != "lo"'), ("output", 'oifname != "lo"'))
    return packets_dropped(member, drops, rules, title=f"{member} unplugged (all packets dropped)", gone=gone)
