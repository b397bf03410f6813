"""A keepalived.conf as keepalived reads it: blocks, conditions, parameters, included files."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.keepalived.parser import read
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, find_other_vips, read_vrrp
from pytest_rmqha.model.findings.finding import UNCHECKED, WARNING
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.inputs import read_folders
from tests.support.rewritten import file, generate_variants
from tests.support.static_checks import check_members

ADDRESSES = {"lb1": "192.0.2.3", "lb2": "192.0.2.4"}
INCLUDED = "authentication {\nauth_type PASS\ninclude /etc/keepalived/its_password.conf\n}"
AUTH = "authentication {{\nauth_type {}\nauth_pass {}\n}}"
FOR_BOTH = """\
vrrp_script chk { script "/etc/keepalived/alive.sh" }
vrrp_instance VI_1
{
    state BACKUP
    nopreempt
    virtual_router_id 51
@lb1 priority 150
@lb2 priority 100
    unicast_peer
    {
@^lb1   192.0.2.3
@^lb2   192.0.2.4
    }
    virtual_ipaddress { 192.0.2.6/24 dev eth0 }
    track_script { chk }
}
"""


def texts(text: str, host: str | None = None) -> list[str]:
    return [line.text for line in read([file("keepalived.conf", text)], host).lines]


def instances(text: str, host: str | None = None) -> tuple[VrrpInstance, ...]:
    vrrp = read_vrrp([file("keepalived.conf", text)], host)
    assert vrrp is not None
    return vrrp.instances


def test_shared_file_is_evaluated_for_each_host() -> None:
    (first,), (second,) = instances(FOR_BOTH, "lb1"), instances(FOR_BOTH, "lb2")

    assert (first.name, first.vips, first.peers) == ("VI_1", {"192.0.2.6"}, {"192.0.2.4"})
    assert (second.values["priority"][1], second.peers) == ("100", {"192.0.2.3"})
    balancers = {name: [file("keepalived.conf", FOR_BOTH)] for name in ADDRESSES}
    assert check_members({}, balancers, ADDRESSES, "3.10") == []
    assert check_members({}, balancers, ADDRESSES, "3.10", {"lb1": "lb1.example.org", "lb2": "lb2.example.org"}) == []
    # On hosts of other names both lines of unicast_peer count, and neither priority does.
    (other_host,) = instances(FOR_BOTH, "a")
    assert other_host.peers == {"192.0.2.3", "192.0.2.4"} and "priority" not in other_host.values


@pytest.mark.parametrize(
    ("text", "read_as"),
    [
        ("$VIP=10.0.0.1\n$VIP\n", ["10.0.0.1"]),
        ("$NET=10.0.$SUB\n$NET=10.0.${SUB}\n$SUB=7\n${NET}.1/24 dev eth0", ["10.0.7.1/24 dev eth0"]),
        ("$VIP=10.0.0.1\n$VIP/24", ["$VIP/24"]),
        ("$OTHER", ["$OTHER"]),
        ("$A = 5", ["$A = 5"]),
        ("@lb1 $P=240\n@lb2 $P=200\npriority $P", ["priority 240"]),
        ("$ON=@lb2\n$ON priority 1\n@^lb2 priority 2", ["priority 2"]),
        (
            "$I= \\\n  vrrp_instance V_${N} { \\\n  priority 5 \\\n  }\n$N=1\n$I",
            ["vrrp_instance V_1 {", "priority 5", "}"],
        ),
        ("$A=$A x\n$A", None),
        ('script "a # b ! c" # d\nstate MASTER!x', ['script "a # b ! c"', "state MASTER"]),
        (r'script "sh -c \"curl -f h/#a || ! true\"" # d', [r'script "sh -c \"curl -f h/#a || ! true\""']),
        ("@lb1\n@lb1x state MASTER", []),
        ("router_id ${_INSTANCE}", ["router_id lb1"]),
    ],
)
def test_parameters_and_conditions_are_applied(text: str, read_as: list[str] | None) -> None:
    lines = texts(text, "lb1")
    assert lines == read_as if read_as is not None else len(lines) == 1


def test_a_line_that_is_not_understood_is_named() -> None:
    text = "vrrp_instance a {\n  virtual_ipaddress {\n    ~SEQ(N, 1, 9) 10.0.0.$N\n  }\n}\n"
    (finding,) = check_members({}, {"lb1": [file("keepalived.conf", text)]}, ADDRESSES, "3.10")

    assert (finding.line, finding.severity) == (3, UNCHECKED)
    assert "~SEQ(N, 1, 9)" not in finding.text


def test_included_files_count_with_their_own_lines() -> None:
    conf = file("keepalived.conf", "include conf.d/*.conf\nincluder /opt/other.inc\n")
    included = [
        file("b.conf", "\nvrrp_instance b {\n  advert_int 2\n}\n", "/etc/keepalived/conf.d/b.conf"),
        file("other.inc", "include keepalived.conf\nstatic_ipaddress {\n}\n", "/opt/other.inc"),
        file("loose.conf", "vrrp_instance loose {\n}\n", "/etc/keepalived/loose.conf"),
    ]
    vrrp = read_vrrp([conf, *included])

    assert vrrp is not None and [instance.name for instance in vrrp.instances] == ["b"]
    line, value = vrrp.instances[0].values["advert_int"]
    assert (line.file.name, line.number, value) == ("b.conf", 3, "2")


@pytest.mark.parametrize(
    ("address", "other_vips", "message"),
    [
        ("192.0.2.7", ("192.0.2.7",), set()),
        ("2001:db8::7", (), {(UNCHECKED, "2001:db8::7 of VI_2 is not monitored, because only IPv4 is supported")}),
    ],
)
def test_second_vip_is_watched_only_if_it_is_ipv4(
    address: str, other_vips: tuple[str, ...], message: set[tuple[str, str]]
) -> None:
    second = FOR_BOTH.replace("VI_1", "VI_2").replace("192.0.2.6", address).replace("_id 51", "_id 52")
    balancers = {name: [file("keepalived.conf", FOR_BOTH + second)] for name in ADDRESSES}

    assert find_other_vips("192.0.2.6", balancers) == other_vips
    assert {
        (finding.severity, finding.text) for finding in check_members({}, balancers, ADDRESSES, "3.10", vip="192.0.2.6")
    } == message


@pytest.mark.parametrize(
    ("lb1_value", "lb2_value", "message"),
    [
        ("virtual_router_id 051", "virtual_router_id 51", ""),
        ("advert_int 1.0", "priority 9", ""),
        ("advert_int 1", "advert_int 3", "advert_int 3 here, 1 on lb1"),
        ("version 3\nadvert_int 1", "version 3\nadvert_int 3", ""),
        ("version 3\nauthentication { auth_pass one }", "version 3", ""),
        ("version 3", "version 2", "version 3 here, 2 on lb2"),
        (AUTH.format("AH", 1), AUTH.format("PASS", 1), "auth_type AH here, PASS on lb2"),
        (AUTH.format("PASS", 1), "priority 9", "auth_type PASS here, none on lb2"),
        ("authentication { auth_pass one }", "priority 9", ""),
        ("version 3", "priority 9", "version 3 here, 2 on lb2"),
        ("}\nglobal_defs {\nvrrp_version 3", "version 3\nadvert_int 2", ""),
    ],
)
def test_balancers_are_compared_as_keepalived_compares_them(lb1_value: str, lb2_value: str, message: str) -> None:
    """VRRP 3 knows no passwords, and a backup takes the master's interval."""
    text = "vrrp_instance a {{\n  virtual_ipaddress {{ 192.0.2.6 }}\n{}\n}}\n"
    balancers = {
        name: [file("keepalived.conf", text.format(host_values))]
        for name, host_values in (("lb1", lb1_value), ("lb2", lb2_value))
    }

    messages = [finding.text for finding in check_members({}, balancers, ADDRESSES, "3.10")]
    assert messages == ([f"{message} (instances a, a), so both balancers will hold the VIP"] if message else [])


