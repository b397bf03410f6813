"""Keeps idle and silent clients connected in the background for the entire session.

An idle client sends only heartbeats, and must stay connected. A silent one sends nothing, and must be disconnected.

Each connection is recorded as a ``Wait``: when it was opened and, if at all, when it was cut. If none has lasted long
enough for a verdict, a *short run* with a 1 s heartbeat is scaled up to the real timeout. Only a pass is accepted from
it; otherwise the full time is waited for, unless the brokers and balancers show that they would keep a silent client.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

import pytest

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, EarlyEnd, poll_until, seconds, watch_for
from pytest_rmqha.checkers.availability.patience import (
    ExcusedPeriod,
    Wait,
    find_excused_periods,
    idle_client_survives,
    outlasts,
    report_certain_delay,
    scale_heartbeat_timeout,
    scale_idle_time,
    silent_client_is_noticed,
)
from pytest_rmqha.errors import HarnessError, NoAnswer
from pytest_rmqha.execution.scenario import AFTER_REPAIR
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import SILENT_CLIENT
from pytest_rmqha.plugin.runtest.notes import describe_repetition
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import LOAD_USER
from pytest_rmqha.stack.dead_ends import keep_silent_sessions
from pytest_rmqha.testing.run import Run

IDLE_FOR = seconds(90)
RUNNING_CLIENTS: pytest.StashKey[IdleClients] = pytest.StashKey()

VHOST = "rmqha.patience"
REQUEST_FILE = "/run/rmqha/patience.json"
RESULT_FILE = "/run/rmqha/patience.jsonl"
IDLE_CLIENTS = 3  # one per broker; few, because autoheal counts connections
SILENT_CLIENTS = 1
GRACE = 20.0  # seconds that a silent client waits beyond its limit
PROGRAM = "python3 -m rmqha_client.amqp.patience"
# Matches the background clients, and no other process: the host may be the operator's, with other runs on it.
PROCESS = f"^[^ ]* -m rmqha_client.amqp.patience {REQUEST_FILE}"

# A short run, in seconds, whose result is scaled up to the real heartbeat timeout.
SHORT_HEARTBEAT = 1
SHORT_WAIT = 6
# The background clients may not have read their request yet, and must not take the short heartbeat from this one.
SHORT_REQUEST_FILE = "/run/rmqha/patience-short.json"
SHORT_RESULT_FILE = "/run/rmqha/patience-short.jsonl"

# Sample connections, whose timers the brokers and balancers are asked for. A fault may have orphaned the older ones.
SAMPLE_WAIT = seconds(20)
SAMPLE_REQUEST_FILE = "/run/rmqha/patience-sample.json"

Check = Callable[[Sequence[Wait], Sequence[ExcusedPeriod], float, Budget], Verdict]


class IdleClients:
    """The idle and silent clients of one session. They run in a separate process on the load client's host."""

    def __init__(self, stack: LeasedStack, *, silent_for: Budget) -> None:
        """``silent_for`` is the time within which a silent client must be disconnected."""
        self._stack = stack
        self._give_up = seconds(silent_for.stated + GRACE)
        self._earlier_survival: Verdict | None = None  # a pass on a stack that has since been rebuilt

    def begin(self) -> None:
        """Create the clients' vhost, and start them in the background. They start again after each repair."""
        if self._restart not in AFTER_REPAIR:
            AFTER_REPAIR.append(self._restart)
        api = self._stack.cluster.any_answering().api
        api.put_vhost(VHOST)
        for user in ("rmqha-admin", LOAD_USER):
            api.put_permissions(VHOST, user)
        self._write_request(REQUEST_FILE, idle=IDLE_CLIENTS, silent=SILENT_CLIENTS, give_up=self._give_up.seconds)
        self._stack.client.run("sh", "-c", f"{PROGRAM} {REQUEST_FILE} {RESULT_FILE} </dev/null >/dev/null 2>&1 &")

    def _restart(self) -> None:
        """Start the clients on a rebuilt stack, so that their time passes beside the remaining scenarios."""
        with suppress(HarnessError, KeyError):  # ``waits`` tries again
            self.begin()

    def _write_request(self, path: str, **clients: float) -> None:
        endpoint = self._stack.services.front
        request = {
            "host": self._stack.front,
            "port": endpoint.port,
            "tls": endpoint.tls,
            "user": LOAD_USER,
            "password": self._stack.load_password,
            "vhost": VHOST,
            **clients,
        }
        self._stack.client.write_file(path, json.dumps(request).encode(), 0o600)

    def end(self) -> None:
        """Stop the clients and delete their vhost."""
        if self._restart in AFTER_REPAIR:
            AFTER_REPAIR.remove(self._restart)
        self._stack.client.try_run("pkill", "-f", PROCESS)
        self._stack.cluster.any_answering().api.delete_vhost(VHOST)

    def waits(self) -> tuple[Wait, ...]:
        """Return every connection so far. If a rebuild of the stack ended the clients, restart them and raise."""
        if not self._are_running():
            self.begin()
            raise HarnessError("the idle clients were no longer running and have been restarted")
        return self._read(RESULT_FILE)

    def _are_running(self) -> bool:
        return self._stack.client.try_run("pgrep", "-f", PROCESS).code == 0

    def _read(self, path: str) -> tuple[Wait, ...]:
        """Return the connections on the run's clock, without those whose times a step of a clock may have changed."""
        output = self._stack.client.try_run("cat", path)
        latest: dict[str, Wait] = {}  # a later line about a connection replaces the earlier one
        for line in output.out.splitlines():
            if record := json.loads(line):
                latest[record["name"]] = Wait(**record)

        remote_clock = self._stack.clock
        waits = []
        for wait in latest.values():
            opened = remote_clock.to_local(wait.opened)
            cut = remote_clock.to_local(wait.cut) if wait.cut else wait.cut
            if not remote_clock.describe_doubt(opened, cut):
                waits.append(replace(wait, opened=opened, cut=cut))
        return tuple(waits)

    def _evaluate(self, check: Check, budget: Budget) -> Verdict:
        return check(self.waits(), find_excused_periods(self._stack.timeline.events), clock.now(), budget)

    def _run_short(self, kind: str) -> tuple[Wait, ...]:
        """Run one client per broker with a short heartbeat timeout. Return nothing unless all of them connected."""
        count = len(self._stack.cluster.nodes)
        clients = {"idle": 0, "silent": 0}
        clients[kind] = count
        self._write_request(SHORT_REQUEST_FILE, **clients, give_up=SHORT_WAIT, heartbeat=SHORT_HEARTBEAT)
        self._stack.client.run("sh", "-c", f"{PROGRAM} {SHORT_REQUEST_FILE} {SHORT_RESULT_FILE}")
        waits = self._read(SHORT_RESULT_FILE)
        return waits if len(waits) == count else ()

    def protect_evidence(self, budget: Budget, *, is_last_chance: bool, is_in_chapter_order: bool = False) -> None:
        """Call this before each scenario, which may begin with a rebuild.

        It ``is_last_chance`` if it disconnects every client, and the later ones leave no client alone for long enough.
        In chapter order, the faults of single brokers come first, and may strike every broker within the budget. All
        later faults disconnect every client, so a short wait among the first ones saves a long one at the end.
        """
        if is_last_chance:
            self.await_if_nearly_proven(budget)
        elif is_in_chapter_order:
            self.await_if_nearly_proven(budget, longest_share=1 / 3)
        if self._stack.needs_rebuild:
            self._keep_evidence(budget)

    def _keep_evidence(self, budget: Budget) -> None:
        """Remember if an idle client has lasted for the budget, because a rebuild removes the clients' log."""
        with suppress(HarnessError):
            if not self._are_running():  # the log of a process that has died shows its connections as open for ever
                return
            faults = find_excused_periods(self._stack.timeline.events)
            verdict = idle_client_survives(self._read(RESULT_FILE), faults, clock.now(), budget)
            if verdict.outcome is Outcome.HELD:
                self._earlier_survival = verdict
            elif verdict.outcome is Outcome.BROKEN:
                self._earlier_survival = None

    def await_if_nearly_proven(self, budget: Budget, *, longest_share: float = 1 / 2) -> None:
        """If an idle connection lacks at most this share of the budget, wait, so that it need not begin again."""
        if self._earlier_survival or not self._stack.entry_proxies:  # without a proxy, a short run is enough
            return
        with suppress(HarnessError):
            waits = self._read(RESULT_FILE)
            now = clock.now()
            faults = find_excused_periods(self._stack.timeline.events)
            is_undecided = idle_client_survives(waits, faults, now, budget).outcome is Outcome.UNDECIDED
            ages = [wait.lasted(now) for wait in waits if wait.kind == "idle" and wait.cut is None]
            remaining = budget.seconds - max(ages, default=0.0)
            if is_undecided and remaining <= budget.seconds * longest_share:
                what = f"an idle client to last {budget}"
                with self._stack.timeline.waiting(what):
                    watch_for(remaining, what)

    def measure_survival(self, budget: Budget) -> Verdict:
        """Judge whether idle clients stay connected. A proxy has its own timers, so it always needs the full time."""
        with suppress(HarnessError):
            is_undecided = self._evaluate(idle_client_survives, budget).outcome is Outcome.UNDECIDED
            if is_undecided and self._earlier_survival:
                return self._earlier_survival
            if is_undecided and not self._stack.entry_proxies:
                verdict = scale_idle_time(self._run_short("idle"), budget)
                if verdict.outcome is Outcome.HELD:
                    return verdict
        return self.await_verdict(idle_client_survives, budget)

    def measure_detection(self, budget: Budget) -> Verdict:
        """Judge how soon a silent client is disconnected. Wait for a full timeout only if nothing else decides it."""
        early_end = None
        with suppress(HarnessError):
            if self._evaluate(silent_client_is_noticed, budget).outcome is Outcome.UNDECIDED:
                short = self._run_short("silent")
                verdict = scale_heartbeat_timeout(short, self.waits(), budget)
                if verdict.outcome is Outcome.HELD:
                    return verdict
                early_end = self._prepare_early_end(short, budget)

        verdict = self.await_verdict(silent_client_is_noticed, budget, early_end)
        if early_end is not None and early_end.reason and verdict.outcome is Outcome.UNDECIDED:
            return report_certain_delay(early_end.describe(), budget)
        return verdict

    def _prepare_early_end(self, short: Sequence[Wait], budget: Budget) -> EarlyEnd[Verdict] | None:
        """Open sample connections if every broker has proposed a heartbeat timeout that is too long."""
        # Until the client gives up, a disconnection would yield a time that a deviation can accept.
        duration = max(budget.seconds, self._give_up.seconds)
        if not short or not all(outlasts(wait.proposed, duration) for wait in short):
            return None
        if not self._can_read_proxy_timers():
            return None

        self._write_request(
            SAMPLE_REQUEST_FILE, idle=0, silent=len(short), give_up=SAMPLE_WAIT.seconds, heartbeat=short[0].proposed
        )
        self._stack.client.run("sh", "-c", f"{PROGRAM} {SAMPLE_REQUEST_FILE} /dev/null </dev/null >/dev/null 2>&1 &")
        return EarlyEnd(lambda _verdict: self._explain_late_detection(duration))

    def _can_read_proxy_timers(self) -> bool:
        """Return whether only HAProxy is in the clients' way. Between servers, a firewall may have timers too."""
        has_only_haproxy = len(self._stack.entry_proxies) == len(self._stack.balancers)
        return has_only_haproxy and self._stack.disposable is not None

    def _explain_late_detection(self, duration: float) -> str:
        """Return why neither a broker nor a balancer disconnects a silent client within ``duration`` seconds."""
        cluster = self._stack.cluster
        connections = cluster.any_answering().api.get("connections")
        heartbeats = {int(connection["timeout"]) for connection in connections if connection["vhost"] == VHOST}
        if not heartbeats or not all(outlasts(heartbeat, duration) for heartbeat in heartbeats):
            return ""

        reason = f"the negotiated heartbeat timeout is {min(heartbeats)} s"
        if not self._stack.balancers:
            return reason
        if keep_silent_sessions(self._stack.balancers, cluster, duration):
            return f"{reason}, and HAProxy keeps a silent session for more than {duration:g} s"
        return ""

    def await_verdict(self, check: Check, budget: Budget, early_end: EarlyEnd[Verdict] | None = None) -> Verdict:
        """Return the verdict of ``check``, waiting if no connection has yet lasted long enough without a fault."""
        return poll_until(
            lambda: self._evaluate(check, budget),
            lambda verdict: verdict.outcome is not Outcome.UNDECIDED,
            what=f"an idle client to last {budget} without a fault",
            within=seconds(2 * budget.stated + 45),  # a connection affected by a fault must end first
            every=1.0,
            ignore=(HarnessError,),
            early_end=early_end,
        )


def connect_idle_clients(run: Run, stack: LeasedStack) -> IdleClients:
    """Start the idle and silent clients of the session."""
    clients = IdleClients(stack, silent_for=seconds(run.objectives(SILENT_CLIENT, "noticed")))
    try:
        clients.begin()
    except NoAnswer as error:  # pytest keeps the error of a session's fixture, so repeating the test would not help
        if stack.disposable is None:
            raise
        run.add_notes(describe_repetition("the start of the idle clients", error))
        clients.begin()
    return clients
