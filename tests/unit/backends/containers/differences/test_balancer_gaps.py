"""A check that does not pass in the copy is a gap, unless something shows that it is the user's defect."""

import shutil
import subprocess

import pytest

from pytest_rmqha.backends.containers.differences import balancer_gaps
from pytest_rmqha.backends.containers.differences.balancer_gaps import (
    ADD_SCRIPT,
    COMPARE_WITH_SERVER,
    ERRORS_FILE,
    MAKE_EXECUTABLE,
    find_gaps,
)
from pytest_rmqha.formats.line_changes import apply_changes
from tests.support.doubles.fake_balancers import COULD_NOT_RUN, FAILED, PASSED, RunningBalancers
from tests.support.inputs.balancer_copies import (
    COLLECTED,
    SCRIPT,
    SCRIPT_SECURITY,
    SHIPPED_IMAGE,
    get_east,
    load_folder,
    load_project,
    load_servers,
    with_check,
    with_notify_script,
)
from tests.support.inputs.balancer_pair import COMMAND, EAST, WEST, on_both, with_script, write_pair

ASKS_AGENT = on_both(COMMAND, "/usr/bin/test -e /opt/agent/ready")
CALLS_NMAP = with_script("#!/bin/sh\nnmap -p 5672 127.0.0.1\n")
NO_NMAP = "/etc/keepalived/probe.sh: 2: nmap: not found"
BUILD_IMAGE = (
    f"Build the image {SHIPPED_IMAGE}-own FROM {SHIPPED_IMAGE} with that program, "
    f"and pass --balancer-image={SHIPPED_IMAGE}-own."
)
COPY_OR_BUILD = (
    "If it is a script, copy it from the server into that host's folder. "
    f"Otherwise build {BUILD_IMAGE.removeprefix('Build ')}"
)


def list_gaps(running):
    return [(gap.kind, gap.subject, gap.location.position, gap.location.fix) for gap in find_gaps(running.finders)]


def test_passing_checks_have_no_gap(tmp_path):
    assert list_gaps(RunningBalancers(load_servers(tmp_path))) == []


def test_check_that_needs_something_else_and_fails_everywhere_is_a_gap(tmp_path):
    running = RunningBalancers(load_servers(tmp_path, *ASKS_AGENT), east=[FAILED], west=[FAILED])

    assert list_gaps(running) == [("check", "probe", f"{file}:2", COMPARE_WITH_SERVER) for file in (EAST, WEST)]
    assert FAILED in find_gaps(running.finders)[0].location.why


def test_check_that_passes_on_the_partner_is_the_users(tmp_path):
    assert list_gaps(RunningBalancers(load_servers(tmp_path, *ASKS_AGENT), east=[FAILED], west=[PASSED])) == []


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param(on_both("8405", "8404"), id="wrong-port"),
        pytest.param(on_both(COMMAND, "/bin/false"), id="asks-nothing"),
        pytest.param([], id="refused-by-haproxy"),
        pytest.param([*ASKS_AGENT, *on_both("interval 1", "weight 10 reverse")], id="meant-to-fail"),
    ],
)
def test_check_that_fails_on_the_server_too_is_no_gap(changes, tmp_path):
    assert list_gaps(RunningBalancers(load_servers(tmp_path, *changes), east=[FAILED], west=[FAILED])) == []


def test_check_without_a_result_is_a_gap(tmp_path):
    running = RunningBalancers(load_servers(tmp_path), east=[PASSED, "Starting Keepalived"])

    (gap,) = find_gaps(running.finders)

    assert gap.location.why.endswith("keepalived logged no result")


