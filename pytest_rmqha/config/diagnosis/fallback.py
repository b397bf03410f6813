"""Names what a failure concerns when no rule finds a suspect line: differences between hosts, then whole files."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path

from pytest_rmqha.config.diagnosis.differences import Members, compare, find_outlier
from pytest_rmqha.config.diagnosis.rule import CHECK_SCRIPTS
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.config.diagnosis.suspects import find_searched_files, locate
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.location import Location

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
BALANCER_FILES, BROKER_FILES = ("keepalived.conf", "haproxy.cfg", "nginx.conf"), ("rabbitmq.conf", "definitions.json")


def locate_concerned(files: Configuration, symptoms: Iterable[str], default: Iterable[str]) -> tuple[Location, ...]:
    """Return the places to review: the kinds of file that the rules for ``symptoms`` search, or else those in ``default``."""
    kinds = {rule.file for symptom in symptoms for rule in RULES.get(symptom, ())} or set(default)
    kinds |= {"nginx.conf"} if "haproxy.cfg" in kinds else set()
    differences = [*_compare_balancers(files.balancers)] if kinds & {*BALANCER_FILES} else []
    differences += [one.location for one in find_outlier(files.brokers)] if kinds & {*BROKER_FILES} else []
    members = [*files.members.values(), *([[files.imported]] if files.imported else [])]
    whole = locate_files(kinds, members, files.own)
    return tuple(dict.fromkeys((*(replace(one, fix=COMPARE) for one in differences), *whole)))


def locate_files(kinds: Container[str], members: Sequence[Files], within: Path | None = None) -> list[Location]:
    """Return the members' files of these kinds, without a line. ``within`` leaves out generated and shipped files."""
    return [
        locate(file, 0, NO_LINE, role, FIX_CHECK if kind == CHECK_SCRIPTS else REVIEW)
        for kind, role in ROLES.items()
        for file in (find_searched_files(kind, members) if kind in kinds else ())
        if within is None or file.origin.is_relative_to(within)
    ]


def _compare_balancers(balancers: Members) -> Iterator[Location]:
    """Yield both sides of each difference, because either balancer may be wrong."""
    names = list(balancers)
    for other in names[1:]:
        for sides in zip_longest(compare(balancers, names[0], other), compare(balancers, other, names[0])):
            yield from (one.location for one in sides if one)
