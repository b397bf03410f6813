"""The result of a run as typed data. ``manifest.json`` stores it, and every report is rendered from it.

Start at ``Manifest``, near the end. It has a ``ScenarioRecord`` for each test that ran, with that test's ``Check``
results, and a ``Deselected`` for each that did not. Field names are the keys of stored runs, so they cannot be renamed.
The stored lists ``problems`` and ``untested`` follow from the rest, by ``assess`` and ``collect_untested``.

Fields that hold a sentence (``message``, ``reason``, ``verdicts``, ``error``, ``lacking``) are for display. No code
parses them. The parts are plain dataclasses; pydantic validates them as fields of ``Manifest``.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, WithJsonSchema, model_validator
from pydantic.json_schema import SkipJsonSchema

from pytest_rmqha.base.text.location import Location, format_locations
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.change_selection import ChangeSelection
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.model.findings.links import BrokenLink
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.replacement import Replacement
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.stored_differences import StoredAsAssumption, StoredAsMissingPart
from pytest_rmqha.model.findings.subjects import NO_SUBJECTS, Subjects
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.model.stored_number import Number
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.model.waits import WaitLength
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import UpgradeStepReport
from pytest_rmqha.scenarios.catalogue import PROMISE

FORMAT: Final = 3

PASSED = "passed"
FAILED = "failed"
UNDECIDED = "undecided"
HARNESS = "harness"
"""The harness itself failed, which says nothing about the stack."""
SKIPPED = "skipped"
ACCEPTED = "accepted"
"""Every check was made, and each one that failed is an accepted deviation or recovery point."""
WORST_FIRST = (FAILED, UNDECIDED, HARNESS, SKIPPED, ACCEPTED, PASSED)
RESULTS = (FAILED, UNDECIDED, ACCEPTED, PASSED)
"""The outcomes that users see, the worst first."""
SUCCESSFUL = frozenset({PASSED, ACCEPTED})

UNIVERSAL_CHECKS = frozenset(
    {"nothing_confirmed_is_lost", "nothing_comes_from_nowhere", "redeliveries_are_flagged", "order_is_kept"}
)
"""These apply to every workload, so they say nothing specific about one scenario."""
SAFETY_CHECKS = frozenset({"nothing_confirmed_is_lost", "nothing_comes_from_nowhere", "one_holder_outside_transitions"})
"""The lease makes these for every scenario. Nothing that happens after a run can excuse a failure of one."""
STALL_CHECKS = frozenset({"publishing_stalls_for_at_most", "delivery_stalls_for_at_most"})
"""The client records no stall below 0.25 s, so a value of 0 means "less than that"."""
CONNECTION_CHECKS = frozenset({"quiet_clients_are_served_within", "new_connections_are_served_within"})
WAIT_CHECKS = STALL_CHECKS | CONNECTION_CHECKS | {"ordinary_clients_are_served_within"}
"""These limit how long the run's clients wait. Chance decides which client an outage delays most."""
NO_RECOVERY = "no recovery until the fault was repaired"
"""What reports say in place of the length of an outage that has ``needed_repair`` set."""
NO_MESSAGE = "an exception was raised without a message"
DERIVED_LISTS = ("problems", "untested", "known_failures")
"""The keys of a manifest that follow from its other keys. Older manifests lack them."""

Kind = Annotated[
    str, Field(pattern="^(promise|demonstration)$"), WithJsonSchema({"enum": ["promise", "demonstration"]})
]
Outcome = Annotated[str, Field(pattern=f"^({'|'.join(WORST_FIRST)})$"), WithJsonSchema({"enum": list(WORST_FIRST)})]
ReasonCode = Literal[
    "not_applicable",
    "profile",
    "demonstration",
    "not_selected",
    "unaffected",
    "shard",
    "campaign",
    "passed_earlier",
    "failed_earlier",
    "withheld",
    "not_upgraded",
    "no_disks",
]
WITHHELD: Final = "withheld"
"""On servers, the test's fault could have harmed something that is not the run's."""
NO_DISKS: Final = "no_disks"
"""The test applies to the stack, but the machine or the copy could not give the brokers the disks that it needs."""


