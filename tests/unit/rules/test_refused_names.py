"""What only an HAProxy newer than the shipped ones refuses stops the run, if the user is known to have that one."""

import pytest

from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.model.findings.finding import ERROR, WARNING
from tests.support.inputs.balancer_copies import load_project, with_version
from tests.support.inputs.balancer_pair import HAPROXY, HAPROXY_TEXT, list_balancer_findings, write_pair
from tests.support.member_files import make_config_file
from tests.support.static_checks import check_members

SAME_SECTIONS = (HAPROXY, "", "backend alive\n")
SAME_SERVERS = (HAPROXY, "server mq3", "server mq2 mq2:5672 check\n    server mq3")
SAME_SERVERS_WITH_ID = (HAPROXY, "server mq3", "server mq2 mq2:5672 check id 9\n    server mq3")
RULES = ("haproxy.duplicate-name", "haproxy.removed-keyword")


def list_refusals(folder):
    return [finding for finding in list_balancer_findings(folder) if finding.rule in RULES]


@pytest.mark.parametrize(
    ("change", "version", "expected"),
    [
        (SAME_SECTIONS, "3.4", [("defect", ERROR, 22)]),
        (SAME_SECTIONS, "3.3.1", [("defect", ERROR, 22)]),
        (SAME_SECTIONS, "3.2", []),
        (SAME_SECTIONS, "", [("risk", WARNING, 22)]),
        (SAME_SERVERS_WITH_ID, "3.4", [("defect", ERROR, 17)]),
        (SAME_SERVERS_WITH_ID, "3.2", []),
        (SAME_SERVERS, "2.8", [("defect", WARNING, 17)]),
        ((HAPROXY, "defaults", "defaults amqp"), "3.4", [("defect", ERROR, 9)]),
        ((HAPROXY, "", "program agent\n    command /bin/true\n"), "3.4", [("defect", ERROR, 22)]),
        ((HAPROXY, "", "defaults spare\ndefaults spare\n"), "3.4", []),
        ((HAPROXY, "", ".if defined(OLD)\nbackend alive\n.endif\n"), "3.4", []),
        ((HAPROXY, "", "backend spare\n    server mq1 mq1:5672 check\n"), "3.4", []),
    ],
)
def test_finding_follows_the_stated_version(change, version, expected, tmp_path):
    write_pair(tmp_path, [change, with_version(version)] if version else [change])

    assert [(finding.kind, finding.severity, finding.line) for finding in list_refusals(tmp_path)] == expected


def test_config_check_does_not_warn_of_what_every_shipped_version_accepts():
    files = [make_config_file(HAPROXY, HAPROXY_TEXT + "backend alive\n")]

    findings = check_members({}, {"east": MemberFiles(files, "east")}, {"east": "198.18.5.21"}, "3.13")

    assert [finding for finding in findings if finding.rule in RULES] == []


def test_owner_of_an_older_image_with_a_moving_tag_is_told_what_to_do(tmp_path):
    load_project(tmp_path / "moving", SAME_SECTIONS, image="haproxy:lts")
    load_project(tmp_path / "stated", SAME_SECTIONS, with_version("3.2"), image="haproxy:lts")

    (refusal,) = list_refusals(tmp_path / "moving")

    assert refusal.severity == ERROR
    assert refusal.text.endswith("state haproxy_version in rmqha.yaml")
    assert list_refusals(tmp_path / "stated") == []
