"""A health check that does not connect as the broker's port requires is a defect, and no advice leads to one.

HAProxy 2.6.12 has marked a RabbitMQ 4.2.5 DOWN in each case that has a rule here, and UP in the others.
"""

import pytest

from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.stack_check import match_configuration
from tests.support.inputs.balancer_pair import HAPROXY, list_balancer_findings, write_pair
from tests.support.inputs.fix_folders import apply_rules, open_workspace

LACKS_HEADER = "haproxy.check-lacks-proxy-header"
SENDS_HEADER = "haproxy.check-sends-proxy-header"
MISMATCHES_TLS = "haproxy.check-mismatches-tls"
PROXY = "proxy_protocol = true\n"
TLS = "listeners.ssl.default = 5671\n"
TCP = "option tcp-check"
HANDSHAKE = ["tcp-check send-binary 414d515000000901", "tcp-check expect binary 01"]
HTTP = "option httpchk GET /api/index.html"


def greet(connect):
    return [TCP, f"tcp-check connect {connect}", *HANDSHAKE]


CASES = [
    (PROXY, [TCP, *HANDSHAKE], "5672 check send-proxy", None),
    (PROXY, [TCP, *HANDSHAKE], "5672 check send-proxy-v2", None),
    (PROXY, greet("port 5672"), "5672 check send-proxy", LACKS_HEADER),
    (PROXY, greet(""), "5672 check send-proxy-v2", LACKS_HEADER),
    (PROXY, greet("port 5672"), "5672 check send-proxy check-send-proxy", LACKS_HEADER),
    (PROXY, greet("port 5672 send-proxy"), "5672 check send-proxy", None),
    (PROXY, greet("port 5672 send-proxy"), "5672 check send-proxy-v2", None),
    (PROXY, greet("default"), "5672 check send-proxy", None),
    (PROXY, [TCP, *HANDSHAKE], "5672 check send-proxy port 5672", LACKS_HEADER),
    (PROXY, [TCP, *HANDSHAKE], "5672 check send-proxy addr 198.18.5.11", LACKS_HEADER),
    (PROXY, [TCP, *HANDSHAKE], "5672 check send-proxy port 5672 check-send-proxy", None),
    (PROXY, [TCP, "tcp-check connect port 5672"], "5672 check send-proxy", None),
    (PROXY, ["tcp-check connect port 5672", *HANDSHAKE], "5672 check send-proxy", None),
    (PROXY, [HTTP], "5672 check send-proxy port 15672", None),
    (PROXY, [HTTP, "http-check connect port 15672"], "5672 check send-proxy", None),
    (PROXY, [HTTP], "5672 check send-proxy port 15672 check-send-proxy", SENDS_HEADER),
    (PROXY, [HTTP, "http-check connect default port 15672"], "5672 check send-proxy", SENDS_HEADER),
    (PROXY + TLS, greet("port 5671 ssl"), "5671 check send-proxy verify none", LACKS_HEADER),
    (PROXY + TLS, greet("port 5671 ssl send-proxy"), "5671 check send-proxy verify none", None),
    ("", greet("port 5672 send-proxy"), "5672 check", None),
    ("", [TCP, *HANDSHAKE], "5672 check check-send-proxy", None),
    (TLS, [TCP, *HANDSHAKE], "5671 check ssl verify none", None),
    (TLS, [TCP, *HANDSHAKE], "5671 check check-ssl verify none", None),
    (TLS, [], "5671 check", None),
    (TLS, [TCP, *HANDSHAKE], "5671 check", None),
    (TLS, greet("port 5672 ssl"), "5671 check ssl verify none", MISMATCHES_TLS),
    (TLS, greet("port 5671 ssl"), "5671 check verify none", None),
    (TLS, greet("port 5672"), "5671 check ssl verify none", None),
    (TLS, [TCP, *HANDSHAKE], "5671 check ssl verify none port 5672", None),
    (TLS, [HTTP], "5671 check ssl verify none port 15672", None),
    (TLS, [HTTP], "5671 check check-ssl verify none port 15672", MISMATCHES_TLS),
]


def write_stack(folder, settings, check, server):
    changes = [
        (HAPROXY, "\n    ".join([TCP, *HANDSHAKE]), "\n    ".join(check)),
        (HAPROXY, "5672 check", server),
        ("rabbitmq.conf", "", settings),
    ]
    return write_pair(folder, changes)


def list_defects(folder):
    findings = list_balancer_findings(folder)
    rules = {finding.rule for finding in findings if finding.kind == "defect"}
    return rules & {LACKS_HEADER, SENDS_HEADER, MISMATCHES_TLS}


@pytest.mark.slow
@pytest.mark.parametrize(("settings", "check", "server", "rule"), CASES)
def test_check_that_always_fails_is_a_defect(settings, check, server, rule, tmp_path):
    assert list_defects(write_stack(tmp_path, settings, check, server)) == ({rule} if rule else set())


def test_tracked_check_counts(tmp_path):
    checks = ["backend checks", *greet("port 5672"), "server mq mq1:5672 check send-proxy", ""]
    folder = write_stack(tmp_path, PROXY, [], "5672 send-proxy track checks/mq")
    with (folder / HAPROXY).open("a") as file:
        file.write("\n".join(checks))

    assert list_defects(folder) == {LACKS_HEADER}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "settings", "check", "server"),
    [
        (LACKS_HEADER, PROXY, greet("port 5672"), "5672 check send-proxy"),
        (LACKS_HEADER, PROXY, [TCP, *HANDSHAKE], "5672 check send-proxy port 5672"),
        ("haproxy.connect-only-check", PROXY, [], "5672 check send-proxy addr 198.18.5.11"),
    ],
)
def test_edit_leaves_a_check_that_passes(rule, settings, check, server, tmp_path):
    workspace = open_workspace(tmp_path / "copy", write_stack(tmp_path / "stack", settings, check, server))

    apply_rules(workspace, rule)

    assert match_configuration([RULES_BY_ID[rule]], workspace.files, Series("3.13")) == []
    assert list_defects(workspace.folder) == set()


def test_edit_that_stops_the_header_stops_it_in_the_check_too(tmp_path):
    stack = write_stack(tmp_path / "stack", "", greet("port 5672 send-proxy"), "5672 check send-proxy check-send-proxy")
    workspace = open_workspace(tmp_path / "copy", stack)

    apply_rules(workspace, "haproxy.sends-proxy-protocol")

    assert "send-proxy" not in (workspace.folder / HAPROXY).read_text()


def test_no_plain_check_is_drafted_for_a_port_with_tls(tmp_path):
    stack = write_stack(tmp_path / "stack", "listeners.ssl.default = 5673\n", [], "5673 check")

    with pytest.raises(NotEditable, match="TLS"):
        apply_rules(open_workspace(tmp_path / "copy", stack), "haproxy.connect-only-check")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "server", "needs_connect"),
    [("", "5672 check", False), (PROXY, "5672 check send-proxy port 5672", True), (TLS, "5671 check", True)],
)
def test_advice_for_an_amqp_check_has_the_connect_line_that_it_needs(settings, server, needs_connect, tmp_path):
    findings = list_balancer_findings(write_stack(tmp_path, settings, [], server))

    (fix,) = {finding.fix for finding in findings if finding.rule == "haproxy.connect-only-check"}
    assert ("tcp-check connect" in fix) == needs_connect