@dataclass(frozen=True)
class Check:
    """The result of one checker."""

    checker: str
    """The name of the checker, followed by its arguments in brackets if it has any."""
    outcome: Literal["passed", "failed", "undecided"]
    message: str
    value: Number | None = None
    """What was measured, in ``unit``."""
    unit: str = ""
    limit: Number | None = None
    """The bound for ``value``. It is an upper one unless ``is_minimum`` is set."""
    is_minimum: bool = False
    total: int | None = None
    """The population in which ``value`` was counted."""
    metric: str = ""
    """The name of the service level, or "" if the check has none."""
    accepted: bool = False
    """Whether the check has failed, but the agreement covers that."""
    locations: tuple[Location, ...] = ()
    """The suspect lines of the configuration."""
    findings: tuple[str, ...] = ()
    """What the hosts reported."""
    fix: str = ""
    """The change to make, if the check itself knows it."""
    severity: Severity | None = None
    """How serious a failure is, or None if that follows from what is measured."""
    risks_loss: bool = False
    """Whether a failure means that messages can be lost, even if none was."""
    subjects: Subjects = NO_SUBJECTS
    """What the check covers, if that is more than one thing."""
    blames_machine: bool = False
    """Whether it is undecided because the machine was starved, or its clock stepped."""
    needed_repair: bool = False
    """Whether ``value`` is the length of an outage that only the repair of the fault ended."""
    excused_value: Number | None = None
    """What was measured, if a starved machine has left the check without a ``value``."""
    is_worst_case: bool = False
    """Whether ``value`` is computed for the worst moment of a fault, and not measured."""
    is_lower_limit: bool = False
    """Whether ``value`` is a wait that a repair ended before the stack's timers had run out."""
    symptoms: tuple[str, ...] = ()
    """The symptoms that were diagnosed."""
    broken_link: BrokenLink | None = None
    """The link that failed to absorb the fault, or None if the failure concerns no link."""

    @property
    def name(self) -> str:
        """The name of the checker without its arguments."""
        return self.checker.partition("(")[0]

    @property
    def counts_lost(self) -> bool:
        """Whether ``value`` is the number of confirmed messages that were lost, out of ``total``."""
        counts_messages = self.total is not None and self.unit == "messages"
        allows_none = self.limit == 0 and not self.is_minimum
        return counts_messages and allows_none

    @property
    def is_about_recovery_point(self) -> bool:
        return self.metric == "recovery_point"

    @property
    def accepted_as(self) -> str:
        """The kind of entry in the agreement that has accepted this failure, or ""."""
        if not self.accepted:
            return ""
        return "recovery point" if self.is_about_recovery_point else "deviation"

    @property
    def summary(self) -> str:
        message = f"{self.message}. {self.fix.rstrip('.')}" if self.fix else self.message
        return "; ".join((message, *self.findings))


@dataclass(frozen=True)
class Error:
    """The exception that ended a test, with the first line of its message."""

    type: str
    message: str
    locations: tuple[Location, ...] = ()
    """The suspect lines of the configuration."""
    findings: tuple[str, ...] = ()
    """What the hosts reported."""
    stack_not_up: bool = False
    """Whether the stack failed to become healthy before any fault."""
    known_defects: tuple[str, ...] = ()
    """The RabbitMQ bugs that the broker logs prove."""
    repeats_check: bool = False
    """Whether it was raised only to end the test after one of its checks, and says nothing else."""
    further_errors: tuple[str, ...] = ()
    """What else went wrong as the test ended, such as a failed heal or a crash in the logs."""
    check: str = ""
    """The name of the check or audit that raised it, if any."""
    blames_machine: bool = False
    """Whether there is no verdict because the machine was starved."""
    further_checks: tuple[str, ...] = ()
    """For each of ``further_errors``, the check that the stack has failed, or "" if there is no such check."""
    further_locations: tuple[tuple[Location, ...], ...] = ()
    """For each of ``further_errors``, its suspect lines."""
    is_failed_recovery: bool = False
    """Whether a fault was removed, and the wait for the stack to recover from it has run out."""
    subject: str = ""
    """The kind of failure, if known failures must tell it from the others of its ``check``."""
    further_subjects: tuple[str, ...] = ()
    """The same for each of ``further_errors``."""
    kinds: tuple[str, ...] = ()
    """What tells it from the other errors of its test in every run: its statement, or the programs that crashed."""
    further_kinds: tuple[tuple[str, ...], ...] = ()
    """The same for each of ``further_errors``."""
    symptoms: tuple[str, ...] = ()
    """The symptoms that were diagnosed."""
    broken_link: BrokenLink | None = None
    """The link that failed to absorb the fault, or None if the failure concerns no link."""

    @property
    def summary(self) -> str:
        return "; ".join((self.message or NO_MESSAGE, *self.findings))

    def __str__(self) -> str:
        message = ": ".join(part for part in (self.type, self.message) if part)
        return "; ".join((message, *self.findings)) + format_locations(self.locations)


