"""A file that its own program refuses: the run ends before anything starts, and a pipeline still shows the line."""

from __future__ import annotations

import pytest

from pytest_rmqha import cli
from tests.plugin.conftest import CONFTEST, Session
from tests.support.reports import (
    list_missing,
)

REFUSES = """
from types import SimpleNamespace
from pytest_rmqha.model.findings.finding import Finding, refuse
from pytest_rmqha.plugin.lifecycle import stack_fixture
from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.base.timeline import Timeline

def checked(settings):
    refuse([Finding(f"{settings.config}/haproxy.cfg", 3, "error", "unknown keyword 'blance'", "haproxy"),
            Finding(f"{settings.config}/haproxy.cfg", 1, "warning", "no time-out")])

from_settings.validate_machine = lambda settings, topology: None
stack_fixture.lifecycle.leave_or_keep = lambda *_, **__: None
stack_fixture.failure_evidence = SimpleNamespace(save_for_start_up=lambda *_: None)
from_settings.make_stack = lambda settings, *_: SimpleNamespace(
    timeline=Timeline(), follow_load=lambda _: None, describe_files=dict, run_preflight=checked, notes=[]
)
"""


@pytest.mark.slow
def test_the_refused_line_is_annotated(
    session: Session, pytester: pytest.Pytester, capsys: pytest.CaptureFixture[str]
) -> None:
    pytester.makeconftest(CONFTEST + REFUSES)
    pytester.mkdir("theirs").joinpath("haproxy.cfg").write_text("defaults\n\n  blance roundrobin\n")

    result = session('@pytest.mark.rmq_scenario("N1")\ndef test_it(rmq_stack): holds()', "--rmq-config=theirs")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    [folder] = (pytester.path / "reports").iterdir()
    capsys.readouterr()

    assert cli.main(["report", "annotations", str(folder)]) == 0
    error, notice = capsys.readouterr().out.splitlines()
    assert notice.startswith("::notice ")
    assert error.startswith("::error file=theirs/haproxy.cfg,line=3,")
    assert list_missing(error, "unknown keyword 'blance'", "rmqha config check") == []
    assert cli.main(["report", "summary", str(folder)]) == 0
    assert r"haproxy.cfg:3: error: unknown keyword 'blance' \[haproxy\]<br>" in capsys.readouterr().out
