"""What the reports say of a run on servers, and how its final audit decides the verdict."""

import html
from dataclasses import asdict
from types import SimpleNamespace

import pytest

from pytest_rmqha.cli import verification
from pytest_rmqha.cli.command_line import parse_command_line, wrap_arguments
from pytest_rmqha.cli.output.spelling import ACCEPT, VERIFY
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html import page
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.compare.comparison import compare_setups
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.manifests import manifest, parse, validate

MARKUP = "<img src=x>"
CLEAN = "rmqha clean --servers '/my stack'"
DEPLOYMENT = {
    "folder": "/my stack",
    "rows": [],
    "entry_point": "VIP",
    "joined_by": "",
    "version": "",
    "definitions": "",
    "assumptions": ["a guess"],
    "substitutions": ["a made-up key"],
    "ignored": [],
}


def make_run(name="run-1", outcome="passed", **fields):
    record = asdict(ScenarioRecord(("N1",), "t.py::test_kill", "promise", outcome, 1.0, error="AssertionError: no"))
    return manifest(name, record, promises=[], deployment=DEPLOYMENT, **fields)


def on_servers(traces, name="run-1", outcome="passed", **fields):
    servers = {
        "cluster": "orders",
        "hosts": [{"name": "mq1", "address": "198.18.0.1", "system": f"OS {MARKUP}", "versions": {"erlang": "25"}}],
        "changes": [{"at": "2025-01-01T00:00:07Z", "host": "mq1", "command": f"echo {MARKUP} {name}"}],
        "traces": traces,
    }
    settings = {"servers": "/my stack", "confirm": "orders"}
    return parse(make_run(name, outcome, **{"servers": servers, "settings": settings, **fields}))


@pytest.mark.parametrize(
    ("run", "start", "code", "audit"),
    [
        (on_servers([]), "SAFE:", 0, "found no trace"),
        (on_servers(None), "UNDECIDED:", 3, "audit is missing"),
        (on_servers(None, servers=None), "UNDECIDED:", 3, "audit is missing"),
        (on_servers(["mq1: a timer"], exit_status=1), "UNDECIDED:", 3, "(mq1: a timer)"),
        (on_servers(["mq1: a timer"], outcome="failed"), "NOT SAFE:", 1, "(mq1: a timer)"),
    ],
)
def test_audit_decides_the_final_line_and_the_exit_code(run, start, code, audit):
    [line] = format_final_lines(assess(run))
    assert line.startswith(start)
    assert audit in line
    assert "Tested: the servers of the cluster orders, not a copy." in line
    assert (CLEAN in line, assess(run).exit_code) == (code != 0, code)


def test_servers_are_not_resumed():
    assert "--rmq-resume" in format_final_lines(assess(parse(make_run(outcome="undecided"))))[-1]
    assert "--rmq-resume" not in format_final_lines(assess(on_servers([], outcome="undecided")))[-1]


@pytest.mark.parametrize("lang", LANGUAGES)
def test_document_lists_servers_as_text_and_nothing_of_a_copy(lang, tmp_path):
    words, texts = LANGUAGES[lang], []
    for run in (parse(make_run()), on_servers([f"trace {MARKUP}"])):
        doc = page.write(run, tmp_path, lang=lang)
        texts.append((tmp_path / "verdict.html").read_text(encoding="utf-8") + format_markdown(doc))
    assert MARKUP not in texts[1]
    copy, servers = map(html.unescape, texts)
    for text in (words("servers_tested", cluster="orders"), f"OS {MARKUP}", "Erlang 25", f"echo {MARKUP}", CLEAN):
        assert (text in copy, text in servers) == (False, True), text
    for text in (words("limit_host"), words("understood_lead"), "a made-up key", words("cover_copy") + " (1)"):
        assert (text in copy, text in servers) == (True, False), text
    assert "a guess" in servers


@pytest.mark.parametrize(("traces", "merged", "status"), [([], (), 0), (None, None, 1), (["timer"], ("timer",), 1)])
def test_merge_keeps_every_audit_and_change(traces, merged, status):
    result = merge([on_servers([]), on_servers(traces, "run-2")], "both")
    assert (result.servers.traces, len(result.servers.changes), result.exit_status) == (merged, 2, status)
    validate(result.model_dump(mode="json", exclude_unset=True) | {"format": 3})


def test_servers_and_a_copy_are_not_merged_and_compare_as_different():
    copy, servers = parse(make_run("run-2")), on_servers([])
    with pytest.raises(UserInputError, match="is a copy in run-2 and the servers of the cluster orders in run-1"):
        merge([copy, servers], "both")
    assert compare_setups(copy, servers)[0] == ("what was tested", "a copy", "the servers of the cluster orders")


@pytest.mark.parametrize(
    ("program", "first", "command"),
    [(ACCEPT, "--rmq-servers=a=b", "rmqha accept a=b -v"), (VERIFY, "--rmq-lang=zh", "rmqha verify --lang=zh -v")],
)
def test_run_is_repeated_by_its_own_command(program, first, command):
    run, settings = (
        SimpleNamespace(),
        SimpleNamespace(rerun_command=lambda own, program, **_: " ".join([program, *own])),
    )
    config = SimpleNamespace(
        invocation_params=SimpleNamespace(args=wrap_arguments(parse_command_line(program, [first, "-v"]), [])),
        stash={RUN: run, SETTINGS: settings},
        pluginmanager=SimpleNamespace(get_plugin=lambda _: None),
    )
    verification.pytest_configure(config)
    assert run.rerun == command
