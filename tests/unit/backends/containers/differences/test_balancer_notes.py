"""The plan names the balancers' versions, and foresees each adaptation, assumption and gap that the files show."""

import pytest

from pytest_rmqha.backends.containers.differences.balancer_notes import list_host_risks
from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from tests.support.inputs.balancer_copies import (
    COLLECTED,
    OWN_IMAGE,
    SCRIPT_SECURITY,
    SHIPPED_IMAGE,
    load_project,
    load_servers,
    with_check,
    with_global,
    with_version,
)
from tests.support.inputs.balancer_pair import EAST, list_balancer_findings, write_pair
from tests.support.run_settings import make_settings

SERVER = "The balancers' servers have the ordinary programs"
AS_MONITOR = (EAST, "interval 1", "user monitor")
HAS_MONITOR = ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\nmonitor:x:900:900::/:/bin/false\n")


def plan(configuration, **options):
    description = describe_as_run(configuration.deployment, make_settings(version="3.10", **options))
    return "\n".join((*description.assumptions, *description.substitutions))


@pytest.mark.parametrize(
    ("changes", "programs", "ending"),
    [
        ([], "HAProxy 2.6 and keepalived 2.2", "state haproxy_version in rmqha.yaml."),
        ([with_version("3.0.5")], "HAProxy 3.0 and keepalived 2.3", f"in the image {SHIPPED_IMAGE}."),
        ([with_version("1.8")], "HAProxy 2.2 and keepalived 2.1", ", as the nearest to your HAProxy 1.8."),
    ],
)
def test_plan_names_the_versions(changes, programs, ending, tmp_path):
    lines = plan(load_servers(tmp_path, *changes)).splitlines()

    (sentence,) = [line for line in lines if line.startswith(f"{programs} run from Debian's packages")]
    assert sentence.endswith(ending)


def test_plan_promises_neither_versions_nor_programs_of_the_users_image(tmp_path):
    configuration = load_servers(tmp_path)

    with_own_image = plan(configuration, balancer_image=OWN_IMAGE)

    assert plan(configuration).count(SERVER) == 1
    assert SERVER not in with_own_image
    assert "keepalived 2." not in with_own_image


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        (with_global("nbproc 2"), "haproxy.cfg:2: nbproc is left out, because HAProxy 2.6 no longer accepts it."),
        (with_global("maxconn 100000"), "haproxy.cfg:2: if necessary, the copy lowers maxconn 100000 to"),
        (with_global("user proxy"), "The balancers have the user proxy. To test it, run 'getent passwd proxy'."),
        (with_check("/opt/probe.sh"), f"{EAST}:2: /opt/probe.sh is not in the folder, so a failure of HAProxy cannot"),
    ],
)
def test_plan_foresees_what_the_files_show(change, sentence, tmp_path):
    assert sentence in plan(load_servers(tmp_path, change))


def test_plan_does_not_call_a_script_that_the_server_lacks_a_gap(tmp_path):
    assert "cannot be judged" not in plan(load_servers(tmp_path, with_check("/opt/probe.sh"), COLLECTED))


@pytest.mark.parametrize(("version", "kinds"), [("2.4", []), ("2.8", ["defect"])])
def test_old_keyword_is_either_left_out_or_a_defect(version, kinds, tmp_path):
    changes = [with_global("nbproc 2"), with_version(version)]

    findings = list_balancer_findings(write_pair(tmp_path, changes))

    assert [finding.kind for finding in findings if finding.rule == "haproxy.removed-keyword"] == kinds
    assert ("nbproc is left out" in plan(load_servers(tmp_path, *changes))) == (not kinds)


def test_plan_of_a_project_foresees_lower_ulimits_but_no_server(tmp_path):
    text = plan(load_project(tmp_path, ulimits={"nofile": 1_000_000}))

    assert "east: if necessary, the copy lowers ulimits to what the engine grants." in text
    assert SERVER not in text


@pytest.mark.parametrize(
    ("change", "command"),
    [
        (AS_MONITOR, "getent passwd monitor"),
        (SCRIPT_SECURITY, "getent passwd keepalived_script"),
        (with_check("/usr/bin/pidof haproxy"), "journalctl -u keepalived"),
    ],
)
def test_what_a_check_only_assumes_is_a_risk_with_the_command_that_confirms_it(change, command, tmp_path):
    (risk,) = list_host_risks(load_servers(tmp_path, change))

    assert risk.names == ("east",)
    assert command in risk.text


def test_account_that_the_folder_shows_is_no_risk(tmp_path):
    assert list_host_risks(load_servers(tmp_path, AS_MONITOR, HAS_MONITOR)) == []


def test_curl_that_only_the_shipped_image_is_known_to_have_is_a_risk(tmp_path):
    (risk,) = list_host_risks(load_project(tmp_path))

    assert "'curl --version'" in risk.text


@pytest.mark.parametrize("command", ["/bin/killall -0 haproxy", "/sbin/service haproxy status"])
def test_check_in_a_linked_folder_is_a_risk(command, tmp_path):
    (risk,) = list_host_risks(load_servers(tmp_path, with_check(command)))

    assert risk.names == ("east",)
    assert "keepalived 2.3 disables it" in risk.text


def test_notify_command_in_a_linked_folder_is_no_risk(tmp_path):
    assert list_host_risks(load_servers(tmp_path, (EAST, "nopreempt", 'notify_master "/bin/logger promoted"'))) == []


@pytest.mark.parametrize(("version", "is_changed"), [("2.6", False), ("3.0", True)])
def test_plan_foresees_the_path_with_usr_only_with_keepalived_2_3(version, is_changed, tmp_path):
    configuration = load_servers(tmp_path, with_check("/bin/killall -0 haproxy"), with_version(version))

    assert (f"{EAST}:2: the path is written with /usr" in plan(configuration)) == is_changed
