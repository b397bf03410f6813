"""``rmqha collect`` records the accounts that a balancer's files name, and a folder shows which a host lacks."""

import os
import subprocess

import pytest

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.importers.common.listing import list_folder
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.importers.overrides import Overrides
from pytest_rmqha.importers.servers.folder.files import HostFiles
from pytest_rmqha.importers.servers.folder.layout import read_layout
from pytest_rmqha.servers.collect import drift, host_files
from pytest_rmqha.servers.collect.programs import Program
from pytest_rmqha.servers.collect.survey import Survey
from tests.support.advice import write_files
from tests.support.doubles.fake_servers import FakeConnection, encode

HAPROXY_CFG = "global\n user lb\n group ops\nlisten amqp\n bind :5672\n server mq1 198.18.7.5:5672\n"
FILES = {
    "/etc/haproxy/haproxy.cfg": HAPROXY_CFG,
    "/etc/keepalived/keepalived.conf": "global_defs {\n script_user gone\n}\n",
}
GETENT = """#!/bin/sh
case "$1 $2" in
  "passwd lb") echo 'lb:$6$hash:990:991:Ann Example:/var/lib/lb:/bin/false' ;;
  "group ops") echo 'ops:$6$hash:991:ann,bob' ;;
  *) exit 2 ;;
esac
"""
PASSWD = "# rmqha collect looked for: gone keepalived_script lb\nlb:x:990:991::/var/lib/lb:/bin/false\n"
GROUP = "# rmqha collect looked for: ops\nops:x:991:\n"


def read_balancer(folder, getent=GETENT):
    (folder / "getent").write_text(getent)
    (folder / "getent").chmod(0o755)

    def look_up(*command):
        environment = {"PATH": f"{folder}:{os.environ['PATH']}"}
        result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if result.returncode:
            raise ToolFailed("getent")
        return result.stdout

    listing = "".join(f"{encode(path)} 644 900 +{encode(text)}\n" for path, text in FILES.items())
    ssh = FakeConnection("lb1", {"getent": look_up, "ip_nonlocal_bind": "0", "find -L": listing})
    programs = {name: Program(f"{name}.service", 1000, ()) for name in ("haproxy", "keepalived")}
    return host_files.read_host_files(Survey(ssh, "lb1", programs=programs)).files


def test_only_named_accounts_are_collected_without_secrets_or_members(tmp_path):
    files = read_balancer(tmp_path)

    assert files["/etc/passwd"].content.decode() == PASSWD
    assert files["/etc/group"].content.decode() == GROUP


def test_failed_lookup_is_not_recorded_as_absence(tmp_path):
    with pytest.raises(ToolFailed):
        read_balancer(tmp_path, getent="#!/bin/sh\nexit 127\n")


@pytest.mark.parametrize(
    ("stored", "differences"),
    [
        (None, []),
        ("keepalived_script:x:990:990::/:/bin/false\n", []),
        (PASSWD, []),
        (PASSWD.replace("990", "880"), ["lb1/etc/passwd: differs, first at line 2"]),
    ],
)
def test_accounts_drift_only_from_a_folder_that_has_collected_them(tmp_path, stored, differences):
    live = {"lb1/etc/passwd": read_balancer(tmp_path)["/etc/passwd"]}
    if stored:
        write_files(tmp_path, {"lb1/etc/passwd": stored})

    assert list(drift.list_changed_files(tmp_path, live)) == differences


@pytest.mark.parametrize(
    ("files", "name", "is_group", "answer"),
    [
        ({}, "keepalived_script", False, None),
        ({"passwd": PASSWD}, "lb", False, True),
        ({"passwd": PASSWD}, "gone", False, False),
        ({"passwd": PASSWD}, "named-later", False, None),
        ({"passwd": PASSWD}, "lb", True, None),
        ({"group": GROUP}, "ops", True, True),
        ({"passwd": "root:x:0:0::/:/bin/sh\n"}, "lb", False, False),
        ({"passwd": "keepalived_script:x:9:9::/:\n"}, "lb", False, None),
        ({"passwd": ""}, "lb", False, None),
        ({"passwd": ""}, "keepalived_script", False, False),
        ({"passwd": "lb:x:9:9::/:\n"}, "keepalived_script", False, None),
    ],
)
def test_account_is_absent_only_on_proof(tmp_path, files, name, is_group, answer):
    files = {"haproxy/haproxy.cfg": HAPROXY_CFG, **files}
    write_files(tmp_path, {f"lb1/etc/{path}": text for path, text in files.items()})
    layout = read_layout(list_folder(tmp_path), Overrides(), Problems())

    assert HostFiles(layout, "lb1", set()).has_account(name, is_group=is_group) is answer


def test_collected_accounts_are_not_listed_as_ignored(tmp_path):
    files = {"haproxy/haproxy.cfg": HAPROXY_CFG, "passwd": PASSWD, "group": GROUP}
    write_files(tmp_path, {f"lb1/etc/{path}": text for path, text in files.items()})

    assert load_deployment(tmp_path).ignored == ()