def test_password_in_an_unavailable_file_counts_as_set() -> None:
    text = "vrrp_instance a {{\n  virtual_ipaddress {{ 192.0.2.6 }}\n{}\n}}\n"
    balancers = {
        name: [file("keepalived.conf", text.format(host_values))]
        for name, host_values in (("lb1", INCLUDED), ("lb2", AUTH.format("PASS", 1)))
    }

    (finding,) = check_members({}, balancers, ADDRESSES, "3.10")

    assert finding.text.startswith("the passwords differ (auth_pass; instances a, a)")


@pytest.mark.parametrize(
    ("script_settings", "tracked", "state", "warned"),
    [
        ("weight 2", "chk", "BACKUP", True),
        ("weight -20", "chk", "BACKUP", True),
        ("rise 2", "chk weight 5", "BACKUP", True),
        ("weight 0", "chk", "BACKUP", False),
        ("weight 2", "chk weight 0", "BACKUP", False),
        ("weight 2", "other", "BACKUP", False),
        ("weight 2", "chk", "MASTER", False),
    ],
)
def test_weight_with_nopreempt_is_reported(script_settings: str, tracked: str, state: str, warned: bool) -> None:
    """``state MASTER`` cancels nopreempt, and a weight of 0 counts as none."""
    text = FOR_BOTH.replace("{ chk }", f"{{ {tracked} }}").replace('alive.sh" }', f'alive.sh"\n{script_settings}\n}}')
    balancers = {name: [file("keepalived.conf", text.replace("BACKUP", state))] for name in ADDRESSES}
    findings = [finding for finding in check_members({}, balancers, ADDRESSES, "3.10") if "nopreempt" in finding.text]

    assert [finding.severity for finding in findings] == [WARNING] * warned
    assert all("cannot move the VIP" in finding.text for finding in findings)


