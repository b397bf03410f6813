"""Where consent may come from, and which scenarios are selected for servers. No host is contacted."""

import shutil
from pathlib import Path

import pytest

from pytest_rmqha.deployment import shipped
from tests.plugin.conftest import in_session
from tests.support.doubles.fake_servers import RECORD, install_program

SERVERS, CONFIRM = "--rmq-servers=stack", "--rmq-confirm=orders"
BODY = """
@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_on_servers
def test_one_member(): holds()

@pytest.mark.rmq_scenario("B1")
@pytest.mark.rmq_on_servers(several_members=True)
def test_several(): holds()

@pytest.mark.rmq_scenario("N2")
def test_unmarked(): holds()
"""


@pytest.fixture(autouse=True)
def folder(session, pytester, monkeypatch, request):
    shutil.copytree(request.config.rootpath / "examples/five-hosts", "stack")
    Path("stack/servers.yaml").write_text(RECORD)
    pytester.makeconftest("")
    install_program(monkeypatch, tools := pytester.mkdir("bin"), "ssh", "exit 255")
    yield
    assert not (tools / "calls").exists()


@pytest.mark.slow
@pytest.mark.parametrize("source", ["variable", "ini", "addopts", "PYTEST_ADDOPTS", "file"])
@pytest.mark.parametrize(
    ("name", "value", "option"),
    [
        ("confirm", "orders", CONFIRM),
        ("allow_clients", "1", "--rmq-allow-clients"),
        ("also_affect", "db", "--rmq-also-affect=db"),
    ],
)
def test_consent_must_be_typed(session, pytester, monkeypatch, source, name, value, option):
    variables = {"variable": (f"RMQ_{name.upper()}", value), "PYTEST_ADDOPTS": (source, option)}
    if source in variables:
        monkeypatch.setenv(*variables[source])
    pytester.makeini("[pytest]\n" + {"ini": f"rmq_{name} = {value}", "addopts": f"addopts = {option}"}.get(source, ""))
    Path("arguments").write_text(option)

    result = session(BODY, SERVERS, *["@arguments"] * (source == "file"))

    assert result.ret == pytest.ExitCode.USAGE_ERROR
    assert "expected consent on the command line" in result.stderr.str()


def test_file_cannot_replace_the_consent_that_was_typed(session):
    Path("arguments").write_text("--rmq-also-affect=db,web")

    result = session(BODY, SERVERS, "--rmq-also-affect", "db", "@arguments")

    assert "expected consent on the command line" in result.stderr.str()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([CONFIRM], "no --rmq-servers"),
        ([SERVERS, "--rmq-confirm="], "--rmq-confirm"),
        ([SERVERS, "--rmq-keep=always"], "no option that needs a copy"),
        ([SERVERS, "--rmq-profile=weekly"], "no option that needs a copy"),
        ([SERVERS, "-n1"], "omit -n"),
    ],
)
def test_options_that_do_not_fit_are_refused(session, arguments, message):
    result = session(BODY, *arguments)
    assert result.ret == pytest.ExitCode.USAGE_ERROR and message in result.stderr.str()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("extra_options", "names"), [([], {"one_member", "several"}), (["--rmq-allow-clients"], {"one_member"})]
)
def test_only_marked_scenarios_are_selected(session, extra_options, names):
    result = session(BODY, SERVERS, CONFIRM, "--collect-only", "-q", *extra_options)
    assert {line.partition("::test_")[2] for line in result.outlines if "::test_" in line} == names


def test_plan_gives_the_reasons(session):
    plan = session(BODY, SERVERS, "--rmq-allow-clients", "--rmq-plan", "-v").stdout.str()
    assert "disposable" in plan and "strikes several members at once" in plan


def test_plain_test_may_not_use_the_servers(session):
    result = session(f"{BODY}\ndef test_plain(rmq_stack): pass", SERVERS, CONFIRM)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*test_plain; expected scenarios only*"])


@pytest.mark.slow
@pytest.mark.parametrize(("option", "count"), [(SERVERS, 3), ("--rmq-deployment=stack", 0)])
def test_promises_of_servers_do_not_run_on_a_copy(option, count):
    result = in_session(str(shipped.suites_folder() / "servers/test_hosts.py"), option, "--collect-only", "-q")
    assert sum("::test_" in line for line in result.outlines) == count
    assert ("3 deselected" in result.stdout.str()) == (count == 0)


def test_reboots_come_first_so_that_units_and_firewalls_are_those_of_a_boot():
    result = in_session(str(shipped.suites_folder() / "servers/test_hosts.py"), SERVERS, "--collect-only", "-q")

    result.stdout.fnmatch_lines(["*after_a_reboot", "*each_killed_program", "*through_its_firewall"])


@pytest.mark.slow
@pytest.mark.parametrize(("first", "count"), [("holds", 2), ("broken", 0)])
def test_run_continues_after_a_scenario_that_passed_without_the_stack(session, first, count):
    result = session(BODY.replace("test_one_member(): holds", f"test_one_member(): {first}"), SERVERS, CONFIRM)

    assert result.parseoutcomes().get("passed", 0) == count
    assert not any(path.stat().st_mode & 0o077 for path in Path("reports").rglob("*"))


def test_declining_reboots_deselects_only_the_reboot_promise():
    suite = str(shipped.suites_folder() / "servers/test_hosts.py")

    plan = in_session(suite, SERVERS, "--rmq-no-reboot", "--rmq-plan", "-v")

    assert [line for line in plan.outlines if line.startswith("deselected")] == [
        "deselected H2: reboots the hosts, which --no-reboot rules out"
    ]
