"""A balancer's programs are found and signalled without procps. The scripts run on processes of the test."""

import secrets
import shutil
import subprocess
import sys
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from tests.support.doubles.fakes import format_process

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

PROGRAM = f"proxy{secrets.token_hex(4)}"
UNUSED_PID = 2**22  # above every pid_max


@pytest.fixture
def balancer(tmp_path):
    """Provide a balancer that has three tools, which are BusyBox's if that is installed."""
    for tool in ("sh", "cat", "mkdir"):
        (tmp_path / tool).symlink_to(shutil.which("busybox") or shutil.which(tool))

    def run(_service, *command, user=""):
        arguments = [argument.replace("/run/rmqha", str(tmp_path)) for argument in command]
        result = subprocess.run(arguments, env={"PATH": str(tmp_path)}, capture_output=True, errors="replace")
        return ExecResult(result.returncode, result.stdout, result.stderr)

    control = Mock(exec_often=run)
    control.must = lambda *arguments, user: run(*arguments).require("the script")
    control.state.return_value = ServiceState.RUNNING
    return Balancer("lb1", "lb1", "198.18.2.9", control, Mock(), Mock())


@pytest.fixture
def processes(tmp_path):
    """Provide two processes that were started by their path. Once killed, they remain as zombies."""
    path = tmp_path / PROGRAM
    path.symlink_to(shutil.which("bash"))
    commands = [[path, "-c", "read", name] for name in ("first", "second")]
    # In sessions of their own, job control does not stop or continue them.
    started = [subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) for command in commands]
    yield started
    for process in started:
        process.kill()
        process.communicate()


def await_state(balancer, *, runs, has_stopped):
    await_match(
        lambda: (balancer.runs(PROGRAM), balancer.has_stopped(PROGRAM)),
        lambda state: state == (runs, has_stopped),
        what="the state of the program",
        within=seconds(30),
    )


def test_every_process_is_frozen_thawed_and_killed(balancer, processes):
    await_state(balancer, runs=True, has_stopped=False)
    assert not balancer.runs(PROGRAM[:-1])

    balancer.signal(PROGRAM, "STOP")
    await_state(balancer, runs=False, has_stopped=True)
    balancer.signal(PROGRAM, "CONT")
    await_state(balancer, runs=True, has_stopped=False)
    balancer.signal(PROGRAM, "KILL")
    await_state(balancer, runs=False, has_stopped=False)

    with pytest.raises(ToolFailed, match="is not running on lb1"):
        balancer.signal(PROGRAM, "KILL")


def test_oldest_command_line_is_saved_although_a_younger_process_has_exited(balancer, processes, tmp_path):
    start_times = {UNUSED_PID: 11, processes[0].pid: 10, processes[1].pid: 9}
    lines = [format_process(pid, PROGRAM, started=started) for pid, started in start_times.items()]
    balancer.service_control.exec_often = lambda *_: ExecResult(0, "".join(lines), "")

    balancer.signal(PROGRAM, "STOP")

    assert (tmp_path / f"{PROGRAM}.command").read_text().endswith("\0second\0")


def test_failed_listing_does_not_mean_that_the_program_has_exited(balancer):
    balancer.service_control.exec_often = lambda *_: ExecResult(1, "", "cannot fork")

    with pytest.raises(ToolFailed, match="cannot fork"):
        balancer.runs(PROGRAM)