@dataclass(frozen=True)
class Measured:
    """What the fixtures measured in one test. All counts are messages."""

    outage: Number | None = None
    """The longest time for which a client was not served, in seconds, if any client ran."""
    lost: int = 0
    duplicated: int = 0
    unknown: int = 0
    """The messages that were published, but neither confirmed nor refused."""
    dominating: str = ""
    """A description of the longest phase of the outage."""
    play: str = ""
    """The name of the experiment. The tests of one experiment share their measurements."""
    undecided: int = 0
    """The confirmed messages that could not be verified, for the reason in ``why_undecided``."""
    why_undecided: str = ""
    load: Load | None = None
    """What was achieved of the agreement's load."""
    rate: int = 0
    """The messages per second that the scenario's own publishers typically had confirmed, or 0 if it is not known."""
    needed_repair: bool = False
    """Whether clients did not recover from a fault until it was repaired, so that ``outage`` is no recovery time."""
    ordinary_outage: WaitLength | None = None
    """The longest time for which a client without timers of its own was not served, if such clients ran."""
    longest_delay: WaitLength | None = None
    """The longest time from publishing a message to its delivery, if that was measured."""
    at_risk: int | None = None
    """The confirmed messages that were not yet acknowledged in the queues that a fault struck, if they were counted."""
    is_lower_limit: bool = False
    """Whether a fault was repaired before the stack's timers had run out, so that ``outage`` is a lower limit."""
    held: Number = 0.0
    """The seconds for which the run kept the clients waiting on purpose. The outages leave them out; checks do not."""
    why_intended: str = ""
    """The reason that the scenario gave beforehand for the loss, if that covers every lost message."""

    @property
    def experiment(self) -> str:
        """The name of the experiment, or "" if the test ran its own faults. It is stored as ``play``."""
        return self.play


@dataclass(frozen=True)
class FaultPair:
    """Two faults of which one began during the other or its recovery."""

    first: str
    second: str
    episodes: int
    """The number of episodes in which that happened."""


@dataclass(frozen=True)
class Reduction:
    """The result of shrinking a schedule that fails ``check``."""

    check: str
    before: int
    """The number of steps in the original schedule."""
    after: int
    """The number of steps in the reduced schedule."""
    failures: int
    """In how many of its ``replays`` the reduced schedule failed."""
    replays: int
    is_minimal: bool = False
    """False if the time ran out first."""
    file: str = ""
    """The reduced schedule, relative to the run's folder, or "" if the failure did not reproduce at all."""
    steps: tuple[str, ...] = ()


@dataclass(frozen=True)
class CampaignResult:
    """The episodes of a campaign or replay."""

    offered: tuple[str, ...]
    """The names of the faults that the stack allows."""
    episodes: int = 0
    faults: int = 0
    """The number of faults that were confirmed and healed."""
    seconds: Number = 0.0
    pairs: tuple[FaultPair, ...] = ()
    unsuccessful: tuple[str, ...] = ()
    """The saved schedules of the episodes that did not pass, relative to the run's folder."""
    reduction: Reduction | None = None


