"""Watches a broker that is started without its peers.

A broker counts as waiting for its peers if it serves no clients and either of these is true:

- It reported at least 5 s ago that it waits, and has not logged the end of that wait. Every boot logs the report. One
  that continues serves clients about a second later (3.10.8), but took 13 s on a starved machine (3.13.7).
- It has been *silent* for 70 s: only its distribution port listens. This works at any log level. A normal boot serves
  within 15 s, and one that continues alone first dials its dead peers for 40 s.

A report proves nothing if it announces a wait of at most those 5 s. Such a broker is watched until it gives up, which
takes up to twice as long (3.10.8). Otherwise the speed of its peers' boot would decide whether it does.

The broker that was stopped last normally starts alone. However, Mnesia blocks its start while only a stopped peer knows
the outcome of a transaction (``max_wait_for_decision``, infinity by default). The operator must then start that peer,
and nothing is lost.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.cluster import start_in_order
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.node import find_awaited_peers

WAITING = "Waiting for Mnesia tables"
LOADED = "Successfully synced tables"  # "... from a peer", even if it has loaded them from its own disk
# "Waiting for Mnesia tables for 30000 ms, 9 retries left"
ANNOUNCED_WAIT = re.compile(rf"{WAITING} for (?P<milliseconds>\d+) ms, (?P<retries>\d+) retries left")
# The cause and the remedy that a failed boot logs (rabbit_prelaunch_errors.erl, v3.10.8).
FAILED = "Timeout contacting cluster nodes"
REMEDY = "rabbitmqctl force_boot"

# Reads the Raft state of the metadata store. Khepri logs nothing for minutes, but its member keeps requesting votes.
ELECTION = "[element(2, Member) || Member <- ets:lookup(ra_state, rabbitmq_metadata)]."
REQUESTS_VOTES = re.compile(r"pre_vote|candidate")  # [pre_vote]

EPMD = 4369
DISTRIBUTION = 25672
EPHEMERAL = 32768  # the start of the kernel's default ip_local_port_range

# The seconds of evidence that prove a wait, as explained above.
MIN_REPORTED_WAIT = 5.0
MIN_SILENT_WAIT = 70.0
# The seconds of watching that a scenario's time limit already includes.
USUAL_WATCH = 45.0
MAX_WATCH = seconds(90)
EXCLUDED_FOR = 35.0
"""Seconds after its start for which a refused broker must not serve, unless it has reported for 5 s that it waits.

