"""The copy of a server has equivalents for the lines of keepalived.conf that need a real host."""

import pytest

from pytest_rmqha.deployment.copy.keepalived_changes import list_keepalived_changes
from pytest_rmqha.formats.line_changes import apply_changes
from pytest_rmqha.model.balancer_system import BalancerSystem
from pytest_rmqha.model.topology import BalancerSpec, ServerFacts
from tests.support.member_files import make_config_file

PROCESS = "vrrp_track_process proxy {\nprocess haproxy\nweight 20\ndelay 2\nquorum 1\n}\n"
INSTANCE = "vrrp_instance BUS {\ntrack_process {\nproxy\n}\n}\n"
PIDOF = 'vrrp_script probe {\nscript "/bin/pidof haproxy"\n}\n'
COUNT = "$(ps -C haproxy -o state= | grep -cv Z)"
UBUNTU = BalancerSystem("Ubuntu 24.04", "2.2.8")
DEBIAN_13 = BalancerSystem("Debian 13", "2.3.3")
each_image = pytest.mark.parametrize("series", ["2.2", "2.6", "3.0", "3.2"])


def format_test(condition):
    return f"script \"/usr/bin/env sh -c 'test {condition}'\""


def adapt(text, replaced_checks=(), server=ServerFacts(), system=BalancerSystem(), series=""):
    """Return the lines of the copy."""
    balancer = BalancerSpec("east", "east", "198.18.5.21", server=server, system=system)
    files = [make_config_file("keepalived.conf", text)]
    (copy,) = apply_changes(files, list_keepalived_changes(balancer, files, replaced_checks, series))
    return copy.text.splitlines()


def test_tracked_process_becomes_a_script_with_the_same_weight_and_delay():
    definition = ["vrrp_script proxy {", format_test(f"{COUNT} -ge 1"), "user root", "interval 1"]
    instance = ["vrrp_instance BUS {", "track_script {", "proxy", "}", "}"]

    assert adapt(PROCESS + INSTANCE) == [*definition, "fall 3", "weight 20", "}", *instance]


def test_misspelt_process_is_looked_for_as_it_is_written():
    assert format_test(f"{COUNT.replace('haproxy', 'haprxy')} -ge 1") in adapt(
        PROCESS.replace("haproxy", "haprxy") + INSTANCE
    )


@pytest.mark.parametrize("text", [PROCESS + INSTANCE, PIDOF])
def test_lines_of_a_container_stay(text):
    assert adapt(text, server=None) == text.splitlines()


@pytest.mark.parametrize(
    ("settings", "count"),
    [
        ('process "haproxy"', COUNT),
        ("process haproxy\nprocess nginx", COUNT),
        ("process /usr/sbin/haproxy\nfull_command", COUNT),
        ("process /usr/sbin/haproxy -Ws\nparam_match partial", COUNT),
        ("process /usr/sbin/haproxy", "0"),
        ("process haproxy\nfull_command", "0"),
        ("process haproxy -Ws", "0"),
        ("process /usr/local/sbin/haproxy\nfull_command", "0"),
        ("process /usr/sbin/haproxy\nparam_match", "0"),
        ("process haproxy-systemd-wrapper", "0"),
        ("process haprox.*", "0"),
        ("process 'haproxy'", "0"),
        ('process "haproxy -Ws"', "0"),
        ("process nginx,haproxy", "0"),
        ('process "x;touch `y`"', "0"),
    ],
)
def test_process_is_matched_exactly_by_its_name_or_its_command(settings, count):
    copy = adapt(f"vrrp_track_process proxy {{\n{settings}\n}}\n")

    assert copy == ["vrrp_script proxy {", format_test(f"{count} -ge 1"), "user root", "interval 1", "}"]


def test_block_without_a_process_gets_no_command_and_is_ignored_too():
    assert adapt("vrrp_track_process proxy {\nquorum 1\n}\n") == ["vrrp_script proxy {", "}"]


def test_only_the_first_weight_of_a_process_counts():
    copy = adapt(PROCESS.replace("quorum 1", "weight 5"))

    assert [line for line in copy if line.startswith("weight")] == ["weight 20"]


def test_track_script_does_not_find_a_process():
    copy = adapt(PROCESS + INSTANCE.replace("track_process", "track_script"))

    assert (copy[0], copy[-3]) == ("vrrp_script proxy_process {", "proxy")


def test_track_process_does_not_find_a_script():
    copy = adapt(PIDOF + INSTANCE.replace("proxy", "probe"))

    assert (copy[0], copy[-3]) == ("vrrp_script probe {", "probe_process")


@each_image
@pytest.mark.parametrize(
    ("system", "server"),
    [(BalancerSystem(), ServerFacts()), (DEBIAN_13, ServerFacts()), (BalancerSystem("Alpine"), None)],
)
def test_pidof_works_unless_it_is_known_to_fail(system, server, series):
    assert adapt(PIDOF, server=server, system=system, series=series)[1] == 'script "/usr/bin/env /bin/pidof haproxy"'


@each_image
def test_pidof_fails_if_it_does_with_the_users_keepalived(series):
    assert adapt(PIDOF, system=UBUNTU, series=series)[1] == 'script "/usr/bin/env false"'


def test_pidof_without_quotes_still_gets_no_argument():
    assert adapt("vrrp_script probe {\nscript pidof haproxy\n}\n")[1] == "script pidof haproxy"


@each_image
@pytest.mark.parametrize(("user", "is_disabled"), [("user root", True), ("user monitor", False), ("fall 1", False)])
def test_check_that_the_users_keepalived_disables_never_objects(user, is_disabled, series):
    text = f'vrrp_script probe {{\nscript "/bin/killall -0 haproxy"\n{user}\n}}\n'

    assert (adapt(text, system=DEBIAN_13, series=series)[1] == 'script "/usr/bin/env true"') == is_disabled