@pytest.mark.parametrize(
    ("global_defs", "instance", "expected"),
    [
        ("vrrp_strict", "priority 100", "vrrp_strict"),
        ("vrrp_strict", "priority 100\naccept", "vrrp_strict"),
        ("vrrp_strict\nvrrp_version 3", "priority 100\naccept", ""),
        ("vrrp_strict", "strict_mode off", ""),
        ("vrrp_strict", "priority 255", ""),
        ("#vrrp_strict", "no_accept", "no_accept"),
        ("", "priority 100", ""),
    ],
)
def test_vrrp_strict_is_reported_as_blocking_clients(global_defs: str, instance: str, expected: str) -> None:
    """The line comes from keepalived's sample configuration."""
    text = f"global_defs {{\n{global_defs}\n}}\nvrrp_instance a {{\n{instance}\nvirtual_ipaddress {{ 192.0.2.6 }}\n}}\n"
    files = [file("keepalived.conf", text)]

    message = [finding.text for finding in check_members({}, {"lb1": files}, ADDRESSES, "3.10")]
    assert message == [f"{expected} makes a drop packets that clients send to its VIPs"] * bool(expected)
    assert (f": {expected} (the VIP's holder drops" in suspects("connections served", [files])) is bool(expected)


@pytest.mark.parametrize(
    ("other", "differing"),
    [
        ("virtual_ipaddress { 192.0.2.6/24 }", "192.0.2.7"),
        ("virtual_ipaddress { 192.0.2.7/32\n192.0.2.6 dev eth0 }", ""),
        ("virtual_ipaddress { 192.0.2.6 }\nvirtual_ipaddress_excluded { 192.0.2.7 }", "192.0.2.7"),
        ("virtual_ipaddress { 192.0.2.6\n192.0.2.7\nfd00::7 }", ""),
    ],
)
def test_both_balancers_advertise_the_same_addresses(other: str, differing: str) -> None:
    texts = {"lb1": "virtual_ipaddress {\n192.0.2.6\n192.0.2.7\n}", "lb2": other}
    files = {name: [file("keepalived.conf", f"vrrp_instance a {{\n{text}\n}}\n")] for name, text in texts.items()}

    message = [finding.text for finding in check_members({}, files, ADDRESSES, "3.10")]
    assert [text.partition(" differ in ")[2].partition(":")[0] for text in message] == [differing] * bool(differing)
    diagnosis = suspects("one holder", [*files.values()])
    assert ("virtual_ipaddress { 192.0.2.6 192.0.2.7 } (is inconsistent with the other balancer" in diagnosis) is bool(
        differing
    )


def test_a_peer_and_a_source_may_have_a_prefix_length() -> None:
    text = (
        "vrrp_instance a {{\nunicast_src_ip {}/24\nunicast_peer {{\n{}/24\n}}\nvirtual_ipaddress {{ 192.0.2.6 }}\n}}\n"
    )
    first, second = ADDRESSES.values()
    files = {
        "lb1": [file("keepalived.conf", text.format(first, second))],
        "lb2": [file("keepalived.conf", text.format(second, first))],
    }

    assert check_members({}, files, ADDRESSES, "3.10") == []
    assert "unicast_peer" not in suspects("one holder", [*files.values()])


