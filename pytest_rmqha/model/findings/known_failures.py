"""An agreement's known failures, and the defects of the files, as a run stores them for comparison."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta

from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.stored_differences import StoredAsAssumption
from pytest_rmqha.model.queues.changes import QueueChange

PLACEHOLDER = "TODO"
"""What a draft has for an owner and a reason. An agreement that still has it is refused."""
DRAFT_LIFETIME = timedelta(days=90)
NO_DEFECT_IS_PROVEN = "no_defect_is_proven"
"""The check that repeats the defects of the files. They are compared as defects, and not as its failures."""
WAITS = "clients_are_served_in_time"
"""One name for all checks of how long the load's clients waited. Chance decides which one an outage delays most."""
MADE_FOR = "made_for"
"""The entry that records the size of the stack."""
BOUND_ROUTES = "bound_routes"
"""The entry that records the dead-letter routes which lead to a queue, and the queues that use them."""
# These stand for a host in the subject of an effect.
BROKER = "BROKER"
BALANCER = "BALANCER"
MESSAGE_MARGIN = 5
"""Counts of messages vary by chance, but not by an order of magnitude."""
MESSAGES_OF_A_RACE = 250
"""One race can lose a few messages, or all that were in flight. Smaller counts therefore cannot be told apart."""


def compute_message_ceiling(messages: int) -> int:
    """Return the most messages that chance explains, if one run has counted so many."""
    return max(MESSAGE_MARGIN * messages, MESSAGES_OF_A_RACE)


@dataclass(frozen=True)
class Race:
    """The checks of a failing scenario whose results a defect leaves to chance."""

    scenario: str
    checks: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class Extent:
    """How bad a defect or a failure is, or the worst that an entry accepts. None stands for no bound."""

    value: str = ""
    """The defective setting, or the name of the quantity that has the bound."""
    at_most: float | None = None
    at_least: float | None = None
    hosts: int | None = None
    """The number of hosts that have it, unless all of their role do."""
    messages: int | None = None
    """The number of messages that were lost, unread or otherwise harmed."""
    cut_short: bool = False
    """Whether the run ended the outage before it could have ended by itself, so that its length is not known."""
    until_repaired: bool = False
    """Whether the outage does not end by itself, which is worse."""

    def covers(self, other: Extent) -> bool:
        """Return whether the other is no worse in any respect."""
        if other.value != self.value or (other.until_repaired and not self.until_repaired):
            return False
        if other.cut_short and not (self.cut_short or self.until_repaired):
            return False
        if self.messages is not None and (other.messages is None or other.messages > self.messages):
            return False
        if self.at_most is not None and (other.at_most is None or other.at_most > self.at_most):
            return False
        if self.at_least is not None and (other.at_least is None or other.at_least < self.at_least):
            return False
        return self.hosts is None or (other.hosts is not None and other.hosts <= self.hosts)


NO_EXTENT = Extent()


@dataclass(frozen=True, kw_only=True)
class FailureKey:
    """Identifies a defect or a failure across edits and runs. It has either a ``rule`` or a ``scenario``."""

    rule: str = ""
    scenario: str = ""
    test: str = ""
    """The name of one test of the scenario, or "" for all of them."""
    check: str = ""
    subject: str = ""
    """What it is about, such as a queue. An empty one matches only a failure that has no subject."""
    blocked_by: str = ""
    """For a scenario or a check that is undecided, the scenario whose known failure is the cause."""

    def __str__(self) -> str:
        name = " ".join(part for part in (self.rule, self.scenario, self.check) if part)
        details = "; ".join(part for part in (self.subject, self.test) if part)
        return f"{name} ({details})" if details else name


@dataclass(frozen=True, kw_only=True)
class KnownFailure:
    """One defect or failure that ``known_failures`` accepts through the day ``expires``, which is in ISO format."""

    key: FailureKey
    owner: str
    reason: str
    expires: str
    cause: str = ""
    """The cause beneath which it is listed, or "" for a single entry, which states no extent."""
    extent: Extent = NO_EXTENT
    ceiling: float | None = None
    """For a slow timer, the longest wait that it explains, in seconds, if the list states that."""

    def covers(self, extent: Extent) -> bool:
        return not self.cause or self.extent.covers(extent)


@dataclass(frozen=True, kw_only=True)
class DefectRecord:
    """A finding as the manifest stores it for comparison, with one record for each of its parts and extents."""

    rule: str
    subject: str
    message: str = ""
    file: str = ""
    line: int = 0
    is_proven: bool = True
    """False for a risk, a warning or a suspect line, which needs no entry, but shows that nothing was repaired."""
    prevents_start: bool = False
    races: tuple[Race, ...] = ()
    part: str = ""
    """The subject as it is listed beneath a cause, such as "port 5672"."""
    extent: Extent = NO_EXTENT
    fix_variant: str = ""
    """The remedy that replaces the rule's usual one for this stack, if any."""
    shown_path: str = ""
    """The file, from the user's folder."""


@dataclass(frozen=True)
class MemberNames:
    """The names and the address by which a check can refer to a broker or a balancer."""

    role: str
    names: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class Baseline:
    """The entries and the defects of a plan or a run, on the ``day`` of its start, which is in ISO format."""

    day: str
    entries: tuple[KnownFailure, ...] = ()
    defects: tuple[DefectRecord, ...] = ()
    deviations: tuple[KnownFailure, ...] = ()
    """The agreement's deviations, each with its metric in place of a check."""
    made_for: dict[str, int] = field(default_factory=dict)
    """The ``size`` that the list records."""
    size: dict[str, int] = field(default_factory=dict)
    """How many brokers, balancers, servers and files the stack has."""
    unlisted_routes: tuple[str, ...] = ()
    """The names of the stack's bound dead-letter routes that the list does not record."""
    queue_changes: tuple[QueueChange, ...] = ()
    """What changes in effect for the queues, if the deployed files were at hand."""
    new_assumptions: tuple[StoredAsAssumption, ...] = ()
    """What the copy assumes for the changed files, and not for the deployed ones, if those were named."""
    has_confirmations: bool = False
    """Whether the list has an entry that confirms an assumption or a loss."""
    parts: tuple[str, ...] = ()
    """All that a defect could have as its ``part``."""
    members: tuple[MemberNames, ...] = ()
    longest_timer: float = 0.0
    """The seconds by which the health checks alone can make one outage longer than another. For drafts only."""
    deployed_timer: float | None = None
    """The same for the deployed files, if they are at hand."""
    deployed_defects: tuple[DefectRecord, ...] = ()
    """Their measured defects, for entries that accept a defect without stating its value."""
    untested_parts: tuple[str, ...] = ()
    """The ports and VIPs other than those through which the load's clients connect."""

    @property
    def unconfirmed(self) -> list[Difference]:
        """The assumptions that leave ``--fail-on-new`` undecided."""
        return [assumption for assumption in self.new_assumptions if assumption.is_blocking]
