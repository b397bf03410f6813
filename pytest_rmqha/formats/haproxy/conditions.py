"""Evaluates HAProxy conditions for the test clients, which connect to the VIP by address and send no host name.

Every result is True, False, or None if it cannot be known from the files.

In ``if office !{ ssl_fc } || LOCALHOST``, the ``||`` separates two *alternatives*. The first has two *terms*, which
must both hold: the named ACL ``office``, and a negated test of the *fetch* ``ssl_fc``, a property of the connection.
"""

from __future__ import annotations

import ipaddress
import operator
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.haproxy.parser import Section, find_option_value

_SERVER_NAME_FETCH = re.compile(r"req[._]ssl_sni|ssl_fc_sni")
"""Matches the fetches of the server name in a TLS handshake."""
_NAME_FETCH = re.compile(rf"(?:req\.|req_|s)?(?:f?hdr|path|url|base|query|cook)|{_SERVER_NAME_FETCH.pattern}")
"""Matches the fetches that select by host name or path, such as ``hdr_beg``, ``path`` and ``req.ssl_sni``."""
_CONSTANTS = {"TRUE": True, "FALSE": False, "LOCALHOST": False, "always_true": True, "always_false": False}
_PATH_MATCHERS: Mapping[str, Callable[[str, str], bool]] = {
    "path": operator.eq,
    "path_beg": str.startswith,
    "path_end": str.endswith,
    "path_sub": operator.contains,
}
_ADDRESS_FLAGS = ("-i", "-n", "--", "-m", "ip")
"""The words that do not change which addresses a test of ``src`` matches."""
_COUNTS_CLIENTS = re.compile(r"(?:src|sc\d?)_(?:conn|sess)_(?:rate|cur|cnt)")
"""Matches ``src_conn_rate`` and ``sc0_sess_cnt``."""
_FETCH_NAME_END = re.compile(r"[(,]")
"""Matches the start of the arguments or converters in ``hdr(host),lower``."""
_PORT_RANGE = re.compile(r"(\d*)(:?)(\d*)")
"""Matches ``5672``, ``5670:5679``, and the open ranges ``1024:`` and ``:1023``."""
_SERVER_COUNT = re.compile(
    r"nbsrv(?:\((?P<backend>[^()]*)\))?(?: -m int)?(?: (?P<operator>eq|ge|gt|le|lt))? (?P<number>\d+)"
)
"""Matches ``nbsrv(amqp) eq 0``, and ``nbsrv lt 1`` for the section's own servers."""
MAX_PORT = 65535
UNREACHED_COUNT = 1000
"""More connections than a run opens within the period of any connection counter."""
_OPERATORS = {"eq": operator.eq, "ge": operator.ge, "gt": operator.gt, "le": operator.le, "lt": operator.lt}


@dataclass(frozen=True)
class ClientTraits:
    """What is known about the test clients: an address in their network, their use of TLS, and the port they use."""

    address: str = ""
    is_exact_address: bool = False
    """Whether ``address`` is the client's own. Otherwise a single-host network never denotes it."""
    tls: bool | None = None
    port: int | None = None
    may_send_names: bool = False
    """Whether the clients include applications, which may send a host name or path."""
    path: str = ""
    """The path that the client asks for with GET, if that is all it does."""
    usable_servers: Mapping[str, Collection[int]] = field(default_factory=dict)
    """The numbers of usable servers that the clients may find, by backend."""


@dataclass(frozen=True)
class _SortedTests:
    """The tests of a term. Those of the client's address are one set, because a list of clients can be long."""

    networks: frozenset[ipaddress.IPv4Network | ipaddress.IPv6Network]
    prefix_lengths: frozenset[int]
    others: Sequence[Sequence[str]]


@dataclass(frozen=True)
class _ConditionTerm:
    """A term, which holds if any of its tests does. An ACL has a test for each of its lines."""

    tests: Sequence[Sequence[str]]
    is_negated: bool


def is_met(words: Sequence[str], section: Section, client: ClientTraits) -> bool | None:
    """Return whether a line's ``if`` or ``unless`` condition holds: True if it has none, None if it is unknown."""
    for index, word in enumerate(words):
        if word in ("if", "unless"):
            result = _evaluate_condition(words[index + 1 :], section, client)
            return result if word == "if" else _not(result)
    return True