A normal boot serves within 15 s. ``watch_waiting`` needs 70 s because dead peers are dialled repeatedly, for 7 s each
time, whereas a peer that refuses the cookie answers at once.
"""

# A row of /proc/net/tcp in the state LISTEN (0A), with its address and port: "0: 00000000:1628 00000000:0000 0A ..."
LISTENING = re.compile(r"^\s*\d+:\s+([0-9A-F]+):([0-9A-F]{4})\s+\S+\s+0A\s", re.MULTILINE)
USER_COLUMN = 7
# Addresses in that table are hexadecimal. These are the length of an IPv4 address, "::ffff:" and "::1".
IPV4_DIGITS = 8
IPV4_MAPPED_PREFIX = "0" * 16 + "FFFF0000"
IPV6_LOOPBACK = "0" * 24 + "01000000"

NORMAL_BOOT = 20.0
"""Seconds for a boot on two busy cores. Mnesia is queried only after that, because a query slows the boot."""


@dataclass(frozen=True)
class PeerWait:
    """Evidence that a broker waited for its peers."""

    reported: bool  # whether it reported that it was waiting
    served: frozenset[int]  # client ports that it listened on at any poll
    silent_for: float  # seconds for which only its distribution port had been listening
    lasted: float  # seconds since its start
    reported_for: float = 0.0  # seconds since the first poll that saw the report
    polls: int = 0
    is_brief: bool = False  # whether it announced a wait that is too short to prove anything
    gave_up: bool = False  # whether it logged, after such a wait, that its boot had failed
    has_loaded: bool = False  # whether it has loaded its Mnesia tables, so that its boot goes on

    @property
    def has_stopped_waiting(self) -> bool:
        return bool(self.served) or self.gave_up

    @property
    def waited(self) -> bool:
        has_reported_enough = self.reported_for >= MIN_REPORTED_WAIT and not self.is_brief
        has_been_silent = self.silent_for >= MIN_SILENT_WAIT and not self.has_loaded
        return not self.has_stopped_waiting and (has_reported_enough or has_been_silent)

    @property
    def proves_exclusion(self) -> bool:
        """Whether a broker that its peers refuse was watched for long enough."""
        return self.polls > 0 and (self.reported_for >= MIN_REPORTED_WAIT or self.lasted >= EXCLUDED_FOR)

    def __str__(self) -> str:
        if self.gave_up:
            return f"started alone for {self.lasted:.0f} s: it gave up waiting for its peers, and its boot failed"
        if self.served:
            ports = ", ".join(str(port) for port in sorted(self.served))
            return f"started alone for {self.lasted:.0f} s: it accepted clients on {ports}"
        if self.has_loaded:
            return f"started alone for {self.lasted:.0f} s: it loaded its Mnesia tables without its peers"
        verb = "reported" if self.reported else "did not report"
        silence = f"only its distribution port listened for the last {self.silent_for:.0f} s"
        return f"started alone for {self.lasted:.0f} s: it {verb} waiting for its peers, {silence}"


def extend_by_watch_time(budget: Budget, *waits: PeerWait | SoloStart | None) -> Budget:
    """Return ``budget`` plus the watch time beyond 45 s, during which the experiment itself kept the peers down."""
    watched = sum(wait.lasted for wait in waits if wait is not None)
    excess = max(0.0, watched - USUAL_WATCH)
    return replace(budget, stated=budget.stated + excess)


def watch_waiting(node: Node, since: float, series: Series | None = None) -> PeerWait:
    """Watch a broker, started at ``since`` (monotonic seconds), until it waits, serves or gives up, or for 90 s."""
    what = f"{node} to wait for its peers"
    observer = _BootObserver(node, since, series)
    return observer.watch(lambda wait: wait.waited or wait.gave_up, what=what, within=MAX_WATCH)


def watch_excluded(node: Node, since: float, series: Series | None = None) -> PeerWait:
    """Watch a refused broker, started at ``since``, until it serves, has waited for 5 s, or 35 s have passed."""
    what = f"{node} to stay out of the cluster"
    observer = _BootObserver(node, since, series)
    return observer.watch(lambda wait: wait.proves_exclusion, what=what, within=seconds(EXCLUDED_FOR + 20))


class _BootObserver:
    """Accumulates the evidence on a booting broker over several polls."""

    def __init__(self, node: Node, started_at: float, series: Series | None) -> None:
        self._node = node
        self._started_at = started_at
        self._series = series
        self._silent_since: float | None = None
        self._reported_since: float | None = None
        self._is_brief = False
        self.evidence = PeerWait(reported=False, served=frozenset(), silent_for=0.0, lasted=0.0)

    def poll(self) -> PeerWait:
        """Look at the broker once, and return the updated evidence."""
        # The log comes first, because the container of a broker that has given up may have exited.
        may_give_up = self._is_brief and not self.evidence.gave_up
        if may_give_up and any(FAILED in line for line in self._node.read_log(self._started_at)):
            self.evidence = replace(self.evidence, gave_up=True, lasted=clock.now() - self._started_at)
            return self.evidence

        ports = listening_ports(self._node)
        now = clock.now()
        if self._node.distribution_port not in ports:
            self._silent_since = None  # if the broker has restarted, its silence begins anew
        elif self._silent_since is None:
            self._silent_since = now

        # Without distribution, a query would fail only after it has started rabbitmqctl.
        may_report = self._reported_since is None and self._node.distribution_port in ports
        if may_report and reports_waiting(self._node, self._started_at, self._series):
            self._reported_since = now
            self._is_brief = announces_brief_wait(self._node, self._started_at)
        uses_mnesia = self._series is None or not self._series.metadata_needs_majority
        has_reported = self._reported_since is not None
        has_loaded = uses_mnesia and has_reported and has_loaded_tables(self._node, self._started_at)
        if has_loaded:
            self._reported_since = None

        self.evidence = PeerWait(
            reported=self._reported_since is not None,
            served=self.evidence.served | client_ports(ports, self._node),
            silent_for=0.0 if self._silent_since is None else now - self._silent_since,
            lasted=now - self._started_at,
            reported_for=0.0 if self._reported_since is None else now - self._reported_since,
            polls=self.evidence.polls + 1,
            is_brief=self._is_brief,
            gave_up=self.evidence.gave_up,
            has_loaded=has_loaded,
        )
        return self.evidence

    def watch(self, is_enough: Callable[[PeerWait], bool], *, what: str, within: Budget) -> PeerWait:
        """Poll until the broker serves clients, the evidence ``is_enough``, or the time is up. Ignore failed polls."""
        matches_in_time(
            self.poll,
            lambda wait: is_enough(wait) or bool(wait.served),
            what=what,
            within=within,
            every=0.5,
            ignore=(ToolFailed,),
        )
        return self.evidence


def reports_waiting(node: Node, since: float, series: Series | None = None) -> bool:
    """Return whether the broker has logged that it waits for Mnesia tables or, with Khepri, is requesting votes."""
    if series is None or not series.metadata_needs_majority:
        return any(WAITING in log_line for log_line in node.read_log(since))
    try:
        return REQUESTS_VOTES.search(node.evaluate(ELECTION)) is not None
    except ToolFailed:  # the Erlang VM is not running yet
        return False


def has_loaded_tables(node: Node, since: float) -> bool:
    """Return whether the broker's latest wait for Mnesia tables has ended. A boot waits several times."""
    reports = [log_line for log_line in node.read_log(since) if WAITING in log_line or LOADED in log_line]
    return bool(reports) and LOADED in reports[-1]


