"""Names what a failure concerns when no rule finds a suspect line: differences between hosts, then whole files."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path

from pytest_rmqha.base.location import Location
from pytest_rmqha.config.diagnosis.differences import Members, compare, find_outlier
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.diagnosis.searched_lines import find_searched_files
from pytest_rmqha.config.diagnosis.suspects import WHOLE_FILE, locate
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.origin import Files

NO_LINE = "no line was identified"
REVIEW = "Review these files. No line was identified as the cause."
COMPARE = "Check whether this difference between the hosts is intended."
FIX_CHECK = "Make sure that the check exits with 0 while HAProxy answers, and with another status when it does not."
ROLES = {
    CHECK_SCRIPTS: "keepalived moves the VIP from a failed HAProxy only if the result of this check changes",
    "keepalived.conf": "decides which balancer holds the VIP",
    "haproxy.cfg": "decides how clients reach the brokers",
    "nginx.conf": "decides how clients reach the brokers",
    "rabbitmq.conf": "decides how the brokers behave",
    "definitions.json": "decides how queues are replicated and limited",
}
"""What each kind of file decides, by the ``file`` of a rule."""
BALANCER_FILES = ("keepalived.conf", "haproxy.cfg", "nginx.conf")
BROKER_FILES = ("rabbitmq.conf", "definitions.json")


def locate_concerned(files: Configuration, symptoms: Iterable[str], default: Iterable[str]) -> tuple[Location, ...]:
    """Return the places to review in the kinds of file that the rules for ``symptoms`` search, or else ``default``."""
    kinds = _select_kinds(symptoms, default)

    differences: list[Location] = []
    if kinds.intersection(BALANCER_FILES):
        differences += _compare_balancers(files.balancers)
    if kinds.intersection(BROKER_FILES):
        differences += [difference.location for difference in find_outlier(files.brokers)]
    locations = [replace(location, fix=COMPARE) for location in differences]

    members = list(files.members.values())
    if files.imported:
        members.append([files.imported])
    locations += locate_files(kinds, members, files.own)
    return tuple(dict.fromkeys(locations))


def _select_kinds(symptoms: Iterable[str], default: Iterable[str]) -> set[str]:
    kinds: set[str] = set()
    for symptom in symptoms:
        kinds.update(rule.file for rule in RULES.get(symptom, ()))
    if not kinds:
        kinds = set(default)
    if "haproxy.cfg" in kinds:
        kinds.add("nginx.conf")  # nginx has no rules, but may stand in HAProxy's place
    return kinds


def locate_files(kinds: Container[str], members: Sequence[Files], within: Path | None = None) -> list[Location]:
    """Return the members' files of these kinds, without a line. ``within`` leaves out generated and shipped files."""
    locations = []
    for kind, role in ROLES.items():
        if kind not in kinds:
            continue
        fix = FIX_CHECK if kind == CHECK_SCRIPTS else REVIEW
        for file in find_searched_files(kind, members):
            if within is None or file.origin.is_relative_to(within):
                locations.append(locate(file, WHOLE_FILE, NO_LINE, role, fix))
    return locations


def _compare_balancers(balancers: Members) -> Iterator[Location]:
    """Yield both sides of each difference, because either balancer may be wrong."""
    if not balancers:
        return
    first, *others = balancers
    for other in others:
        on_first = compare(balancers, first, other)
        on_other = compare(balancers, other, first)
        for sides in zip_longest(on_first, on_other):
            yield from (side.location for side in sides if side is not None)