def may_be_met(words: Sequence[str], section: Section, client: ClientTraits) -> bool:
    """Return whether a line's condition holds, or cannot be evaluated."""
    return is_met(words, section, client) is not False


def _evaluate_condition(words: Sequence[str], section: Section, client: ClientTraits) -> bool | None:
    results = []
    for terms in _parse_condition(section, tuple(words)):
        results.append(_all(_evaluate_term(term, section, client) for term in terms))
    return _any(results)


@derived_once
def _parse_condition(section: Section, words: tuple[str, ...]) -> Sequence[Sequence[_ConditionTerm]]:
    """Return the terms of each alternative."""
    return [list(_parse_terms(alternative, section)) for alternative in _split_alternatives(words)]


def _split_alternatives(words: Iterable[str]) -> list[list[str]]:
    """Split a condition into its alternatives."""
    groups: list[list[str]] = [[]]
    for word in words:
        if word in ("||", "or"):
            groups.append([])
        else:
            groups[-1].append(word)
    return groups


def _parse_terms(words: Sequence[str], section: Section) -> Iterator[_ConditionTerm]:
    """Yield the terms of one alternative. A ``!`` may be attached to its term, or be a word of its own."""
    remaining = iter(words)
    is_negated = False
    for word in remaining:
        if word.startswith("!"):
            is_negated = not is_negated
        name = word.lstrip("!")
        if not name:
            continue

        if name == "{":
            test = _take_braced_words(remaining)
            if test is not None:
                yield _ConditionTerm([test], is_negated)
        else:
            tests = [acl.words[2:] for acl in section.find_all("acl", name)]
            yield _ConditionTerm(tests or [[name]], is_negated)  # an ACL such as LOCALHOST is predefined
        is_negated = False


def _take_braced_words(remaining: Iterator[str]) -> list[str] | None:
    """Consume the words up to the closing brace, and return them. Return None if that brace is missing."""
    words: list[str] = []
    for word in remaining:
        if word == "}":
            return words
        if word == "{":  # braces do not nest, so the test starts again
            words = []
        else:
            words.append(word)
    return None


def _evaluate_term(term: _ConditionTerm, section: Section, client: ClientTraits) -> bool | None:
    tests = _sort_tests(term)
    results = [_evaluate_test(test, section, client) for test in tests.others]
    if tests.networks:
        results.append(_is_within(client, tests))
    result = _any(results)
    return _not(result) if term.is_negated else result


@derived_once
def _sort_tests(term: _ConditionTerm) -> _SortedTests:
    networks = []
    others = []
    for test in term.tests:
        if not _lists_addresses(test):
            others.append(test)
            continue
        for pattern in test[1:]:
            try:
                networks.append(ipaddress.ip_network(pattern, strict=False))
            except ValueError:
                if pattern not in _ADDRESS_FLAGS:  # a host name or a file, which may admit further clients
                    others.append(("src", pattern))
    return _SortedTests(frozenset(networks), frozenset(network.prefixlen for network in networks), others)


def _lists_addresses(test: Sequence[str]) -> bool:
    """Return whether a test such as ``src -n 10.0.0.0/8`` has patterns, and compares them as addresses."""
    if not test or _FETCH_NAME_END.split(test[0])[0] != "src":
        return False
    has_patterns = any(word not in _ADDRESS_FLAGS for word in test[1:])
    return has_patterns and (find_option_value(test, "-m") or "ip") == "ip"


def _evaluate_test(test: Sequence[str], section: Section, client: ClientTraits) -> bool | None:
    """Evaluate a fetch and its patterns, such as ``dst_port 5672``."""
    if not test:
        return None
    fetch, *patterns = test
    name = _FETCH_NAME_END.split(fetch)[0]

    if name == "src" and client.address and not patterns:  # an empty list
        return False
    if name == "dst_port" and client.port is not None:
        return _matches_port(client.port, patterns)
    if _COUNTS_CLIENTS.fullmatch(name) and _is_unreached_limit(patterns):
        return False
    if name == "ssl_fc":
        return client.tls
    if client.path and (result := _test_request(client.path, fetch, patterns)) is not None:
        return result
    if _NAME_FETCH.match(name):
        return None if client.may_send_names else False
    if comparison := _SERVER_COUNT.fullmatch(" ".join(test)):
        return _compare_server_count(comparison, section, client)
    return _CONSTANTS.get(name)


