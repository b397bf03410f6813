"""Reads rmqha.yaml, and drafts it with ``rmqha init``."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.cli import main
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.importers.overrides import FILE_NAME, HostOverride, Overrides
from pytest_rmqha.importers.overrides_reader import read_overrides

TEXT = (
    "version:\t3.10\ncompose:\xa0a.yaml\nvip:\nentry_port: 5000\nroles: {no: ignore}\nhosts:\n  a: {interface: ens3}\n"
)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_values_keep_their_text(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "a.yaml").touch()
    (tmp_path / FILE_NAME).write_text(TEXT, encoding, newline="\r\n")

    hosts = {"a": HostOverride(interface="ens3")}
    assert read_overrides(tmp_path) == Overrides("3.10", ("a.yaml",), {"no": "ignore"}, hosts, entry_port=5000)


def test_keys_may_have_any_spelling_but_names_keep_theirs(tmp_path: Path) -> None:
    (tmp_path / FILE_NAME).write_text("Entry Port: 5000\nHosts:\n  LB-1: {Address: 198.18.0.5}\n")

    overrides = read_overrides(tmp_path)

    assert overrides == Overrides(hosts={"LB-1": HostOverride("198.18.0.5")}, entry_port=5000)
    assert overrides.locate("hosts", "LB-1", "address") == "rmqha.yaml:3"


def test_usual_spellings_are_accepted(tmp_path: Path) -> None:
    flags = "feature_flags: {stream_queue: no, quorum_queue: On, user_limits: off, of_a_plugin: yes}"
    (tmp_path / FILE_NAME).write_text(f"roles: {{a: Broker, b: balancer}}\nbuild: Ubuntu\n{flags}")

    overrides = read_overrides(tmp_path)

    assert (overrides.roles, overrides.build) == ({"a": "broker", "b": "proxy"}, "debian")
    assert list(overrides.feature_flags.values()) == [False, True, False, True]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("\nverison: 4.1", "yaml:2: key: got 'verison'.*write version"),
        ("hosts:\n  a:\n    adress: 198.18.0.1", "yaml:3: key: got 'adress'.*write address"),
        ("version: 4.1\nversion: 4.0", "yaml:2: key: got version twice"),
        ("roles: {a: borker}", "write broker instead of borker"),
        ("feature_flags: {khepri: on}", "write khepri_db instead of khepri"),
        ("version:4.1", "followed by a space and its value"),
        ("version: latest\nentry_port: 0", "(?s)got 'latest'.*Also.*yaml:2: entry_port: got '0'"),
        ("roles: {a: [broker]}", "got a list; expected broker, proxy or ignore"),
        ("vip: 198.18.0.1/24", "without a prefix length"),
        ("definitions: ../a.json", "the relative path of a file in"),
        ("hosts:\n\ta: {}", "yaml:2: indentation: got a tab"),
        ("#" * 40_000, "at most 32000 bytes"),
    ],
    ids=lambda value: value[:20],
)
def test_mistakes_name_their_line(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "a.json").touch()
    (folder := tmp_path / "site").mkdir()
    (folder / FILE_NAME).write_text(text)

    with pytest.raises(UserInputError, match=message):
        read_overrides(folder)


def test_a_draft_changes_nothing_and_is_never_overwritten(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "haproxy.cfg").write_text("listen a\n bind :5672\n server mq1 198.18.7.5:5672\n")
    derived = load_deployment(tmp_path).topology

    assert main(["init", str(tmp_path)]) == 0
    assert read_overrides(tmp_path) == Overrides()

    edited = re.sub(r"(?m)^# (?=version:|hosts:|  )", "", (tmp_path / FILE_NAME).read_text())
    (tmp_path / FILE_NAME).write_text(edited)
    assert read_overrides(tmp_path).hosts["mq1"] == HostOverride("198.18.7.5", "eth0")
    assert load_deployment(tmp_path).topology == derived
    assert main(["init", str(tmp_path)]) == 2
    assert "an existing file" in capsys.readouterr().err
    assert (tmp_path / FILE_NAME).read_text() == edited


def test_a_draft_is_written_for_a_problem_that_it_solves(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "rabbitmq.conf").write_text("heartbeat = 5\n")

    assert main(["init", str(tmp_path)]) == 0

    assert "no file that names a broker" in capsys.readouterr().out
    (tmp_path / FILE_NAME).write_text((tmp_path / FILE_NAME).read_text().replace("# roles:", "roles:"))
    assert len(load_deployment(tmp_path).topology.brokers) == 3


@pytest.mark.parametrize(("name", "text"), [("haproxy.cfg.j2", ""), ("mq.yaml", "kind: RabbitmqCluster")])
def test_no_draft_is_written_where_it_would_not_help(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)

    assert main(["init", str(tmp_path)]) == 2
    assert not (tmp_path / FILE_NAME).exists()


def test_each_key_with_a_value_has_its_line(tmp_path):
    text = "vip:\ncompose: []\nroles: {mq1: broker}\nhosts:\n  lb1:\n    interface:\n    address: 198.18.0.5\n"
    (tmp_path / "rmqha.yaml").write_text(text)
    overrides = read_overrides(tmp_path)
    assert overrides.lines == {
        ("roles",): 3,
        ("roles", "mq1"): 3,
        ("hosts",): 4,
        ("hosts", "lb1"): 5,
        ("hosts", "lb1", "address"): 7,
    }
    assert overrides.locate("hosts", "lb1", "address") == "rmqha.yaml:7"


@pytest.mark.parametrize("overridable", [True, False])
def test_a_draft_does_not_depend_on_the_wording_of_a_remedy(tmp_path, monkeypatch, overridable):
    problems = Problems()
    problems.add(UserInputError("image", "none", "one", "it cannot be named in rmqha.yaml"))
    problems.add(UserInputError("VIP", "two", "one", "choose one", overridable=overridable))
    monkeypatch.setattr("pytest_rmqha.cli.commands.init.load_deployment", lambda _: problems.raise_if_any())

    main(["init", str(tmp_path)])

    assert (tmp_path / FILE_NAME).exists() == overridable


@pytest.mark.parametrize("password", ["s3cr3tword99: x", "@s3cr3tword99", "s3cr3tw\xe9rd99"])
def test_file_that_cannot_be_parsed_does_not_show_a_password(tmp_path: Path, password: str) -> None:
    (tmp_path / FILE_NAME).write_text(f"version: 3.13\npassword: {password}\n", "latin-1")

    with pytest.raises(UserInputError, match=r"rmqha\.yaml:2: ") as refusal:
        read_overrides(tmp_path)

    assert "s3cr3t" not in str(refusal.value)