def test_password_in_a_parameter_is_recognised() -> None:
    text = "$SECRET=hunter2x\nauthentication {\n  auth_pass $SECRET\n}\n"
    assert "hunter2x" in extract_secrets([file("keepalived.conf", text)])


def test_white_space_comments_order_and_line_ends_change_nothing() -> None:
    lines = ("advert_int 2", "nopreempt", "priority 150", "@lb1 state BACKUP", "@lb2 state MASTER", 'notify "/a"')
    blocks = [("vrrp_script chk", ("weight 2", "script /x.sh")), ("vrrp_instance VI_1", lines)]

    for text in generate_variants(blocks, "#!", ends=("{", "}")):
        (instance,) = instances(text, "lb1")
        values = {key: value for key, (_, value) in instance.values.items()}
        assert values == {"advert_int": "2", "nopreempt": "", "priority": "150", "state": "BACKUP", "notify": "/a"}
        assert instance.name == "VI_1"


def test_instance_is_identified_by_its_exact_heading() -> None:
    """The name may be quoted, or share a prefix with other names."""
    tenth, first = (
        f"vrrp_instance {name} {{\n  advert_int 1\n  virtual_ipaddress {{ 192.0.2.{n} }}\n}}\n"
        for n, name in ((7, "VI_10"), (6, '"VI_1"'))
    )
    parsed = instances(tenth + first)

    assert [(instance.name, instance.line.number, instance.vips) for instance in parsed] == [
        ("VI_10", 1, {"192.0.2.7"}),
        ("VI_1", 5, {"192.0.2.6"}),
    ]


def test_a_second_instance_of_the_same_name_is_left_out_and_named() -> None:
    text = "vrrp_instance A {\n  virtual_ipaddress { 192.0.2.7 }\n}\n"
    copied = file("keepalived.conf", text + text.replace("2.7", "2.6"))
    (finding,) = check_members({}, {"lb1": [copied]}, ADDRESSES, "3.10")

    assert [instance.vips for instance in instances(copied.text)] == [{"192.0.2.7"}]
    assert (finding.line, finding.text) == (
        4,
        "vrrp_instance A is already defined, so keepalived ignores this block",
    )


def test_source_address_on_another_network_is_accepted_as_a_peer() -> None:
    text = (
        "vrrp_instance A {{\n"
        "  unicast_src_ip 10.9.0.{}\n"
        "  unicast_peer {{ 10.9.0.{} }}\n"
        "  virtual_ipaddress {{ 192.0.2.6 }}\n"
        "}}\n"
    )

    assert (
        check_members(
            {},
            {
                host: [file("keepalived.conf", text.format(*host_values))]
                for host, host_values in (("lb1", "34"), ("lb2", "43"))
            },
            ADDRESSES,
            "3.10",
        )
        == []
    )
    (finding,) = check_members(
        {},
        {
            host: [file("keepalived.conf", text.format(*host_values))]
            for host, host_values in (("lb1", "35"), ("lb2", "43"))
        },
        ADDRESSES,
        "3.10",
    )
    assert "unicast_peer of A does not list 10.9.0.4 (lb2)" in finding.text


def test_file_copied_from_the_other_host_has_the_wrong_source_address() -> None:
    text = (
        "vrrp_instance A {{\n"
        "  unicast_src_ip 192.0.2.3\n"
        "  unicast_peer {{ 192.0.2.{} }}\n"
        "  virtual_ipaddress {{ 192.0.2.6 }}\n"
        "}}\n"
    )
    files = {"lb1": [file("keepalived.conf", text.format(4))], "lb2": [file("keepalived.conf", text.format(3))]}
    (finding,) = check_members({}, files, ADDRESSES, "3.10")
    message = suspects(
        "one holder", [MemberFiles(member_files, name, ADDRESSES[name]) for name, member_files in files.items()]
    )

    assert (finding.line, finding.text) == (2, "unicast_src_ip of A is the address of lb1, so peers ignore lb2")
    assert (
        message.startswith(
            "; see mine/keepalived.conf:2: unicast_src_ip 192.0.2.3 (is inconsistent with the other balancer"
        )
        and "unicast_peer" not in message
    )