def test_only_a_replaced_check_always_passes():
    other = 'vrrp_script other {\nscript "/bin/false"\n}\n'

    copy = adapt(PIDOF + other, replaced_checks=["probe"])

    assert copy == ["vrrp_script probe {", 'script "/usr/bin/env true"', "user root", "}", *other.splitlines()]


@pytest.mark.parametrize(
    ("setting", "tracking", "program"),
    [
        ("weight 10 reverse", "probe", "/usr/bin/env false"),
        ("interval 1", "probe weight 10 reverse", "/usr/bin/env false"),
        ("interval 1", "probe\nother weight 10 reverse", "/usr/bin/env true"),
    ],
    ids=["in-its-definition", "where-it-is-tracked", "another-check"],
)
def test_replaced_check_always_fails_if_it_is_reversed(setting, tracking, program):
    definition = f'vrrp_script probe {{\nscript "/opt/agent/draining"\n{setting}\n}}\n'
    instance = f"vrrp_instance BUS {{\ntrack_script {{\n{tracking}\n}}\n}}\n"

    assert adapt(definition + instance, replaced_checks=["probe"])[1] == f'script "{program}"'


def test_merged_interface_is_replaced_wherever_an_instance_names_it():
    text = (
        "vrrp_instance ADMIN {\ninterface eth1\ntrack_interface {\neth1 weight 5\neth10\n}\n"
        "virtual_ipaddress {\n198.18.6.100/24 dev eth1\n}\n}\n"
    )

    copy = adapt(text, server=ServerFacts(merged_interfaces=(("eth1", "ens3"),)))

    assert copy == text.replace("eth1\n", "ens3\n").replace("eth1 ", "ens3 ").splitlines()


@pytest.mark.parametrize(
    ("settings", "condition"),
    [
        ("", f"{COUNT} -ge 1"),
        ("quorum 2", f"{COUNT} -ge 2"),
        ("quorum 2\nquorum_max 4", f"{COUNT} -ge 2 -a {COUNT} -le 4"),
        ("quorum_max 4", f"{COUNT} -ge 1 -a {COUNT} -le 4"),
        ("quorum_max 0", f"{COUNT} -ge 0 -a {COUNT} -le 0"),
        ("quorum 0", f"{COUNT} -ge 1"),
        ("quorum 3\nquorum_max 2", f"{COUNT} -ge 3"),
        ("quorum_max 2\nquorum 3", f"{COUNT} -ge 1 -a {COUNT} -le 2"),
    ],
    ids=["default", "least", "both", "most", "must-not-run", "invalid", "most-too-low", "least-too-high"],
)
def test_processes_are_counted_against_the_quorum_of_their_own_block(settings, condition):
    other = "vrrp_track_process other {\nprocess nginx\nquorum 7\nquorum_max 9\n}\n"

    copy = adapt(PROCESS.replace("quorum 1", settings) + other + INSTANCE)

    assert copy[1] == format_test(condition)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ('script "/bin/bash /bin/probe.sh"', 'script "/usr/bin/bash /bin/probe.sh"'),
        ("script /sbin/probe", "script /usr/sbin/probe"),
        ("notify_master '/bin/logger promoted'", "notify_master '/usr/bin/logger promoted'"),
        ('script "/usr/bin/true"', 'script "/usr/bin/true"'),
        ('script "/binaries/probe"', 'script "/binaries/probe"'),
    ],
)
def test_command_in_a_linked_folder_is_run_from_usr_with_keepalived_2_3(line, expected):
    block = "vrrp_script" if line.startswith("script") else "vrrp_instance"

    assert adapt(f"{block} probe {{\n{line}\n}}\n", series="3.0")[1] == expected


@pytest.mark.parametrize("series", ["2.6", ""], ids=["keepalived-2.2", "own-image"])
def test_command_in_a_linked_folder_stays_with_another_keepalived(series):
    text = 'vrrp_script probe {\nscript "/bin/killall -0 haproxy"\n}\n'

    assert adapt(text, series=series) == text.splitlines()


def test_check_in_a_linked_folder_can_still_be_replaced():
    copy = adapt(PIDOF, replaced_checks=["probe"], series="3.0")

    assert copy == ["vrrp_script probe {", 'script "/usr/bin/env true"', "user root", "}"]


@pytest.mark.parametrize("server", [ServerFacts(), None], ids=["server", "container"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("static_routes {\n198.18.9.0/24 via 198.18.5.1 dev eth0\n}", "static_routes { }"),
        ("static_routes { 198.18.9.0/24 gw 198.18.5.1 }", "static_routes { }"),
        ("vrrp_instance A {\nvirtual_routes {\ndefault via 198.18.5.1 }\n}", "vrrp_instance A { virtual_routes { } }"),
        ("static_routes {\nblackhole 198.18.9.0/24\n}", "static_routes { blackhole 198.18.9.0/24 }"),
        ("global_defs {\nrouter_id gw\n}", "global_defs { router_id gw }"),
    ],
)
def test_only_a_route_through_a_router_is_left_out(text, expected, server):
    assert " ".join(adapt(text, server=server)).split() == expected.split()


def test_route_that_is_left_out_is_listed_with_its_line():
    files = [make_config_file("keepalived.conf", "static_routes {\n198.18.9.0/24 via 198.18.5.1\n}\n")]

    [change] = list_keepalived_changes(BalancerSpec("east", "east", "198.18.5.21"), files)

    assert (change.number, "the copy has no router" in change.reason) == (2, True)
