"""Which checks keepalived runs for an instance, and the findings about those that it ignores."""

from __future__ import annotations

import pytest

from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, read_vrrp
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.rewritten import file
from tests.support.static_checks import check_members

ADDRESSES = {"lb1": "192.0.2.3", "lb2": "192.0.2.4"}
CHECK = 'vrrp_script chk {\n  script "/usr/bin/curl -f http://127.0.0.1/alive"\n  weight -60\n}\n'
GROUP = "vrrp_sync_group G {\n  group {\n    A\n    B\n  }\n%s}\n"
TRACKS = "  track_script {\n    chk\n  }\n"


def make_balancer_files(text: str) -> dict[str, MemberFiles]:
    """Return the files of both balancers, with a different value for ``PRIORITY`` in each."""
    texts = {"lb1": text.replace("PRIORITY", "150"), "lb2": text.replace("PRIORITY", "100")}
    return {
        host: MemberFiles([file("keepalived.conf", host_text)], host, ADDRESSES[host])
        for host, host_text in texts.items()
    }


def instance(name: str, vip: int, more: str = "") -> str:
    return (
        f"vrrp_instance {name} {{\n"
        f"  virtual_router_id {vip}\n"
        "  priority PRIORITY\n"
        "  virtual_ipaddress {\n"
        f"    192.0.2.{vip}\n"
        "  }\n"
        f"{more}}}\n"
    )


def read(text: str) -> VrrpInstance:
    vrrp = read_vrrp(make_balancer_files(text)["lb1"])
    assert vrrp is not None
    return vrrp.instances[0]


@pytest.mark.parametrize(
    ("text", "weights", "left_out"),
    [
        (CHECK + instance("A", 6, TRACKS), {"chk": -60}, {}),
        (CHECK + GROUP % "" + instance("A", 6, TRACKS), {}, {"chk": "it has a weight, and A is in a sync group"}),
        (CHECK + GROUP % "  sync_group_tracking_weight\n" + instance("A", 6, TRACKS), {"chk": -60}, {}),
        (CHECK + GROUP % TRACKS + instance("A", 6), {"chk": -60}, {}),
        (CHECK + GROUP % "" + instance("C", 6, TRACKS), {"chk": -60}, {}),
        (CHECK.replace("-60", "0") + GROUP % "" + instance("A", 6, TRACKS), {"chk": 0}, {}),
        (
            CHECK + instance("A", 6, TRACKS).replace("PRIORITY", "255"),
            {},
            {"chk": "it has a weight, and A has priority 255"},
        ),
        (CHECK.replace(" chk", " check") + instance("A", 6, TRACKS), {}, {}),
        ("include /opt/checks.conf\n" + instance("A", 6, TRACKS), {}, {}),
        (CHECK.replace(" chk", ' "chk"') + instance('"A"', 6, TRACKS), {"chk": -60}, {}),
    ],
    ids=[
        "alone",
        "in a group",
        "a group that allows it",
        "by the group",
        "in no group",
        "no weight",
        "the owner",
        "misspelt",
        "perhaps elsewhere",
        "in quotes",
    ],
)
def test_a_weighted_check_is_left_out_in_a_sync_group(
    text: str, weights: dict[str, int], left_out: dict[str, str]
) -> None:
    tracked = read(text).tracked

    assert {check: weight for check, (_, weight) in tracked.weights.items()} == weights
    assert {check: reason for check, (_, reason) in tracked.ignored.items()} == left_out
    assert list(tracked.unknown) == ["chk"] * ("vrrp_script check" in text)


def test_ignored_check_gets_a_warning_and_is_blamed_first() -> None:
    text = CHECK.replace("/usr/bin/curl -f http://127.0.0.1/alive", "killall -0 haproxy") + GROUP % ""
    members = make_balancer_files(text + instance("A", 6, TRACKS) + instance("B", 7, TRACKS))

    findings = [
        finding for finding in check_members({}, members, ADDRESSES, "3.10") if "ignores the check chk" in finding.text
    ]
    assert {(finding.line, "is in a sync group" in finding.text) for finding in findings} == {(3, True)}
    assert (
        "see mine/keepalived.conf:3: weight -60 (keepalived ignores a weighted check in a sync group or at priority 255"
        in suspects("take-over", [*members.values()])
    )


@pytest.mark.parametrize("tracks", ["  track_script {\n    chek\n  }\n", "  track_script { chek weight 9 }\n"])
def test_a_misspelt_check_is_blamed_where_it_is_tracked(tracks: str) -> None:
    message = suspects("take-over", [*make_balancer_files(CHECK + instance("A", 6, tracks)).values()])

    line = tracks.splitlines()[-2 if tracks.count("\n") > 1 else 0].strip()
    assert f": {line} (no earlier vrrp_script has this name, so keepalived ignores it" in message.partition("), ")[0]


def test_a_check_that_is_defined_after_its_instance_is_not_tracked() -> None:
    members = make_balancer_files(instance("A", 6, TRACKS) + CHECK)

    (finding,) = check_members({}, members, ADDRESSES, "3.10")
    assert (finding.line, finding.text.partition(" because")[0]) == (8, "keepalived ignores the check chk")
    assert "keepalived.conf:8: chk (no earlier vrrp_script has this name, so keepalived ignores it" in suspects(
        "take-over", [*members.values()]
    )


def test_untracked_check_is_not_blamed() -> None:
    nginx_check = 'vrrp_script web {\n  script "/etc/keepalived/web.sh"\n  interval 90\n  weight 2\n}\n'
    members = make_balancer_files(nginx_check + CHECK + instance("A", 6, TRACKS))
    script = file("web.sh", "#!/bin/sh\nkillall -0 nginx\n")
    assert suspects("take-over", [files.with_files([*files, script]) for files in members.values()]) == ""

    tracked = make_balancer_files(nginx_check + CHECK + instance("A", 6, TRACKS.replace("chk", "web")))
    assert "keepalived.conf:4: weight 2 (the weight must be larger" in suspects("take-over", [*tracked.values()])


def test_untracked_fast_check_does_not_hide_a_slow_one() -> None:
    slow = CHECK.replace("weight -60", "interval 30")
    members = make_balancer_files(
        'vrrp_script web {\n  script "/bin/true"\n  interval 1\n}\n' + slow + instance("A", 6, TRACKS)
    )

    assert (
        "keepalived.conf:7: interval 30 (a failed HAProxy is noticed only after fall times interval, plus timeout"
        in suspects("take-over", [*members.values()])
    )


def test_a_brace_without_a_heading_is_no_check() -> None:
    vrrp = read_vrrp([file("keepalived.conf", "{\n  weight 2\n}\nvrrp_script a {\n  weight 3\n}\n")])
    assert vrrp is not None
    assert [line.number for line in vrrp.unused] == [5]


def test_malformed_weight_is_ignored():
    script = "vrrp_script chk {\n script /bin/true\n weight --5\n}\n"

    assert read(script + instance("A", 6, TRACKS)).tracked.weights == {}


@pytest.mark.parametrize(("later", "unknown"), [(CHECK, {"chk"}), ("", set())])
def test_missing_include_does_not_hide_a_check_that_is_defined_too_late(later: str, unknown: set[str]) -> None:
    password = "  authentication {\n    include /etc/keepalived/auth_pass.conf\n  }\n"

    assert read(instance("A", 6, password + TRACKS) + later).tracked.unknown.keys() == unknown
