"""States a stack's limit on clients, and compares it with the connections that are required of it."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import replace

from pytest_rmqha.base.text.location import MAX_SHOWN, Location
from pytest_rmqha.base.text.short_paths import join_copies
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.rules.capacity.limits import (
    Limit,
    LimitLine,
    assume_lowest_values,
    assume_worst_choice,
    count_clients,
    iter_decisive_lines,
    iter_lines,
    iter_shortfalls,
)
from pytest_rmqha.rules.capacity.stack import ClientLimits

CHECK = "limits_admit_the_stated_connections"
HAPROXY_RULE = "haproxy.low-maxconn"
SPARE_CONNECTIONS = 100
"""The room for other clients, such as those of the scenarios."""
OPEN_FILES = "HAProxy needs two open files for each connection, and a broker needs one"
RULES_CHOOSE = "rules choose between backends"


def describe_limits(limits: ClientLimits) -> str:
    """Return the statement for the report: the lowest limit with its lines, or that there is none."""
    clients = count_clients(limits.overall)
    doubts = _list_doubts(limits.overall)
    if limits.unread_proxies:
        doubts.append(f"the limits of {format_list(limits.unread_proxies)} were not read, because only HAProxy's are")
    lower_limits = _list_lower_limits(limits, clients)

    if math.isfinite(clients):
        bound = "at most " if doubts else ""
        statement = f"{bound}{_describe_limit(limits.overall, _describe_situation(limits))}"
    elif doubts:
        statement = "not known"
    else:
        scope = " for all clients together" if lower_limits else ""
        statement = f"the files set none{scope} (limits on open files are not read)"
    return "; ".join([statement, *doubts, *lower_limits])


def _describe_situation(limits: ClientLimits) -> str:
    return "with one broker down" if limits.has_several_brokers else "on the only broker"


def _describe_limit(limit: Limit, situation: str) -> str:
    lines = _format_lines(iter_decisive_lines(limit))
    return f"{_format_connections(count_clients(limit))} {situation}, set by {lines}"


def _format_connections(count: float) -> str:
    return "1 connection" if count == 1 else f"{count:,.0f} connections"


def _format_lines(lines: Iterable[LimitLine]) -> str:
    positions_by_text: dict[str, list[str]] = {}
    for line in lines:
        positions_by_text.setdefault(line.text, []).append(line.position)
    quotes = []
    for text, positions in positions_by_text.items():
        quotes += [f"{position} ({text})" for position in join_copies(positions)]
    return format_list(quotes, MAX_SHOWN)


def _list_unknown_lines(limit: Limit) -> list[LimitLine]:
    """Return the lines without a known value, unless no value of theirs could lower the limit."""
    if count_clients(assume_lowest_values(limit)) == count_clients(limit):
        return []
    return list(dict.fromkeys(line for line in iter_lines(limit) if line.value is None))


def _list_doubts(limit: Limit) -> list[str]:
    worst = assume_worst_choice(limit)
    doubts = [f"{line} could not be read: {line.doubt}" for line in _list_unknown_lines(worst)]
    if count_clients(worst) < count_clients(limit):
        doubts.append(f"{RULES_CHOOSE}, and may leave only {_describe_limit(worst, 'for all clients')}")
    return list(dict.fromkeys(doubts))


def _list_lower_limits(limits: ClientLimits, clients: float) -> list[str]:
    """Describe the limits for only some clients or situations that are below the overall one, the lowest first."""
    stated_lines = set(iter_decisive_lines(limits.overall))
    clients_at_worst = count_clients(assume_worst_choice(limits.overall))
    lower = []
    for phrase, limit in limits.partial.items():
        is_stated_account = limit in stated_lines
        if count_clients(limit) < clients and not is_stated_account:
            lower.append((phrase, limit))
        worst = assume_worst_choice(limit)
        if count_clients(worst) < min(count_clients(limit), clients_at_worst):
            lower.append((f"{phrase} if rules choose the smallest backend", worst))
    lower.sort(key=lambda pair: count_clients(pair[1]))
    if not lower:
        return []
    descriptions = [f"only {_describe_limit(limit, phrase)}" for phrase, limit in lower]
    return [format_list(descriptions, MAX_SHOWN, "; ")]


def plan_raises(limit: Limit, connections: int) -> dict[LimitLine, int]:
    """Return a new value for every line that is too low, the decisive ones first.

    The values are twice what is needed, because a client that reconnects holds two connections until the old one
    times out.
    """
    values: dict[LimitLine, int] = {}
    for line, clients in iter_shortfalls(assume_worst_choice(limit), connections):
        value = max(2 * clients, clients + SPARE_CONNECTIONS) * line.uses_per_client
        place = replace(line, uses_per_client=1)
        values[place] = max(value, values.get(place, 0))

    decisive = {line.position for line in iter_decisive_lines(limit)}
    ordered = sorted(values, key=lambda line: line.position not in decisive)
    return {line: values[line] for line in ordered}


def locate_shortfalls(limit: Limit, connections: int) -> tuple[Location, ...]:
    """Return every line that is too low for this many connections."""
    locations = []
    why = f"it is too low for {_format_connections(connections)}"
    for line, value in plan_raises(limit, connections).items():
        rule = HAPROXY_RULE if line.file.name == "haproxy.cfg" else ""
        locations.append(locate(line.file, line.line, line.text, why, fix=f"Raise the limit to {value}.", rule=rule))
    return tuple(dict.fromkeys(locations))


def explain_excess(limits: ClientLimits, connections: int) -> str:
    """Return why the proxies and brokers cannot serve this many test clients, or "" if no line prevents it."""
    if count_clients(limits.network) >= connections:
        return ""
    return f"the files allow {_describe_limit(limits.network, _describe_situation(limits))}"


def _advise_raises(limit: Limit, connections: int) -> str:
    raises = [f"at {line} to {value}" for line, value in plan_raises(limit, connections).items()]
    advice = f"Raise the limit {', and '.join(dict.fromkeys(raises))}"
    return f"{advice}. Check the limits on open files first: {OPEN_FILES}."


def check_limits(limits: ClientLimits, connections: int) -> Verdict:
    """Check that the files admit the connections of the agreement."""
    limit = limits.overall
    clients = count_clients(limit)
    stated = f"the agreement states {_format_connections(connections)}"

    if clients < connections:
        return Verdict(
            outcome=Outcome.BROKEN,
            checker=CHECK,
            reason=f"{stated}, but the files allow {clients:,.0f} {_describe_situation(limits)}",
            measured=clients,
            budget=connections,
            unit="connections",
            is_minimum=True,
            locations=locate_shortfalls(limit, connections),
            fix=_advise_raises(limit, connections),
            severity=Severity.OUTAGE,
        )

    worst = assume_worst_choice(limit)
    if count_clients(worst) < connections:
        return Verdict(
            outcome=Outcome.UNDECIDED,
            checker=CHECK,
            reason=f"{stated}, but {RULES_CHOOSE}, and may leave only {count_clients(worst):,.0f}",
            locations=locate_shortfalls(limit, connections),
            fix=_advise_raises(limit, connections),
        )

    if count_clients(assume_lowest_values(worst)) < connections:
        fix = "State the limit as one number, outside any conditional block."
        locations = [locate(line.file, line.line, line.text, line.doubt, fix) for line in _list_unknown_lines(worst)]
        reason = f"{stated}, but a limit could not be read"
        return Verdict(Outcome.UNDECIDED, CHECK, reason, locations=tuple(dict.fromkeys(locations)), fix=fix)

    return Verdict(Outcome.HELD, CHECK, f"{stated}. The limit: {describe_limits(limits)}")
