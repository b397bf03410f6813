"""Findings in one backend or VRRP instance get finished blocks, which repair them when they are pasted literally."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.edits.replacements import draft_replacements
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.support.inputs.balancer_pair import COMMAND, EAST, HAPROXY, WEST, on_both, summarise_findings, write_pair
from tests.support.inputs.fix_folders import apply_rules, open_workspace
from tests.support.inputs.read_folders import read_stack

MANUAL = Path(__file__).parents[3] / "docs/health-checks.md"
AMQP_CHECK = "    option tcp-check\n    tcp-check send-binary 414d515000000901\n    tcp-check expect binary 01\n"
WEAK_BACKEND = [
    (HAPROXY, AMQP_CHECK, ""),
    (HAPROXY, "    default-server inter 1s on-marked-down shutdown-sessions\n", ""),
    (HAPROXY, "5672 check", "5672 check inter 5s fall 3"),
]
BACKEND_RULES = ("haproxy.connect-only-check", "haproxy.no-shutdown-sessions", "haproxy.slow-check")
KHEPRI = [("rmqha.yaml", "3.13", "4.3"), ("enabled_plugins", "", "[rabbitmq_management].\n")]
WEAK_INSTANCE = [
    *on_both("    nopreempt\n", "    authentication {\n        auth_type PASS\n        auth_pass tern-91\n    }\n"),
    *on_both("    garp_master_refresh 5\n", ""),
    *on_both("    virtual_ipaddress", "    advert_int 5\n    virtual_ipaddress"),
]


def draft(folder, change_finding=lambda finding: finding):
    stack = read_stack(folder)
    findings = [change_finding(finding) for finding in list_findings(stack.files, stack.settings.series)]
    return draft_replacements(stack.files, stack.settings.series, findings)


def paste(replacement, folder):
    for block in replacement.blocks:
        for name in block.files:
            lines = (folder / name).read_text().splitlines()
            if block.is_appended:
                lines += block.lines
            else:
                lines[block.first - 1 : block.last] = block.lines
            (folder / name).write_text("\n".join(lines) + "\n")


def join_lines(replacement):
    return "\n".join(line for block in replacement.blocks for line in block.lines)


def test_backend_gets_one_block_that_is_what_the_edits_make(tmp_path):
    folder = write_pair(tmp_path / "stack", WEAK_BACKEND)
    workspace = open_workspace(tmp_path / "copy", folder)
    apply_rules(workspace, *BACKEND_RULES)

    (replacement,) = draft(folder)
    paste(replacement, folder)

    assert set(replacement.rules) == set(BACKEND_RULES)
    assert [block.lines[0] for block in replacement.blocks] == ["listen amqp"]
    assert (folder / HAPROXY).read_text() == (workspace.folder / HAPROXY).read_text()
    assert summarise_findings(folder) == set()


@pytest.mark.slow
def test_writing_check_has_the_values_and_the_login_of_the_manual(tmp_path):
    proxy = [("rabbitmq.conf", "", "proxy_protocol = true\n"), (HAPROXY, "fall 3", "fall 3 send-proxy")]

    (replacement,) = draft(write_pair(tmp_path, [*WEAK_BACKEND, *KHEPRI, *proxy]))

    text = join_lines(replacement)
    for pattern in (r"tcp-check send \".*", r"timeout check \w+", r"inter \w+ fall \d+"):
        assert set(re.findall(pattern, text)) == {re.search(pattern, MANUAL.read_text())[0]}
    assert re.search(r"inter \w+ fall \d+", text)[0] in RULES_BY_ID["haproxy.slow-check"].fix
    assert "tcp-check connect port 5672 send-proxy" in text
    assert clean(text) == text
    assert replacement.conditional_rules == ("haproxy.read-only-check",)


@pytest.mark.slow
def test_block_does_not_ask_a_management_api_that_listens_on_loopback(tmp_path):
    local_api = ("rabbitmq.conf", "", "management.tcp.ip = 127.0.0.1\n")

    (replacement,) = draft(write_pair(tmp_path, [*WEAK_BACKEND, *KHEPRI, local_api]))

    assert set(replacement.rules) == set(BACKEND_RULES)
    assert "15672" not in join_lines(replacement)


@pytest.mark.slow
def test_secret_divides_a_block_and_stays_in_the_file(tmp_path):
    folder = write_pair(tmp_path, WEAK_INSTANCE)

    (replacement,) = draft(folder)
    paste(replacement, folder)

    assert replacement.sections == ("vrrp_instance BUS",)
    assert "auth_pass" not in join_lines(replacement)
    assert summarise_findings(folder) == set()
    for name, priority in ((EAST, 150), (WEST, 100)):
        assert "auth_pass tern-91" in (folder / name).read_text()
        assert f"priority {priority}" in (folder / name).read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "weight", "sections"),
    [
        pytest.param("/usr/bin/killall -0 haproxy", -60, {"vrrp_script probe"}, id="the check is replaced"),
        pytest.param("/usr/bin/test -e /run/haproxy.pid", 0, set(), id="a check is added"),
    ],
)
def test_check_that_needs_a_new_frontend_is_in_the_cause_of_its_instance(command, weight, sections, tmp_path):
    page = (HAPROXY, "frontend alive\n    mode http\n    bind 127.0.0.1:8405\n    monitor-uri /alive\n", "")
    check = on_both(COMMAND, command) + on_both("    interval 1\n", f"    interval 1\n    weight {weight}\n")
    folder = write_pair(tmp_path, [*WEAK_BACKEND, *WEAK_INSTANCE, page, *check])

    instance, backend = sorted(draft(folder), key=lambda replacement: replacement.rules, reverse=True)
    paste(instance, folder)
    paste(backend, folder)

    assert set(instance.sections) == {"frontend keepalived_check", "vrrp_instance BUS", *sections}
    assert instance.blocks[0].is_appended
    assert summarise_findings(folder) == set()


@pytest.mark.slow
def test_writing_check_has_the_prefix_of_the_management_api(tmp_path):
    prefix = ("rabbitmq.conf", "", "management.path_prefix = /mq/admin\n")

    (replacement,) = draft(write_pair(tmp_path, [*WEAK_BACKEND, *KHEPRI, prefix]))

    assert 'tcp-check send "PUT /mq/admin/api/global-parameters/balancer-check ' in join_lines(replacement)
    assert set(replacement.rules) == {*BACKEND_RULES, "haproxy.read-only-check"}


@pytest.mark.slow
def test_comment_is_not_shown(tmp_path):
    folder = write_pair(tmp_path, [*WEAK_BACKEND, (HAPROXY, "    server mq2", "    # ask Kim\n    server mq2")])

    (replacement,) = draft(folder)
    paste(replacement, folder)

    assert "Kim" not in join_lines(replacement)
    assert replacement.blocks[0].omits_comments
    assert summarise_findings(folder) == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        pytest.param(WEAK_BACKEND[:1], id="one finding"),
        pytest.param([*WEAK_BACKEND[:1], *on_both("    garp_master_refresh 5\n", "")], id="two places"),
        pytest.param([*WEAK_BACKEND, (HAPROXY, "    bind :5672\n", "    bind :5672\n.if 1\n.endif\n")], id="no edit"),
        pytest.param([*WEAK_BACKEND, (HAPROXY, "listen amqp", "Listen amqp")], id="misspelt heading"),
    ],
)
def test_other_findings_get_no_block(changes, tmp_path):
    assert draft(write_pair(tmp_path, changes)) == []


@pytest.mark.slow
def test_accepted_defect_stays_as_it_is(tmp_path):
    def accept_slow_check(finding):
        return replace(finding, is_accepted=finding.rule == "haproxy.slow-check")

    (replacement,) = draft(write_pair(tmp_path, WEAK_BACKEND), accept_slow_check)

    assert "haproxy.slow-check" not in replacement.rules
    assert "inter 5s fall 3" in join_lines(replacement)
