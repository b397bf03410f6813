"""The catalogue of scenarios, with one record for each shipped scenario.

A scenario is declared by the ``rmq_scenario`` marker of its test, and ``make scenarios`` writes these declarations to
``shipped.jsonl``. A run therefore knows the promises that it did not collect, and a report needs no tests.

A *promise* must hold on any stack and counts towards the result of the run. A *demonstration* applies an unsafe
setting and must observe its cost; it runs on the reference stack only. One id can have tests of both kinds: a test
overrides the kind of the record with ``rmq_scenario("V5", kind="demonstration")``.
"""

from __future__ import annotations

import difflib
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum, auto
from pathlib import Path

from pytest_rmqha.errors import UserInputError

PROMISE = "promise"
DEMONSTRATION = "demonstration"
KINDS = (PROMISE, DEMONSTRATION)
PROFILES = ("gate", "nightly", "weekly")

# Values of Scenario.turn
PARTITIONS = 3
WHOLE_CLUSTER = 4
BALANCERS = 7
CLIENTS = 8
AT_THE_END = 10
TURNS = {
    "partitions": PARTITIONS,
    "whole_cluster": WHOLE_CLUSTER,
    "balancers": BALANCERS,
    "clients": CLIENTS,
    "end": AT_THE_END,
}
"""The values of a marker's ``runs_with``."""

SHIPPED_FILE = Path(__file__).with_name("shipped.jsonl")
RESERVED_FILE = Path(__file__).with_name("reserved.jsonl")
"""Ids without a test. Markers, agreements and stored runs may use them; reports then show the test's name."""

PREFIX_AND_NUMBER = re.compile(r"(\D*)(\d*)")  # N13


class Trait(StrEnum):
    """What a scenario needs from a run, or means to a report. Markers name a trait in lower case."""

    BEFORE_FAULTS = auto()
    """It checks the stack before any fault, so it stays first when a run is reordered."""
    AFTER_FAULTS = auto()
    """It checks what the faults have left, so it proves nothing in a shard without faults."""
    EVERY_SHARD = auto()
    """It checks the shard's own stack, so it is not assigned to one shard."""
    IDLE_CLIENTS = auto()
    """Its clients wait in the background, so its shard gets experiments that keep them connected."""
    RESTARTS_CLUSTER = auto()
    """It ends every connection, so it first waits for idle clients whose time is nearly over."""
    ALARM_CHECKS = auto()
    """It joins the gate if a proxy's health check may see alarms."""
    EMPTY_DISK = auto()
    """It joins the gate if a broker with an empty disk is expected to serve clients as a second cluster."""
    REHEARSAL = auto()
    """It performs the steps of an upgrade. One scenario has this trait."""
    REDUNDANCY = auto()
    """It fails a deployment that cannot lose a broker. One scenario has this trait."""
    PODS = auto()
    """It judges the volumes and the start order in Kubernetes resources. One scenario has this trait."""
    CAPACITY = auto()
    """It compares the limits on clients with the agreement's connections. One scenario has this trait."""
    PROVEN_DEFECTS = auto()
    """It fails for the defects of the plan, and then joins any selection by id. One scenario has this trait."""
    SINGLE_BROKER = auto()
    """Its result shows that the stack had only one broker."""
    POWER_CUT = auto()
    """Its result shows that a power cut was tested."""
    PLUGIN_PORTS = auto()
    """It greets the ports that lead to the brokers' plugins, so a run with it does not list them as not tested."""
    NO_FAULT = auto()
    """The summary lists it in the row for checks without a fault."""
    KILLS_BROKER = auto()
    """The first page counts its experiment in the row for a killed broker."""
    CUTS_NETWORK = auto()
    """The first page counts its experiment in the row for a cut network."""
    RESTARTS_IN_WRONG_ORDER = auto()
    """The first page counts its experiment in the row for a restart in the wrong order."""
    DROPS_VIP = auto()
    """The first page counts its experiment in the row for a dropped VIP."""
    DEAD_BROKER = auto()
    """Its clients wait until HAProxy notices a dead broker. Known failures allow for that time, and for the next."""
    FROZEN_BROKER = auto()
    """Its clients wait until HAProxy notices a frozen broker."""
    FAILED_HAPROXY = auto()
    """Its clients wait until keepalived notices that HAProxy has failed."""
    DEAD_BALANCER = auto()
    """Its clients wait until the standby misses the advertisements of a dead host."""


