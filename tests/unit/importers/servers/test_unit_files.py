"""The files of a unit give HAProxy its variables, and show whether keepalived is restarted."""

import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.differences.balancer_copy import list_changes
from pytest_rmqha.deployment.copy.variable_gaps import describe_variable_gaps, list_variable_gaps
from tests.support.inputs.balancer_copies import SHIPPED_IMAGE, get_east, get_scripts, load_servers, with_global
from tests.support.inputs.balancer_pair import with_script, write_pair
from tests.support.inputs.unset_variables import IN_AMQP_CHECK

DROP_IN = "east/etc/systemd/system/haproxy.service.d/local.conf"
DEFAULT = "east/etc/default/haproxy"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({DEFAULT: "A=1\n", "east/etc/sysconfig/haproxy": "B=2\n"}, {"A": "1", "B": "2"}),
        ({DROP_IN: '[Service]\nEnvironment="A=1 2" \\\n B=x==\n# Environment=C=3\n'}, {"A": "1 2", "B": "x=="}),
        ({DROP_IN: "EnvironmentFile=-/etc/haproxy/env\n", "east/etc/haproxy/env": "A=1\n"}, {"A": "1"}),
        ({DEFAULT: "export A=1\nB=$A # two\n"}, {"B": "$A # two"}),
        ({DROP_IN: "Environment=HOSTNAME=%H A=%%H\n"}, {"HOSTNAME": "east", "A": "%H"}),
        ({DROP_IN: "EnvironmentFile=/run/vault/haproxy\n"}, {}),
        ({DROP_IN: "Environment=A=1\n", DEFAULT: "A=2\n"}, {"A": "2"}),
        ({DROP_IN: "Environment=A=1\nEnvironment=\nEnvironment=B=2 PATH=/opt\n"}, {"B": "2"}),
        ({"east/etc/systemd/system/haproxy.service": "Environment=A=1\n"}, {"A": "1"}),
    ],
)
def test_variables_are_read_as_systemd_does(files, expected, tmp_path):
    balancer, _ = get_east(load_servers(tmp_path, *((name, "", text) for name, text in files.items())))

    assert dict(balancer.environment) == expected


@pytest.mark.parametrize(
    ("name", "defaults", "advice"),
    [
        ("NODE", "export NODE=east\n", "Remove the word export"),
        ("HOSTNAME", "", "Environment=HOSTNAME=%H"),
        ("HOME", "", "the folder does not set the variable HOME"),
    ],
)
def test_variable_that_only_a_shell_would_have_is_not_set(name, defaults, advice, tmp_path):
    files = load_servers(tmp_path, with_global(f'node "${{{name}}}"'), (DEFAULT, "", defaults))

    assert advice in describe_variable_gaps(list_variable_gaps(files))[0]


def test_copy_leaves_out_a_line_that_haproxy_would_refuse(tmp_path):
    balancer, files = get_east(load_servers(tmp_path, with_global('log "${SYSLOG}" local0')))

    assert [change.number for change in list_changes(balancer, files, (), SHIPPED_IMAGE, None)] == [2]


@pytest.mark.slow
def test_plan_foresees_the_gap(tmp_path):
    command = [Path(sys.executable).with_name("rmqha"), "verify", write_pair(tmp_path, [IN_AMQP_CHECK]), "--plan"]

    plan = subprocess.run(command, capture_output=True, text=True, check=True, cwd=tmp_path)

    output = " ".join(plan.stdout.split())
    assert "haproxy.cfg:13: the folder does not set the variable REST" in output
    assert "Expected verdict: UNDECIDED." in output


@pytest.mark.parametrize(
    ("policy", "stop", "may_restart"),
    [
        ("Restart=always", "pkill keepalived", True),
        ("Restart=always\nRestart=no", "pkill keepalived", False),
        ("Restart=always", "systemctl stop keepalived", False),
        ("Restart=on-failure", "killall keepalived", False),
        ("Restart=on-failure", "pkill -TERM -x keepalived; curl -X PUT localhost", False),
        ("Restart=on-failure", "killall -9 keepalived", True),
        ("Restart=on-abnormal", "killall -s KILL keepalived", True),
        ("Restart=on-success", "killall keepalived", True),
        ("Restart=on-watchdog", "killall -9 keepalived", False),
    ],
)
def test_restart_policy_may_undo_a_signal_but_not_a_stop(policy, stop, may_restart, tmp_path):
    drop_in = ("east/etc/systemd/system/keepalived.service.d/local.conf", "", f"[Service]\n{policy}\n")
    check = with_script(f"#!/bin/sh\nkillall -0 haproxy || {stop}\n")

    assert get_scripts(load_servers(tmp_path, drop_in, *check)).may_restart_keepalived == may_restart
