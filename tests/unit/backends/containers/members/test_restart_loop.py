"""The restart loop for broker images without one, run by the local shell around a stub broker."""

from __future__ import annotations

import os
import subprocess
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.members import restart_loop
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.checkers.audit.logs import find_failed_boots

OFFICIAL = {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["rabbitmq-server"]}


@pytest.fixture
def start(tmp_path):
    def start(broker, delay=0, **options):
        (tmp_path / "sleep").write_text(f"#!/bin/sh\nexec /bin/sleep {delay}\n")
        (tmp_path / "sleep").chmod(0o755)
        script = restart_loop.render_script(**options)
        assert restart_loop.SIGNAL_THE_BROKER not in script, "it would stop any broker on this machine"
        wrapped = restart_loop.wrap_entrypoint({}, {"Cmd": ["sh", "-c", broker]}, script)
        command = [word.replace("$$", "$") for word in wrapped]
        environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        return subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True)

    return start


@pytest.mark.parametrize(
    ("broker", "failures", "code"),
    [
        ("[ -e booted ] || { : >booted; exit 1; }", 1, 0),
        ('[ -n "$RUNNING_UNDER_SYSTEMD" ]', 0, 0),
        ("echo >>boots; [ $(wc -l <boots) = 20 ] || exit 3", 11, 3),
    ],
    ids=["one failed boot", "clean exit", "gives up"],
)
def test_failed_boots_are_logged_and_retried_up_to_a_limit(start, broker, failures, code):
    loop = start(broker)
    log, _ = loop.communicate(timeout=30)

    assert (len(find_failed_boots(log)), loop.returncode) == (failures, code)


def test_a_broker_without_a_restart_policy_boots_once(start, tmp_path):
    loop = start("echo boot >>boots; exit 3", restarts=False)
    loop.communicate(timeout=30)

    assert ((tmp_path / "boots").read_text(), loop.returncode) == ("boot\n", 3)


@pytest.mark.parametrize(
    ("broker", "rest", "code"),
    [
        (
            "trap '/bin/sleep 0.2; echo bye; exit 7' TERM; echo up; for i in $(seq 99); do /bin/sleep 0.1; done",
            "bye\n",
            7,
        ),
        ("exit 1", "", 0),
    ],
    ids=["running", "between boots"],
)
def test_a_stopped_broker_stays_down(start, broker, rest, code):
    loop = start(broker, delay=5)
    loop.stdout.readline()
    loop.terminate()

    assert (loop.communicate(timeout=30)[0], loop.returncode) == (rest, code)


@pytest.mark.parametrize(
    ("service", "wrapped"),
    [
        ({"entrypoint": None, "command": None}, ["docker-entrypoint.sh", "rabbitmq-server"]),
        ({"command": ["join.sh"]}, ["docker-entrypoint.sh"]),
        ({"entrypoint": ["sh", "-c", "echo $$HOME"]}, ["sh", "-c", "echo $$HOME"]),
    ],
)
def test_the_loop_runs_what_docker_would_have_run(service, wrapped):
    assert restart_loop.wrap_entrypoint(service, OFFICIAL)[4:] == wrapped


@pytest.mark.parametrize(
    ("service", "image", "expected"),
    [
        ({}, OFFICIAL, False),
        ({}, {"Entrypoint": [restart_loop.OWN_ENTRYPOINT], "Cmd": None}, False),
        ({"command": ["/opt/rabbitmq/sbin/rabbitmq-server"]}, OFFICIAL, False),
        ({"entrypoint": ["rabbitmq-server"]}, {"Cmd": ["join.sh"]}, False),
        ({"command": ["join.sh"]}, OFFICIAL, True),
        ({"command": ["sh", "-c", "sleep 5; /usr/sbin/rabbitmq-server"]}, OFFICIAL, True),
        ({"entrypoint": ["/cluster-entrypoint.sh"]}, OFFICIAL, True),
        ({}, {**OFFICIAL, "Cmd": ["/join.sh"]}, True),
    ],
)
def test_any_other_command_than_the_broker_counts_as_a_start_script(service, image, expected):
    assert restart_loop.is_start_script(service, image) is expected


def test_restarts_during_bring_up_are_on_the_timeline():
    logs = {"a": "", "b": "start-broker: the broker ended with 1 by itself; restart 1 of 10 in 10 s"}
    topology = SimpleNamespace(brokers=[SimpleNamespace(service=name) for name in logs])
    stack = SimpleNamespace(topology=topology, engine=SimpleNamespace(logs=logs.get), timeline=Timeline())

    bring_up.record_restarts(stack)

    assert [event.subject for event in stack.timeline.events] == ["b"]
