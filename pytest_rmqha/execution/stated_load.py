"""Runs the *stated load*, the traffic under which the user's service-level agreement must hold, beside an experiment.

It is measured before the fault, and its messages are accounted for afterwards.

The load has a vhost and a client session of its own, so the experiment's queues, clients and checks stay as they are.
Each broker leads an equal share of it, so that any fault of a broker hits some.

It runs on quorum queues, beside the gate's experiments that fail a broker, a link or a balancer. Their own clients
still measure the outage.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.checkers.messages.delivery import nothing_confirmed_is_lost
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.load import Load
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.load import PREFIX, LoadRun
from pytest_rmqha.workload.session_wire import SessionWire

MIN_RATE_SHARE = 0.95  # of the stated rate, which counts as reaching it
WARM_UP = 2.0  # seconds before the rate is measured
PERIOD = 4.0  # seconds between two readings of the rate
PERIODS = 3  # at most
WINDOW = 500  # unconfirmed messages of each publisher or consumer
WINDOW_BYTES = 8_000_000  # the same limit in bytes
MIN_BACKLOG_RATE = 1000  # messages per second, at which a backlog must at least be filled and drained
HEARTBEAT = 4  # seconds; a stale session holds its messages until this expires
IDLE_ROLE = f"{PREFIX}.idle"


class LoadNotStarted(NoVerdict):
    """The load could not be started or measured. Whether that is worth a repetition depends on its cause."""


@contextlib.contextmanager
def carry_load(stage: Stage, load: Load | None, excess: str = "") -> Iterator[None]:
    """Keep the stack under ``load`` during the block, and record the result as ``stage.load``.

    The block runs even if the load falls short, because it may still show a lost message. ``excess`` names a
    limit that the load's connections exceed. They are then left out, or they would lock out the experiment's clients.
    """
    if load is None:
        yield
        return

    run = LoadRun()
    stage.load = run
    generator = LoadGenerator(stage, replace(load, connections=0) if excess else load)
    try:
        _start_and_measure(stage, generator, run)
        if excess:
            run.problem = f"the stated load ran without its {load.connections:,} connections, because {excess}"
        try:
            yield
        except HarnessError:  # the scenario has no verdict, but a loss must not wait for its repetition
            with contextlib.suppress(HarnessError, InvariantNotUpheld):
                run.history = generator.collect()
            raise
        _collect_history(generator, run)
    finally:
        with contextlib.suppress(HarnessError):
            generator.workload.wire.ask("reset", within=30)


def _start_and_measure(stage: Stage, generator: LoadGenerator, run: LoadRun) -> None:
    try:
        with stage.timeline.waiting("the stated load"):
            generator.start()
            run.achieved, run.problem = generator.measure()
    except HarnessError as error:
        raise LoadNotStarted(f"the stated load could not be started and measured: {error}") from error


def _collect_history(generator: LoadGenerator, run: LoadRun) -> None:
    """Store the load's history in ``run``, or else why there is none. An earlier problem is kept."""
    try:
        run.history = generator.collect()
    except HarnessError as error:
        if not run.problem:
            run.problem = f"the stated load did not last until the end of the scenario: {error}"


def judge_load(run: LoadRun, others: Sequence[History]) -> None:
    """Fail if the load lost a message.

    A load that fell short raises NoVerdict. That must not hide a loss, so ``others``, the histories of the experiment's
    own workloads, are then checked first.
    """
    verdicts = []
    problem = run.problem
    if run.history:
        verdict = nothing_confirmed_is_lost(run.history)
        verdicts.append(verdict)
        if not problem and verdict.outcome is Outcome.UNDECIDED:
            problem = f"the stated load: {verdict.reason}"
    if problem:
        verdicts += [nothing_confirmed_is_lost(history) for history in others]

    losses = [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN]
    if losses:
        judge(*losses)
    if problem:
        raise NoVerdict(problem)


def check_load(run: LoadRun) -> list[Verdict]:
    """Return the verdict on the load's messages, and an undecided one if the load was not applied in full."""
    verdicts = []
    if run.history:
        verdicts.append(nothing_confirmed_is_lost(run.history))
    if run.problem:
        verdicts.append(Verdict(Outcome.UNDECIDED, "the_stated_load_ran", run.problem))
    return verdicts


def describe_shortfall(asked: Load, achieved: Load, error: str = "") -> str:
    """Return why the achieved load falls short, or "". ``error`` is that of the last failed connection."""
    short = []
    if achieved.rate < MIN_RATE_SHARE * asked.rate:
        short.append(f"{achieved.rate} of {asked.rate} messages per second")
    if achieved.message_size < asked.message_size:
        short.append(f"{achieved.message_size} of {asked.message_size} bytes")
    if achieved.backlog < asked.backlog:
        short.append(f"{achieved.backlog} of {asked.backlog} messages of backlog")
    if achieved.connections < asked.connections:
        cause = f" (last error: {error})" if error else ""
        short.append(f"{achieved.connections} of {asked.connections} connections{cause}")
    if not short:
        return ""
    return (
        f"this machine did not generate the stated load: {', '.join(short)}. Use more cores or state a lower load, "
        "unless a limit in the configuration is the cause"
    )