@dataclass(frozen=True)
class ScenarioRecord:
    """The result of one test."""

    ids: Annotated[tuple[str, ...], Field(min_length=1)]
    nodeid: str
    kind: Kind
    outcome: Outcome
    seconds: Number
    measured: Measured = Measured()
    verdicts: tuple[str, ...] = ()
    """The ``checks``, formatted as lines."""
    error: str = ""
    """The ``exception``, formatted as a line."""
    accepted: tuple[str, ...] = ()
    """The lines of the failed checks that the agreement covers."""
    costs: tuple[str, ...] = ()
    """What the settings cost, whether or not the test passed."""
    notes: tuple[Note, ...] = ()
    checks: tuple[Check, ...] = ()
    exception: Error | None = None
    losses: tuple[Loss, ...] = ()
    """What the change takes from today's clients, and only this test has shown. The manifest lists them too."""
    runbook: tuple[RunbookStep, ...] = ()
    campaign: CampaignResult | None = None
    former_nodeid: str = ""
    """The node id that a renamed test had, or ""."""
    upgrade: UpgradeStepReport | None = None
    observed: tuple[str, ...] = ()
    """If the test has failed, what was abnormal during its faults, as sentences without a full stop."""
    leads: tuple[Lead, ...] = ()
    """If a promise has failed, the settings that are worth a look where no rule explains it, the likeliest first."""
    is_combined: bool = False
    """Whether it also has the losses and failed checks of other attempts. ``displaced`` then has each attempt."""

    @property
    def problems(self) -> tuple[Check | Error, ...]:
        """The checks that did not pass, and the exception that ended the test unless it only repeats one of them."""
        checks = tuple(check for check in self.checks if check.outcome != PASSED)
        if self.exception is None or self.exception.repeats_check:
            return checks
        return (*checks, self.exception)

    @property
    def is_untestable(self) -> bool:
        """Whether the configuration itself leaves the test undecided, so that repeating it cannot help."""
        if self.exception is None or self.outcome not in (UNDECIDED, HARNESS):
            return False
        return self.exception.type in ("UnsupportedSetting", "GapInCopy", "UserInputError")

    @property
    def safety_failures(self) -> tuple[Check, ...]:
        failed = (check for check in self.checks if check.outcome == FAILED and not check.accepted)
        return tuple(check for check in failed if check.name in SAFETY_CHECKS or check.counts_lost)

    @property
    def locations(self) -> tuple[Location, ...]:
        """The suspect lines, each once: those of the checks, else those of the exception."""
        locations: list[Location] = []
        for problem in self.problems:
            locations.extend(problem.locations)
        if not locations and self.exception:
            return self.exception.locations
        return tuple(dict.fromkeys(locations))


@dataclass(frozen=True)
class Reason:
    """Why a test is deselected, as a sentence and as a code."""

    text: str
    code: ReasonCode = "not_applicable"
    profile: str = ""
    """For the code "profile", the profile that includes the test."""
    shard: str = ""
    """For the code "shard", the shard that runs the test, such as "2/3"."""
    run: str = ""
    """For the codes "passed_earlier" and "failed_earlier", the run that has the verdict."""
    suits_stack: bool = True
    """For the code "profile", whether that profile would run the test on this stack."""


@dataclass(frozen=True)
class Deselected:
    """A test that was collected but not run."""

    nodeid: str
    ids: tuple[str, ...]
    reason: str
    """The sentence that says why. ``code`` says the same for programs."""
    kind: Kind = PROMISE
    code: ReasonCode = "not_applicable"
    profile: str = ""
    """For the code "profile", the profile that includes the test."""
    shard: str = ""
    """For the code "shard", the shard that runs the test, such as "2/3"."""
    run: str = ""
    """For the codes "passed_earlier" and "failed_earlier", the run that has the verdict."""
    suits_stack: bool = True
    """For the code "profile", whether that profile would run the test on this stack."""

    @classmethod
    def because(cls, reason: Reason | str, nodeid: str, ids: tuple[str, ...], kind: str = PROMISE) -> Deselected:
        """Return the record of a deselected test. A plain string means that the test does not apply to the stack."""
        if isinstance(reason, str):
            reason = Reason(reason)
        return cls(
            nodeid=nodeid,
            ids=ids,
            reason=reason.text,
            kind=kind,
            code=reason.code,
            profile=reason.profile,
            shard=reason.shard,
            run=reason.run,
            suits_stack=reason.suits_stack,
        )

    @property
    def is_settled(self) -> bool:
        """Whether the earlier run named in ``run`` has the verdict of this test."""
        return self.code in ("passed_earlier", "failed_earlier")

    @property
    def has_failed(self) -> bool:
        return self.code == "failed_earlier"


