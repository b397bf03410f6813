"""Idle and silent clients that stay connected in the background for the entire session."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from pytest_rmqha.checkers.patience import (
    FaultInterval,
    Wait,
    find_fault_intervals,
    idle_client_survives,
    scale_heartbeat_timeout,
    scale_idle_time,
    silent_client_is_noticed,
)
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.testing import Budget, HarnessError, LeasedStack, Outcome, Verdict, clock, poll_until, seconds

VHOST = "rmqha.patience"
REQUEST_FILE, RESULT_FILE = "/run/rmqha/patience.json", "/run/rmqha/patience.jsonl"
IDLE, SILENT = 3, 1  # one idle client per broker; few, because autoheal counts connections
GRACE = 20.0  # seconds that a silent client waits beyond its limit
PROGRAM = f"python3 -m rmqha_client.patience {REQUEST_FILE}"
PROCESS = f"^[^ ]* -m rmqha_client.patience {REQUEST_FILE}"  # the host may be the operator's, with other runs on it
SHORT_HEARTBEAT, SHORT_WAIT, SHORT_RESULT_FILE = 1, 6, "/run/rmqha/patience-short.jsonl"
Check = Callable[[Sequence[Wait], Sequence[FaultInterval], float, Budget], Verdict]


class IdleClients:
    """The idle and silent clients of one session. They run in a separate process on the load client's host."""

    def __init__(self, stack: LeasedStack, *, silent_for: Budget) -> None:
        """``silent_for`` is the time within which a silent client must be disconnected."""
        self._stack = stack
        self._give_up = seconds(silent_for.stated + GRACE)

    def begin(self) -> None:
        api = self._stack.cluster.any_answering().api
        api.put_vhost(VHOST)
        for user in ("rmqha-admin", LOAD_USER):
            api.put_permissions(VHOST, user)
        self._write_request(idle=IDLE, silent=SILENT, give_up=self._give_up.seconds)
        self._stack.client.run("sh", "-c", f"{PROGRAM} {RESULT_FILE} </dev/null >/dev/null 2>&1 &")

    def _write_request(self, **clients: float) -> None:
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
        self._stack.client.write_file(REQUEST_FILE, json.dumps(request).encode(), 0o600)

    def end(self) -> None:
        """Stop the clients and delete their vhost."""
        self._stack.client.try_run("pkill", "-f", PROCESS)
        self._stack.cluster.any_answering().api.delete_vhost(VHOST)

    def waits(self) -> tuple[Wait, ...]:
        """Return every connection so far. If a rebuild of the stack ended the clients, restart them and raise."""
        if self._stack.client.try_run("pgrep", "-f", PROCESS).code != 0:
            self.begin()
            raise HarnessError("the idle clients were no longer running and have been restarted")
        return self._read(RESULT_FILE)

    def _read(self, path: str) -> tuple[Wait, ...]:
        """Return the connections on the run's clock, without those whose times a step of a clock may have changed."""
        output = self._stack.client.try_run("cat", path)
        last = {line["name"]: Wait(**line) for line in map(json.loads, output.out.splitlines()) if line}
        remote = self._stack.clock
        waits = (
            replace(wait, opened=remote.to_local(wait.opened), cut=wait.cut and remote.to_local(wait.cut))
            for wait in last.values()
        )
        return tuple(wait for wait in waits if not remote.describe_doubt(wait.opened, wait.cut))

    def _evaluate(self, check: Check, budget: Budget) -> Verdict:
        return check(self.waits(), find_fault_intervals(self._stack.timeline.events), clock.now(), budget)

    def _run_short(self, kind: str) -> tuple[Wait, ...]:
        """Run one client per broker with a short heartbeat timeout. Return nothing unless all of them connected."""
        count = len(self._stack.cluster.nodes)
        self._write_request(**{"idle": 0, "silent": 0, kind: count}, give_up=SHORT_WAIT, heartbeat=SHORT_HEARTBEAT)
        self._stack.client.run("sh", "-c", f"{PROGRAM} {SHORT_RESULT_FILE}")
        short = self._read(SHORT_RESULT_FILE)
        return short if len(short) == count else ()

    def measure_survival(self, budget: Budget) -> Verdict:
        """Judge whether idle clients stay connected. A proxy has timers of its own, so it always needs the full time."""
        with suppress(HarnessError):
            is_open = self._evaluate(idle_client_survives, budget).outcome is Outcome.UNDECIDED
            if is_open and not self._stack.entry_proxies:
                verdict = scale_idle_time(self._run_short("idle"), budget)
                if verdict.outcome is Outcome.HELD:
                    return verdict
        return self.await_verdict(idle_client_survives, budget)

    def measure_detection(self, budget: Budget) -> Verdict:
        """Judge how soon a silent client is disconnected. Wait for a full timeout only if nothing else decides it."""
        with suppress(HarnessError):
            if self._evaluate(silent_client_is_noticed, budget).outcome is Outcome.UNDECIDED:
                verdict = scale_heartbeat_timeout(self._run_short("silent"), self.waits(), budget)
                if verdict.outcome is Outcome.HELD:
                    return verdict
        return self.await_verdict(silent_client_is_noticed, budget)

    def await_verdict(self, check: Check, budget: Budget) -> Verdict:
        """Return the verdict of ``check``, waiting if no connection has yet lasted long enough without a fault."""
        return poll_until(
            lambda: self._evaluate(check, budget),
            lambda verdict: verdict.outcome is not Outcome.UNDECIDED,
            what=f"an idle client to last {budget} without a fault",
            within=seconds(2 * budget.stated + 45),  # a connection affected by a fault must end first
            every=1.0,
            ignore=(HarnessError,),
        )