def announces_brief_wait(node: Node, since: float) -> bool:
    """Return whether all attempts that the broker first announces take at most ``MIN_REPORTED_WAIT`` together."""
    announcement = ANNOUNCED_WAIT.search("\n".join(node.read_log(since)))
    if announcement is None:
        return False
    attempts = int(announcement["retries"]) + 1
    return attempts * int(announcement["milliseconds"]) / 1000 <= MIN_REPORTED_WAIT


def client_ports(ports: frozenset[int], node: Node | None = None) -> frozenset[int]:
    """Return the ports other than epmd and distribution, counting ephemeral ones only once distribution is up.

    Early in its boot a broker briefly listens on an ephemeral port, to check whether its node name is in use.
    """
    epmd = node.epmd_port if node else EPMD
    distribution = node.distribution_port if node else DISTRIBUTION
    others = frozenset(ports - {epmd, distribution})
    if distribution in ports:
        return others
    return frozenset(port for port in others if port < EPHEMERAL)


def start_timed(node: Node, *others: Node) -> float:
    """Start the brokers without waiting for them, and return the time just before, from which they are watched."""
    started = clock.now()
    start_in_order((node, *others))
    return started


def listening_ports(node: Node) -> frozenset[int]:
    """Return the node's listening TCP ports from /proc, except those on loopback addresses.

    Raise ToolFailed if the table's header is missing, because the output must then have been lost.
    """
    table = node.read_sockets()
    if "local_address" not in table:
        raise ToolFailed(f"could not read the listening ports of {node}: {table.strip()[:100]!r}")
    if node.hosts is not None and node.hosts.is_shared(node.service):
        table = _select_own_listeners(table, node)
    return frozenset(int(port, 16) for address, port in LISTENING.findall(table) if not _is_loopback(address))


def _select_own_listeners(table: str, node: Node) -> str:
    """Return the rows of the user who listens on the distribution port, which a broker opens before any client port."""
    rows_by_user: dict[str, list[str]] = {}
    broker_user = ""
    for row in table.splitlines():
        if listener := LISTENING.match(row):
            user = row.split()[USER_COLUMN]
            rows_by_user.setdefault(user, []).append(row)
            if int(listener[2], 16) == node.distribution_port:
                broker_user = user
    return "\n".join(rows_by_user.get(broker_user, []))


def _is_loopback(address: str) -> bool:
    """Test an address from /proc/net, whose words are in host byte order: 127.0.0.11 is 0B00007F."""
    if len(address) == IPV4_DIGITS or address.startswith(IPV4_MAPPED_PREFIX):
        return address.endswith("7F")
    return address == IPV6_LOOPBACK


