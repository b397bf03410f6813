"""Every Compose command has a time limit, and is killed together with its children."""

from __future__ import annotations

import signal
import subprocess
import threading
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.backends.containers.docker import compose
from pytest_rmqha.backends.containers.docker.compose import ComposeProject
from pytest_rmqha.errors import StackNotUp
from tests.support.waits import wait_until

HANGS = "sleep 600 & echo $! >{child}; wait"


@pytest.fixture
def project(tmp_path: Path) -> ComposeProject:
    return ComposeProject("rmqha-it", tmp_path, lambda: {"services": {}})


@pytest.fixture
def child(tmp_path: Path) -> Path:
    return tmp_path / "child"


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A script that replaces ``docker``. The test supplies its body."""
    client = tmp_path / "bin" / "docker"
    client.parent.mkdir()
    client.touch(mode=0o755)
    monkeypatch.setenv("PATH", str(client.parent), prepend=":")
    return client


def test_start_names_its_services_and_runs_in_a_new_session(
    docker: Path, project: ComposeProject, tmp_path: Path
) -> None:
    call_log = tmp_path / "told"
    docker.write_text(
        f'#!/bin/sh\nread -r _ _ _ _ _ session _ </proc/$$/stat\necho "$*" >{call_log}\n'
        f'echo "$session $$" >>{call_log}\necho "$COMPOSE_PROJECT_NAME $(cat)" >>{call_log}\n'
    )
    project.start("rmqha-toxiproxy")
    words, session, names = call_log.read_text().splitlines()
    assert words.startswith("compose -f - ")
    assert words.endswith(" up --no-recreate --detach rmqha-toxiproxy")
    assert len(set(session.split())) == 1
    assert names == 'rmqha-it {"services": {}}'


def test_the_project_is_rendered_for_each_command_and_never_saved(docker: Path, tmp_path: Path) -> None:
    folder, document = tmp_path / "project", {"cookie": "first"}
    folder.mkdir()
    docker.write_text(f'#!/bin/sh\necho "$* $(cat) $(ls -A)" >>{tmp_path}/told\n')
    project = ComposeProject("rmqha-it", folder, lambda: document)

    project.create()
    document["cookie"] = "second"
    project.replace("rmq1")

    assert (tmp_path / "told").read_text().splitlines() == [
        'compose -f - create --pull never {"cookie": "first"} ',
        'compose -f - up --no-start --no-deps --pull never --force-recreate rmq1 {"cookie": "second"} ',
    ]


@pytest.mark.slow
def test_start_that_times_out_names_its_limit_and_kills_the_plugin(
    docker: Path, project: ComposeProject, child: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    docker.write_text("#!/bin/sh\n" + HANGS.format(child=child))
    monkeypatch.setattr(compose, "UP_LIMIT", 1.0)
    with pytest.raises(StackNotUp, match="docker compose up did not finish within 1 s"):
        project.start()
    wait_until(lambda: not runs(child), "the child's end")


def test_interrupt_kills_the_compose_plugin(docker: Path, project: ComposeProject, child: Path) -> None:
    docker.write_text("#!/bin/sh\n" + HANGS.format(child=child))

    def interrupt() -> None:
        wait_until(lambda: child.exists() and child.read_text().strip(), "the plug-in's child")
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)

    threading.Thread(target=interrupt, daemon=True).start()
    with pytest.raises(KeyboardInterrupt):
        project.start()
    wait_until(lambda: not runs(child), "the child's end")


def test_interrupt_during_process_creation_is_deferred_until_it_can_be_killed(
    docker: Path, project: ComposeProject, child: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    docker.write_text("#!/bin/sh\n" + HANGS.format(child=child))

    class Slow(subprocess.Popen[str]):
        """The signal arrives after the process has started, but before its pid is known."""

        def __init__(self, *arguments: Any, **options: Any) -> None:
            super().__init__(*arguments, **options)
            wait_until(lambda: child.exists() and child.read_text().strip(), "the plug-in's child")
            signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(subprocess, "Popen", Slow)
    with pytest.raises(KeyboardInterrupt):
        project.start()
    wait_until(lambda: not runs(child), "the child's end")


def test_failed_start_quotes_the_output_of_compose(docker: Path, project: ComposeProject) -> None:
    docker.write_text("#!/bin/sh\necho no network >&2; exit 1")
    with pytest.raises(StackNotUp, match="docker compose up failed: no network"):
        project.start()


def runs(child: Path) -> bool:
    """Return whether the process exists and is not a zombie."""
    try:
        return Path(f"/proc/{child.read_text().strip()}/stat").read_text().rpartition(")")[2].split()[0] not in (
            "Z",
            "X",
        )
    except OSError:
        return False


def test_compose_digest_depends_on_the_services_and_not_on_the_path() -> None:
    def of(**changes: object) -> str:
        volumes = [{"type": "bind", "source": "/here/tls", "target": "/tls"}]
        return compose.hash_services(
            {"name": "x", "services": {"a": {"image": "i", "volumes": volumes, **changes}, "b": None}}
        )

    assert of() == of(build={"context": "/there"}) == of(volumes=[{"type": "bind", "source": "/o", "target": "/tls"}])
    assert len({of(), of(environment={"A": "b"}), of(command=["x"]), of(volumes=[]), of(sysctls={"s": 1})}) == 5


def test_failed_start_quotes_the_error_of_compose_without_its_progress(docker: Path, project: ComposeProject) -> None:
    reason = "dependency failed to start: container it-mq1-1 is unhealthy"
    stderr = f" Container it-toxiproxy-1  Running\n Container it-mq1-1  Waiting\n Container it-mq1-1 Error \n{reason}"
    docker.write_text(f"#!/bin/sh\necho '{stderr}' >&2; exit 1")

    with pytest.raises(StackNotUp) as raised:
        project.start()

    assert str(raised.value) == f"docker compose up failed: {reason}"


def test_check_ends_the_start_and_kills_the_plugin(
    docker: Path, project: ComposeProject, child: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    docker.write_text("#!/bin/sh\n" + HANGS.format(child=child))
    monkeypatch.setattr(compose, "CHECK_INTERVAL", 0.01)

    def check() -> None:
        if child.exists() and child.read_text().strip():
            raise StackNotUp("mq1 failed to boot twice")

    with pytest.raises(StackNotUp, match="mq1 failed to boot twice"):
        project.start(check=check)
    wait_until(lambda: not runs(child), "the child's end")
