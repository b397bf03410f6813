"""Finds the rules that admit AMQP clients only from listed addresses.

The test clients connect from the stack's own network, where a site's applications need not be.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Network

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.haproxy.binds import is_open
from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met, list_tests
from pytest_rmqha.formats.haproxy.parser import (
    Section,
    SectionLine,
    Sections,
    find_amqp_sections,
    get_word,
    index_sections,
)

_ACCEPT = "accept"
_REFUSALS = ("reject", "silent-drop")
_IS_LOCAL = ("{", "src_is_local", "}")
_MAX_TRIED_ADDRESSES = 20


def find_address_lists(sections: Sequence[Section], address: str) -> Sequence[SectionLine]:
    """Return the rules that refuse AMQP clients in the network of the proxy's ``address``, because no list has them.

    A list in another file is not read. A section that admits no other host either is a mistake, and is left out.
    """
    return _find_in_sections(index_sections(sections), address)


@derived_once
def _find_in_sections(sections: Sections, address: str) -> Sequence[SectionLine]:
    refusals = []
    for section in find_amqp_sections(sections):
        if section.is_http or (section.is_frontend and not is_open(section)):
            continue
        own_refusals = list(_find_refusals_of_unlisted(section, ClientTraits(address)))
        if own_refusals and _admits_another_host(section, address):
            refusals += own_refusals
    return refusals


def _find_refusals_of_unlisted(section: Section, client: ClientTraits) -> Iterator[SectionLine]:
    stages_with_list = set()
    stages_that_may_accept = set()
    for line in _list_rules(section):
        _, stage, action, *_ = line.words
        if stage in stages_that_may_accept:
            continue
        applies = is_met(line.words, section, client)
        tests = list(list_tests(line.words, section))
        if action == _ACCEPT and applies is not False:
            stages_that_may_accept.add(stage)
        elif action == _ACCEPT and _tests_only_addresses(tests, is_negated=False):
            stages_with_list.add(stage)
        elif action in _REFUSALS and applies:
            refuses_the_rest = not tests and stage in stages_with_list
            if refuses_the_rest or _tests_only_addresses(tests, is_negated=True):
                yield line


def _list_rules(section: Section) -> list[SectionLine]:
    """Return the lines ``tcp-request STAGE ACTION`` that accept or refuse."""
    requests = [line for line in section.lines if line.starts_with("tcp-request")]
    return [line for line in requests if get_word(line.words, 2) in (_ACCEPT, *_REFUSALS)]


def _tests_only_addresses(tests: Sequence[tuple[Sequence[str], bool]], *, is_negated: bool) -> bool:
    return bool(tests) and all(test[0] == "src" and wants_failure == is_negated for test, wants_failure in tests)


def _admits_another_host(section: Section, own_address: str) -> bool:
    addresses = [address for address in dict.fromkeys(_list_addresses(section)) if address != own_address]
    return any(_admits(section, address) for address in addresses[:_MAX_TRIED_ADDRESSES])


def _list_addresses(section: Section) -> Iterator[str]:
    """Yield one address of each network that the rules name, except for loopback."""
    for line in _list_rules(section):
        for test, _ in list_tests(line.words, section):
            for pattern in test[1:]:
                with suppress(ValueError):  # an option, a name, or a network of IPv6
                    network = IPv4Network(pattern, strict=False)
                    if not network.is_loopback:
                        yield str(network.network_address)


def _admits(section: Section, address: str) -> bool:
    """Return whether no rule is certain to refuse the address. An ``accept`` ends only its own stage."""
    client = ClientTraits(address, is_exact_address=True)
    accepted_stages = set()
    for line in _list_rules(section):
        _, stage, action, *_ = line.words
        if stage not in accepted_stages and is_met(line.words, section, client):
            if action != _ACCEPT:
                return False
            accepted_stages.add(stage)
    return True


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
