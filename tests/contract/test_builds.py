"""A user's Dockerfile is built alike by every builder, and Compose leaves the containers that hold our files alone."""

from __future__ import annotations

import secrets

import pytest

from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.docker.compose import ComposeProject
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.images.compose_builds import build_images
from pytest_rmqha.backends.containers.images.store import require_present
from pytest_rmqha.deployment.deployment import Build
from pytest_rmqha.settings.image_spec import image_specs
from tests.contract.small_run import owned

TEMPLATE = "%{http_code} ${HOME} $$"


@pytest.fixture(scope="module")
def base():
    return require_present([spec for spec in image_specs("4.3", {}) if spec.role == "client"])["client"]


@pytest.fixture
def engine():
    engine = Engine(f"contract-{secrets.token_hex(3)}")
    yield engine
    leftovers.take_down(engine.run)


@pytest.fixture
def build(engine, base, tmp_path):
    """Provide a function that builds on ``base``, in a context whose own Dockerfile is another one."""
    tags = set()
    (tmp_path / "Dockerfile").write_text(f"FROM {base}\nLABEL built=wrong\n")
    (tmp_path / "payload").write_text(engine.run)
    text = f"FROM absent\nCOPY payload /payload\nLABEL built='{TEMPLATE}'\n"

    def run():
        tag = build_images({"mq": Build(tmp_path, text, "absent", (5, 11))}, {"mq": base})["mq"]
        tags.add(tag)
        return tag

    yield run
    leftovers.take_down(engine.run)
    for tag in tags:
        engine.client.images.remove(tag, force=True)


def make_project(engine, folder, image):
    body = {"image": image, "entrypoint": ["sleep", "60"], "network_mode": "none", "labels": owned(engine.run)}
    body["stop_signal"] = "SIGKILL"
    services = {"first": body, "second": {**body, "depends_on": ["first"]}}
    return ComposeProject(f"rmqha-{engine.run}", folder, lambda: {"services": services})


@pytest.mark.slow
@pytest.mark.parametrize("buildkit", ["0", ""], ids=["classic", "default"])
def test_the_given_dockerfile_is_built_and_a_cached_build_is_the_same_image(
    engine, build, tmp_path, monkeypatch, buildkit
):
    monkeypatch.setenv("DOCKER_BUILDKIT", buildkit)

    tag = build()
    first = engine.image_id(tag)

    assert engine.image_config(tag)["Labels"]["built"] == TEMPLATE
    assert engine.image_id(build()) == first
    assert sorted(file.name for file in tmp_path.iterdir()) == ["Dockerfile", "payload"]


@pytest.mark.slow
def test_containers_keep_their_files_when_another_run_moves_the_tag(engine, build, tmp_path):
    project = make_project(engine, tmp_path, build())
    project.create()
    engine.put("first", [FileToPut("/copied", b"kept")])
    (tmp_path / "payload").write_text("changed")
    build()

    project.start()
    engine.forget()
    assert engine.holds("first", "/copied")

    before = engine.container("second").id
    engine.stop("second")
    project.replace("second")
    engine.forget()
    assert engine.container("second").id != before
    assert (engine.state("first"), engine.state("second")) == ("running", "created")
    assert engine.holds("first", "/copied")


@pytest.mark.slow
def test_default_platform_of_the_environment_is_ignored(engine, build, tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/s390x")
    (tmp_path / ".env").write_text("DOCKER_DEFAULT_PLATFORM=linux/s390x\n")
    project = make_project(engine, tmp_path, build())

    project.create()
    project.start()

    assert engine.state("second") == "running"
