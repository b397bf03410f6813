"""The final audit of servers decides pytest's exit status, and reaches Allure."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from tests.plugin.conftest import REQUIRE_NO_PROMISES
from tests.support.allure_results import read_environment

BODY = """
from pytest_rmqha.results.model import ServerChange, ServerDifference, ServerHost, ServersReport
from pytest_rmqha.plugin.output import allure_view
from pytest_rmqha.plugin.stash import RUN


@pytest.fixture(scope="session")
def servers(request):
    yield
    hosts = (ServerHost("mq1", "198.18.0.1", "Debian\\nforged=1", {{"erlang": "25"}}),)
    changes = (ServerChange("12:00", "mq1", "systemctl stop haproxy"),)
    request.config.stash[RUN].facts |= {{"stack": {{}}, "servers": ServersReport("orders", hosts, "", \
changes, {audit})}}
    allure_view.describe_stack(request.config, is_final=True)


@pytest.mark.rmq_scenario("G3")
def test_one(servers):
    holds()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("traces", "status", "word", "audit"), [((), 0, "SAFE", "no trace"), (("a timer",), 1, "UNDECIDED", "a timer")]
)
def test_audit_decides_the_status_and_is_in_allure(session, traces, status, word, audit):
    result = session(f"{REQUIRE_NO_PROMISES}\n{BODY.format(audit=traces)}", "--alluredir=allure")

    [stored] = Path("reports").glob("*/manifest.json")
    assert result.ret == json.loads(stored.read_text())["exit_status"] == status
    result.stdout.fnmatch_lines([f"{word}: *{audit}*the servers of the cluster orders*"])
    environment = read_environment(Path("allure"))
    assert environment["verdict"] == word
    assert environment.keys() >= {"tested", "final_audit", "host_mq1"}
    assert audit in environment["final_audit"]
    containers = [json.loads(path.read_text()) for path in Path("allure").glob("*-container.json")]
    [attached] = [
        attachment
        for container in containers
        for after in container.get("afters", ())
        for attachment in after.get("attachments", ())
    ]
    assert Path("allure", attached["source"]).read_text().startswith("12:00 mq1: systemctl stop haproxy\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("audit", "status", "final_line", "in_document"),
    [
        ("(), (ServerDifference('the VIP has moved', is_expected=True),)", 0, "SAFE: *", "this is expected"),
        (
            "(), (ServerDifference('the user <b> is new', 'delete it'),)",
            1,
            "UNDECIDED: no scenario failed, but the servers are not as they were: the user <b> is new*",
            "the user &lt;b&gt; is new</td>",
        ),
        (
            "(), (), (), ('198.18.0.9 on edge1',)",
            1,
            "INCOMPLETE: *no file explains the address 198.18.0.9 on edge1*",
            "198.18.0.9 on edge1",
        ),
    ],
)
def test_only_expected_differences_allow_safe_also_after_a_merge(session, audit, status, final_line, in_document):
    result = session(f"{REQUIRE_NO_PROMISES}\n{BODY.format(audit=audit)}")

    [folder] = Path("reports").iterdir()
    manifest = read_manifest(folder, asked_by="the test")
    assert result.ret == status
    result.stdout.fnmatch_lines([final_line])
    assert "exit status" not in result.stdout.str()
    assert in_document in (folder / "verdict.html").read_text()
    assert assess(merge([manifest], "merged")).verdict == assess(manifest).verdict