@dataclass(frozen=True, kw_only=True)
class RunProblem:
    """One reason why a test did not pass, or why the stack was not started. Accepted failures are not among them."""

    source: Literal["check", "exception", "upgrade", "earlier_run", "refusal"]
    """With "upgrade", it is a check that sums up the findings of a step, which reports list with that step."""
    result: str
    """The result of its test, which is "failed" or "undecided". A refusal counts as failed."""
    severity: Severity
    message: str
    """It is never empty."""
    name: str = ""
    """The name of the check, or the type of the exception."""
    ids: tuple[str, ...] = ()
    nodeid: str = ""
    kind: Kind = PROMISE
    locations: tuple[Location, ...] = ()
    """The suspect lines of the configuration."""
    findings: tuple[str, ...] = ()
    """What the hosts reported."""
    fix: str = ""
    """The change to make, if the check itself knows it."""
    subjects: tuple[str, ...] = ()
    """The queues, balancers, ports or faults for which the check has failed, if it names them."""
    lost: int = 0
    """The confirmed messages that the check found missing."""
    waited: Number | None = None
    """The seconds for which the load's clients waited, if that is what has failed."""
    needed_repair: bool = False
    """Whether only the repair of the fault ended that wait."""
    risks_loss: bool = False
    """Whether messages can be lost, even if none was."""
    is_lower_limit: bool = False
    """Whether the run cut that wait short."""
    is_worst_case: bool = False
    """Whether the check has failed for a time that was computed for the worst moment of a fault, and not measured."""
    broken_link: BrokenLink | None = None

    @property
    def is_undecided_part(self) -> bool:
        """Whether it is an undecided check of a promise that has failed for another reason."""
        return self.result == FAILED and self.kind == PROMISE and self.severity is Severity.UNDECIDED

    @property
    def summary(self) -> str:
        message = f"{self.message}. {self.fix.rstrip('.')}" if self.fix else self.message
        return "; ".join((message, *self.findings))


@dataclass(frozen=True, kw_only=True)
class Untested:
    """Something that the result says nothing about."""

    code: str
    """The kind of item: a key of ``TEXTS`` in ``results.verdict.untested``, or "note" or "withheld" for free text."""
    text: str
    names: tuple[str, ...] = ()
    """The queues, ports, files or tests that it concerns."""
    ids: tuple[str, ...] = ()
    """The scenarios that it concerns."""
    is_general: bool = False
    """Whether it follows from the kind of run, and says nothing about this stack in particular."""
    details: dict[str, str] = field(default_factory=dict)
    """The values within ``text``, from which it can be worded in another language."""


@dataclass(frozen=True)
class Gap:
    """Something that a merge lacks. ``code`` is "not_reached", "other", or the reason code of the deselected test."""

    text: str
    code: ReasonCode | Literal["not_reached", "other"] = "other"
    nodeid: str = ""
    shard: str = ""
    run: str = ""


@dataclass(frozen=True)
class Phase:
    """A part of an outage. ``label`` says what the clients waited for."""

    label: str
    seconds: Number


@dataclass(frozen=True)
class FaultOutage:
    """The outage that one fault caused."""

    fault: str
    seconds: Number = 0.0
    """The longest stall of any client, or 0 if it was below 0.25 s. The ``phases`` add up to it."""
    phases: tuple[Phase, ...] = ()
    at: str = ""
    """The time of injection in UTC, or "" if it is not known."""
    lasted: Number | None = None
    """The seconds until the fault was healed, if it was."""
    is_combined: bool = False
    """Whether the fault consists of several failures."""
    waited_until_repair: Number | None = None
    """The seconds of the fault for which a client that was not served again had waited, or 0. Older runs lack it."""
    needed_repair: bool = False
    """Whether clients did not recover until the fault was repaired, so that ``seconds`` is no recovery time."""
    refused_until_repair: Number = 0.0
    """The seconds of the fault for which a client that was not served again had tried to connect, or 0."""
    is_lower_limit: bool = False
    """Whether clients were waiting at the repair, but the stack's timers had not run out. It may have recovered."""

    @property
    def longest(self) -> Phase:
        return max(self.phases, key=lambda phase: phase.seconds, default=Phase("", 0.0))


@dataclass(frozen=True)
class FileChange:
    """A change to one file, on all ``members`` that share it."""

    name: str
    members: tuple[str, ...]
    what: str
    """One of "changed", "new" and "gone"."""
    lines: tuple[str, ...] = ()
    """The lines that differ, each starting with + or -."""
    note: str = ""
    """Why lines are missing, if any are."""


