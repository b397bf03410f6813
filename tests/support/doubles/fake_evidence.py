"""The answers of a fake stack to the queries of ``stack.dead_ends``."""

from __future__ import annotations

import base64
import json
from typing import Any

from pytest_rmqha.stack.node import EVALUATED
from tests.support.doubles.fakes import Answer, World

A = "rabbit@host1"
B = "rabbit@host2"
C = "rabbit@host3"
MANUAL = {"ha-mode": "all"}


class Evidence:
    """What the brokers and balancers of a ``World`` answer when asked directly. By default, it rules out a recovery."""

    def __init__(self, world: World) -> None:
        self.strategies = {node.service: "ignore" for node in world.nodes}
        self.connected_peers = {node.service: "[]" for node in world.nodes}
        self.split_peers = f"[{B}]"
        self.policy: dict[str, Any] = dict(MANUAL)
        self.lagging = [B]
        self.applications = ["rabbit"]
        self.is_garbled = False
        self.sessions = {"lb1": "", "lb2": ""}
        self._world = world
        self._answer_otherwise = world.containers.says
        world.containers.says = self._answer

    def report_split(self) -> None:
        """Make the management API show a partition."""
        self._world.apis[0].seen[A]["partitions"] = [B]

    def add_lagging_queue(self, name: str = "q", **changes: Any) -> dict[str, Any]:
        """Add a queue whose statistics show a backlog and a mirror that awaits a manual synchronisation."""
        entry = {
            "type": "classic",
            "state": "running",
            "node": A,
            "slave_nodes": [B, C],
            "synchronised_slave_nodes": [C],
            "effective_policy_definition": MANUAL,
            "messages_ready": 40,
        }
        return self._world.has_queue(name, **(entry | changes))

    def _answer(self, service: str, command: tuple[str, ...]) -> Answer:
        program = command[-1]
        if "show sess" in program:
            return Answer(out=self.sessions[service])
        if "cluster_partition_handling" in program:
            result = self.strategies[service]
        elif "partitions() --" in program:
            result = self.split_peers
        elif "begin nodes() end" in program:
            result = self.connected_peers[service]
        elif "get_sync_slave_pids" in program:
            result = "undefined" if self.is_garbled else self._encode_mirrors()
        else:
            return self._answer_otherwise(service, command)
        return Answer(out=f"{result}\n{EVALUATED}")

    def _encode_mirrors(self) -> str:
        text = json.dumps([self.policy, self.lagging, self.applications])
        return f'<<"{base64.b64encode(text.encode()).decode()}">>'
