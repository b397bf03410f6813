"""The plan names a check of keepalived that cannot pass, or cannot run."""

import shutil

import pytest

from pytest_rmqha.backends.containers.members.member_setup import supply_host
from pytest_rmqha.formats.shell.script_syntax import SyntaxProblem, find_syntax_problem
from pytest_rmqha.model.topology import BalancerSpec
from tests.support.inputs.balancer_pair import (
    COMMAND,
    EAST,
    HAPROXY,
    list_balancer_findings,
    summarise_findings,
    with_script,
    write_pair,
)

NEVER_PASSES = {"defect check-never-passes"}
MAY_FAIL = {"risk check-misses-haproxy"}
PAGE = "127.0.0.1:8405"
ROOT = "root:x:0:0::/root:/bin/sh\n"
needs_shells = pytest.mark.skipif(not (shutil.which("bash") and shutil.which("dash")), reason="needs bash and dash")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([], set()),
        ([(HAPROXY, PAGE, "127.0.0.2:8405")], NEVER_PASSES),
        ([(HAPROXY, PAGE, "198.18.5.100:8405")], NEVER_PASSES),
        ([(HAPROXY, PAGE, "127.0.0.1:8404")], NEVER_PASSES),
        ([(HAPROXY, PAGE, "*:8400-8410")], set()),
        ([(HAPROXY, PAGE, "localhost:8405")], set()),
        ([(HAPROXY, "/alive", "/health")], NEVER_PASSES),
        ([(HAPROXY, "/alive", "/health\n    http-request return status 200")], set()),
        ([(EAST, COMMAND, f"/usr/bin/curl -s http://{PAGE}/")], set()),
        ([(EAST, COMMAND, "/usr/bin/wget -q -O /dev/null localhost:8404/alive")], NEVER_PASSES),
        ([(EAST, COMMAND, "/usr/bin/curl -f http://localhost:9000/ready")], MAY_FAIL),
        ([(EAST, COMMAND, "/usr/bin/curl --unix-socket /run/page http://localhost/alive")], set()),
        (with_script("#!/bin/sh\ncurl -f http://localhost:8404/alive || exit 1\n"), NEVER_PASSES),
        (with_script(f"#!/bin/sh\ncurl -f http://localhost:8404/alive || {COMMAND}\n"), MAY_FAIL),
    ],
)
def test_request_of_a_check_is_compared_with_what_haproxy_serves(changes, expected, tmp_path):
    assert summarise_findings(write_pair(tmp_path, changes)) == expected


def test_weight_of_a_dead_check_is_to_stay_until_the_check_passes(tmp_path):
    changes = [(EAST, "8405", "8404"), (EAST, "interval 1", "weight -60")]

    texts = {finding.rule: finding.text for finding in list_balancer_findings(write_pair(tmp_path, changes))}

    assert texts["keepalived.check-never-passes"].endswith(f":8404/alive, but HAProxy serves that page on {PAGE}")
    assert texts["keepalived.weight-with-nopreempt"].endswith("check can pass, and only then remove the weight")


@needs_shells
@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("#!/bin/sh\nif true; then\nexit 0\nexit 1\n", SyntaxProblem(4, is_certain=True)),
        ("#!/usr/bin/env bash\nfi\ntrue\n", SyntaxProblem(2, is_certain=True)),
        ("#!/bin/sh\nports=(1 2)\n", SyntaxProblem(2, is_certain=False)),
        ("#!/bin/bash\nports=(1 2)\n", None),
        ("#!/bin/bash\nshopt -s extglob\nls +(a|b)\n", None),
        ("#!/bin/sh\nexit 0\nDon't edit this file.\n", None),
        ("#!/usr/bin/python3\nprint(1)\n", None),
    ],
)
def test_script_is_parsed_by_its_own_shell(script, expected):
    assert find_syntax_problem(script.encode()) == expected


@needs_shells
@pytest.mark.parametrize(("last_line", "kind"), [("fi", "defect"), ("ports=(1 2)", "risk")])
def test_plan_parses_a_script_without_running_it(last_line, kind, tmp_path):
    trace = tmp_path / "trace"
    script = f"#!/bin/sh\nset +n\necho $(echo >{trace}) >{trace}\n{last_line}\n"

    assert summarise_findings(write_pair(tmp_path, with_script(script))) == {f"{kind} script-syntax"}
    assert not trace.exists()


def test_machine_without_the_shell_claims_nothing(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))

    assert find_syntax_problem(b"#!/bin/sh\nfi\n") is None


@pytest.mark.parametrize(
    ("passwd", "expected"),
    [
        (f"{ROOT}keepalived_script:x:871:871::/:/bin/false\n", set()),
        (ROOT, {"defect no-script-user"}),
        (None, {"risk no-script-user"}),
    ],
)
def test_script_security_needs_the_default_user(passwd, expected, tmp_path):
    changes = [(EAST, "", "global_defs {\n    enable_script_security\n}\n")]
    if passwd:
        changes.append(("east/etc/passwd", "", passwd))

    assert summarise_findings(write_pair(tmp_path, changes)) == expected


@pytest.mark.parametrize("has_account", [True, False, None])
def test_copy_has_the_default_user_only_if_the_host_has_it(has_account):
    balancer = BalancerSpec("east", "east", "198.18.5.21", has_script_account=has_account)
    written = []

    supply_host(balancer, [], "team/balancer:1", read=lambda path: b"", put=written.extend)

    expected = [b"keepalived_script:x:60001:60001::/nonexistent:/bin/false\n", b""]
    assert [file.content for file in written] == (expected if has_account else [])
