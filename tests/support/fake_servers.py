"""Servers that run nothing: their connections record each script, and answer from a table."""

import base64
import json
import os
import re
import shlex

from pytest_rmqha.adapters.commands import ExecResult
from pytest_rmqha.backends.servers.server import LIST_TIMERS, Server
from pytest_rmqha.backends.servers.ssh import SshConnection
from pytest_rmqha.backends.servers.survey import Program, Survey
from pytest_rmqha.config.deployment.collected import SshAccess

BROKERS = {f"mq{n}": f"198.18.70.1{n}" for n in (1, 2, 3)}
NODES = [f"rabbit@{name}" for name in BROKERS]
RECORD = "# Written by rmqha collect\ncluster: orders\nhosts:\n  mq1:\n    ssh: mq1\n    address: 198.18.70.11\n"


class FakeConnection(SshConnection):
    """``answers`` maps a part of a command to its output, or to a function that returns it.

    ``changes`` has the scripts that were sent as input."""

    def __init__(self, name, answers=None):
        super().__init__(SshAccess(ssh=name))
        self.answers, self.commands, self.changes = dict(answers or {}), [], []
        self.timers, self.can_arm = set(), True

    def start(self, script):
        raise AssertionError("a fake connection starts no process")

    def run(self, *command, within=None, stdin=None):
        self.commands.append(text := stdin.decode() if stdin else " ".join(command))
        if stdin:
            self.changes.append(text)
            if (armed := re.match(r"systemd-run .*--unit=(\S+)", text)) and self.can_arm:
                self.timers.add(f"{armed[1]}.timer")
            self.timers -= set(re.findall(r"systemctl stop (\S+)", text))
        if LIST_TIMERS in command:
            return ExecResult(0, "\n".join(self.timers), "")
        answer = next((answer for part, answer in self.answers.items() if part in text), "")
        if isinstance(answer, Exception):
            raise answer
        if callable(answer):
            answer = answer(*command)
        return ExecResult(0, answer, "")


def encode(text):
    return base64.b64encode(text.encode()).decode()


def make_facts(name="mq1", **changes):
    empty = {key: [] for key in ("partitions", "files", "logs", "enabled", "disabled", "clients", "vhosts", "users")}
    identity = [f"rabbit@{name}", "orders", "3.10.8", "25"]
    cluster = {"identity": identity, "members": NODES, "running": NODES, "alarms": 0, "khepri": False}
    node = {"pid": 100, "erlang_nodes": ["rabbit"], "ports": [5672, 15672, 25672], "cluster_ports": [4369, 25672]}
    node["amqp_ports"] = [5672]
    return empty | cluster | node | changes


def format_facts(facts):
    return f'<<"{encode(json.dumps(facts))}">>\n'


def make_broker(name="mq1", **changes):
    facts = make_facts(name, **changes)
    ssh = FakeConnection(name, {"rabbitmqctl eval": format_facts(facts), "systemctl show": "running 42 0 S"})
    programs = {"rabbitmq": Program("rabbitmq-server.service", 1000, ())}
    addresses, versions = {BROKERS[name]: "eth0"}, {"rabbitmq": "3.10.8"}
    return Server(Survey(ssh, name, "Debian", addresses, programs, versions, facts, f"rabbit@{name}", "orders"), [])


def install_program(monkeypatch, folder, name, script):
    """Put a shell script first on PATH. It writes its arguments to ``folder/calls``, one call a line."""
    (folder / name).write_text(
        f'#!/bin/sh\necho "$@" | tr -d "\\n" >>{shlex.quote(str(folder))}/calls\n'
        f"echo >>{shlex.quote(str(folder))}/calls\n{script}\n"
    )
    (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