@dataclass(frozen=True)
class Setting:
    """The value of an option, and where it was set."""

    value: Any
    source: str = ""


@dataclass(frozen=True)
class Shard:
    """Part ``index`` of a run that was divided into ``count`` parts."""

    index: int
    count: int
    of: str = ""
    """A digest of the tests that were divided."""

    def __str__(self) -> str:
        return f"{self.index}/{self.count}"


@dataclass(frozen=True)
class Commit:
    """The last Git commit of the configuration folder, and whether the folder has uncommitted changes."""

    commit: str
    changed: bool = False


@dataclass(frozen=True)
class Objective:
    """The time limit for one measure in one situation."""

    situation: str
    measure: str
    seconds: Number
    agreed: bool
    """Whether the limit comes from the agreement file."""


@dataclass(frozen=True)
class AgreedDeviation:
    """Permission for one scenario to miss a service level, until the permission ``expires``."""

    scenario: str
    measure: str
    seconds: Number
    owner: str
    reason: str
    expires: str


@dataclass(frozen=True)
class Agreement:
    """The service levels in force and the agreed deviations. ``sha256`` is empty if there was no agreement file."""

    sha256: str = ""
    objectives: tuple[Objective, ...] = ()
    deviations: tuple[AgreedDeviation, ...] = ()
    load: Load | None = None


@dataclass(frozen=True)
class StackHost:
    """A host of the stack, and what runs on it. ``address`` is "" if it is not known."""

    name: str
    address: str = ""
    brokers: int = 0
    proxies: tuple[str, ...] = ()
    """The program of each proxy, such as "haproxy"."""


@dataclass(frozen=True)
class StackLayout:
    """The hosts of the stack, and its VIP or ""."""

    hosts: tuple[StackHost, ...] = ()
    vip: str = ""

    @classmethod
    def of(cls, topology: Topology) -> StackLayout:
        hosts = []
        for host in topology.hosts:
            brokers = [broker for broker in topology.brokers if broker.address == host.address]
            proxies = tuple(proxy.program for proxy in topology.balancers if proxy.address == host.address)
            hosts.append(StackHost(name=host.name, address=host.address, brokers=len(brokers), proxies=proxies))
        return cls(tuple(hosts), topology.vip or "")

    @property
    def broker_count(self) -> int:
        return sum(host.brokers for host in self.hosts)


@dataclass(frozen=True)
class ServerHost:
    name: str
    address: str
    system: str
    versions: dict[str, str]


@dataclass(frozen=True)
class ServerChange:
    """A command that changed something on a server. ``at`` is in UTC."""

    at: str
    host: str
    command: str


@dataclass(frozen=True)
class ServerDifference:
    """A difference between the servers before and after the run, in something that the run did not create."""

    text: str
    restore: str = ""
    """How to undo it, or "" if it is expected."""
    is_expected: bool = False


@dataclass(frozen=True)
class ServersReport:
    """The servers that were tested."""

    cluster: str
    hosts: tuple[ServerHost, ...]
    client_host: str = ""
    changes: tuple[ServerChange, ...] = ()
    traces: tuple[str, ...] | None = None
    """What the run left behind according to the final audit, or None if there was no audit."""
    differences: tuple[ServerDifference, ...] | None = None
    """None if the state before and after the run was not compared."""
    also_affected: tuple[str, ...] = ()
    """The things outside the stack that the operator allowed faults to reach."""
    unexplained_addresses: tuple[str, ...] = ()
    """The addresses that no file explains, and whose failover was therefore not tested."""


class StackIdentity(BaseModel):
    """What a stack was made of. All fields are empty if it never started."""

    # Sessions without scenarios must not pay for building the validators.
    model_config = ConfigDict(frozen=True, defer_build=True)

    images: dict[str, Any] = Field({}, description="Service -> image id")
    image_tags: dict[str, Any] = Field({}, description="Service -> image tag")
    stack: dict[str, Any] = Field({}, description="Versions of programs, and the size of the engine's machine")
    made_of: dict[str, Any] = Field({}, description="Digest of the resolved Compose file")