@dataclass(frozen=True)
class SoloStart:
    """The start of a broker that should not need its peers."""

    after: float | None = None  # seconds from its start until it ran; None if it did not
    in_doubt_with: tuple[str, ...] = ()  # stopped peers that it needed to resolve a transaction
    lasted: float = 0.0  # seconds until it was seen to need those peers

    @property
    def as_documented(self) -> bool:
        return self.after is not None or bool(self.in_doubt_with)

    def __str__(self) -> str:
        if self.after is not None:
            return f"the broker that was stopped last ran without the others after {self.after:.0f} s"
        if self.in_doubt_with:
            peers = ", ".join(self.in_doubt_with)
            return f"the broker that was stopped last needed {peers} to resolve a Mnesia transaction"
        return "the broker that was stopped last did not come up without the others"


def watch_solo_start(node: Node, since: float) -> SoloStart:
    """Watch a broker, started at ``since``, until it runs, names the peers that it needs, or 90 s have passed."""

    def poll() -> SoloStart:
        with contextlib.suppress(ToolFailed):
            if node.name in node.running_peers():
                return SoloStart(after=clock.now() - since)
        if clock.now() - since < NORMAL_BOOT:
            return SoloStart()
        return SoloStart(in_doubt_with=find_awaited_peers(node.evaluate), lasted=clock.now() - since)

    try:
        return await_match(
            poll,
            lambda start: start.as_documented,
            what=f"{node} to start without its peers",
            within=MAX_WATCH,
            ignore=(ToolFailed,),
        )
    except BudgetSpent:
        return SoloStart()


@dataclass(frozen=True)
class FailedBoot:
    """Observations of a broker that was started alone until its boot failed."""

    tries: int = 0  # how often it logged that it was waiting
    logged_failure: bool = False  # whether it logged the cause and the remedy
    served: frozenset[int] = frozenset()  # client ports that it listened on at any poll
    lasted: float = 0.0

    def __str__(self) -> str:
        ports = ", ".join(map(str, sorted(self.served))) or "no port"
        outcome = "logged why its boot failed" if self.logged_failure else "did not log a boot failure"
        waits = format_count(self.tries, "time")
        return f"started alone for {self.lasted:.0f} s, it waited {waits}, {outcome}, and accepted clients on {ports}"


def watch_failing_boot(node: Node, since: float, *, failed: str = FAILED, remedy: str = REMEDY) -> FailedBoot:
    """Watch a broker, started at ``since``, until it logs ``failed`` and ``remedy``, serves, or 90 s have passed."""
    evidence = FailedBoot()

    def poll() -> FailedBoot:
        nonlocal evidence
        served = evidence.served
        with contextlib.suppress(ToolFailed):  # the container may exit with the broker
            served |= client_ports(listening_ports(node), node)
        log = "\n".join(node.read_log(since))
        before_failure, failure, after_failure = log.partition(failed)
        evidence = FailedBoot(
            tries=before_failure.count(WAITING),
            logged_failure=bool(failure) and remedy in after_failure,
            served=served,
            lasted=clock.now() - since,
        )
        return evidence

    matches_in_time(
        poll,
        lambda boot: boot.logged_failure or bool(boot.served),
        what=f"the boot of {node} to fail",
        within=MAX_WATCH,
        every=0.5,
    )
    return evidence


def start_stopped_nodes(nodes: Sequence[Node], needed: Node) -> None:
    """Start the stopped nodes once ``needed`` answers. Nothing else may restart a node whose boot has failed."""
    if all(node.state() == ServiceState.RUNNING for node in nodes):
        return
    matches_in_time(needed.answers, bool, what=f"{needed} to answer", within=MAX_WATCH)
    start_in_order(nodes)


def await_clustered(nodes: Sequence[Node], *, within: Budget) -> None:
    """Wait until each of the nodes sees exactly these nodes running."""
    names = frozenset(node.name for node in nodes)
    await_match(
        lambda: {str(node): node.running_peers() for node in nodes},
        lambda views: all(view == names for view in views.values()),
        what=f"{' and '.join(map(str, nodes))} to form a cluster",
        within=within,
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )
