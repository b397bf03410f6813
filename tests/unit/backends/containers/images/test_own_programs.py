"""A Compose image lacks a program only if a search of that image shows it."""

import subprocess

import docker.errors
import pytest

from pytest_rmqha.backends.containers.images import own_programs
from pytest_rmqha.backends.containers.images.own_programs import lacks_program
from tests.support.inputs.balancer_copies import load_project


@pytest.fixture
def service(tmp_path):
    return load_project(tmp_path).deployment.services["east"]


@pytest.fixture
def searched_images(monkeypatch):
    """Let this machine's shell answer for any image, and provide the images that were searched."""
    images = []

    def run_once(_client, image, *, within, entrypoint):
        images.append(image)
        result = subprocess.run(entrypoint, capture_output=True, text=True, timeout=within)
        return result.returncode, result.stdout

    monkeypatch.setattr(own_programs.endpoint, "connect", lambda _timeout: None)
    monkeypatch.setattr(own_programs, "run_once", run_once)
    return images


@pytest.mark.parametrize(("program", "is_lacking"), [("sh", False), ("/bin/sh", False), ("no-such-probe", True)])
def test_program_is_looked_for_in_the_users_image_of_keepalived(program, is_lacking, service, searched_images):
    assert lacks_program(service, program) == is_lacking
    assert searched_images == ["team/keepalived:1"]


def test_container_always_lacks_systemctl(service, searched_images):
    assert lacks_program(service, "/usr/bin/systemctl")
    assert searched_images == []


@pytest.mark.usefixtures("searched_images")
def test_image_that_cannot_be_had_shows_nothing(service, monkeypatch):
    def fail(*_, **__):
        raise docker.errors.ImageNotFound("no such image")

    monkeypatch.setattr(own_programs, "run_once", fail)

    assert not lacks_program(service, "no-such-probe")
