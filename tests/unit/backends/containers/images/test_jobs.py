"""Images are prepared side by side, and a failure or an interrupt stops the tools of the others."""

import os
import threading

import pytest

from pytest_rmqha.backends.containers.images import jobs
from pytest_rmqha.backends.containers.images.building import run_tool
from pytest_rmqha.backends.containers.images.jobs import Job, run_jobs
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed


def test_jobs_run_at_once_and_share_one_line_of_progress(monkeypatch):
    monkeypatch.setattr(jobs, "PROGRESS_INTERVAL", 0.01)
    both_jobs_and_the_progress = threading.Barrier(3, timeout=30)
    lines = []

    def say(text):
        lines.append(text)
        if len(lines) == 1:
            both_jobs_and_the_progress.wait()

    run_jobs([Job(name, both_jobs_and_the_progress.wait) for name in ("broker", "client")], say)

    assert lines[0].startswith("still working on broker, client after ")


@pytest.mark.parametrize("error", [ToolFailed, KeyboardInterrupt])
def test_error_stops_the_tool_of_another_job(tmp_path, error):
    pid_file = tmp_path / "pid"
    pid_file.touch()

    def compile_for_ever():
        run_tool(["sh", "-c", 'echo $$ >"$1"; exec sleep 60', "sh", str(pid_file)])

    def fail():
        await_match(pid_file.read_text, bool, what="the tool to start", within=seconds(30))
        raise error("no base")

    with pytest.raises(error, match="no base"):
        run_jobs([Job("toxiproxy", compile_for_ever), Job("broker", fail)], print)

    with pytest.raises(ProcessLookupError):
        os.kill(int(pid_file.read_text()), 0)
