"""A balancer's programs are started and signalled by a descendant of its first process, as AppArmor requires."""

import os
import secrets
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.deployment.shipped import compose_folder
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack import balancers
from pytest_rmqha.stack.balancers import Balancer, list_processes

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

PROGRAM = f"proxy{secrets.token_hex(4)}"
UNUSED_PID = str(2**22)  # above every pid_max


def localise(text, folder):
    return text.replace("/run/rmqha", str(folder)).replace("/proc/1/fd/", f"{folder}/stream")


def make_environment(folder, origin):
    """Return an environment whose ORIGIN is inherited, like the label of AppArmor."""
    return {"PATH": f"{folder}:{os.environ['PATH']}", "ORIGIN": origin}


def await_true(condition):
    await_match(condition, bool, what="the condition", within=seconds(30))


@pytest.fixture
def balancer(tmp_path, monkeypatch):
    (tmp_path / PROGRAM).symlink_to(shutil.which("bash"))
    os.mkfifo(tmp_path / "idle")
    monkeypatch.setitem(balancers.DEFAULT_COMMANDS, PROGRAM, f"{PROGRAM} -c 'read -t 60 <>{tmp_path}/idle'")
    # The script removes the machine's PID files of keepalived for any program but HAProxy.
    monkeypatch.setattr(balancers, "BOOT_SCRIPT", balancers.BOOT_SCRIPT.replace("= haproxy", f"= {PROGRAM}"))

    def run(_service, *command, user=""):
        arguments = [localise(argument, tmp_path) for argument in command]
        environment = make_environment(tmp_path, "exec")
        result = subprocess.run(arguments, env=environment, capture_output=True, errors="replace", timeout=30)
        return ExecResult(result.returncode, result.stdout, result.stderr)

    control = Mock(exec_often=run)
    control.must = lambda *arguments, user: run(*arguments).require("the script")
    control.state.return_value = ServiceState.RUNNING
    balancer = Balancer("lb1", "lb1", "198.18.2.9", control, Mock(), Mock())
    yield balancer
    for pid in list_processes(balancer, PROGRAM):
        os.kill(int(pid), signal.SIGKILL)


@pytest.fixture
def first_process(tmp_path):
    script = tmp_path / "delegate"
    script.write_text(localise((compose_folder() / "images/balancer/delegate").read_text(), tmp_path))
    script.chmod(0o755)
    with subprocess.Popen([script, "--serve"], env=make_environment(tmp_path, "boot")) as server:
        try:
            await_true((tmp_path / "requests").exists)
            yield
        finally:
            server.kill()


def boot_and_read_environment(balancer):
    balancer.boot(PROGRAM)
    await_true(lambda: balancer.runs(PROGRAM))
    (pid,) = list_processes(balancer, PROGRAM)
    return Path(f"/proc/{pid}/environ").read_text().split("\0")


def test_each_start_descends_from_the_first_process(balancer, first_process, tmp_path):
    for _ in range(2):
        assert "ORIGIN=boot" in boot_and_read_environment(balancer)
        balancer.signal(PROGRAM, "KILL")
        await_true(lambda: not list_processes(balancer, PROGRAM))

    assert not list(tmp_path.glob("requests.*"))


def test_image_without_the_shipped_start_script_starts_the_program_directly(balancer):
    assert "ORIGIN=exec" in boot_and_read_environment(balancer)


def test_denied_signal_is_an_error_with_its_reason(balancer, first_process):
    with pytest.raises(ToolFailed, match="No such process"):
        balancer.signal_processes([UNUSED_PID], "HUP")


def test_time_of_a_signal_comes_back(balancer, first_process):
    boot_and_read_environment(balancer)

    balancer.signal(PROGRAM, "STOP")

    (uptime,) = balancer.service_control.clock.from_uptime.call_args.args
    assert uptime > 0
