"""Idle and silent clients that stay connected in the background for the entire session."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from typing import Any

from experiments.probes.polling import poll_until
from pytest_rmqha import clock
from pytest_rmqha.adapters.engine import FileToPut
from pytest_rmqha.checkers.patience import FaultInterval, Wait, find_fault_intervals
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.waiting import Budget, seconds

VHOST, CLIENT = "rmqha.patience", "rmqha-client"
REQUEST_FILE, RESULT_FILE = "/run/rmqha/patience.json", "/run/rmqha/patience.jsonl"
IDLE, SILENT = 3, 1  # one idle client per broker; few, because autoheal counts connections
GRACE = 20.0  # seconds that a silent client waits beyond its limit
PROGRAM = f"python3 -m rmqha_client.patience {REQUEST_FILE} {RESULT_FILE} </dev/null >/dev/null 2>&1 &"
Check = Callable[[Sequence[Wait], Sequence[FaultInterval], float, Budget], Verdict]


class IdleClients:
    """The idle and silent clients of one session. They run in a separate process in the load client's container."""

    def __init__(self, stack: Any, *, silent_for: Budget) -> None:
        """``silent_for`` is the time within which a silent client must be disconnected."""
        self._stack = stack
        self._give_up = seconds(silent_for.stated + GRACE)

    def begin(self) -> None:
        api = self._stack.cluster.any_answering().api
        api.put_vhost(VHOST)
        for user in ("rmqha-admin", LOAD_USER):
            api.put_permissions(VHOST, user)
        endpoint = self._stack.services.front
        request = {
            "host": self._stack.front,
            "port": endpoint.port,
            "tls": endpoint.tls,
            "user": LOAD_USER,
            "password": self._stack.load_password,
            "vhost": VHOST,
            "idle": IDLE,
            "silent": SILENT,
            "give_up": self._give_up.seconds,
        }
        self._stack.engine.put(CLIENT, [FileToPut(REQUEST_FILE, json.dumps(request).encode(), 0o600)])
        self._stack.engine.must(CLIENT, "sh", "-c", PROGRAM)

    def end(self) -> None:
        """Stop the clients and delete their vhost."""
        self._stack.engine.exec(CLIENT, "pkill", "-f", "rmqha_client.patience")
        self._stack.cluster.any_answering().api.delete_vhost(VHOST)

    def waits(self) -> tuple[Wait, ...]:
        """Return every connection so far. If a rebuild of the stack ended the clients, restart them and raise."""
        if self._stack.engine.exec(CLIENT, "pgrep", "-f", "rmqha_client.patience").code != 0:
            self.begin()
            raise HarnessError("the idle clients were no longer running and have been restarted")
        output = self._stack.engine.exec(CLIENT, "cat", RESULT_FILE)
        last = {line["name"]: Wait(**line) for line in map(json.loads, output.out.splitlines()) if line}
        return tuple(last.values())

    def await_verdict(self, check: Check, budget: Budget) -> Verdict:
        """Return the verdict of ``check``, waiting if no connection has yet lasted long enough without a fault."""

        def ask() -> Verdict:
            return check(self.waits(), find_fault_intervals(self._stack.timeline.events), clock.now(), budget)

        return poll_until(
            ask,
            lambda verdict: verdict.outcome is not Outcome.UNDECIDED,
            what=f"an idle client to last {budget} without a fault",
            within=seconds(2 * budget.stated + 45),  # a connection affected by a fault must end first
            every=1.0,
            ignore=(HarnessError,),
        )
