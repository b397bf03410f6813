"""Faults of the link of a user's own client. Toxiproxy applies them to its open connections and to new ones.

The probes open a connection on that link, as the client does. Each heal removes only its own toxics, so these faults
can be combined.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultNotInjected, UserInputError
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.faults.network import shows_latency
from pytest_rmqha.stack.client_link import ClientLink
from pytest_rmqha.stack.links import LATENCY, RATE, SILENT

GREETING_WITHIN = 10.0  # seconds
SILENCE = 1.0  # the seconds without an answer that confirm a cut
ROUND_TRIPS = 3  # the most that a greeting takes, with a TLS handshake


def client_slowed(link: ClientLink, *, milliseconds: int) -> Fault:
    """Add latency in each direction, so that a confirm takes twice that much longer."""
    _require_positive("milliseconds", milliseconds)
    timeout = GREETING_WITHIN + ROUND_TRIPS * 2 * milliseconds / 1000
    return _add_toxics(
        link,
        LATENCY,
        title=f"{milliseconds} ms on {link}",
        inject=lambda: link.delay(milliseconds),
        shows_effect=lambda: shows_latency(link.time_greeting(timeout), milliseconds),
    )


def client_narrowed(link: ClientLink, *, kilobytes_per_second: int) -> Fault:
    """Limit the bandwidth of each connection, in each direction. The limit itself shows only under load."""
    _require_positive("kilobytes_per_second", kilobytes_per_second)
    return _add_toxics(
        link,
        RATE,
        title=f"{kilobytes_per_second} kB/s on {link}",
        inject=lambda: link.narrow(kilobytes_per_second),
        shows_effect=lambda: link.time_greeting(GREETING_WITHIN) is not None,
    )


def client_cut(link: ClientLink, *, silently: bool = False) -> Fault:
    """Close the client's connections, and new ones too. With ``silently``, drop their data until the heal."""

    def is_unanswered() -> bool:
        return link.time_greeting(SILENCE) is None

    if silently:
        fault = _add_toxics(link, SILENT, title=f"{link} silently cut", inject=link.swallow, shows_effect=is_unanswered)
        return replace(fault, heal=link.end_silence)
    return Fault(
        title=f"{link} cleanly cut",
        inject=link.close,
        heal=link.open,
        in_effect=lambda: link.is_closed() and is_unanswered(),
        is_gone=lambda: not link.is_closed() and link.time_greeting(GREETING_WITHIN) is not None,
        gone_within=seconds(20),
        targets=(str(link),),
        kinds=(FaultKind.LINKS,),
    )


def require_use(link: ClientLink, faults: Sequence[Fault]) -> None:
    """Raise FaultNotInjected if one of these faults has struck the link, and the client has never connected."""
    if not link.was_used and any(str(link) in fault.targets for fault in faults):
        raise FaultNotInjected(
            f"a fault of {link} struck nothing, because nothing connected to {link.url_name}. "
            "Give that URL to your client"
        )


def _add_toxics(
    link: ClientLink, name: str, *, title: str, inject: Callable[[], object], shows_effect: Callable[[], bool]
) -> Fault:
    return Fault(
        title=title,
        inject=inject,
        heal=lambda: link.remove_toxics(name),
        in_effect=lambda: link.has_toxics(name) and shows_effect(),
        is_gone=lambda: not link.has_toxics(name) and link.time_greeting(GREETING_WITHIN) is not None,
        gone_within=seconds(20),
        targets=(str(link),),
        kinds=(FaultKind.LINKS,),
    )


def _require_positive(what: str, value: object) -> None:
    """Refuse 0 too, which Toxiproxy takes to mean no fault."""
    if isinstance(value, bool) or not isinstance(value, int) or value <= 0:
        raise UserInputError(what, repr(value), "a whole number above 0", "correct it")