def _test_request(path: str, fetch: str, patterns: Sequence[str]) -> bool | None:
    """Evaluate a test for a client that connects by address and only gets this path."""
    if fetch.startswith("METH_"):
        return fetch == "METH_GET"
    if _SERVER_NAME_FETCH.match(fetch):
        return False
    if "-i" in patterns:
        path = path.lower()
        patterns = [pattern.lower() for pattern in patterns if pattern != "-i"]
    matches = _PATH_MATCHERS.get(fetch.replace("url", "path"))
    if matches is None or any(pattern.startswith("-") for pattern in patterns):
        return None
    return any(matches(path, pattern) for pattern in patterns)


def _compare_server_count(comparison: re.Match[str], section: Section, client: ClientTraits) -> bool | None:
    """Return the result of a test of ``nbsrv``, if it is the same for every number that the clients may find."""
    counts = client.usable_servers.get(comparison["backend"] or section.name, ())
    compare = _OPERATORS[comparison["operator"] or "eq"]
    results: set[bool] = {compare(count, int(comparison["number"])) for count in counts}
    return results.pop() if len(results) == 1 else None


def _is_unreached_limit(patterns: Sequence[str]) -> bool:
    """Return whether the patterns, such as ``gt 5000``, need more connections than a run opens."""
    match patterns:
        case ["gt" | "ge", limit, *_]:
            return limit.isdecimal() and int(limit) >= UNREACHED_COUNT
    return False


def _is_within(client: ClientTraits, tests: _SortedTests) -> bool | None:
    """Return whether the client's address is in one of the networks."""
    if not client.address:
        return None
    address = ipaddress.ip_address(client.address)
    longest = address.max_prefixlen if client.is_exact_address else address.max_prefixlen - 1
    lengths = [length for length in tests.prefix_lengths if length <= longest]
    return any(ipaddress.ip_network((address, length), strict=False) in tests.networks for length in lengths)


def _matches_port(port: int, patterns: Sequence[str]) -> bool | None:
    """Match a port against numbers, ranges and comparisons (HAProxy manual, 7.1.2)."""
    compare = None
    if patterns and patterns[0] in _OPERATORS:
        compare = _OPERATORS[patterns[0]]
        patterns = patterns[1:]
    return _any(_matches_port_pattern(port, pattern, compare) for pattern in patterns)


def _matches_port_pattern(port: int, pattern: str, compare: Callable[[int, int], bool] | None) -> bool | None:
    match = _PORT_RANGE.fullmatch(pattern)
    if match is None:
        return None
    first, colon, last = match.groups()
    if not first and not last:
        return None

    lowest = int(first or 0)
    if compare:
        return compare(port, lowest)
    if colon:
        return lowest <= port <= int(last or MAX_PORT)
    return port == lowest


def _not(result: bool | None) -> bool | None:
    return None if result is None else not result


def _all(results: Iterable[bool | None]) -> bool | None:
    distinct = set(results)
    if False in distinct:
        return False
    return None if None in distinct else True


def _any(results: Iterable[bool | None]) -> bool | None:
    distinct = set(results)
    if True in distinct:
        return True
    return None if None in distinct else False


def list_tests(words: Sequence[str], section: Section) -> Iterator[tuple[Sequence[str], bool]]:
    """Yield each test in a line's condition, such as ``path_beg /ws``, and whether the condition wants it to fail."""
    keywords = [word for word in words if word in ("if", "unless")]
    if not keywords:
        return
    is_inverted = keywords[0] == "unless"
    for terms in _parse_condition(section, tuple(words[words.index(keywords[0]) + 1 :])):
        for term in terms:
            for test in filter(None, term.tests):
                yield test, term.is_negated != is_inverted
