"""Evaluates HAProxy conditions for the test clients, which connect to the VIP by address and send no host name."""

from __future__ import annotations

import ipaddress
import operator
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.config.haproxy.parser import Section

_NAME_FETCH = re.compile(r"(?:req\.|req_|s)?(?:f?hdr|path|url|base|query|cook)|req[._]ssl_sni|ssl_fc_sni")
_KNOWN = {"TRUE": True, "FALSE": False, "LOCALHOST": False, "always_true": True, "always_false": False}
_COUNTS_CLIENTS = re.compile(r"(?:src|sc\d?)_(?:conn|sess)_(?:rate|cur|cnt)")
UNREACHED_COUNT = 1000
"""More connections than a run opens within the period of any connection counter."""
_OPERATORS = {"eq": operator.eq, "ge": operator.ge, "gt": operator.gt, "le": operator.le, "lt": operator.lt}


@dataclass(frozen=True)
class ClientTraits:
    """What is known about the test clients: an address in their network, their use of TLS, and the port they use."""

    address: str = ""
    tls: bool | None = None
    port: int | None = None


def is_met(words: Sequence[str], section: Section, client: ClientTraits) -> bool | None:
    """Return whether a line's ``if`` or ``unless`` condition holds: True if it has none, None if it is unknown."""
    at = next((number for number, word in enumerate(words) if word in ("if", "unless")), None)
    if at is None:
        return True
    alternatives = [_all(_evaluate_terms(group, section, client)) for group in _split(words[at + 1 :])]
    found = _any(alternatives)
    return found if words[at] == "if" or found is None else not found


def _split(words: Iterable[str]) -> list[list[str]]:
    """Split a condition into its alternatives."""
    groups: list[list[str]] = [[]]
    for word in words:
        if word in ("||", "or"):
            groups.append([])
        else:
            groups[-1].append(word)
    return groups


def _evaluate_terms(words: Sequence[str], section: Section, client: ClientTraits) -> Iterator[bool | None]:
    inside: list[str] | None = None
    is_negated = False
    for word in words:
        if inside is None:
            is_negated ^= word.startswith("!")
            word = word.lstrip("!")
        if word == "{":
            inside = []
        elif inside is not None and word != "}":
            inside.append(word)
        elif word:
            found = _evaluate_test(inside, client) if inside is not None else _evaluate_acl(word, section, client)
            yield found if found is None else found != is_negated
            inside, is_negated = None, False


def _evaluate_acl(name: str, section: Section, client: ClientTraits) -> bool | None:
    """Evaluate a named ACL, which matches if any of its lines does."""
    patterns = [words[2:] for _, words in section.find_all("acl", name)]
    return _any(_evaluate_test(test, client) for test in patterns) if patterns else _KNOWN.get(name)


def _evaluate_test(test: Sequence[str], client: ClientTraits) -> bool | None:
    name = re.split(r"[(,]", test[0])[0] if test else ""
    if name == "src" and client.address:
        return _is_within(client.address, test[1:])
    if name == "dst_port" and client.port is not None:
        return _matches_port(client.port, test[1:])
    if _COUNTS_CLIENTS.fullmatch(name) and test[1:2] in (["gt"], ["ge"]) and "".join(test[2:3]).isdecimal():
        return False if int(test[2]) >= UNREACHED_COUNT else None
    if name == "ssl_fc":
        return client.tls
    return False if _NAME_FETCH.match(name) else _KNOWN.get(name)


def _is_within(address: str, networks: Iterable[str]) -> bool | None:
    """Return whether the address is in one of the networks. A single-host network never denotes a test client."""
    try:
        known = [ipaddress.ip_network(one, strict=False) for one in networks]
    except ValueError:
        return None
    return any(ipaddress.ip_address(address) in one and one.num_addresses > 1 for one in known)


def _matches_port(port: int, patterns: Sequence[str]) -> bool | None:
    """Match a port against numbers, ranges and comparisons (HAProxy manual, 7.1.2)."""
    compared = _OPERATORS.get(patterns[0]) if patterns else None
    ranges = [re.fullmatch(r"(\d*)(:?)(\d*)", one) for one in (patterns[1:] if compared else patterns)]
    found: list[bool | None] = []
    for one in ranges:
        if one is None or not (one[1] or one[3]):
            found.append(None)
        elif compared:
            found.append(bool(compared(port, int(one[1] or 0))))
        else:
            found.append(int(one[1] or 0) <= port <= int(one[3] or (65535 if one[2] else one[1])))
    return _any(found)


def _all(found: Iterable[bool | None]) -> bool | None:
    known = list(found)
    return False if False in known else None if None in known else True


def _any(found: Iterable[bool | None]) -> bool | None:
    known = list(found)
    return True if True in known else None if None in known else False
