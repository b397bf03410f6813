"""Several files of one balancer are read as its programs read them, and each finding names the file that it is in."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.members import member_files
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.preflight.preflight import read, script
from pytest_rmqha.deployment.copy.site_settings import SiteSettings
from pytest_rmqha.formats.config_file import ConfigFile, join_haproxy_configs
from pytest_rmqha.formats.haproxy.binds import listens
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.model.findings.finding import UNCHECKED, WARNING
from pytest_rmqha.model.topology import BalancerSpec
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.inputs.file_variants import QUICK, reformatted
from tests.support.static_checks import check_members

DEFAULTS = ("defaults", "mode tcp", "timeout client 5s", "timeout server 3h")
AMQP = ("listen amqp", "bind :5672", "bind $PORT", "server a 192.0.2.1:5672 check backup")
PAGE = ("listen page", "bind :8404", "timeout client 1m")


def file(target: str, text: str, mode: int = 0o644) -> ConfigFile:
    return ConfigFile(
        Path(target).name, Path("/mine") / target, f"/etc/{target}", text.encode(), mode, folder=Path("/mine")
    )


def haproxy(*texts: str) -> list[ConfigFile]:
    names = ["haproxy/haproxy.cfg", *(f"haproxy/conf.d/{n}.cfg" for n in range(1, len(texts)))]
    return [file(name, text) for name, text in zip(names, texts, strict=True)]


def test_a_finding_names_the_file_of_its_line() -> None:
    files = haproxy("\n".join(DEFAULTS), "\n".join(AMQP))

    assert listens([*files, *haproxy("listen b\n bind :7\n")]).unparsed == ("haproxy/conf.d/1.cfg:3: bind $PORT",)
    assert "haproxy/haproxy.cfg:3: timeout client 5s (leaves" in suspects("idle client", [files])
    assert "conf.d/1.cfg:4: server a 192.0.2.1:5672 check backup" not in suspects("marked down", [files])
    (finding,) = check_members({"rmq1": []}, {"lb1": files}, {}, "3.10")
    assert (finding.file, finding.line) == ("/mine/haproxy/haproxy.cfg", 3)
    assert finding.text.startswith("timeout client of 5 s can disconnect an idle client")


@pytest.mark.slow
@QUICK
@given(st.data())
def test_splitting_haproxy_cfg_into_two_files_changes_nothing(data: st.DataObject) -> None:
    blocks = [data.draw(reformatted(block, "##")) for block in (DEFAULTS, PAGE, AMQP)]
    cut = data.draw(st.integers(1, 3))
    files = haproxy(*("\n".join(part) for part in (blocks[:cut], blocks[cut:]) if part))

    (text,) = join_haproxy_configs(files)
    assert listens(files).ports == {5672, 8404}
    (amqp,) = [section for section in read_sections(text) if section.servers]
    assert [server.words[1] for server in amqp.servers if server.is_backup] == ["a"]
    assert [(side, seconds) for _, side, seconds in find_idle_timeouts(text)] == [("client", 5), ("server", 10800)]


def test_haproxy_is_started_with_its_folder_where_there_is_one() -> None:
    installed: dict[str, list[FileToPut]] = {}
    engine = SimpleNamespace(put=installed.__setitem__, holds=lambda *_: True, read=lambda *_: b"")
    engine.container = lambda _: SimpleNamespace(attrs={"Config": {}})
    members = {"lb1": haproxy("", "global"), "lb2": haproxy("")}
    balancers = {name: BalancerSpec(name, name, "198.18.2.1") for name in members}
    topology = SimpleNamespace(members=list(balancers.values()), member=balancers.get)
    stack = SimpleNamespace(topology=topology, config_files=members, secrets=Secrets(), engine=engine)
    stack.configuration = SimpleNamespace(deployment=SimpleNamespace(uses_reference_files=True), site=SiteSettings())
    stack.tested = SimpleNamespace(configuration=SimpleNamespace(members=members))
    stack.composition = SimpleNamespace(image_of=lambda _: "balancer:1", get_open_files=lambda _: None)
    stack.upkeep = None
    stack.changes_release = False

    member_files.copy_files(cast(Parts, stack))

    options = {
        name: next(member_file.content for member_file in files if member_file.path == "/etc/default/haproxy")
        for name, files in installed.items()
    }
    assert b"EXTRAOPTS='-f /etc/haproxy/conf.d -f /run/rmqha/statistics.cfg'\n" in options["lb1"]
    assert b"EXTRAOPTS='-f /run/rmqha/statistics.cfg'\n" in options["lb2"]
    assert "further='-f /etc/haproxy/conf.d'\n" in script("balancer", members["lb1"])
    assert "further=''\n" in script("balancer", members["lb2"])


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("conf.d/*.conf", "a1 b1 b2"),
        ("/etc/keepalived/conf.d/b?.conf", "b1 b2"),
        ("conf.d/{b[2-9],a*}.conf", "b2 a1"),
        ('"conf.d/a1.conf"', "a1"),
        ("conf.d", ""),
    ],
)
def test_include_is_resolved_as_keepalived_resolves_it(pattern: str, expected: str) -> None:
    names = ("b2", "a1", "b1")
    included = [
        file(f"keepalived/conf.d/{name}.conf", f"vrrp_instance {name} {{\n  priority 1\n}}\n") for name in names
    ]

    vrrp = read_vrrp([file("keepalived/keepalived.conf", f"include {pattern}\n"), *included])
    assert vrrp is not None
    assert [instance.name for instance in vrrp.instances] == expected.split()


def test_executable_included_file_is_skipped_and_reported() -> None:
    files = [
        file("keepalived/keepalived.conf", "\ninclude vrrp.conf\n"),
        file("keepalived/vrrp.conf", "vrrp_instance a {\n  priority 1\n}\n", 0o755),
    ]

    (finding,) = check_members({}, {"lb1": files}, {}, "3.10")
    assert (finding.file, finding.line, finding.severity) == ("/mine/keepalived/keepalived.conf", 2, WARNING)
    assert (
        finding.text == "keepalived ignores /etc/keepalived/vrrp.conf because it is executable; run chmod -x vrrp.conf"
    )


@pytest.mark.parametrize(
    ("include", "is_reported"), [("conf.d/*.conf", True), ("a.conf", True), ("/etc/a.conf", False)]
)
def test_include_without_matches_is_reported(include: str, is_reported: bool) -> None:
    """A path is looked for in the image, which may have it."""
    keepalived = file("keepalived/keepalived.conf", f"include {include}\n")
    rabbitmq = file("rabbitmq/rabbitmq.conf", "include more/*.conf\n")

    reported = check_members({"rmq1": [rabbitmq]}, {"lb1": [keepalived]}, {}, "3.10")
    assert [(Path(finding.file).name, finding.line) for finding in reported] == [
        ("rabbitmq.conf", 1),
        ("keepalived.conf", 1),
    ][: 1 + is_reported]
    assert all("so nothing is included" in finding.text and finding.severity == WARNING for finding in reported)


def test_pattern_with_too_many_expansions_is_skipped_and_reported() -> None:
    files = [file("keepalived/keepalived.conf", f"include {'{a,b}' * 20}\n")]

    assert [(finding.line, finding.severity) for finding in check_members({}, {"lb1": files}, {}, "3.10")] == [
        (1, UNCHECKED)
    ]


def test_keepalived_names_an_included_file_by_a_relative_path() -> None:
    files = [file("keepalived/keepalived.conf", "include conf.d/*.conf\n"), file("keepalived/conf.d/a.conf", "x\n")]
    reported = "(conf.d/a.conf: Line 1) Unknown keyword 'x'"
    output = f"@@rmqha begin keepalived\n{reported}\n@@rmqha end keepalived 5\n"

    findings = [str(finding) for finding in read("balancer", "lb1", output, files) if finding.source == "keepalived -t"]
    assert findings == ["/mine/keepalived/conf.d/a.conf:1: warning: Unknown keyword 'x' [keepalived -t]"]


@pytest.mark.slow
@QUICK
@given(st.data())
def test_formatting_of_an_included_file_changes_nothing(data: st.DataObject) -> None:
    lines = ("vrrp_instance a {", "advert_int 3", "virtual_ipaddress {", "192.0.2.1/24", "}", "}")
    main = data.draw(reformatted(("include conf.d/*.conf",), "#!"))
    text = data.draw(reformatted(lines, "#!"))

    vrrp = read_vrrp([file("keepalived/keepalived.conf", main), file("keepalived/conf.d/a.conf", text)])
    assert vrrp is not None
    (instance,) = vrrp.instances
    assert (instance.values["advert_int"][1], instance.vips) == ("3", {"192.0.2.1"})
