"""Finds the clients that HAProxy's ``tcp-request`` rules admit today, and may refuse after the change.

The networks that either side names divide the IPv4 addresses into ranges. One address stands for each range.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import IntEnum
from ipaddress import IPv4Address, IPv4Network
from itertools import pairwise
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met, list_tests
from pytest_rmqha.formats.haproxy.parser import Directive, Section, get_word
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.entrances import Entrance, quote_own_line
from pytest_rmqha.rules.changes.connections.hosts import compare_proxies
from pytest_rmqha.rules.changes.connections.proxy import Proxy, get_route
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.rules.changes.subjects import name_all

_PHASES = ("connection", "session", "content")
_ACCEPT = "accept"
_ACTIONS = (_ACCEPT, "reject", "silent-drop")
_ADDRESS_COUNT = 2**32


class _Admission(IntEnum):
    REFUSED = 0
    UNKNOWN = 1
    """It depends on what the files do not show, such as a list in another file or a counter of connections."""
    ADMITTED = 2


class _Decision(NamedTuple):
    admission: _Admission
    line: QuotedLine | None = None


class _Range(NamedTuple):
    first: int
    last: int

    def __str__(self) -> str:
        if self == (0, _ADDRESS_COUNT - 1):
            return "any address"
        first = IPv4Address(self.first)
        return str(first) if self.first == self.last else f"{first} to {IPv4Address(self.last)}"


class _Rules:
    """The rules that the clients of one entrance pass. HAProxy ends each list at the first rule that applies."""

    def __init__(self, proxy: Proxy, entrance: Entrance) -> None:
        self._route = get_route(entrance)
        self._lists: list[tuple[Section, list[Directive]]] = []
        for section in proxy.list_sections(self._route):
            for phase in _PHASES:
                rules = section.find_all("tcp-request", phase)
                self._lists.append((section, [rule for rule in rules if get_word(rule.words, 2) in _ACTIONS]))

    def list_networks(self) -> Iterator[IPv4Network]:
        for section, rules in self._lists:
            for rule in rules:
                yield from _list_networks(rule, section)

    def decide(self, address: int) -> _Decision:
        client = ClientTraits(
            address=str(IPv4Address(address)), is_exact_address=True, port=self._route.port, tls=self._route.tls
        )
        decisions = [self._apply(rules, section, client) for section, rules in self._lists]
        return min(decisions, key=lambda decision: decision.admission, default=_Decision(_Admission.ADMITTED))

    def _apply(self, rules: Sequence[Directive], section: Section, client: ClientTraits) -> _Decision:
        """Apply one list. A refusal is certain only if no earlier rule may have accepted the client."""
        may_be_accepted = False
        decision = _Decision(_Admission.ADMITTED)
        for rule in rules:
            applies = is_met(rule.words, section, client)
            if applies is False:
                continue
            if rule.words[2] == _ACCEPT:
                may_be_accepted = True
            else:
                admission = _Admission.REFUSED if applies and not may_be_accepted else _Admission.UNKNOWN
                decision = _Decision(admission, quote_own_line(self._route.file, rule.number))
            if applies:
                break
        return decision


def _list_networks(rule: Directive, section: Section) -> Iterator[IPv4Network]:
    for (fetch, *patterns), _is_negated in list_tests(rule.words, section):
        for pattern in patterns if fetch == "src" else ():
            with suppress(ValueError):  # an option, a name, or a network of IPv6
                yield IPv4Network(pattern, strict=False)


def find_refused_clients(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    def compare(old: str, new: str) -> Iterator[Loss]:
        before = Proxy(deployed.files, old)
        after = Proxy(tested.files, new)
        for entrance in before.entrances:
            for successor in after.list_successors(entrance):
                if successor.protocol == entrance.protocol:
                    yield from _compare_rules(entrance, _Rules(before, entrance), _Rules(after, successor))

    return compare_proxies(deployed, tested, compare)


def _compare_rules(entrance: Entrance, old: _Rules, new: _Rules) -> Iterator[Loss]:
    lost: dict[_Admission, list[_Range]] = {}
    for addresses in _divide_addresses([*old.list_networks(), *new.list_networks()]):
        admission = new.decide(addresses.first).admission
        if admission < old.decide(addresses.first).admission:
            _append_range(lost.setdefault(admission, []), addresses)

    for admission, ranges in lost.items():
        origins = name_all(map(str, ranges), quote=str)
        example = ranges[-1].first
        if admission is _Admission.REFUSED:
            outcome = "refused"
            text = f"port {entrance.port} refuses the clients from {origins}"
            example_text = f"a client at {IPv4Address(example)} can no longer connect"
        else:
            outcome = "may be refused"
            text = f"port {entrance.port} may refuse clients from {origins}, by a rule that the files do not decide"
            example_text = "a client to which that rule applies can no longer connect"
        yield Loss(
            subject=f"clients of port {entrance.port} from {origins}: {outcome}",
            text=text,
            example=example_text,
            before=entrance.line,
            after=new.decide(example).line,
        )


def _divide_addresses(networks: Sequence[IPv4Network]) -> list[_Range]:
    borders = {0, _ADDRESS_COUNT}
    for network in networks:
        borders |= {int(network.network_address), int(network.broadcast_address) + 1}
    return [_Range(first, following - 1) for first, following in pairwise(sorted(borders))]


def _append_range(ranges: list[_Range], addresses: _Range) -> None:
    """Append a range, or extend the last one if the two are adjacent."""
    if ranges and ranges[-1].last + 1 == addresses.first:
        addresses = _Range(ranges.pop().first, addresses.last)
    ranges.append(addresses)
