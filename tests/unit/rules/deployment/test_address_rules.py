"""Hosts that give different addresses to the name of a member or of the VIP are a defect, whichever host is wrong."""

import pytest

from tests.support.inputs.balancer_pair import FILES, list_all_findings, write_pair

HOSTS = ("east", "mq1", "mq2", "mq3", "west")
TABLE = FILES["hosts"] + "198.18.5.100 bus\n198.18.5.90 backup\n"
SERVERS = {name: text for name, text in FILES.items() if name != "hosts"} | {
    f"{host}/etc/hosts": TABLE for host in HOSTS
}


def find_conflicts(folder, host, old, new):
    findings = list_all_findings(write_pair(folder, [(f"{host}/etc/hosts", old, new)], SERVERS))
    return [finding for finding in findings if finding.rule == "deployment.conflicting-addresses"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("host", "old", "new", "line"),
    [
        ("mq3", ".11 mq1", ".111 mq1", 1),
        ("east", ".11 mq1", ".111 mq1", 1),
        ("mq2", ".12 mq2", ".13 mq2", 2),
        ("mq1", "198.18.5.13 mq3", "127.0.0.1 mq3", 3),
        ("west", ".100 bus", ".10 bus", 6),
    ],
)
def test_line_that_departs_from_the_other_hosts_is_the_defect(tmp_path, host, old, new, line):
    (finding,) = find_conflicts(tmp_path, host, old, new)

    assert finding.kind == "defect"
    assert (finding.file, finding.line) == (str(tmp_path / host / "etc/hosts"), line)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new"),
    [("198.18.5.11 mq1", "127.0.1.1 mq1"), (".90 backup", ".91 backup"), ("", "198.18.5.111 mq2\n")],
    ids=["own name on loopback", "host outside the stack", "later line"],
)
def test_harmless_difference_is_no_conflict(tmp_path, old, new):
    assert find_conflicts(tmp_path, "mq1", old, new) == []


@pytest.mark.slow
def test_second_network_is_only_a_risk(tmp_path):
    findings = find_conflicts(tmp_path, "mq1", "198.18.5.12 mq2\n198.18.5.13", "198.18.6.12 mq2\n198.18.6.13")

    assert [finding.kind for finding in findings] == ["risk", "risk"]