def test_check_that_is_disabled_for_an_absent_account_is_no_gap(tmp_path):
    configuration = load_servers(tmp_path, SCRIPT_SECURITY, ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\n"))

    assert list_gaps(RunningBalancers(configuration, east=[])) == []


def test_check_that_passes_but_stops_keepalived_is_a_gap(tmp_path):
    running = RunningBalancers(load_servers(tmp_path, *with_script("#!/bin/sh\nagent || pkill keepalived\n")))
    running.world.stopped |= {("east", "keepalived"), ("west", "keepalived")}

    assert find_gaps(running.finders)[0].location.why.endswith("keepalived does not keep running with it")


@pytest.mark.parametrize(
    ("changes", "expected"), [([], [("check", "probe", f"{EAST}:2", ADD_SCRIPT)]), ([COLLECTED], [])]
)
def test_absent_script_is_a_gap_unless_the_server_was_searched_for_it(changes, expected, tmp_path):
    running = RunningBalancers(load_servers(tmp_path, with_check("/etc/keepalived/probe.sh"), *changes), east=[])
    running.absent.add("/etc/keepalived/probe.sh")

    assert list_gaps(running) == expected


def test_script_that_may_have_lost_its_mode_is_a_gap(tmp_path):
    write_pair(tmp_path, CALLS_NMAP)
    (tmp_path / SCRIPT).chmod(0o644)

    running = RunningBalancers(load_folder(tmp_path), east=[])

    assert list_gaps(running) == [("check", "probe", f"{EAST}:2", MAKE_EXECUTABLE)]


def test_absent_notify_script_is_a_gap_that_replaces_no_check(tmp_path):
    running = RunningBalancers(load_servers(tmp_path, (EAST, "nopreempt", "notify /opt/page.sh")))
    running.absent.add("/opt/page.sh")

    assert list_gaps(running) == [("file", "/opt/page.sh", f"{EAST}:11", ADD_SCRIPT)]


@pytest.mark.parametrize("result", [PASSED, COULD_NOT_RUN])
@pytest.mark.parametrize("message", [NO_NMAP, "/etc/keepalived/probe.sh: line 2: nmap: command not found"])
def test_program_that_a_check_does_not_find_is_a_gap_at_its_line(message, result, tmp_path):
    running = RunningBalancers(load_servers(tmp_path, *CALLS_NMAP), east=[result])
    running.write_error("east", message)

    assert list_gaps(running) == [("check", "probe", f"{SCRIPT}:2", BUILD_IMAGE)]


def test_absent_data_file_is_not_taken_for_a_program(tmp_path):
    message = "/etc/keepalived/probe.sh: line 2: /run/haproxy.pid: No such file or directory"
    running = RunningBalancers(load_servers(tmp_path, *CALLS_NMAP))
    running.write_error("east", message)

    assert running.finders[0].find_missing_programs() == []


@pytest.mark.parametrize("own_image_lacks_it", [True, False])
@pytest.mark.parametrize("changes", [CALLS_NMAP, [with_check("/usr/bin/nmap 127.0.0.1")]], ids=["script", "command"])
def test_program_that_the_compose_image_lacks_too_is_no_gap(changes, own_image_lacks_it, tmp_path, monkeypatch):
    monkeypatch.setattr(balancer_gaps, "lacks_program", lambda _service, _program: own_image_lacks_it)
    running = RunningBalancers(load_project(tmp_path, *changes), east=[COULD_NOT_RUN])
    running.write_error("east", NO_NMAP)
    running.absent.add("/usr/bin/nmap")

    assert [gap.subject for gap in find_gaps(running.finders)] == ([] if own_image_lacks_it else ["probe"])


def test_check_of_a_container_that_has_its_programs_and_fails_is_no_gap(tmp_path):
    configuration = load_project(tmp_path, with_check("/usr/bin/test -e /opt/agent/ready"))

    assert list_gaps(RunningBalancers(configuration, east=[FAILED])) == []


def redirect_errors(configuration):
    """Return the text of each file of the first balancer that the redirection changes, by its name."""
    _, files = get_east(configuration)
    changes = list(RunningBalancers(configuration).finders[0].redirect_errors(files))
    return {file.target: file.text for file in apply_changes(files, changes) if file not in files}


@pytest.mark.parametrize("shebang", ["#!/bin/sh", "#! /bin/bash -e", "#!/usr/bin/env bash", "#!/bin/dash"])
def test_errors_of_a_shell_script_are_redirected_without_moving_a_line(shebang, tmp_path):
    configuration = load_servers(tmp_path, *with_script(f"{shebang}\ndate\npidof haproxy\n"))

    first, second, third = redirect_errors(configuration)["/etc/keepalived/probe.sh"].splitlines()

    assert (first, third) == (shebang, "pidof haproxy")
    assert second.startswith(f"exec 2>>{ERRORS_FILE}; ")
    assert second.endswith("; date")


def test_errors_of_a_notify_script_are_redirected(tmp_path):
    configuration = load_servers(tmp_path, *with_notify_script("#!/bin/sh\ndate\n"))

    assert list(redirect_errors(configuration)) == ["/etc/keepalived/notify.sh"]


@pytest.mark.parametrize("text", ["#!/usr/bin/python3\nprint()\n", "#!/usr/bin/fish\ndate\n", "#!/bin/sh\n"])
def test_script_without_shell_code_is_not_changed(text, tmp_path):
    assert redirect_errors(load_servers(tmp_path, *with_script(text))) == {}


def test_script_that_only_another_script_calls_is_not_changed(tmp_path):
    helper = ("east/etc/keepalived/helper.sh", "", "#!/bin/sh\npidof haproxy\n")
    configuration = load_servers(tmp_path, *with_script("#!/bin/sh\n/etc/keepalived/helper.sh\n"), helper)

    assert list(redirect_errors(configuration)) == ["/etc/keepalived/probe.sh"]


@pytest.mark.parametrize(
    ("program", "advice"),
    [
        ("nmap", BUILD_IMAGE),
        ("/opt/agent/probe", COPY_OR_BUILD),
        ("/opt/agent/probe.py", ADD_SCRIPT),
        ("agent.service", COMPARE_WITH_SERVER),
    ],
    ids=["program", "path", "script", "unit"],
)
def test_advice_depends_on_the_kind_of_the_missing_program(program, advice, tmp_path):
    running = RunningBalancers(load_servers(tmp_path, *with_script(f"#!/bin/sh\n{program}\n")))
    running.write_error("east", f"/etc/keepalived/probe.sh: 2: {program}: not found")

    (gap,) = running.finders[0].find_missing_programs()

    assert (gap.subject, gap.location.fix) == (program, advice)


def test_advice_for_a_container_mentions_no_folder_of_a_host(tmp_path, monkeypatch):
    monkeypatch.setattr(balancer_gaps, "lacks_program", lambda _service, _program: False)
    running = RunningBalancers(load_project(tmp_path, with_check("/opt/agent/probe")), east=[])
    running.absent.add("/opt/agent/probe")

    assert list_gaps(running) == [("check", "probe", f"{EAST}:2", BUILD_IMAGE)]


def test_compiled_program_is_a_gap_even_in_a_collected_folder(tmp_path):
    running = RunningBalancers(load_servers(tmp_path, with_check("/opt/agent/probe"), COLLECTED), east=[])
    running.absent.add("/opt/agent/probe")

    (gap,) = find_gaps(running.finders)

    assert (gap.subject, gap.location.position) == ("probe", f"{EAST}:2")


def test_absent_user_of_a_notify_command_does_not_hide_the_gap_of_a_check(tmp_path):
    notify = (EAST, "nopreempt", 'notify_master "/usr/bin/logger promoted" pager')
    root_only = ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\n")
    running = RunningBalancers(load_servers(tmp_path, *CALLS_NMAP, notify, root_only), east=[COULD_NOT_RUN])
    running.write_error("east", NO_NMAP)

    assert list_gaps(running) == [("check", "probe", f"{SCRIPT}:2", BUILD_IMAGE)]


def run_redirected(shell, line, tmp_path, monkeypatch):
    """Run the copy of a one-line check without any program on its PATH. Return its status and the gaps it reveals."""
    errors = tmp_path / "errors.log"
    for name in ("_REDIRECT", "_BASH_HANDLER"):  # both were built from ERRORS_FILE at import
        monkeypatch.setattr(balancer_gaps, name, getattr(balancer_gaps, name).replace(ERRORS_FILE, str(errors)))
    configuration = load_servers(tmp_path / "stack", *with_script(f"#!/bin/{shell}\n{line}\n"))
    ((target, text),) = redirect_errors(configuration).items()
    assert ERRORS_FILE not in text
    script = tmp_path / "probe.sh"
    script.write_text(text)

    result = subprocess.run([shutil.which(shell), script], env={"PATH": str(tmp_path)}, timeout=10, check=False)

    running = RunningBalancers(configuration)
    running.write_error("east", errors.read_text().replace(str(script), target))
    return result.returncode, running.finders[0].find_missing_programs()


@pytest.mark.parametrize(
    ("shell", "line"), [("bash", "nmap"), ("bash", "nmap >/dev/null 2>&1"), ("bash", "nmap 2>&-"), ("dash", "nmap")]
)
def test_real_shell_reports_a_missing_program_at_its_line(shell, line, tmp_path, monkeypatch):
    status, (gap,) = run_redirected(shell, line, tmp_path, monkeypatch)

    assert status == 127
    assert (gap.subject, gap.location.position) == ("nmap", f"{SCRIPT}:2")


@pytest.mark.parametrize("shell", ["bash", "dash"])
def test_script_that_only_looks_for_a_program_has_no_gap(shell, tmp_path, monkeypatch):
    assert run_redirected(shell, "command -v nmap || exit 3", tmp_path, monkeypatch) == (3, [])


def test_tail_of_an_unquoted_password_is_not_named_as_a_program(tmp_path):
    script = with_script("#!/bin/sh\ncurl -u monitor:Xk29&Tail77q http://127.0.0.1:8405/alive\n")
    running = RunningBalancers(load_servers(tmp_path, *script))
    running.write_error("east", "/etc/keepalived/probe.sh: 2: Tail77q: not found")

    (gap,) = running.finders[0].find_missing_programs()

    assert (gap.subject, gap.location.why) == ("a program", "the copy does not have a program")
    assert "Tail77q" not in gap.location.fix