class Manifest(StackIdentity):
    """The result of a run of pytest-rmqha (manifest.json). The hook pytest_rmqha_manifest can add further keys."""

    model_config = ConfigDict(extra="allow")

    format: Literal[3] = FORMAT
    run: str = Field(description="The name of the run and of its folder")
    started: str = Field("", description="UTC, in ISO 8601")
    finished: str = ""
    exit_status: int | None = Field(None, description="pytest's exit status; null if the run is unfinished")
    unfinished: bool = Field(False, description="The run is in progress or was killed")
    ended_by: str = Field("", description="What ended the session early")
    seed: int = 0
    again: str = Field("", description="The command line that runs the same tests again, with the same seed")
    settings: dict[str, Setting]
    versions: dict[str, Any] = Field({}, description="Versions of Python, the kernel and the packages")
    agreement: Agreement = Agreement()
    baseline: Baseline | None = Field(None, description="The known failures and the files' defects, if compared")
    replacements: list[Replacement] = Field([], description="Lines to paste that repair several findings in one place")

    # The tests and their results
    promises: list[str] = Field([], description="Ids of the promises that a complete run of this profile tests")
    own_scenarios: dict[str, str] = Field({}, description="Id -> title of user-defined scenarios")
    scenarios: list[ScenarioRecord]
    left_out: list[Deselected] = Field(description="The deselected tests, each with its reason")
    not_reached: list[str] = Field([], description="Node ids of the tests that had not run when the session ended")
    narrowed: list[str] = Field([], description="How the command line restricted collection")
    uncollected: list[str] = Field([], description="Files that could not be collected")
    outages: dict[str, list[FaultOutage]] = Field({}, description="Experiment -> its faults, in order of injection")
    shard: Shard | None = None
    judges_every_loss: bool = Field(False, description="An undeclared loss failed its test, however the test ended")
    outages_under_load: bool = Field(False, description="No outage includes a wait that began after the load had ended")
    rates_problems: bool = Field(False, description="Checks have their severity, and exceptions their repeats_check")

    # What was tested
    layout: StackLayout | None = Field(None, description="The hosts, what runs on them, and the VIP")
    deployment: Description | None = Field(None, description="What was understood of --rmq-deployment")
    servers: ServersReport | None = Field(None, description="Set if the servers themselves were tested, not a copy")
    missing_parts: list[StoredAsMissingPart] = Field(
        [], description="What the brokers or balancers need, and the copy lacked"
    )
    unconfirmed: list[StoredAsAssumption] = Field(
        [], description="What the copy made up, and the user has yet to confirm"
    )
    config_digest: str = Field("", description="SHA-256 of the Compose file, configuration, variants and agreement")
    config_sha256: dict[str, dict[str, str]] = Field({}, description="Member -> file -> SHA-256 of its masked text")
    keyed_digests: dict[str, dict[str, str]] | None = Field(
        None, description="A machine's key -> input -> HMAC. If null, the other digests are of the unmasked files"
    )
    imported_sha256: dict[str, str] = Field({}, description="Definitions imported after the start: file -> SHA-256")
    code_sha256: dict[str, str] | None = Field(None, description="Source file of the tests -> SHA-256")
    config_commit: Commit | None = None
    config_changes: list[FileChange] | None = Field(None, description="The files that differ from --rmq-config-base")
    differences: list[ListedDifference] | None = Field(
        None, description="What differs in effect from --rmq-config-base"
    )
    losses: list[Loss] = Field([], description="What the change takes from the clients of --rmq-config-base")
    unused_confirmations: list[str] = Field([], description="The losses that the agreement confirms in vain")
    selection: ChangeSelection | None = Field(None, description="What --rmq-affected has left out, and why")
    images_asked: dict[str, str] = Field({}, description="Role -> image tag, known before the stack starts")
    settled_on: StackIdentity | None = Field(None, description="With --rmq-resume, the stack of the earlier run")

    # The start and end of the stack
    preflight: list[str] = Field([], description="Warnings from the checks of the files before the start")
    refused: list[str] = Field([], description="Configuration errors that prevented the start, as lines")
    refused_locations: list[Location] = Field([], description="The same errors as data")
    bring_up: dict[str, Number] = Field({}, description="Step -> seconds")
    bring_up_seconds: Number = 0.0
    keepalived_checks: dict[str, dict[str, bool]] = Field({}, description="Balancer -> script -> passed at the start")
    kept: list[str] | None = Field(None, description="How to access a stack that was left running")

    # For a result that combines several runs
    merged: list[str] = Field([], description="The runs that a merge consists of")
    merged_before: list[str] = Field([], description="The runs within those that were merges themselves")
    of_shards: bool = Field(False, description="At least one of the merged runs was a shard")
    displaced: list[ScenarioRecord] = Field([], description="Further attempts at a test that still count")
    gaps: list[Gap] = Field([], description="Results or evidence that a merge or a parallel run is missing")
    lacking: list[str] = Field([], description="The same gaps as plain sentences, as older formats stored them")
    altered: list[str] = Field([], description="Files that were changed or removed after their run had ended")

    file_stems: SkipJsonSchema[dict[str, str]] = Field({}, exclude=True)
    """Experiment -> the name of its chart and logs in the run's folder, if that differs. It is never stored."""

    @model_validator(mode="before")
    @classmethod
    def _drop_derived_lists(cls, data: Any) -> Any:
        """Drop the stored copies of these lists, which could contradict the records after a merge or a migration."""
        if not isinstance(data, dict):
            return data
        return {key: value for key, value in data.items() if key not in DERIVED_LISTS}

    def setting(self, name: str) -> Any:
        """Return the value of a setting, or None if the run did not have it."""
        return self.settings[name].value if name in self.settings else None

    @property
    def attempts(self) -> list[ScenarioRecord]:
        """Every attempt at a test that counts, as its own run recorded it."""
        return [*(record for record in self.scenarios if not record.is_combined), *self.displaced]

    @property
    def subject(self) -> str:
        """The deployment that the run tested, or else its topology."""
        return str(self.setting("deployment") or self.setting("topology"))

    @property
    def cluster(self) -> str:
        """The name of the cluster whose servers the run was for, even if it never reached them. It is "" for a copy."""
        if self.servers:
            return self.servers.cluster or "?"
        if self.setting("servers"):
            return str(self.setting("confirm") or "?")
        return ""

    @property
    def has_upgrade(self) -> bool:
        return any(record.upgrade for record in self.scenarios)

    @property
    def has_campaign(self) -> bool:
        """Whether it has the result of a campaign or a replay."""
        return any(record.campaign for record in self.scenarios)

    @property
    def needs_cleaning(self) -> bool:
        """Whether the run was on servers, and no final audit has shown that it left nothing there."""
        if self.servers is None:
            return bool(self.cluster)
        was_audited = self.servers.traces is not None
        return not was_audited or bool(self.servers.traces)

    @property
    def unexpected_differences(self) -> list[ServerDifference]:
        """What is different on the servers after the run, and should not be."""
        if self.servers is None or self.servers.differences is None:
            return []
        return [difference for difference in self.servers.differences if not difference.is_expected]

    @property
    def has_withheld(self) -> bool:
        """Whether a test that applies was left out, to protect the servers or for want of disks."""
        return any(test.code in (WITHHELD, NO_DISKS) for test in self.left_out)

    @property
    def has_audit_findings(self) -> bool:
        """Whether the servers themselves rule out SAFE, whatever the tests found."""
        has_unexplained = bool(self.servers and self.servers.unexplained_addresses)
        return self.needs_cleaning or bool(self.unexpected_differences) or has_unexplained

    @property
    def own_folder(self) -> str:
        """The folder of the user's deployment or configuration, or "" for the reference."""
        return self.deployment.folder if self.deployment else str(self.setting("config") or "")

    @property
    def untestable(self) -> list[Error]:
        """The errors of tests that the configuration itself leaves undecided, so that repeating them cannot help."""
        return [record.exception for record in self.scenarios if record.exception and record.is_untestable]

    def as_dict(self) -> dict[str, Any]:
        """Return the manifest as plain data, without the keys that were never set."""
        return self.model_dump(exclude_unset=True) | {"format": FORMAT}


def worst(outcomes: Iterable[str]) -> str:
    return min(outcomes, key=WORST_FIRST.index, default=PASSED)


def name_outcome(outcome: str) -> str:
    """Return the outcome that users see, one of ``RESULTS``. A skip or an error of the harness is undecided."""
    return outcome if outcome in RESULTS else UNDECIDED


def requires_profile(profile: str) -> Reason:
    return Reason(f"requires --rmq-profile={profile}", "profile", profile=profile)
