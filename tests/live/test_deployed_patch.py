"""The commands that deploy a patch, pasted into a shell, make a running Compose project use the new files."""

import subprocess
import uuid
from pathlib import PurePosixPath

import docker
import pytest
from imitation import imitate, management

from pytest_rmqha.backends.containers.images.store import is_present, require_present
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.edits.workspace import FileState
from pytest_rmqha.fix.patch.patch import PatchStep, format_patch
from pytest_rmqha.settings.image_spec import image_specs
from tests.support.inputs.balanced_project import BALANCERS, plan_deployment, write_project
from tests.support.inputs.fix_folders import run_git

NETWORK = "198.19.181"
ASK_HAPROXY = "curl --silent --max-time 2 http://127.0.0.1:8080"
ASK_KEEPALIVED = "rm -f /tmp/keepalived.data; kill -USR1 1; sleep 1; grep 'Router ID =' /tmp/keepalived.data"


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Provide the project's folder, with a shell that is outside it. Remove what the test has started."""
    balancer = next(spec for spec in image_specs("3.10", {}) if spec.role == "balancer")
    require_present([balancer])
    if not is_present(management("4.3")):
        imitate(docker.from_env(), "4.3")
    folder = write_project(tmp_path / f"deploy-{uuid.uuid4().hex[:8]}", NETWORK, balancer.tag, management("4.3"))
    monkeypatch.chdir(tmp_path)
    yield folder
    run_in(folder, "docker compose down --volumes --rmi local --timeout 1")


def run_shell(script):
    result = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, timeout=180, check=False)
    assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
    return result.stdout


def run_in(folder, script):
    return run_shell(f"cd {folder.name}\n{script}")


def await_answer(folder, service, question, expected):
    def ask():
        return run_in(folder, f'docker compose exec -T {service} sh -c "{question}" || true')

    await_match(ask, lambda answer: expected in answer, within=seconds(30), what=f"{expected} from {service}")


def apply_patch(folder, *patterns):
    """Apply a patch with Git, which replaces each file, and return the lines that deploy it."""
    copy = folder.with_name("scratch")
    lines = plan_deployment(folder, copy, *patterns)
    names = [path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()]
    originals = {name: FileState.read(folder / name) for name in names}
    patched = {name: FileState.read(copy / name) for name in names}
    patch_file = folder.with_name("fix.patch")
    patch_file.write_bytes(format_patch(originals, [PatchStep(patched, "")], PurePosixPath(), []))
    run_git(folder, "apply", patch_file)
    return lines


@pytest.mark.parametrize(
    ("patterns", "keepalived_edition"),
    [(["*/haproxy.cfg"], "first-edition"), (["*/haproxy.cfg", "*/keepalived.conf"], "second-edition")],
    ids=["haproxy", "both"],
)
def test_balancers_use_the_patched_files(project, patterns, keepalived_edition):
    sidecars = [f"{balancer}-vrrp" for balancer in BALANCERS]
    run_in(project, f"docker compose up -d {' '.join([*BALANCERS, *sidecars])}")
    for sidecar in sidecars:
        await_answer(project, sidecar, ASK_HAPROXY, "first-edition")

    run_shell("\n".join(apply_patch(project, *patterns)))

    for sidecar in sidecars:  # it reaches HAProxy only if they still share a network
        await_answer(project, sidecar, ASK_HAPROXY, "second-edition")
        await_answer(project, sidecar, ASK_KEEPALIVED, keepalived_edition)


def test_a_broker_uses_the_patched_definitions_and_settings(project):
    run_in(project, "docker compose up -d bus")
    run_in(project, "until docker compose logs bus | grep -q 'startup complete'; do sleep 1; done")
    lines = apply_patch(project, "definitions.json", "rabbitmq.conf")
    enter, *steps, _ = lines
    restart = next(index for index, line in enumerate(steps) if line.startswith("# Drain and restart"))

    run_shell("\n".join([enter, *steps[:restart]]))
    vhosts = run_in(project, "docker compose exec -T bus rabbitmqctl list_vhosts")  # a restart would load them too
    run_shell("\n".join([enter, *steps[restart:]]))

    assert "second-edition" in vhosts
    setting = run_in(
        project, "docker compose exec -T bus rabbitmqctl eval 'application:get_env(rabbit, cluster_name).'"
    )
    assert "second-edition" in setting