@dataclass(frozen=True)
class Scenario:
    """A scenario id and its description."""

    id: str
    chapter: int
    """A key of ``CHAPTERS``, or 11 and above for user-defined scenarios."""
    title: str
    """What is promised or demonstrated."""
    kind: str = PROMISE
    runs_with: int | None = None
    """The chapter with which the scenario runs, if not its own."""
    profile: str | None = None
    """The smallest profile in which a shipped test checks it as a promise, or None if there is no such test.

    A run of that profile without the scenario is INCOMPLETE. Tests are selected by their ``rmq_profile`` marker.
    """
    situation: str = ""
    """The fault in at most 45 characters, worded so that it can follow "with"."""
    traits: tuple[Trait, ...] = ()
    expects: str = ""
    """The outcome that a plan predicts on the reference stack: a key of ``EXPECTATIONS``, or empty."""

    @property
    def turn(self) -> int:
        """The chapter that determines its position in the run."""
        return self.chapter if self.runs_with is None else self.runs_with


CHAPTERS: Mapping[int, str] = {
    0: "Scenarios for any configuration",
    1: "Node failure",
    2: "Mirror synchronisation and promotion",
    3: "Partitions",
    4: "Whole-cluster stop and start order",
    5: "Membership, metadata, node types",
    6: "Planned maintenance",
    7: "Balancers and VIP",
    8: "Clients",
    9: "Resources and mixed load",
    10: "Your application",
}
USER_CHAPTER = max(CHAPTERS) + 1

SUBJECTS: Mapping[str, int] = {
    "general": 0,
    "application": 10,
    "node_failure": 1,
    "replication": 2,
    "partitions": 3,
    "restart": 4,
    "membership": 5,
    "maintenance": 6,
    "servers": 6,
    "upgrade": 6,
    "balancers": 7,
    "clients": 8,
    "campaign": 9,
    "resources": 9,
}
"""The chapter of each folder of the suites. Scenarios that run with the same chapter take turns in this order."""
SHIPPED_MODULE = rf"suites\.(?:(?:{'|'.join(SUBJECTS)})\.test_|test_\d_)"
"""Matches the start of ``suites.general.test_reload``, or of ``suites.test_0_reload`` in the reports of older runs."""


def _read_records(file: Path) -> Iterator[Scenario]:
    for line in file.read_text(encoding="utf-8").splitlines():
        fields = json.loads(line)
        traits = tuple(map(Trait, fields.pop("traits", ())))
        yield Scenario(**fields, traits=traits)


SHIPPED = tuple(_read_records(SHIPPED_FILE))
CATALOGUE: Mapping[str, Scenario] = {scenario.id: scenario for scenario in (*_read_records(RESERVED_FILE), *SHIPPED)}


def find_ids(trait: Trait) -> frozenset[str]:
    """Return the shipped ids with this trait. Stored results need this, because they have ids but no markers."""
    return frozenset(scenario.id for scenario in SHIPPED if trait in scenario.traits)


def find_only_id(trait: Trait) -> str:
    """Return the id of the one shipped scenario with this trait."""
    (name,) = find_ids(trait)
    return name


def list_promises(profile: str) -> tuple[str, ...]:
    """Return the ids of the promises that a complete run of the profile checks, including those of smaller profiles."""
    ids: list[str] = []
    for included_profile in PROFILES[: PROFILES.index(profile) + 1]:
        ids.extend(scenario.id for scenario in SHIPPED if scenario.profile == included_profile)
    return tuple(ids)


def find(name: str, more: Mapping[str, Scenario] | None = None) -> Scenario:
    """Return the scenario with this id from ``more`` (user-defined) or the catalogue, or raise UserInputError."""
    known = {**CATALOGUE, **(more or {})}
    if name in known:
        return known[name]

    similar = difflib.get_close_matches(str(name).upper(), known, n=3, cutoff=0.5)
    remedy = "add your own ids with the hook pytest_rmqha_scenarios"
    if similar:
        remedy = f"write {' or '.join(similar)}, or {remedy}"
    raise UserInputError("marker rmq_scenario: id", repr(name), "an id of the catalogue, such as G4", remedy)


def order(name: str) -> tuple[str, int]:
    """Return a sort key that puts N2 before N10."""
    match = PREFIX_AND_NUMBER.fullmatch(name)
    if match is None:
        return name, 0
    prefix, number = match.groups()
    return prefix, int(number or 0)


def rank_subject(test: str) -> int:
    """Return the position in ``SUBJECTS`` of the folder in a test's path or node id. Any other folder comes last."""
    file, _, _ = test.partition("::")
    folder = Path(file).parent.name
    return list(SUBJECTS).index(folder) if folder in SUBJECTS else len(SUBJECTS)


def place(name: str) -> tuple[int, tuple[str, int]]:
    """Return a sort key that orders ids by chapter and number, with user-defined ids last."""
    scenario = CATALOGUE.get(name)
    chapter = scenario.chapter if scenario else USER_CHAPTER
    return chapter, order(name)
