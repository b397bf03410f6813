"""The live status in real sessions: on a terminal, in a pipe, and when it is turned off."""

from __future__ import annotations

import os
import pty
import re
import subprocess
import sys

import pytest

from tests.plugin.conftest import Session, installed
from tests.support.session_results import read_results

SLOW = '''
import time
from pytest_rmqha.plugin.output import live
from pytest_rmqha.plugin.output.status import MessageRates
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import await_match, seconds

@pytest.mark.rmq_scenario("N1")
def test_it(request, monkeypatch):
    """It waits until that is on the screen; where nothing is shown, for as long as two heartbeats and more take."""
    shown, write = [], live.Display._write
    monkeypatch.setattr(live.Display, "_write", lambda self, text: (write(self, text), shown.append(text)))
    shows = request.config.pluginmanager.hasplugin("rmqha-display")
    timeline = Timeline()
    live.follow(request.config, timeline, lambda: MessageRates(300, 290))
    timeline.add("fault.seen", "SIGKILL rmq3")
    print("said by the test")
    until = time.monotonic() + 1.2
    seen = lambda: any("awaiting a leader" in text for text in shown) if shows else time.monotonic() > until
    await_match(seen, bool, what="a leader", within=seconds(60))
    holds()

@pytest.mark.rmq_scenario("N2")
def test_next(): holds()

def test_other(): pass
'''
FAST = "\nfrom pytest_rmqha.plugin.output import display, live\ndisplay.HEARTBEAT = 0.3\n"


@pytest.fixture
def fast(session: Session, pytester: pytest.Pytester) -> Session:
    """Print a heartbeat every 0.3 s."""
    session()
    conftest = pytester.path / "conftest.py"
    conftest.write_text(conftest.read_text() + FAST)
    return session


@pytest.mark.slow
@pytest.mark.parametrize("capture", ["fd", "no"])
def test_pipe_gets_plain_status_lines(fast: Session, capture: str) -> None:
    result = fast(SLOW, f"--capture={capture}")

    assert result.ret == pytest.ExitCode.OK
    phase = r"rmqha \d\d:\d\d:\d\dZ \[1/≤2 N1\] fault in effect: SIGKILL rmq3"
    rates = "300/s confirmed, 290/s delivered"
    result.stdout.re_match_lines(
        [rf"{phase} \| awaiting a leader, \d+ s left \| {rates} \| session: about \d+ (s|min) left$"]
    )
    text = "\n".join(result.outlines)
    assert "\r" not in text and "\x1b" not in text
    result.assert_outcomes(passed=3)


def test_output_of_a_test_is_still_captured(fast: Session) -> None:
    body = SLOW.replace("    holds()\n", "    broken()\n", 1)
    result = fast(body, "--tb=short")
    result.stdout.fnmatch_lines(["*Captured stdout call*", "said by the test"])
    captured = result.stdout.str().split("Captured stdout call")[1].split("RabbitMQ HA verdict")[0]
    assert "awaiting" not in captured


@pytest.mark.slow
@pytest.mark.parametrize("options", [["-p", "no:terminal"], ["-qq"], ["--rmq-plan"]])
def test_status_is_omitted_in_quiet_sessions_and_plans(fast: Session, options: list[str]) -> None:
    result = fast(SLOW, *options)

    assert result.ret == pytest.ExitCode.OK
    assert "awaiting" not in result.stdout.str()


@pytest.mark.slow
def test_the_controller_shows_the_status_of_its_workers(fast: Session, pytester: pytest.Pytester) -> None:
    conftest = pytester.path / "conftest.py"
    conftest.write_text(conftest.read_text() + 'live.Display._write = lambda _, text: open("shown", "a").write(text)\n')
    status_was_shown = 'os.path.exists("shown") and "awaiting a leader" in open("shown").read()'
    result = fast("import os\n" + re.sub(r"seen = lambda: .*", f"seen = lambda: {status_was_shown}", SLOW), "-n2")

    result.assert_outcomes(passed=3)
    line = r"Z gw0 \[1/1 N1\] fault in effect: SIGKILL rmq3 \| awaiting a leader, .* \|\| about \d+ (s|min) left"
    assert re.search(line, (pytester.path / "shown").read_text())


def run_on_terminal(pytester: pytest.Pytester, *options: str) -> str:
    """Run a session on a pseudo-terminal, and return all of its output."""
    master, slave = pty.openpty()
    plugin = [] if installed() else ["-p", "pytest_rmqha.plugin"]
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *plugin, *options]
    inherited = {name: value for name, value in os.environ.items() if name != "CI"}
    with subprocess.Popen(
        command,
        cwd=pytester.path,
        stdin=slave,
        stdout=slave,
        stderr=slave,
        env={**inherited, "TERM": "xterm"},
    ) as process:
        os.close(slave)
        text = b""
        try:
            while part := os.read(master, 65536):
                text += part
        except OSError:
            pass  # the last process has closed the terminal
        os.close(master)
    assert process.returncode == 0, text.decode()
    return text.decode()


@pytest.mark.slow
def test_terminal_gets_one_status_line_below_the_progress(session: Session, pytester: pytest.Pytester) -> None:
    session(SLOW, "--collect-only")
    text = run_on_terminal(pytester)
    assert re.search(r"\x1b7\r\r\n\[1/≤2 N1\] fault in[^|]*… \| awaiting a leader, \d+ s left \| .* (s|min) left", text)
    assert text.rindex("\x1b[J") > text.rindex("\x1b8")
    assert "Z [1/≤2 N1]" not in text  # the line with a time stamp, which is for logs
    assert "said by the test" not in text


@pytest.mark.slow
def test_a_terminal_that_tests_write_to_gets_plain_lines(fast: Session, pytester: pytest.Pytester) -> None:
    fast(SLOW, "--collect-only")
    text = run_on_terminal(pytester, "-s")
    assert "Z [1/≤2 N1] fault in effect" in text
    assert "\x1b7" not in text


def test_status_counts_the_same_tests_as_the_summary(session):
    body = """
        from pytest_rmqha.plugin.output.live import LIVE
        from pytest_rmqha.plugin.runtest.inapplicable import deselect

        @pytest.mark.rmq_scenario("N1")
        def test_first(request): deselect(request.node, "requires a publisher")

        @pytest.mark.rmq_scenario("N2")
        def test_second(request):
            print(request.config.stash[LIVE].status.line())
            holds()
        """

    output = session(body, "-s").stdout.str()

    assert "[1/1 N2]" in output
    assert list(read_results()) == ["N2"]
