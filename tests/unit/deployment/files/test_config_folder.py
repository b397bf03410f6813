"""The files of a configuration folder are assigned to members and paths, in order of precedence."""

from __future__ import annotations

import dataclasses
import hashlib
from pathlib import Path

import pytest

from pytest_rmqha.deployment.files.certificates import find_missing_certificates
from pytest_rmqha.deployment.files.folder import check_folder, find_unused_files
from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.deployment.origin import (
    describe_omitted_files,
    describe_origins,
    describe_untested_files,
    loaded_definitions,
    topology_to_import,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS, ConfigFile
from pytest_rmqha.formats.references import find_required_paths
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology


def write(folder: Path, **files: str) -> None:
    for name, text in files.items():
        path = folder / name.replace("__", "/").replace("_dot_", ".")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def contents(folders: list[Path], member: str, role: str) -> dict[str, bytes]:
    return {name: file.content for name, file in load_member_files(folders, member, role).items()}


def test_broker_gets_only_its_configuration_files(tmp_path: Path) -> None:
    write(tmp_path, rabbitmq_dot_conf="a", enabled_plugins="b", haproxy_dot_cfg="c", README_dot_md="d")

    assert {name: file.target for name, file in load_member_files([tmp_path], "rmq1", "broker").items()} == {
        "rabbitmq.conf": "/etc/rabbitmq/rabbitmq.conf",
        "enabled_plugins": "/etc/rabbitmq/enabled_plugins",
    }


def test_a_balancer_gets_its_files_and_its_scripts(tmp_path: Path) -> None:
    write(tmp_path, rabbitmq_dot_conf="a", haproxy_dot_cfg="b", lb1__keepalived_dot_conf="c", notify_dot_sh="d")

    assert {name: file.target for name, file in load_member_files([tmp_path], "lb1", "balancer").items()} == {
        "haproxy.cfg": "/etc/haproxy/haproxy.cfg",
        "keepalived.conf": "/etc/keepalived/keepalived.conf",
        "notify.sh": "/etc/keepalived/notify.sh",
    }
    assert "keepalived.conf" not in load_member_files([tmp_path], "lb2", "balancer")


def test_file_content_is_unchanged(tmp_path: Path) -> None:
    raw = b"\xef\xbb\xbfa = 1\r\n\xff"
    (tmp_path / "rabbitmq.conf").write_bytes(raw)

    file = load_member_files([tmp_path], "rmq1", "broker")["rabbitmq.conf"]
    assert (file.content, file.origin) == (raw, tmp_path / "rabbitmq.conf")
    assert file.sha256 == hashlib.sha256(raw).hexdigest()


@pytest.mark.parametrize(
    ("source_mode", "expected_mode"), [(0o644, 0o644), (0o600, 0o644), (0o755, 0o755), (0o700, 0o755)]
)
def test_a_script_keeps_its_executable_bit(tmp_path: Path, source_mode: int, expected_mode: int) -> None:
    write(tmp_path, check_dot_sh="#!/bin/sh\n")
    (tmp_path / "check.sh").chmod(source_mode)

    assert load_member_files([tmp_path], "lb1", "balancer")["check.sh"].mode == expected_mode


def test_members_own_file_overrides_the_shared_one(tmp_path: Path) -> None:
    write(tmp_path, rabbitmq_dot_conf="all", rmq2__rabbitmq_dot_conf="two")

    assert contents([tmp_path], "rmq1", "broker") == {"rabbitmq.conf": b"all"}
    assert contents([tmp_path], "rmq2", "broker") == {"rabbitmq.conf": b"two"}


def test_later_folder_overrides_only_the_files_that_it_has(tmp_path: Path) -> None:
    first, second = tmp_path / "reference", tmp_path / "mine"
    write(first, rabbitmq_dot_conf="old", enabled_plugins="kept", rmq1__advanced_dot_config="own")
    write(second, rabbitmq_dot_conf="new")

    assert contents([first, second], "rmq1", "broker") == {
        "rabbitmq.conf": b"new",
        "enabled_plugins": b"kept",
        "advanced.config": b"own",
    }


def test_path_that_is_not_a_folder_yields_no_files(tmp_path: Path) -> None:
    write(tmp_path, rmq1="a file with a member's name", rabbitmq_dot_conf="a")

    assert contents([tmp_path / "nowhere"], "rmq1", "broker") == {}
    assert contents([tmp_path], "rmq1", "broker") == {"rabbitmq.conf": b"a"}


def test_a_file_that_cannot_be_read_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(tmp_path, rabbitmq_dot_conf="a")

    def refuse(_path: Path) -> bytes:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(Path, "read_bytes", refuse)

    with pytest.raises(UserInputError, match=r"rabbitmq\.conf; expected a readable file.*\(Permission denied\)"):
        load_member_files([tmp_path], "rmq1", "broker")


THREE = Topology(
    "three",
    (BrokerSpec("rmq1", "rabbitmq01", "198.18.40.40"), BrokerSpec("rmq2", "rabbitmq02", "198.18.40.41")),
    (BalancerSpec("lb1", "lb1", "198.18.40.43"), BalancerSpec("lb2", "lb2", "198.18.40.44")),
    "198.18.40.46",
    "198.18.40.0/24",
    "198.18.40.1",
    "stack",
)


def test_file_is_placed_where_the_configuration_refers_to_it(tmp_path: Path) -> None:
    write(
        tmp_path,
        rabbitmq_dot_conf="# /etc/rabbitmq/old.pem\nssl_options.cacertfile = /etc/rabbitmq/tls/ca.pem\n",
        haproxy_dot_cfg="errorfile 503 /etc/haproxy/errors/503.http\nstats uri /haproxy-stats\n",
        keepalived_dot_conf='script "/usr/local/bin/check.sh"\nnotify "/etc/keepalived/other"\n',
        **{"ca_dot_pem": "a", "503_dot_http": "b", "check_dot_sh": "c", "old_dot_pem": "d", "loose_dot_sh": "e"},
    )

    broker = {
        member_file.name: member_file.target for member_file in load_member_files([tmp_path], "rmq1", "broker").values()
    }
    balancer = {
        member_file.name: member_file.target
        for member_file in load_member_files([tmp_path], "lb1", "balancer").values()
    }
    assert broker["ca.pem"] == "/etc/rabbitmq/tls/ca.pem"
    assert not {"old.pem", "503.http", "check.sh"} & broker.keys()
    assert balancer["503.http"] == "/etc/haproxy/errors/503.http"
    assert balancer["check.sh"] == "/usr/local/bin/check.sh"
    assert balancer["loose.sh"] == "/etc/keepalived/loose.sh"
    assert "ca.pem" not in balancer


def test_references_are_followed_transitively_and_may_be_circular(tmp_path: Path) -> None:
    write(tmp_path, keepalived_dot_conf="include /etc/keepalived/vrrp.inc\n", vrrp_dot_inc='script "/opt/x/check"\n')
    write(tmp_path, check="#!/bin/sh\n. /etc/keepalived/vrrp.inc\n")

    assert {member_file.target for member_file in load_member_files([tmp_path], "lb1", "balancer").values()} == {
        "/etc/keepalived/keepalived.conf",
        "/etc/keepalived/vrrp.inc",
        "/opt/x/check",
    }


def test_file_referenced_at_two_paths_is_placed_at_both(tmp_path: Path) -> None:
    write(tmp_path, haproxy_dot_cfg="a /etc/one/x.pem\nb /etc/two/x.pem\n", x_dot_pem="x")

    files = load_member_files([tmp_path], "lb1", "balancer").values()
    assert sorted(member_file.target for member_file in files if member_file.name == "x.pem") == [
        "/etc/one/x.pem",
        "/etc/two/x.pem",
    ]


@pytest.mark.parametrize(
    ("stated", "crt", "target"),
    [
        ("maxconn 9", '"${CERTS}/mq.pem"', "/etc/haproxy/certs/mq.pem"),
        ("setenv OURS /srv/certs", '"${OURS}/mq.pem"', "/srv/certs/mq.pem"),
        ('crt-base "${CERTS}"', "mq.pem", "/etc/haproxy/certs/mq.pem"),
        ("maxconn 9", '"/opt/certs/${OTHER-mq}.pem"', "/opt/certs/mq.pem"),
    ],
)
def test_certificate_path_may_contain_variables(stated: str, crt: str, target: str, tmp_path: Path) -> None:
    write(tmp_path, haproxy_dot_cfg=f"global\n  {stated}\nlisten a\n  bind :5671 ssl crt {crt}\n")
    write(tmp_path, certs__mq_dot_pem="x")
    known = {"CERTS": "/etc/haproxy/certs"}

    files = [*load_member_files([tmp_path], "lb1", "balancer", environment=known).values()]
    assert [member_file.target for member_file in files if member_file.name == "mq.pem"] == [target]
    assert find_missing_certificates(files, environment=known) == ()


def test_definitions_path_may_contain_variables_of_the_broker(tmp_path: Path) -> None:
    write(tmp_path, rabbitmq_dot_conf="load_definitions = $(DEFINITIONS)/shop.json\n", shop_dot_json="{}")

    files = load_member_files([tmp_path], "rmq1", "broker", environment={"DEFINITIONS": "/srv/mq"})
    assert files["shop.json"].target == "/srv/mq/shop.json"


def test_separate_key_file_of_a_certificate_is_optional(tmp_path: Path) -> None:
    store = "crt-store web\n  crt-base /srv/certs\n  key-base /srv/keys\n  load crt mq.crt key mq.key alias mq\n"
    write(tmp_path, haproxy_dot_cfg=f'{store}listen a\n  bind :5671 ssl crt "@web/mq"\n')

    certificates = find_missing_certificates([*load_member_files([tmp_path], "lb1", "balancer").values()])
    assert [certificate.path for certificate in certificates] == ["/srv/certs/mq.crt", "/srv/keys/mq.key"]


def test_users_script_is_placed_where_the_reference_expects_it(tmp_path: Path) -> None:
    first, second = tmp_path / "reference", tmp_path / "mine"
    write(first, keepalived_dot_conf='script "/usr/libexec/check.sh"\n', check_dot_sh="old")
    write(second, check_dot_sh="new")

    assert [
        (member_file.target, member_file.content)
        for member_file in load_member_files([first, second], "lb1", "balancer").values()
    ][1] == (
        "/usr/libexec/check.sh",
        b"new",
    )


def test_a_sub_folder_may_have_the_host_name(tmp_path: Path) -> None:
    write(tmp_path, rabbitmq_dot_conf="all", rabbitmq01__rabbitmq_dot_conf="one")

    assert load_member_files([tmp_path], "rmq1", "broker", "rabbitmq01")["rabbitmq.conf"].content == b"one"
    assert load_member_files([tmp_path], "rmq2", "broker", "rabbitmq02")["rabbitmq.conf"].content == b"all"
    check_folder(tmp_path, THREE)


@pytest.mark.parametrize(
    ("files", "message"),
    [
        (
            ["rmq9/rabbitmq.conf"],
            r"rmq9; expected a host of topology three: rmq1 \(rabbitmq01\), rmq2 .*lb2.*rename the sub-folder",
        ),
        (
            ["rmq1/rabbitmq.conf", "rabbitmq01/rabbitmq.conf"],
            "rabbitmq01 and rmq1; expected one sub-folder for rmq1",
        ),
        (["rmq1/haproxy.cfg"], "rmq1/haproxy.cfg; expected files that broker rmq1 reads"),
        (["lb1/errors/503.http"], "lb1/errors/503.http; expected files that balancer lb1 reads"),
    ],
)
def test_unused_subfolder_is_refused(tmp_path: Path, files: list[str], message: str) -> None:
    for name in files:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    with pytest.raises(UserInputError, match=message):
        check_folder(tmp_path, THREE)


def test_shared_file_that_every_member_overrides_is_refused(tmp_path: Path) -> None:
    write(tmp_path, keepalived_dot_conf="new", lb1__keepalived_dot_conf="old")
    check_folder(tmp_path, THREE)

    write(tmp_path, lb2__keepalived_dot_conf="old")
    with pytest.raises(
        UserInputError, match=r"keepalived\.conf, which no host reads because it is overridden for lb1, lb2"
    ):
        check_folder(tmp_path, THREE)


def test_files_of_an_absent_role_are_reported_as_untested(tmp_path: Path) -> None:
    write(tmp_path, rabbitmq_dot_conf="x", haproxy_dot_cfg="y", keepalived_dot_conf="z")
    without_balancers = dataclasses.replace(THREE, name="alone", balancers=())

    check_folder(tmp_path, without_balancers)
    assert describe_untested_files(tmp_path, THREE) == []
    assert describe_untested_files(tmp_path, without_balancers) == [
        "not tested: haproxy.cfg, keepalived.conf (topology alone has no balancer)"
    ]


def test_reference_file_does_not_fill_a_path_that_only_the_user_names(tmp_path: Path) -> None:
    reference, user_folder = tmp_path / "ours", tmp_path / "mine"
    write(reference, keepalived_dot_conf="script /etc/keepalived/check.sh\n", check_dot_sh="ours", x_dot_pem="ours")
    write(user_folder, keepalived_dot_conf="script /usr/local/bin/check.sh\n", haproxy_dot_cfg="crt /etc/ssl/x.pem\n")

    def places(own: Path | None) -> list[str]:
        files = load_member_files([reference, user_folder], "lb1", "balancer", own=own).values()
        return sorted(file.target for file in files if file.name in ("check.sh", "x.pem"))

    assert places(user_folder) == ["/etc/keepalived/check.sh"]
    assert places(None) == ["/etc/ssl/x.pem", "/usr/local/bin/check.sh"]
    write(user_folder, check_dot_sh="mine")
    assert "/usr/local/bin/check.sh" in places(user_folder)


def test_hidden_folders_and_notes_are_ignored(tmp_path: Path) -> None:
    write(tmp_path, _dot_git__config="x", lb1__README_dot_md="y", topology_dot_json="{}", haproxy_dot_cfg="z")

    check_folder(tmp_path, THREE)
    assert find_unused_files(tmp_path) == []


def test_unreferenced_file_goes_to_no_member(tmp_path: Path) -> None:
    write(
        tmp_path,
        keepalived_dot_conf="include vrrp.inc\n",
        vrrp_dot_inc="x",
        vrrp_dot_old="x",
        old__rabbitmq_dot_conf="x",
    )

    assert [path.name for path in find_unused_files(tmp_path)] == ["vrrp.old"]


def test_required_paths_are_listed(tmp_path: Path) -> None:
    text = (
        "monitor-uri /alive\n"
        "stats socket /run/haproxy/admin.sock\n"
        "log /dev/log\n"
        "crt /etc/ssl/x.pem\n"
        "httpchk GET /api/x\n"
    )
    write(tmp_path, haproxy_dot_cfg=text)

    files = load_member_files([tmp_path], "lb1", "balancer").values()
    assert [(line, path) for _, line, path in find_required_paths(files)] == [(4, "/etc/ssl/x.pem")]


MINE, OURS = Path("/mine"), Path("/ours")
LOADS = "load_definitions = /etc/rabbitmq/definitions.json\n"


def file(name: str, text: str, folder: Path = MINE, target: str = "") -> ConfigFile:
    places = {**BROKER_TARGETS, **BALANCER_TARGETS}
    return ConfigFile(name, folder / name, target or places[name], text.encode(), 0o644)


def test_header_shows_the_origin_of_each_file() -> None:
    user_folder, reference = file("haproxy.cfg", ""), file("rabbitmq.conf", "", OURS)
    split = {
        "lb1": [user_folder, file("keepalived.conf", "")],
        "lb2": [user_folder, file("keepalived.conf", "", OURS)],
        "rmq1": [reference],
    }
    assert describe_origins(MINE, split) == [
        (
            "configuration /mine: haproxy.cfg, keepalived.conf (on lb1) from this folder; keepalived.conf "
            "(on lb2), rabbitmq.conf from the reference"
        )
    ]


def test_reference_queues_are_imported_only_with_the_reference_definitions(tmp_path: Path) -> None:
    reference_folder, user_folder = tmp_path / "ours", tmp_path / "mine"
    for folder in (reference_folder, user_folder):
        folder.mkdir()
    (reference_folder / "topology.json").write_text("{}")
    conf, reference = file("rabbitmq.conf", LOADS, reference_folder), file("definitions.json", "{}", reference_folder)
    user_file = file("app.json", "{}", user_folder, target="/etc/rabbitmq/app.json")
    referring_conf = file("rabbitmq.conf", "load_definitions = /etc/rabbitmq/app.json\n", user_folder)
    folders = [reference_folder, user_folder]

    assert loaded_definitions([conf, reference]) == reference
    assert topology_to_import([reference_folder], None, [[conf, reference]]) == reference_folder / "topology.json"
    assert topology_to_import(folders, user_folder, [[conf, reference]]) == reference_folder / "topology.json"
    assert topology_to_import(folders, user_folder, [[conf, file("definitions.json", "{}", user_folder)]]) is None
    assert topology_to_import(folders, user_folder, [[conf, reference], [referring_conf, reference, user_file]]) is None
    assert topology_to_import(folders, user_folder, [[file("rabbitmq.conf", "", user_folder), reference]]) is None
    (user_folder / "topology.json").write_text("{}")
    assert topology_to_import(folders, user_folder, [[conf, user_file]]) == user_folder / "topology.json"


def test_omitted_reference_files_are_reported(tmp_path: Path) -> None:
    reference_folder, user_folder = tmp_path / "ours", tmp_path / "mine"
    for folder in (reference_folder, user_folder):
        folder.mkdir()
    for name in ("advanced.config", "topology.json"):
        (reference_folder / name).write_text("{}")
    conf, reference = file("rabbitmq.conf", LOADS, reference_folder), file("definitions.json", "{}", reference_folder)
    advanced, user_file = file("advanced.config", "[].", reference_folder), file("definitions.json", "{}", user_folder)
    folders, user_conf = [reference_folder, user_folder], file("rabbitmq.conf", LOADS, user_folder)

    def message(*files: ConfigFile) -> list[str]:
        return describe_omitted_files(folders, user_folder, {"rmq1": files})

    assert message(conf, reference, advanced) == []
    assert message(user_conf, reference) == [
        "reference files not used: advanced.config (used only with the reference rabbitmq.conf)"
    ]
    assert message(conf, user_file, advanced) == [
        "reference files not used: topology.json (used only with the reference definitions)"
    ]
    assert message(user_conf, user_file)[0].count("used only with the reference") == 2
    assert message(user_conf, reference, file("advanced.config", "[].", user_folder)) == []
