"""A user's Dockerfile is built by the classic builder if, and only if, Compose refuses the installed buildx."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.containers.images.compose_builds import build_images
from pytest_rmqha.deployment.deployment import Build
from pytest_rmqha.errors import UserInputError

DOCKER = """#!/bin/sh
if [ "$1" = buildx ]; then
  [ -n "{buildx}" ] && echo "github.com/docker/buildx {buildx}"
  exit
fi
builder=$BUILDX_BUILDER error="{error}"
if [ "$DOCKER_BUILDKIT" = 0 ]; then builder=classic error="{classic_error}"; fi
echo $builder >>"{log}"
echo "$error" >&2
[ -z "$error" ]
"""
REFUSAL = "compose build requires buildx 0.17.0 or later"


@pytest.fixture
def build(tmp_path, monkeypatch):
    """Provide a function that builds with a stand-in for docker, and returns the builders that were tried."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/absent.sock")
    monkeypatch.delenv("DOCKER_BUILDKIT", raising=False)
    program = tmp_path / "docker"
    log = tmp_path / "builders"

    def run(buildx, error="", classic_error=""):
        program.write_text(DOCKER.format(buildx=buildx, error=error, classic_error=classic_error, log=log))
        program.chmod(0o755)
        build_images({"mq": Build(tmp_path, "FROM old", "old", (5, 8))}, {})
        return log.read_text().split()

    return run


@pytest.mark.parametrize("buildx", ["v0.0.0+unknown", "0.13.1+ds1 0.13.1+ds1-3", "v0.9.1"])
def test_classic_builder_takes_over_from_a_refused_buildx(build, buildx):
    assert build(buildx, REFUSAL) == ["default", "classic"]


def test_compose_that_accepts_an_old_buildx_keeps_its_builder(build):
    assert build("v0.13.1") == ["default"]


@pytest.mark.parametrize(
    ("buildx", "error"),
    [
        ("v0.13.1", "unknown instruction"),
        ("v0.17.0", "buildx: unknown instruction"),
        ("", "no buildx; unknown instruction"),
    ],
    ids=["old buildx", "current buildx", "no buildx"],
)
def test_error_in_the_dockerfile_is_not_blamed_on_buildx(build, buildx, error):
    with pytest.raises(UserInputError, match="unknown instruction; expected a Dockerfile that builds on this engine"):
        build(buildx, error)


def test_failure_of_the_classic_builder_names_both_causes(build):
    with pytest.raises(UserInputError, match=r"buildx that Compose refuses.*no --mount.*0\.17.*To do: update buildx"):
        build("v0.0.0+unknown", REFUSAL, classic_error="no --mount")


def test_selected_builder_gives_way_to_that_of_the_engine(build, monkeypatch):
    monkeypatch.setenv("BUILDX_BUILDER", "in-a-container")
    assert build("v0.30.0") == ["default"]
