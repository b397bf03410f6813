"""The copy of a server gets the accounts and folders that its files name, unless the server is known to lack them."""

import pytest

from pytest_rmqha.backends.containers.differences.balancer_copy import GROUP, PASSWD, SERVER_FILE, list_host_files
from tests.support.inputs.balancer_copies import (
    OWN_IMAGE,
    SCRIPT_SECURITY,
    SHIPPED_IMAGE,
    get_east,
    load_project,
    load_servers,
    with_global,
)
from tests.support.inputs.balancer_pair import EAST, with_script

IN_IMAGE = {
    PASSWD: "root:x:0:0::/root:/bin/sh\nhaproxy:x:99:99::/:/bin/false\n",
    GROUP: "root:x:0:\nhaproxy:x:99:\nstaff:x:50:\n",
}
AS_MONITOR = (EAST, "interval 1", "user monitor")


def supply(configuration, image=SHIPPED_IMAGE):
    """Return the text of each file of the operating system, once the copy has been supplied."""
    host_files = list_host_files(*get_east(configuration), image, lambda path: IN_IMAGE[path].encode())
    return IN_IMAGE | {file.path: file.content.decode() for file in host_files}


def test_named_user_and_group_are_added_to_those_of_the_image(tmp_path):
    files = supply(load_servers(tmp_path, with_global("user proxy\n    group edge")))

    assert files[PASSWD] == IN_IMAGE[PASSWD] + "proxy:x:60001:60001::/nonexistent:/bin/false\n"
    assert files[GROUP] == IN_IMAGE[GROUP] + "edge:x:60002:\n"


def test_account_of_the_image_keeps_its_ids(tmp_path):
    files = supply(load_servers(tmp_path, with_global("user haproxy\n    group haproxy")))

    assert (files[PASSWD], files[GROUP]) == (IN_IMAGE[PASSWD], IN_IMAGE[GROUP])


def test_new_user_changes_no_group(tmp_path):
    files = supply(load_servers(tmp_path, with_global("user staff")))

    assert "\nstaff:x:60001:" in files[PASSWD]
    assert files[GROUP] == IN_IMAGE[GROUP]


@pytest.mark.parametrize(("change", "user"), [(AS_MONITOR, "monitor"), (SCRIPT_SECURITY, "keepalived_script")])
def test_user_of_the_checks_is_supplied_unless_the_server_lacks_it(change, user, tmp_path):
    unknown = load_servers(tmp_path / "unknown", change)
    absent = load_servers(tmp_path / "absent", change, ("east/etc/passwd", "", IN_IMAGE[PASSWD]))

    assert f"\n{user}:" in supply(unknown)[PASSWD]
    assert supply(absent)[PASSWD] == IN_IMAGE[PASSWD]


def test_accounts_that_the_server_lacks_are_removed_from_the_image(tmp_path):
    passwd = ("east/etc/passwd", "", "root:x:0:0::/root:/bin/sh\n")
    group = ("east/etc/group", "", "root:x:0:\n")

    files = supply(load_servers(tmp_path, with_global("user haproxy\n    group staff"), passwd, group))

    assert files[PASSWD] == "root:x:0:0::/root:/bin/sh\n"
    assert files[GROUP] == "root:x:0:\nhaproxy:x:99:\n"


@pytest.mark.parametrize("command", ["/usr/bin/logger MASTER", "/x.sh MASTER", "/x.sh master"])
def test_state_after_a_notify_command_is_not_supplied_as_a_user(command, tmp_path):
    unquoted = (EAST, "nopreempt", f"notify_master {command}")

    assert supply(load_servers(tmp_path, unquoted))[PASSWD] == IN_IMAGE[PASSWD]


def test_container_is_supplied_with_nothing(tmp_path):
    assert supply(load_project(tmp_path, AS_MONITOR, SCRIPT_SECURITY)) == IN_IMAGE


def test_only_the_shipped_image_is_told_where_the_files_expect_programs(tmp_path):
    script = "#!/bin/sh\n/usr/local/haproxy/sbin/haproxy -v >/var/log/probe.log\n"
    configuration = load_servers(tmp_path, *with_script(script))

    paths = supply(configuration)[SERVER_FILE].split()

    assert "/usr/local/haproxy/sbin/haproxy" in paths
    assert "/var/log/probe.log" not in paths
    assert SERVER_FILE not in supply(configuration, OWN_IMAGE)


def test_server_has_the_folder_in_which_a_script_keeps_its_log(tmp_path):
    _, files = get_east(load_servers(tmp_path, *with_script("#!/bin/sh\ndate >>/data/logs/probe.log\n")))

    assert [file.mode & 0o777 for file in files if file.target.startswith("/data/logs")] == [0o777]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/var/run/probe/state", ["/run/probe/"]),
        ("/var/lib/probe/state", ["/var/lib/probe/"]),
        ("/var/log/probe.log", []),
        ("/opt/probe/settings", []),
    ],
)
def test_folder_of_a_script_is_supplied_only_for_state_and_logs(path, expected, tmp_path):
    _, files = get_east(load_servers(tmp_path, *with_script(f"#!/bin/sh\ntouch {path}\n")))

    assert [file.target for file in files if file.target.endswith("/")] == expected


def test_folder_of_haproxy_keeps_its_mode_if_a_script_names_it_too(tmp_path):
    script = with_script("#!/bin/sh\ntest -S /run/proxy/admin.sock\n")
    _, files = get_east(load_servers(tmp_path, with_global("stats socket /run/proxy/admin.sock"), *script))

    assert [file.mode & 0o777 for file in files if file.target == "/run/proxy/"] == [0o755]
