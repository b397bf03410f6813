"""Compose files are read and merged as Compose does it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.selection.files import MISSING, UNSET, read_project


def read(folder: Path, files: dict[str, str], *names: str, **options: Any) -> dict[str, Any]:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return read_project([folder / name for name in names or ("c.yml",)], **options)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_read_however_it_was_saved(tmp_path: Path, encoding: str) -> None:
    text = "x-a: &a\r\n  image:\tdb\t# note\r\nservices:\r\n  one:\r\n    <<: *a\r\n"
    (tmp_path / "c.yml").write_bytes(text.encode(encoding))
    assert read_project([tmp_path / "c.yml"])["services"]["one"]["image"] == "db"


def test_scalars_follow_yaml_1_2(tmp_path: Path) -> None:
    text = "services: {a: {restart: no, ports: [22:22], environment: {A: on, B: true, C: 2024-01-01, D: 5}}}"
    body = read(tmp_path, {"c.yml": text})["services"]["a"]
    assert (body["restart"], body["ports"]) == ("no", ["22:22"])
    assert body["environment"] == {"A": "on", "B": "true", "C": "2024-01-01", "D": "5"}


def test_a_version_1_file_has_its_services_at_the_top(tmp_path: Path) -> None:
    services = read(tmp_path, {"c.yml": "a: {build: ., dockerfile: Other}\nb: {image: db}"})["services"]
    assert list(services) == ["a", "b"]
    assert services["a"]["build"] == {"context": str(tmp_path), "dockerfile": "Other", "args": {}}


def test_given_variables_win_over_the_environment_and_the_env_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("V_A", "shell")
    monkeypatch.setenv("V_B", "shell")
    files = {
        ".env": "V_A=file\nV_B=file\nV_C=file\n",
        "c.yml": "services: {a: {image: '$V_A $V_B $V_C $V_D$$V_E $PWD'}}",
    }
    project = read(tmp_path, files, variables={"V_A": "given"})
    assert project["services"]["a"]["image"] == f"given shell file $V_E {tmp_path}"
    assert project[UNSET] == ["V_D"]


def test_later_files_merge_reset_and_override(tmp_path: Path) -> None:
    first = """services:
      a: {image: x, command: [a, b], environment: [A=1, B=1], ports: [1], expose: [1], dns: [d], \
volumes: ['./1:/v', '/w']}
      gone: {image: x}
      debug: {image: x, profiles: [debug]}"""
    second = """services:
      a: {command: [c], environment: {B: 2}, ports: !override [2], expose: [2], dns: !reset [], volumes: ['./2:/v/']}
      gone: !reset null"""
    services = read(tmp_path, {"c.yml": first, "sub/d.yml": second}, "c.yml", "sub/d.yml")["services"]
    body = services.pop("a")
    assert not services and "dns" not in body
    assert (body["command"], body["ports"], body["expose"]) == (["c"], [2], [1, 2])
    assert body["environment"] == {"A": "1", "B": "2"}
    assert [(mount["source"], mount["target"]) for mount in body["volumes"]] == [
        (str(tmp_path / "2"), "/v"),
        ("", "/w"),
    ]


def test_extended_and_included_files_keep_their_own_folder(tmp_path: Path) -> None:
    files = {
        "c.yml": (
            "include: [db/c.yml]\nservices: {a: {extends: {file: base/b.yml, service: b}}, c: {extends: a, user: u}}"
        ),
        "base/b.yml": "services: {b: {image: x, env_file: e, volumes: ['./f:/f']}}",
        "base/e": "E=1\n",
        "db/c.yml": "services: {db: {image: 'db:$V_TAG', build: {context: ., args: [V_TAG]}}}",
        "db/.env": "V_TAG=7\n",
    }
    services = read(tmp_path, files)["services"]
    assert services["c"]["volumes"][0]["source"] == str(tmp_path / "base/f")
    assert (services["c"]["environment"], services["c"]["user"]) == ({"E": "1"}, "u")
    assert services["db"]["image"] == "db:7"
    assert services["db"]["build"] == {"context": str(tmp_path / "db"), "args": {"V_TAG": "7"}}


def test_a_missing_env_file_is_fatal_only_when_strict(tmp_path: Path) -> None:
    files = {"c.yml": "services: {a: {image: $V_IMAGE, env_file: [a.env, b.env]}}", "b.env.example": "B=1\n"}
    body = read(tmp_path, {**files, ".env.sample": "V_IMAGE=x\n"}, strict=False)["services"]["a"]
    assert (body["image"], body["environment"], body[MISSING]) == ("x", {"B": "1"}, [str(tmp_path / "a.env")])
    with pytest.raises(UserInputError, match="env_file of service a"):
        read(tmp_path, files)


BOMB = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{', '.join([f'*a{n}'] * 9)}]\n" for n in range(12))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "a mapping with services and networks"),
        ("services: [", "a readable Compose file"),
        ("a: &a [*a]", "a readable Compose file"),
        pytest.param(BOMB, "anchors expand", id="anchors"),
        pytest.param("#" * 1_000_001, "larger than", id="size"),
        ("services: [a]", "services in Compose file"),
        ("services: {a: text}", "service a in Compose file"),
        ("services: {a: {volumes: [{type: bind}]}}", "service a in Compose file"),
        ("services: {a: {extends: a}}", "remove the cycle"),
        ("include: [c.yml]", "remove the cycle"),
        ("services: {a: {extends: b}}", "named by extends: got b"),
    ],
)
def test_an_unusable_file_is_refused_with_its_cause(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        read(tmp_path, {"c.yml": text})


@pytest.mark.parametrize(
    "setting",
    [
        "extra_hosts: [mq2]",
        "extra_hosts: ['mq3:192.0.2.3', mq2]",
        "extra_hosts: {mq2: null}",
        "extra_hosts: 'mq2:192.0.2.2'",
        "networks: {stack: {aliases: abc}}",
        "networks: {stack: {aliases: 1}}",
    ],
)
def test_malformed_extra_hosts_and_aliases_are_refused(tmp_path: Path, setting: str) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text(f"services:\n  mq1:\n    {setting}\n")

    with pytest.raises(UserInputError, match="service mq1 in Compose file") as raised:
        read_project([file], strict=False)

    assert (raised.value.got, raised.value.allowed) == ("a malformed value", "Compose syntax")


@pytest.mark.parametrize(
    "setting",
    [
        "extra_hosts: ['mq2:192.0.2.2', 'mq3=192.0.2.3']",
        "extra_hosts: {mq2: 192.0.2.2}",
        "networks: {stack: {aliases: [abc]}}",
        "networks: {stack: {aliases: null}}",
    ],
)
def test_well_formed_extra_hosts_and_aliases_are_accepted(tmp_path: Path, setting: str) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text(f"services:\n  mq1:\n    {setting}\n")

    assert "mq1" in read_project([file], strict=False)["services"]
