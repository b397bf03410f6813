"""Finds the clients that HAProxy's ``tcp-request`` rules admit today, and may refuse after the change.

The networks that either side names divide the IPv4 addresses into ranges. One address stands for each range.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from enum import IntEnum
from ipaddress import IPv4Address, IPv4Network
from itertools import pairwise
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.access_rules import ACCEPT, TCP_ACTIONS
from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met, list_tests
from pytest_rmqha.formats.haproxy.parser import Directive, Section, get_word
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.entrances import Entrance, quote_own_line
from pytest_rmqha.rules.changes.connections.hosts import compare_proxies
from pytest_rmqha.rules.changes.connections.proxy import Proxy, get_route
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.rules.changes.subjects import name_all

_PHASES = ("connection", "session", "content")
_ADDRESS_COUNT = 2**32


class _Admission(IntEnum):
    REFUSED = 0
    UNKNOWN = 1
    """It depends on what the files do not show, such as a list that the folder lacks or a counter of connections."""
    ADMITTED = 2


class _Decision(NamedTuple):
    admission: _Admission
    line: int = 0
    """That of the rule which refuses the client, or may do so."""


class _ApplyingRule(NamedTuple):
    """A rule whose condition holds for a client, or may hold."""

    line: int
    action: str
    is_certain: bool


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
                self._lists.append((section, [rule for rule in rules if get_word(rule.words, 2) in TCP_ACTIONS]))

    def list_networks(self) -> Iterator[IPv4Network]:
        for section, rules in self._lists:
            for rule in rules:
                yield from _list_networks(rule, section)

    def decide(self, ranges: Sequence[_Range]) -> list[_Decision]:
        """Return the decision on each range. They ascend from the first address, and no network ends within one."""
        decisions = [_Decision(_Admission.ADMITTED)] * len(ranges)
        for section, rules in self._lists:
            for index, decision in enumerate(self._apply(rules, section, ranges)):
                if decision.admission < decisions[index].admission:
                    decisions[index] = decision
        return decisions

    def quote(self, decision: _Decision) -> QuotedLine:
        return quote_own_line(self._route.file, decision.line)

    def _apply(self, rules: Sequence[Directive], section: Section, ranges: Sequence[_Range]) -> Iterator[_Decision]:
        """Apply one list to each range. A rule is evaluated again only at the borders of its own networks."""
        rules_by_border: dict[int, list[Directive]] = {}
        for rule in rules:
            for border in _list_borders(_list_networks(rule, section)):
                rules_by_border.setdefault(border, []).append(rule)

        applying: dict[int, _ApplyingRule] = {}
        for addresses in ranges:
            address = str(IPv4Address(addresses.first))
            client = ClientTraits(address=address, is_exact_address=True, port=self._route.port, tls=self._route.tls)
            for rule in rules_by_border.get(addresses.first, ()):
                applies = is_met(rule.words, section, client)
                if applies is False:
                    applying.pop(rule.number, None)
                else:
                    applying[rule.number] = _ApplyingRule(rule.number, rule.words[2], is_certain=bool(applies))
            yield _decide(sorted(applying.values()))


def _decide(rules: Iterable[_ApplyingRule]) -> _Decision:
    """Follow the rules in their order. A refusal is certain only if no earlier rule may have accepted the client."""
    may_be_accepted = False
    decision = _Decision(_Admission.ADMITTED)
    for rule in rules:
        if rule.action == ACCEPT:
            may_be_accepted = True
        else:
            admission = _Admission.REFUSED if rule.is_certain and not may_be_accepted else _Admission.UNKNOWN
            decision = _Decision(admission, rule.line)
        if rule.is_certain:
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
    all_ranges = _divide_addresses([*old.list_networks(), *new.list_networks()])
    new_decisions = {}
    for addresses, before, after in zip(all_ranges, old.decide(all_ranges), new.decide(all_ranges), strict=True):
        new_decisions[addresses.first] = after
        if after.admission < before.admission:
            _append_range(lost.setdefault(after.admission, []), addresses)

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
            after=new.quote(new_decisions[example]),
        )


def _divide_addresses(networks: Iterable[IPv4Network]) -> list[_Range]:
    return [_Range(first, following - 1) for first, following in pairwise(_list_borders(networks))]


def _list_borders(networks: Iterable[IPv4Network]) -> list[int]:
    """Return, in order, the first address of each network and the one after its last, and those of all addresses."""
    borders = {0, _ADDRESS_COUNT}
    for network in networks:
        borders |= {int(network.network_address), int(network.broadcast_address) + 1}
    return sorted(borders)


def _append_range(ranges: list[_Range], addresses: _Range) -> None:
    """Append a range, or extend the last one if the two are adjacent."""
    if ranges and ranges[-1].last + 1 == addresses.first:
        addresses = _Range(ranges.pop().first, addresses.last)
    ranges.append(addresses)
