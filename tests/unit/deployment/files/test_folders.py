"""Subfolders of a configuration folder: which files each program gets, and at which paths."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_rmqha.deployment.files.folder import check_folder, find_unused_files, load_members
from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.patterns import expand_braces, matches
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology

STACK = Topology(
    "stack",
    (BrokerSpec("rabbitmq", "rabbitmq", "198.18.40.40"), BrokerSpec("rmq2", "rabbit-2", "198.18.40.41")),
    (BalancerSpec("lb1", "lb1", "198.18.40.43"), BalancerSpec("lb2", "lb2", "198.18.40.44")),
    "198.18.40.46",
    "198.18.40.0/24",
    "198.18.40.1",
    "stack",
)
VRRP = "vrrp_instance a {\n}\n"


def write(folder: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@pytest.mark.parametrize(
    ("role", "files", "expected"),
    [
        ("broker", {"conf.d/10-a.conf": "heartbeat = 20", "conf.d/x.bak": ""}, "/etc/rabbitmq/conf.d/10-a.conf"),
        (
            "broker",
            {"rabbitmq/rabbitmq.conf": "load_definitions = /etc/rabbitmq/defs/a.json", "rabbitmq/defs/a.json": "{}"},
            "/etc/rabbitmq/rabbitmq.conf /etc/rabbitmq/defs/a.json",
        ),
        (
            "broker",
            {
                "rabbitmq.conf": "include more/*.conf\ndefault_pass = $(<secrets/pass)",
                "more/a.conf": "",
                "secrets/pass": "x",
            },
            "/etc/rabbitmq/rabbitmq.conf /etc/rabbitmq/more/a.conf /etc/rabbitmq/secrets/pass",
        ),
        (
            "broker",
            {"rabbitmq.config": '[{rabbit, [{ssl_options, [{cacertfile, "/etc/ssl/mq/ca.pem"}]}]}].', "mq/ca.pem": ""},
            "/etc/rabbitmq/rabbitmq.config /etc/ssl/mq/ca.pem",
        ),
        (
            "balancer",
            {"keepalived.conf": "include conf.d/*.conf", "conf.d/a.conf": "include auth.inc", "conf.d/auth.inc": ""},
            "/etc/keepalived/keepalived.conf /etc/keepalived/conf.d/a.conf /etc/keepalived/conf.d/auth.inc",
        ),
        (
            "balancer",
            {
                "keepalived.conf": "includea /etc/keepalived/{vrrp,check}_*.conf",
                "vrrp_1.conf": "",
                "check_1.conf": "",
                "a_1.conf": "",
            },
            "/etc/keepalived/keepalived.conf /etc/keepalived/vrrp_1.conf /etc/keepalived/check_1.conf",
        ),
        (
            "balancer",
            {"keepalived.conf": "include *.conf", "rabbitmq.conf": "heartbeat = 20"},
            "/etc/keepalived/keepalived.conf",
        ),
        (
            "balancer",
            {
                "haproxy.cfg": "",
                "conf.d/20-amqp.cfg": "bind :5672 ssl crt /etc/haproxy/tls/",
                "tls/a.pem": "",
                "tls/a.pem.key": "",
            },
            (
                "/etc/haproxy/haproxy.cfg /etc/haproxy/conf.d/20-amqp.cfg /etc/haproxy/tls/a.pem "
                "/etc/haproxy/tls/a.pem.key"
            ),
        ),
        (
            "balancer",
            {
                "haproxy.cfg": (
                    "global\n"
                    " crt-base /etc/ssl/own\n"
                    " ca-base /etc/ssl/ca\n"
                    "listen a\n"
                    " bind :1 ssl crt a.pem ca-file ca.pem"
                ),
                "own/a.pem": "",
                "own/a.pem.key": "",
                "ca.pem": "",
            },
            "/etc/haproxy/haproxy.cfg /etc/ssl/own/a.pem /etc/ssl/own/a.pem.key /etc/ssl/ca/ca.pem",
        ),
        (
            "balancer",
            {
                "haproxy.cfg": "global\n crt-base /c\nlisten a\n bind :1 ssl crt-list /etc/haproxy/list.txt",
                "list.txt": "# old.pem\nnew.pem [alpn h2] example.org",
                "new.pem": "",
                "old.pem": "",
            },
            "/etc/haproxy/haproxy.cfg /etc/haproxy/list.txt /c/new.pem",
        ),
        (
            "balancer",
            {
                "haproxy.cfg": "global\n ssl-load-extra-del-ext\nlisten a\n bind :1 ssl crt /c/a.crt crt-list /c/list",
                "c/a.crt": "",
                "c/a.key": "",
                "c/a.crt.key": "",
                "c/list": "/c/b.crt",
                "c/b.crt": "",
                "c/b.key": "",
            },
            "/etc/haproxy/haproxy.cfg /c/a.crt /c/a.key /c/list /c/b.crt /c/b.key",
        ),
        (
            "balancer",
            {
                "keepalived.conf": 'script "/opt/ha/check 5672"',
                "ha/check": '#!/bin/sh\n. "$(dirname "$0")/lib.sh"',
                "ha/lib.sh": "",
                "other/lib.sh": "",
            },
            "/etc/keepalived/keepalived.conf /opt/ha/check /opt/ha/lib.sh",
        ),
        (
            "balancer",
            {
                "haproxy.cfg": "global\n default-path config\ndefaults\n errorfile 503 errors/503.http",
                "errors/503.http": "",
            },
            "/etc/haproxy/haproxy.cfg /etc/haproxy/errors/503.http",
        ),
        (
            "balancer",
            {
                "etc/keepalived/keepalived.conf": 'script "/etc/keepalived/bin/check"',
                "etc/keepalived/bin/check": "",
                "etc/keepalived/a.sh": "",
            },
            "/etc/keepalived/keepalived.conf /etc/keepalived/bin/check /etc/keepalived/a.sh",
        ),
    ],
)
def test_file_is_placed_where_its_program_reads_it(
    role: str, files: dict[str, str], expected: str, tmp_path: Path
) -> None:
    write(tmp_path, files)

    assert sorted(file.target for file in load_member_files([tmp_path], "x1", role).values()) == sorted(
        expected.split()
    )


def test_program_folder_is_not_confused_with_another_path_of_its_name(tmp_path: Path) -> None:
    write(tmp_path, {"rabbitmq/rabbitmq.conf": "log.dir = /var/log/rabbitmq"})

    assert [file.target for file in load_member_files([tmp_path], "x1", "broker").values()] == [
        "/etc/rabbitmq/rabbitmq.conf"
    ]


def test_files_of_a_shared_folder_are_assigned_by_their_syntax(tmp_path: Path) -> None:
    reference_files = {
        "conf.d/10-rabbit.conf": "# ours\nheartbeat = 20\n",
        "conf.d/20-nothing.conf": "# heartbeat = 0\n",
    }
    user_config = {
        "conf.d/a.conf": VRRP,
        "conf.d/auth.conf": "auth_type PASS\n",
        "conf.d/b.conf": f"include auth.conf\n{VRRP}",
    }
    write(tmp_path, {"lb1/keepalived.conf": "include conf.d/*.conf\n", **reference_files, **user_config})
    check_folder(tmp_path, STACK)

    files = load_members(STACK, [tmp_path], None)
    assert [file.name for file in files["rmq2"]] == ["10-rabbit.conf", "20-nothing.conf"]
    assert {file.name for file in files["lb1"]} == {
        "keepalived.conf",
        "20-nothing.conf",
        "a.conf",
        "auth.conf",
        "b.conf",
    }


def test_a_mistake_in_a_brokers_file_is_left_to_the_broker(tmp_path: Path) -> None:
    reference, user_folder = tmp_path / "ours", tmp_path / "mine"
    write(reference, {"lb1/keepalived.conf": VRRP, "rabbitmq.conf": "heartbeat = 20\n"})
    write(user_folder, {"conf.d/a.conf": "heartbeat 20\n"})

    loaded = load_member_files([reference, user_folder], "rmq2", "broker", own=user_folder).values()
    assert [file.target for file in loaded] == ["/etc/rabbitmq/conf.d/a.conf"]


def test_members_own_files_extend_and_override_the_shared_ones(tmp_path: Path) -> None:
    write(tmp_path, {"conf.d/1.conf": "a = 1", "conf.d/2.conf": "a = 2", "rmq2/conf.d/2.conf": "a = 3"})
    write(tmp_path, {"rabbitmq/conf.d/3.conf": "a = 4"})
    check_folder(tmp_path, STACK)

    files = load_members(STACK, [tmp_path], None)
    assert [file.content for file in files["rmq2"]] == [b"a = 1", b"a = 3"]
    assert [file.content for file in files["rabbitmq"]] == [b"a = 1", b"a = 2", b"a = 4"]

    write(tmp_path, {"rabbitmq/conf.d/2.conf": "a = 5"})
    with pytest.raises(
        UserInputError, match=r"got conf\.d/2\.conf, which no host reads because it is overridden for rabbitmq, rmq2"
    ):
        check_folder(tmp_path, STACK)


@pytest.mark.parametrize(
    ("user_config", "expected"),
    [
        ("conf.d/a.conf", "a.conf enabled_plugins"),
        ("rabbitmq.config", "enabled_plugins rabbitmq.config"),
        ("rabbitmq.conf", "enabled_plugins rabbitmq.conf"),
        ("enabled_plugins", "advanced.config enabled_plugins rabbitmq.conf"),
        ("conf.d/vrrp.conf", "advanced.config enabled_plugins rabbitmq.conf"),
    ],
)
def test_reference_settings_are_not_added_to_the_users(user_config: str, expected: str, tmp_path: Path) -> None:
    reference, user_folder = tmp_path / "ours", tmp_path / "mine"
    write(reference, {"rabbitmq.conf": "", "advanced.config": "[].", "enabled_plugins": "[]."})
    write(user_folder, {user_config: VRRP if "vrrp" in user_config else "heartbeat = 20"})

    assert (
        sorted(
            file.name
            for file in load_member_files([reference, user_folder], "rmq2", "broker", own=user_folder).values()
        )
        == expected.split()
    )


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"haproxy.cfg": "crt /c/tls", "tls/a": "", "tmp/a": ""}, "got tmp; expected a host of topology stack: rab"),
        ({"conf.d/a.conf": "a = 1", "conf.d/a.old": ""}, "got conf.d/a.old, which no host reads; expected a host"),
        (
            {"conf.d/a.cfg": "global"},
            "got conf.d/a.cfg of lb1 without a haproxy.cfg.*To do: rename the first file .* to haproxy.cfg",
        ),
        (
            {"a/b/c/d/e/f/g/h/i": ""},
            "folders more than 8 levels deep: a/b/c/d/e/f/g/h; expected only configuration files",
        ),
    ],
)
def test_unused_file_is_refused(files: dict[str, str], message: str, tmp_path: Path) -> None:
    write(tmp_path, files)

    with pytest.raises(UserInputError, match=message):
        check_folder(tmp_path, STACK)


def test_file_referenced_by_only_one_member_is_read(tmp_path: Path) -> None:
    write(
        tmp_path,
        {"rmq2/rabbitmq.conf": "a = /opt/x.pem\nb = /opt/tls/y.pem", "x.pem": "", "tls/y.pem": "", "z.pem": ""},
    )

    assert [path.name for path in find_unused_files(tmp_path)] == ["z.pem"]


def test_symlink_loop_and_too_many_files_are_refused_at_once(tmp_path: Path) -> None:
    (tmp_path / "again").symlink_to(tmp_path)
    with pytest.raises(UserInputError, match=r"again/again.*has no link loops"):
        find_unused_files(tmp_path)

    (tmp_path / "again").unlink()
    for number in range(2001):
        (tmp_path / str(number)).touch()
    with pytest.raises(UserInputError, match="more than 2000 files"):
        find_unused_files(tmp_path)


@pytest.mark.slow
def test_a_large_folder_is_read_in_time(tmp_path: Path) -> None:
    write(tmp_path, {"haproxy.cfg": "\n".join(f"crt /etc/haproxy/c{n % 50}/{n}.pem" for n in range(1900))})
    write(tmp_path, {f"c{n % 50}/{n}.pem": "" for n in range(1900)})

    started_at = time.process_time()
    assert find_unused_files(tmp_path) == []
    assert time.process_time() - started_at < 20


@pytest.mark.parametrize(
    ("pattern", "expansions"),
    [
        ("a", ["a"]),
        ("a{b,c}", ["ab", "ac"]),
        ("{foo/{,cat,dog},bar}", ["foo/", "bar", "foo/cat", "foo/dog"]),
        ("{a", ["{a"]),
    ],
)
def test_braces_in_a_pattern_are_expanded(pattern: str, expansions: list[str]) -> None:
    assert expand_braces(pattern) == expansions


def test_wildcard_matches_within_one_path_component() -> None:
    assert matches("/etc/a/b.conf", "/etc/*/[a-c]?conf")
    assert not matches("/etc/a/b.conf", "/etc/*")
    with pytest.raises(ValueError, match="more than 1000"):
        expand_braces("{a,b}" * 20)
