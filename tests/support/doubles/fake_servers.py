"""Servers that run nothing: their connections record each script, and answer from a table."""

import base64
import json
import os
import re
import shlex

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.servers.collect.programs import Program
from pytest_rmqha.servers.collect.survey import Survey
from pytest_rmqha.servers.server import LIST_TIMERS, Server
from pytest_rmqha.servers.ssh.ssh import SshConnection

BROKERS = {f"mq{number}": f"198.18.70.1{number}" for number in (1, 2, 3)}
NODES = [f"rabbit@{name}" for name in BROKERS]
START_TIMER = re.compile(r"systemd-run .*--unit=(\S+)")  # "systemd-run --on-active=60 --unit=undo"
STOP_UNIT = re.compile(r"systemctl stop (\S+)")  # "systemctl stop undo.timer"
RECORD = "# Written by rmqha collect\ncluster: orders\nhosts:\n  mq1:\n    ssh: mq1\n    address: 198.18.70.11\n"


class FakeConnection(SshConnection):
    """An SSH connection that records commands instead of running them.

    ``answers`` maps a part of a command to its output, to a function that returns the output, or to an exception.
    ``changes`` has the scripts that were sent as input.
    """

    def __init__(self, name, answers=None):
        super().__init__(SshAccess(ssh=name))
        self.answers = dict(answers or {})
        self.commands = []
        self.changes = []
        self.timers = set()
        self.can_arm = True

    def start(self, script):
        raise AssertionError("a fake connection starts no process")

    def run(self, *command, within=None, stdin=None):
        text = stdin.decode() if stdin else " ".join(command)
        self.commands.append(text)
        if stdin:
            self.changes.append(text)
            self._track_timers(text)
        if LIST_TIMERS in command:
            return ExecResult(0, "\n".join(self.timers), "")

        answer = self._find_answer(text)
        if isinstance(answer, Exception):
            raise answer
        if callable(answer):
            answer = answer(*command)
        return ExecResult(0, answer, "")

    def _track_timers(self, script):
        started = START_TIMER.match(script)
        if started and self.can_arm:
            self.timers.add(f"{started[1]}.timer")
        self.timers -= set(STOP_UNIT.findall(script))

    def _find_answer(self, command):
        for part, answer in self.answers.items():
            if part in command:
                return answer
        return ""


def encode(text):
    return base64.b64encode(text.encode()).decode()


def make_facts(name="mq1", **changes):
    """Return what a healthy broker reports about itself, with ``changes`` applied."""
    empty = {key: [] for key in ("partitions", "files", "logs", "enabled", "disabled", "clients", "vhosts", "users")}
    identity = [f"rabbit@{name}", "orders", "3.10.8", "25"]
    cluster = {"identity": identity, "members": NODES, "running": NODES, "alarms": 0, "khepri": False}
    node = {"pid": 100, "erlang_nodes": ["rabbit"], "ports": [5672, 15672, 25672], "cluster_ports": [4369, 25672]}
    node["amqp_ports"] = [5672]
    room = {"memory_before_alarm": 10**9, "disk_before_alarm": 10**10}
    marks = {"user_tags": {}, "admin_vhosts": []}
    return empty | cluster | node | room | marks | changes


def format_facts(facts):
    """Format facts as ``rabbitmqctl eval`` prints them: an Erlang binary of base64-encoded JSON."""
    return f'<<"{encode(json.dumps(facts))}">>\n'


def make_broker(name="mq1", **changes):
    facts = make_facts(name, **changes)
    ssh = FakeConnection(name, {"rabbitmqctl eval": format_facts(facts), "systemctl show": "running 42 0 S"})
    programs = {"rabbitmq": Program("rabbitmq-server.service", 1000, ())}
    addresses = {BROKERS[name]: "eth0"}
    versions = {"rabbitmq": "3.10.8"}
    return Server(Survey(ssh, name, "Debian", addresses, programs, versions, facts, f"rabbit@{name}", "orders"), [])


def install_program(monkeypatch, folder, name, script):
    """Put a shell script first on PATH. It writes its arguments to ``folder/calls``, one call a line."""
    (folder / name).write_text(
        f'#!/bin/sh\necho "$@" | tr -d "\\n" >>{shlex.quote(str(folder))}/calls\n'
        f"echo >>{shlex.quote(str(folder))}/calls\n{script}\n"
    )
    (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