def test_only_wrong_peers_are_blamed_and_the_message_is_bounded() -> None:
    text = "vrrp_instance {} {{\n  unicast_peer {{\n    {}\n  }}\n  virtual_ipaddress {{ 192.0.2.{} }}\n}}\n"

    def message(wrong: str) -> str:
        files = [
            file(
                "keepalived.conf",
                text.format("A", partner_value, 7) + text.format("B", wrong if name == "lb1" else partner_value, 6),
            )
            for name, partner_value in (("lb1", ADDRESSES["lb2"]), ("lb2", ADDRESSES["lb1"]))
        ]
        members = [
            MemberFiles([conf], name, address) for conf, (name, address) in zip(files, ADDRESSES.items(), strict=True)
        ]
        return suspects("one holder", members)

    assert message("192.0.2.9").startswith(
        "; see mine/keepalived.conf:8: unicast_peer { 192.0.2.9 } (is inconsistent with the other balancer"
    )
    assert message("\n".join(f"192.0.2.{n}" for n in range(50, 90))).startswith(
        "; see mine/keepalived.conf:8: unicast_peer { … (is inconsistent with the other balancer)"
    )
    assert "unicast_peer" not in message(ADDRESSES["lb2"])


def test_only_the_differing_instance_is_blamed_before_missing_settings() -> None:
    text = (
        "vrrp_instance A {{\n"
        "  virtual_router_id 5\n"
        "  virtual_ipaddress {{ 192.0.2.7 }}\n"
        "}}\n"
        "vrrp_instance B {{\n"
        "  virtual_router_id {}\n"
        "  virtual_ipaddress {{ 192.0.2.6 }}\n"
        "}}\n"
    )
    message = suspects("one holder", [[file("keepalived.conf", text.format(n))] for n in (6, 7)])

    assert message.startswith(
        "; see mine/keepalived.conf:6: virtual_router_id 6 (is inconsistent with the other balancer)"
    )
    assert "virtual_router_id 5" not in message


@pytest.mark.parametrize(
    ("text", "place", "hosts"),
    [
        ("@lb1 include /etc/keepalived/two.conf", "/etc/keepalived/two.conf", ["lb1"]),
        ("@lb1 include two.conf", "/etc/keepalived/two.conf", ["lb1"]),
        ("@^lb2 include tw*.conf", "/etc/keepalived/two.conf", ["lb1"]),
        ("$D=/opt/vrrp\ninclude ${D}/two.conf", "/opt/vrrp/two.conf", ["lb1", "lb2"]),
        ("include ${_PWD}/two.conf", "/etc/keepalived/two.conf", ["lb1", "lb2"]),
        ("$MORE=include two.conf\n$MORE", "/etc/keepalived/two.conf", ["lb1", "lb2"]),
        ("@lb1 include of-${_INSTANCE}.conf", "/etc/keepalived/of-lb1.conf", ["lb1"]),
        ("@lb1 $F=two\n@lb2 $F=three\n@lb1 include ${F}.conf", "/etc/keepalived/two.conf", ["lb1"]),
    ],
)
def test_conditions_and_parameters_are_applied_before_an_include(
    text: str, place: str, hosts: list[str], tmp_path: Path
) -> None:
    included = tmp_path / Path(place).name
    included.write_text("vrrp_instance two {\n virtual_ipaddress { 192.0.2.7 }\n}\n")
    (tmp_path / "keepalived.conf").write_text(text)

    balancers = read_folders.read(tmp_path)[1].balancers

    assert [member_file.target for member_file in balancers["lb1"] if member_file.origin == included] == [place]
    assert [
        name for name, host_values in balancers.items() if find_other_vips("", {name: host_values}) == ("192.0.2.7",)
    ] == hosts
    assert [
        line for line in read_folders.format_findings(tmp_path).splitlines() if "lists the VIP" not in line
    ] == []  # its one instance has another


def test_script_path_may_use_a_parameter_of_an_included_file(tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text('@lb1 include site.conf\nvrrp_script a { script "${D}/alive.sh" }\n')
    (tmp_path / "site.conf").write_text("$D=/opt/checks\n")
    (tmp_path / "alive.sh").write_text("#!/bin/sh\n")

    files = read_folders.read(tmp_path)[1].members["lb1"]

    assert [member_file.target for member_file in files if member_file.name == "alive.sh"] == ["/opt/checks/alive.sh"]
