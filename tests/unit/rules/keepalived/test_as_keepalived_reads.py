"""Numbers, the initial state and shell commands mean what keepalived makes of them, and not what they look like."""

import pytest

from pytest_rmqha.formats.keepalived.numbers import normalise_numbers
from tests.support.inputs.balancer_pair import COMMAND, EAST, on_both, summarise_findings, with_script, write_pair

MASTER = (EAST, "state BACKUP", "state MASTER")
DEBIAN = ("rmqha.yaml", "", "haproxy_version: 2.6.12-1+deb12u1\n")
SOCKET = "</dev/tcp/127.0.0.1/5672"


def authenticate(kind):
    return on_both("nopreempt", f"nopreempt\nauthentication {{\nauth_type {kind}\nauth_pass example1\n}}")


@pytest.mark.parametrize(
    ("block", "written", "read"),
    [
        ("vrrp_instance", "garp_master_refresh 60s", "garp_master_refresh 60"),
        ("global_defs", "vrrp_garp_master_refresh 1m", "vrrp_garp_master_refresh 1"),
        ("vrrp_instance", "advert_int 5s", "advert_int 1"),
        ("vrrp_instance", "advert_int 0.5", "advert_int 0.5"),
        ("vrrp_instance", "preempt_delay 300s", "preempt_delay 0"),
        ("vrrp_instance", "priority 150;", "priority 100"),
        ("vrrp_instance", "priority 300", "priority 100"),
        ("vrrp_instance", "priority ${PRIORITY}", "priority ${PRIORITY}"),
        ("vrrp_instance", "probe weight -20; reverse", "probe weight -20 reverse"),
        ("vrrp_script", "interval 30s", "interval 30"),
        ("vrrp_script", "fall 3x", "fall 3"),
        ("virtual_server", "weight 3x", "weight 3x"),
    ],
)
def test_number_is_read_as_keepalived_does(block, written, read):
    assert normalise_numbers(block, written.split()) == tuple(read.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (on_both("refresh 5", "refresh 60s"), {"defect slow-garp-refresh"}),
        (on_both("refresh 5", "refresh 5s"), set()),
        (on_both("refresh 5", "refresh 0s"), {"defect garp-refresh-off"}),
        ([(EAST, "nopreempt", "nopreempt\nadvert_int 5s")], set()),
        ([(EAST, "interval 1", "interval 30s")], {"defect slow-check"}),
        ([MASTER, *authenticate("AH")], set()),
        ([MASTER, *authenticate("PASS")], {"defect master-cancels-nopreempt"}),
        ([MASTER, *on_both("nopreempt", "nopreempt\nversion 3\naccept\nstrict_mode")], set()),
        ([DEBIAN, (EAST, COMMAND, SOCKET)], {"defect check-needs-bash"}),
        ([DEBIAN, (EAST, COMMAND, f"/usr/bin/sh -c '{SOCKET}'")], {"defect check-needs-bash"}),
        ([DEBIAN, (EAST, COMMAND, f"/usr/bin/bash -c '{SOCKET}'")], {"risk connect-only-command"}),
        ([(EAST, COMMAND, SOCKET)], {"risk check-needs-bash", "risk connect-only-command"}),
        (with_script(f"#!/bin/sh\nexec 3{SOCKET}\nread -r reply <&3\n"), {"risk check-needs-bash"}),
    ],
)
def test_finding_follows_what_keepalived_does(changes, expected, tmp_path):
    assert summarise_findings(write_pair(tmp_path, changes)) == expected
