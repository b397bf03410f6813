"""The private copy of a service keeps its behaviour, and reaches nothing outside the run."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.base.masking.known import masked
from pytest_rmqha.deployment.deployment import ImageFile, Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.images.dockerfile import read_dockerfile, replace_base
from pytest_rmqha.importers.compose.members import mounts
from tests.support.inputs.service_copies import make_service_copy


def list_contents(service: Service) -> dict[str, str]:
    return {file.target: file.text for file in service.files}


def test_only_harmless_keys_are_kept_in_their_long_syntax(tmp_path: Path) -> None:
    dropped = {"privileged": True, "pid": "host", "ports": ["80:80"], "container_name": "x", "networks": ["n"]}
    kept = {"command": "run 'a b' $$HOME", "healthcheck": {"test": "true"}, "depends_on": ["db"], "user": 7}
    service, notes = make_service_copy(
        tmp_path, {**dropped, **kept, "deploy": {"resources": {"limits": {"memory": "1g"}}}}
    )
    assert service.settings == {
        "command": ["run", "a b", "$HOME"],
        "environment": {},
        "healthcheck": {"test": ["CMD-SHELL", "true"]},
        "depends_on": {"db": {"condition": "service_started"}},
        "user": "7",
        "mem_limit": "1g",
    }
    assert service.restart == "no"
    assert "app: the copy runs without privileged, pid." in notes


def test_a_mounted_folder_is_copied_and_hides_the_images_content(tmp_path: Path) -> None:
    files = {"conf/.hidden": "h", "conf/a": "old", "conf/.git/HEAD": "x", "new": "new"}
    (tmp_path / "conf/empty").mkdir(parents=True)
    os.mkfifo(tmp_path / "conf/pipe")
    service, _ = make_service_copy(tmp_path, {"volumes": ["./new:/etc/app/a:ro", "./conf:/etc/app"]}, files)
    assert list_contents(service) == {"/etc/app/.hidden": "h", "/etc/app/a": "new", "/etc/app/empty/": ""}
    assert service.volumes == service.hidden == ("/etc/app",)


def test_data_is_not_read_except_the_cookie(tmp_path: Path) -> None:
    files = {"data/.erlang.cookie": "Zq81kkPw02", "data/queue": "messages"}
    service, _ = make_service_copy(
        tmp_path, {"volumes": ["./data:/var/lib/rabbitmq", "disk:/srv", "./absent:/out"]}, files
    )
    assert list_contents(service) == {"/var/lib/rabbitmq/.erlang.cookie": "Zq81kkPw02"}
    assert set(service.volumes) == {"/var/lib/rabbitmq", "/srv", "/out"}
    assert "Zq81kkPw02" not in masked("Zq81kkPw02")
    assert not (tmp_path / "absent").exists()


def test_engine_sockets_and_machine_paths_are_dropped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "machine").write_text("x")
    monkeypatch.setattr(mounts, "MACHINE_PATHS", (str(tmp_path / "machine"),))
    service, notes = make_service_copy(
        tmp_path / "p", {"volumes": ["./docker.sock:/s", "../machine:/m"]}, {"docker.sock": ""}
    )
    assert (service.files, service.volumes) == ((), ())
    assert notes.count("belongs to the machine") == 2


def test_a_folder_that_holds_the_home_folder_is_not_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path / "home/me"))
    service, notes = make_service_copy(tmp_path / "p", {"volumes": ["~:/a", "../home:/b"]}, {"../home/me/key": "k"})
    assert not service.files and notes.count("belongs to the machine") == 2


def test_settings_in_a_data_folder_are_kept(tmp_path: Path) -> None:
    service, _ = make_service_copy(
        tmp_path, {"volumes": ["./d:/data"]}, {"d/rabbitmq.conf": "c", "d/queue": "messages"}
    )
    assert list_contents(service) == {"/data/rabbitmq.conf": "c"}


def test_a_secret_is_registered_wherever_it_is_mounted(tmp_path: Path) -> None:
    body = {"secrets": [{"source": "s", "target": "/opt/s.txt"}]}
    make_service_copy(tmp_path, body, {"s": "Jd83nVq41c\n"}, secrets={"s": {"file": "s"}})
    assert masked("Jd83nVq41c") == "***"


def test_links_out_of_the_project_are_reported(tmp_path: Path) -> None:
    (tmp_path / "outside").write_text("o")
    (tmp_path / "p/conf").mkdir(parents=True)
    for link, target in {
        "conf/out": "../../outside",
        "conf/in": "../a",
        "conf/loop": ".",
        "named": "../outside",
    }.items():
        (tmp_path / "p" / link).symlink_to(target)
    service, notes = make_service_copy(tmp_path / "p", {"volumes": ["./conf:/c", "./named:/n"]}, {"a": "a"})
    assert list_contents(service) == {"/c/in": "a", "/n": "o"}
    assert "./conf/out is not copied" in notes and "is outside the project, and is copied to /n" in notes


def test_too_many_mounted_files_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mounts, "MAX_FILES", 2)
    with pytest.raises(UserInputError, match="at most 2 files"):
        make_service_copy(tmp_path, {"volumes": ["./src:/src"]}, {"src/a": "", "src/b": ""})


def test_configs_and_secrets_become_files(tmp_path: Path) -> None:
    body = {"configs": ["inline", {"source": "file", "target": "/etc/f"}], "secrets": ["key"]}
    top = {"configs": {"inline": {"content": "i"}, "file": {"file": "f"}}, "secrets": {"key": {"environment": "V_K"}}}
    service, _ = make_service_copy(tmp_path, body, {"f": "f", ".env": "V_K=k\n"}, **top)
    assert list_contents(service) == {"/inline": "i", "/etc/f": "f", "/run/secrets/key": "k"}
    with pytest.raises(UserInputError, match="secrets of service app: got key"):
        make_service_copy(tmp_path, {"secrets": ["key"]}, secrets={"key": {"external": True}})


@pytest.mark.parametrize(
    ("start", "mode"),
    [
        ({"entrypoint": "/bin/go.sh"}, 0o755),
        ({"command": "go.sh now"}, 0o755),
        ({"command": "./go.sh", "working_dir": "/bin"}, 0o755),
        ({"command": "bash -c 'sleep 1 && /bin/go.sh'"}, 0o755),
        ({"command": "sh /bin/go.sh"}, 0o644),
        ({"command": "bash /scripts/init.sh /bin/go.sh"}, 0o644),
        ({"command": "bash -e -c ./go.sh", "working_dir": "/bin"}, 0o755),
        ({"command": ["sh", "-c", "echo 'later; /bin/go.sh runs'"]}, 0o644),
    ],
)
def test_a_start_script_is_made_executable(tmp_path: Path, start: dict[str, str], mode: int) -> None:
    service, notes = make_service_copy(tmp_path, {**start, "volumes": ["./s:/bin/go.sh"]}, {"s": "#!/bin/sh"})
    assert service.files[0].mode == mode
    assert ("is executable" in notes) == (mode == 0o755)


DOCKERFILE = """\
ARG TAG=1
FROM --platform=linux/amd64 base:${TAG} AS common
ENV A=1 \\
# a comment
    B="two words" PATH=/x:$PATH