def divide(total: int, parts: int) -> list[int]:
    """Split a total into parts that differ by one at most."""
    return [(total + number) // parts for number in range(parts)]


class LoadGenerator:
    """The queues and clients of a stated load. Creating it declares the queues, and ``start`` starts the clients."""

    def __init__(self, stage: Stage, load: Load) -> None:
        self.load = load
        self.cluster = replace(stage.cluster, vhost=f"{stage.cluster.vhost}.load")
        self._create_vhost()

        # A copy of the stage declares queues in the load's vhost, and keeps this workload out of the scenario's list.
        load_stage = replace(stage, cluster=self.cluster, workloads=[], ordinary_clients=None)
        live_queues = [load_stage.quorum(f"{PREFIX}.live.{node}", home=node) for node in self.cluster.nodes]
        self.backlogs = self._declare_backlog_queues(load_stage)

        self.workload = load_stage.workload(*live_queues)
        self.workload.wire = SessionWire(self.workload.wire, "stated")
        self.window = min(WINDOW, WINDOW_BYTES // load.message_size)

    def _create_vhost(self) -> None:
        api = self.cluster.any_answering().api
        api.put_vhost(self.cluster.vhost)
        for user in (ADMIN, LOAD_USER):
            api.put_permissions(self.cluster.vhost, user)

    def _declare_backlog_queues(self, stage: Stage) -> dict[str, int]:
        """Spread the backlog over the brokers. Return the number of messages that each new queue is to hold."""
        nodes = self.cluster.nodes
        backlogs = {}
        for node, count in zip(nodes, divide(self.load.backlog, len(nodes)), strict=True):
            if count > 0:
                queue = stage.quorum(f"{PREFIX}.backlog.{node}", home=node)
                backlogs[queue] = count
        return backlogs

    def start(self) -> None:
        """Fill the backlog, open the connections and start the traffic. ``measure`` tells how far that succeeded."""
        self.workload.prepare()
        self._fill_backlog()
        self._open_idle_connections()
        self._start_traffic()

    def _fill_backlog(self) -> None:
        size = self.load.message_size
        for queue, count in self.backlogs.items():
            self.workload.publish(queue, stream=queue, limit=count, patience=60, body=size, window=self.window)
        time_to_fill = self.load.backlog / MIN_BACKLOG_RATE
        _wait(self._have_publishers_finished, "the backlog of the stated load", 30 + time_to_fill)
        self.workload.stop(stream="*")

    def _open_idle_connections(self) -> None:
        self.workload.crowd(IDLE_ROLE, self.load.connections)
        _wait(self._has_all_connections, "the connections of the stated load", 30)

    def _start_traffic(self) -> None:
        workload = self.workload
        workload.access = replace(workload.access, heartbeat=HEARTBEAT)
        workload.open()
        for queue in workload.queues:
            workload.consume(queue, prefetch=self.window)
            rate = self.load.rate / len(workload.queues)
            workload.publish(queue, rate=rate, body=self.load.message_size, window=self.window)

    def _have_publishers_finished(self) -> bool:
        streams = self.workload.status()["streams"].values()
        return not any(stream["alive"] for stream in streams)

    def _has_all_connections(self) -> bool:
        names, _ = self.workload.census(IDLE_ROLE)
        return len(names) == self.load.connections

    def measure(self) -> tuple[Load, str]:
        """Return what the clients and brokers report, and how it falls short."""
        rate = self._measure_rate()
        size = int(self.workload.wire.ask("sizes")["smallest"])
        backlog = sum(self.cluster.settled_messages(queue, self.cluster.any_answering()) for queue in self.backlogs)
        names, error = self.workload.census(IDLE_ROLE)
        connections = len(names & self.cluster.clients().keys()) if names else 0
        achieved = Load(rate=rate, message_size=size, backlog=backlog, connections=connections)
        return achieved, describe_shortfall(self.load, achieved, error)

    def _measure_rate(self) -> int:
        """Return the messages per second that are confirmed and delivered. A brief stall prolongs the measurement."""
        streams = [self.workload.stream_of(queue) for queue in self.workload.queues]
        _pause(WARM_UP)
        began = clock.now()
        before = self.workload.progress()
        for _ in range(PERIODS):
            _pause(PERIOD)
            ended = clock.now()
            after = self.workload.progress()
            rate = round(_count_moved(streams, before, after) / (ended - began))
            if rate >= MIN_RATE_SHARE * self.load.rate:
                break
        return rate

    def collect(self) -> History:
        """Check that the traffic outlasted the experiment, then drain all queues."""
        self.workload.await_progress(within=seconds(60))
        self.workload.stop(role=IDLE_ROLE)
        for queue in self.backlogs:
            self.workload.consume(queue, prefetch=self.window, timed=False)
        return self.workload.collect(settle=seconds(20 + self.load.backlog / MIN_BACKLOG_RATE))


def _count_moved(
    streams: Sequence[str], before: Mapping[str, tuple[int, int]], after: Mapping[str, tuple[int, int]]
) -> int:
    """Return the confirms or the deliveries between two readings of the progress, whichever are fewer."""
    confirmed = 0
    delivered = 0
    for name in streams:
        confirmed_after, delivered_after = after[name]
        confirmed_before, delivered_before = before[name]
        confirmed += confirmed_after - confirmed_before
        delivered += delivered_after - delivered_before
    return min(confirmed, delivered)


def _wait(is_done: Callable[[], bool], what: str, within: float) -> None:
    """Wait for a condition, and go on if it does not come: the measurement reports the shortfall."""
    matches_in_time(is_done, bool, what=what, within=seconds(within), ignore=(ToolFailed,))


def _pause(duration: float) -> None:
    """Sleep by polling, so that the status line shows the wait and an interrupt can end it."""
    until = clock.now() + duration
    _wait(lambda: clock.now() >= until, "the rate of the stated load", duration + 30)
