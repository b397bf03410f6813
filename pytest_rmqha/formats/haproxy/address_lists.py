"""Finds the rules that admit AMQP clients only from listed addresses.

The test clients connect from the stack's own network, where a site's applications need not be.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.access_rules import list_reached_tcp_rules
from pytest_rmqha.formats.haproxy.binds import is_open
from pytest_rmqha.formats.haproxy.conditions import ClientTraits, list_tests
from pytest_rmqha.formats.haproxy.list_files import read_sections_with_lists
from pytest_rmqha.formats.haproxy.parser import Section, Sections, find_amqp_sections, index_sections

_IS_LOCAL = ("{", "src_is_local", "}")
_MAX_TRIED_ADDRESSES = 20


def find_address_lists(
    files: Sequence[ConfigFile], environment: Mapping[str, str], address: str, broker_ports: Collection[int]
) -> Collection[int]:
    """Return the lines that refuse AMQP clients in the network of the proxy's ``address``, because no list has them.

    A section that admits no other host either is a mistake, and is left out.
    """
    sections = index_sections(read_sections_with_lists(files, environment))
    return _find_in_sections(sections, address, frozenset(broker_ports))


@derived_once
def _find_in_sections(sections: Sections, address: str, broker_ports: frozenset[int]) -> Collection[int]:
    numbers: set[int] = set()
    for section in find_amqp_sections(sections, broker_ports):
        if section.is_http or (section.is_frontend and not is_open(section)):
            continue
        refusals = set(_find_refusals_of_unlisted(section, ClientTraits(address)))
        if refusals and _admits_another_host(section, address):
            numbers |= refusals
    return numbers


def _find_refusals_of_unlisted(section: Section, client: ClientTraits) -> Iterator[int]:
    sets_with_list = set()
    for rule in list_reached_tcp_rules(section, client):
        tests = list(list_tests(rule.words, section))
        if not rule.refuses:
            if rule.applies is False and _tests_only_addresses(tests, is_negated=False):
                sets_with_list.add(rule.rule_set)
        elif rule.applies:
            refuses_the_rest = not tests and rule.rule_set in sets_with_list
            if refuses_the_rest or _tests_only_addresses(tests, is_negated=True):
                yield rule.number


def _tests_only_addresses(tests: Sequence[tuple[Sequence[str], bool]], *, is_negated: bool) -> bool:
    return bool(tests) and all(test[0] == "src" and wants_failure == is_negated for test, wants_failure in tests)


def _admits_another_host(section: Section, own_address: str) -> bool:
    addresses = (address for address in _list_addresses(section) if address != own_address)
    return any(_admits(section, address) for address in itertools.islice(addresses, _MAX_TRIED_ADDRESSES))


def _list_addresses(section: Section) -> Iterator[str]:
    """Yield one address of each network that the rules name, except for loopback."""
    for rule in section.find_all("tcp-request"):
        for test, _ in list_tests(rule.words, section):
            for pattern in test[1:]:
                with suppress(ValueError):  # an option, a name, or a network of IPv6
                    network = IPv4Network(pattern, strict=False)
                    if not network.is_loopback:
                        yield str(network.network_address)


def _admits(section: Section, address: str) -> bool:
    """Return whether no rule is certain to refuse the address."""
    rules = list_reached_tcp_rules(section, ClientTraits(address, is_exact_address=True))
    return not any(rule.refuses and rule.applies for rule in rules)


def limit_to_own_host(rule: Sequence[str]) -> list[str]:
    """Return a rule that refuses only connections from the proxy's own host, such as those of keepalived's checks."""
    if "unless" in rule:
        return [*rule, "||", "!", *_IS_LOCAL]
    if "if" not in rule:
        return [*rule, "if", *_IS_LOCAL]
    words: list[str] = []
    for word in rule:
        words += [*_IS_LOCAL, word] if word in ("||", "or") else [word]
    return [*words, *_IS_LOCAL]