WORKDIR /srv
COPY --chown=7 *.conf .
RUN cat <<END
FROM nothing
END
FROM other AS unrelated
COPY a.conf /unrelated
from common as final
COPY ["dir", "/etc/app"]
COPY --from=unrelated /a.conf /b
CMD run $A
"""


def test_a_dockerfile_is_followed_through_its_stages(tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_bytes(DOCKERFILE.replace("\n", "\r\n").encode("utf-8-sig"))
    stage = read_dockerfile("app", {"args": {"TAG": 2}}, tmp_path)
    assert (stage.build.base, stage.command) == ("base:2", ["/bin/sh", "-c", "run $A"])
    assert stage.environment == {"A": "1", "B": "two words", "PATH": "/x:${PATH}"}
    assert replace_base(stage.build, "new").dockerfile == DOCKERFILE.replace("base:${TAG}", "new")
    assert read_dockerfile("app", {"target": "unrelated"}, tmp_path).build.base == "other"


def test_built_files_are_listed_unless_a_mount_hides_them(tmp_path: Path) -> None:
    files = {"Dockerfile": DOCKERFILE, "a.conf": "a", "b.conf": "b", "dir/sub/c": "c", "mounted": "m"}
    service, _ = make_service_copy(tmp_path, {"build": ".", "volumes": ["./mounted:/srv/b.conf"]}, files)
    assert list_contents(service) == {"/srv/a.conf": "a", "/etc/app/sub/c": "c", "/srv/b.conf": "m"}
    assert [isinstance(file, ImageFile) for file in service.files] == [True, True, False]


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"build": "absent"}, "no file"),
        ({"build": "https://example.invalid/r.git"}, "a remote context"),
        ({"build": {"dockerfile_inline": "RUN x"}}, "a FROM instruction"),
        ({"command": "echo 'a"}, "an unterminated quote"),
        ({"image": None}, "neither image nor build"),
    ],
)
def test_a_service_that_cannot_start_is_refused(tmp_path: Path, body: dict[str, Any], message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        make_service_copy(tmp_path, body)


def test_secrets_are_registered_but_source_code_is_not_searched(tmp_path: Path) -> None:
    files = {"s": "Xk29dLq07a\n", "src/app.py": "password = form_field_7", "src/app.ini": "password = Wm31xRt55b"}
    make_service_copy(tmp_path, {"secrets": ["s"], "volumes": ["./src:/src"]}, files, secrets={"s": {"file": "s"}})
    assert masked("Xk29dLq07a Wm31xRt55b form_field_7") == "*** *** form_field_7"


@pytest.mark.parametrize(
    ("body", "key"),
    [
        ({"deploy": {"resources": {"limits": {"cpus": "0.5", "memory": "1g"}}}}, "deploy.resources.limits.cpus"),
        ({"deploy": {"resources": {"reservations": {"cpus": "1"}}}}, "deploy.resources.reservations"),
        ({"cpu_quota": 50000}, "cpu_quota"),
    ],
)
def test_dropped_resource_limit_is_listed(tmp_path: Path, body: dict[str, Any], key: str) -> None:
    assert f"the copy runs without {key}." in make_service_copy(tmp_path, body)[1]
