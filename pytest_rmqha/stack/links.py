"""Network links between brokers. Each direction has two proxies, for epmd and for Erlang distribution.

Either side may connect, so a cut covers both directions. One-way faults act on one stream of a connection.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import chain

from pytest_rmqha.model.protocols import LinkProxies
from pytest_rmqha.stack.cluster import Node

# The names of the toxics, which is what Toxiproxy calls the faults of a proxy.
SILENT = "rmqha-silent"
LATENCY = "rmqha-latency"
RATE = "rmqha-rate"
ONEWAY = "rmqha-oneway"

STREAMS = ("upstream", "downstream")
"""The directions of a connection: from the side that opened it, and towards that side."""


class ProxiedPath:
    """A connection path through ``proxies`` on the Toxiproxy ``server``."""

    proxies: tuple[str, ...]
    server: LinkProxies

    @property
    def address(self) -> str:
        """Return the address that is connected to instead of the peer's."""
        endpoint = str(self.server.read(self.proxies[0])["listen"])
        return endpoint.rsplit(":", 1)[0]

    def close(self) -> None:
        """Close existing connections and refuse new ones, starting with the last proxy."""
        self.server.close(tuple(reversed(self.proxies)))

    def open(self) -> None:
        for proxy in self.proxies:
            self.server.enable(proxy, True)

    def swallow(self) -> None:
        """Drop all data in both directions. Connections stay open until the fault is removed, which closes them."""
        self._add_toxics("timeout", SILENT, {"timeout": 0})

    def delay(self, milliseconds: int, jitter: int = 0) -> None:
        """Add latency to each direction; the round trip grows by twice this."""
        self._add_toxics("latency", LATENCY, {"latency": milliseconds, "jitter": jitter})

    def narrow(self, kilobytes_per_second: int) -> None:
        """Limit the bandwidth of each direction."""
        self._add_toxics("bandwidth", RATE, {"rate": kilobytes_per_second})

    def restore(self) -> None:
        """Remove all toxics and enable the proxies. This is idempotent."""
        for proxy in self.proxies:
            for toxic in self.server.toxics(proxy):
                self.server.remove_toxic(proxy, toxic)
        self.open()

    def is_clear(self) -> bool:
        """Return whether every proxy is enabled and has no toxics."""
        return not self.server.find_disturbed(self.proxies)

    def is_closed(self) -> bool:
        return not any(self.server.read(proxy)["enabled"] for proxy in self.proxies)

    def has_toxics(self, name: str) -> bool:
        """Return whether every proxy has the toxic of this name in both directions."""
        expected = {f"{name}-{stream}" for stream in STREAMS}
        return all(expected.issubset(self.server.toxics(proxy)) for proxy in self.proxies)

    def remove_toxics(self, name: str) -> None:
        """Remove the toxic of this name from both directions. This is idempotent."""
        for proxy in self.proxies:
            for stream in STREAMS:
                self.server.remove_toxic(proxy, f"{name}-{stream}")

    def _add_toxics(self, kind: str, name: str, attributes: Mapping[str, int]) -> None:
        for proxy in self.proxies:
            for stream in STREAMS:
                self.server.add_toxic(proxy, f"{name}-{stream}", kind, stream, attributes)


@dataclass(frozen=True)
class Link(ProxiedPath):
    """The path by which broker ``source`` connects to broker ``target``."""

    source: Node
    target: Node
    proxies: tuple[str, ...]
    server: LinkProxies = field(repr=False, compare=False)
    probe: Callable[[float], bool] | None = field(default=None, repr=False, compare=False)
    """On servers, this tells whether the source can connect to the target within some seconds."""

    def __str__(self) -> str:
        return f"{self.source}→{self.target}"

    def swallow_from(self, sender: Node) -> None:
        """Drop only the data that ``sender`` sends, whichever side opened the connection."""
        stream = "upstream" if sender == self.source else "downstream"
        for proxy in self.proxies:
            self.server.add_toxic(proxy, f"{ONEWAY}-{stream}", "timeout", stream, {"timeout": 0})


@dataclass(frozen=True)
class Links:
    """All links between the brokers of a stack."""

    all: tuple[Link, ...]

    def __repr__(self) -> str:
        return f"<Links: {len(self.all)}>"

    def close_at_once(self, links: tuple[Link, ...]) -> None:
        """Cut several links so that all ends notice at the same moment.

        A node that loses a peer asks the others about it. If one still reaches it, that is a partial partition, and
        ``pause_minority`` pauses a healthy broker too (seen on 3.10.8). So all links first drop data silently, and then
        one call closes all their connections.
        """
        apply_in_parallel(links, Link.swallow)
        proxies: list[str] = []
        for link in links:
            proxies.extend(reversed(link.proxies))
        links[0].server.close(proxies)

    def open_again(self, links: tuple[Link, ...]) -> None:
        """Undo ``close_at_once``, even if it did not complete."""
        apply_in_parallel(links, Link.restore)

    def between(self, a: Node, b: Node) -> tuple[Link, ...]:
        """Return the links between two brokers, one for each direction."""
        return tuple(link for link in self.all if {link.source, link.target} == {a, b})

    def around(self, node: Node) -> tuple[Link, ...]:
        """Return the links that isolate the node when they are cut."""
        return tuple(link for link in self.all if node in (link.source, link.target))

    def restore(self) -> None:
        apply_in_parallel(self.all, Link.restore)

    def problems(self) -> list[str]:
        if not self.all:
            return []
        proxies = list(chain.from_iterable(link.proxies for link in self.all))
        disturbed = self.all[0].server.find_disturbed(proxies)
        return [
            f"the link from {link.source} to {link.target} is still cut or slowed"
            for link in self.all
            if disturbed.intersection(link.proxies)
        ]


def apply_in_parallel(links: Iterable[Link], verb: Callable[[Link], None]) -> None:
    """Apply ``verb`` to the links in parallel, to avoid a partial partition (see ``Links.close_at_once``)."""
    chosen = tuple(links)
    with ThreadPoolExecutor(max_workers=max(1, len(chosen))) as pool:
        futures = [pool.submit(verb, link) for link in chosen]
        for future in futures:
            future.result()
