"""The copy of a balancer's server has one interface, and the files that its options and scripts load."""

import stat

import pytest

from pytest_rmqha.errors import UserInputError
from tests.support.inputs.balancer_copies import get_east, load_servers
from tests.support.inputs.balancer_pair import EAST, on_both, with_script

PAGE = "frontend page\n    mode http\n    bind 127.0.0.1:8406\n"


def with_second_instance(router_id=6, setting=""):
    instance = f"""\
vrrp_instance ADMIN {{
    interface eth1
    virtual_router_id {router_id}
    {setting}
    virtual_ipaddress {{
        198.18.6.100/24
    }}
}}
"""
    return on_both("", instance)


def format_peers(address):
    return f"unicast_peer {{\n        {address}\n    }}"


def read_files(configuration, folder):
    _, files = get_east(configuration)
    return {file.target.removeprefix(folder): file.text for file in files if file.target.startswith(folder)}


@pytest.mark.parametrize(
    "changes",
    [with_second_instance(), on_both("nopreempt", "track_interface {\n        eth1\n        lo\n    }")],
    ids=["second-instance", "tracked"],
)
def test_further_interface_is_merged_into_that_of_the_clients_vip(changes, tmp_path):
    configuration = load_servers(tmp_path, *changes)

    east, _ = get_east(configuration)
    assert east.server.merged_interfaces == (("eth1", "eth0"),)
    assert {host.interface for host in configuration.topology.hosts} == {"eth0"}


def test_single_interface_is_not_merged(tmp_path):
    east, _ = get_east(load_servers(tmp_path))

    assert east.server.merged_interfaces == ()


@pytest.mark.parametrize(
    "changes",
    [
        with_second_instance(router_id=5),
        [*with_second_instance(setting=format_peers("198.18.6.22")), (EAST, "nopreempt", format_peers("198.18.5.22"))],
    ],
    ids=["same-router-id", "different-peers"],
)
def test_instances_that_cannot_share_an_interface_are_refused(changes, tmp_path):
    with pytest.raises(UserInputError) as refusal:
        load_servers(tmp_path, *changes)

    assert refusal.value.code == "several_interfaces"


@pytest.mark.parametrize("path", ["/etc/haproxy/sites/page.cfg", "/etc/haproxy/sites", "/etc/haproxy/sites/"])
@pytest.mark.parametrize(("file", "variable"), [("default", "EXTRAOPTS"), ("sysconfig", "OPTIONS")])
def test_file_that_an_option_of_haproxy_loads_becomes_a_drop_in(file, variable, path, tmp_path):
    options = (f"east/etc/{file}/haproxy", "", f'{variable}="-S /run/master.sock -f {path}"\n')
    page = ("east/etc/haproxy/sites/page.cfg", "", PAGE)
    backup = ("east/etc/haproxy/sites/page.cfg.old", "", "frontend old\n")

    configuration = load_servers(tmp_path, options, page, backup)

    assert read_files(configuration, "/etc/haproxy/conf.d/") == {"zz-000-page.cfg": PAGE}


@pytest.mark.parametrize("options", ["-f /etc/haproxy/haproxy.cfg", "-p /etc/haproxy/sites/page.cfg", "-f"])
def test_other_options_of_haproxy_add_no_drop_in(options, tmp_path):
    defaults = ("east/etc/default/haproxy", "", f'EXTRAOPTS="{options}"\n')

    configuration = load_servers(tmp_path, defaults, ("east/etc/haproxy/sites/page.cfg", "", PAGE))

    assert read_files(configuration, "/etc/haproxy/conf.d/") == {}


@pytest.mark.parametrize("pattern", ["*", "*.sh"])
def test_folder_of_scripts_that_a_check_runs_is_copied(pattern, tmp_path):
    runner = with_script(f'#!/bin/sh\nfor check in /etc/keepalived/checks.d/{pattern}; do "$check" || exit 1; done\n')
    check = "#!/bin/sh\npidof haproxy\n"

    configuration = load_servers(tmp_path, *runner, ("east/etc/keepalived/checks.d/10-proxy.sh", "", check))

    assert read_files(configuration, "/etc/keepalived/checks.d/") == {"10-proxy.sh": check}


def test_drop_ins_keep_the_order_of_the_options_even_with_equal_names(tmp_path):
    options = ("east/etc/default/haproxy", "", 'EXTRAOPTS="-f /etc/haproxy/web/page.cfg -f /etc/haproxy/admin"\n')
    names = ["web/page.cfg", "admin/alive.cfg", "admin/page.cfg"]
    files = [(f"east/etc/haproxy/{name}", "", f"# {name}\n") for name in names]

    drop_ins = read_files(load_servers(tmp_path, options, *files), "/etc/haproxy/conf.d/")

    assert [drop_ins[name] for name in sorted(drop_ins)] == [f"# {name}\n" for name in names]


def test_option_that_names_the_folder_of_drop_ins_loads_no_file_twice(tmp_path):
    options = ("east/etc/default/haproxy", "", 'EXTRAOPTS="-f /etc/haproxy/conf.d"\n')

    configuration = load_servers(tmp_path, options, ("east/etc/haproxy/conf.d/page.cfg", "", PAGE))

    assert read_files(configuration, "/etc/haproxy/conf.d/") == {"page.cfg": PAGE}


def test_scripts_that_a_check_selects_by_prefix_are_copied(tmp_path):
    runner = with_script('#!/bin/sh\nfor check in /etc/keepalived/checks.d/check_*; do "$check" || exit 1; done\n')
    check = "#!/bin/sh\npidof haproxy\n"

    configuration = load_servers(tmp_path, *runner, ("east/etc/keepalived/checks.d/check_proxy", "", check))

    assert read_files(configuration, "/etc/keepalived/checks.d/") == {"check_proxy": check}


def test_folder_with_scripts_does_not_become_world_writable_for_a_log(tmp_path):
    script = with_script("#!/bin/sh\ndate >>/etc/keepalived/probe.log\ndate >>/var/log/probe/probe.log\n")

    _, files = get_east(load_servers(tmp_path, *script))

    assert [file.target for file in files if file.mode & stat.S_IWOTH] == ["/var/log/probe/"]
