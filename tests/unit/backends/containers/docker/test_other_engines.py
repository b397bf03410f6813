"""Credential helpers, builders and engines that differ from a plain Docker Engine, against a fake engine."""

from __future__ import annotations

import json
import sys
import uuid
from types import SimpleNamespace
from unittest.mock import Mock

import docker
import pytest
from docker.auth import encode_header

from pytest_rmqha.backends.containers.docker import endpoint, engine_check
from pytest_rmqha.backends.containers.images import pulling
from pytest_rmqha.backends.containers.images.building import build
from pytest_rmqha.backends.containers.images.compose_builds import build_images
from pytest_rmqha.backends.containers.parts import digest
from pytest_rmqha.deployment.deployment import Build
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.settings.image_spec import ImageSpec
from tests.plugin.bad_input.conftest import engine, place  # noqa: F401 - fixtures
from tests.plugin.bad_input.fake_engine import FakeEngine

HELPERS = {"expired": "echo made-up-secret; exit 1", "garbled": "echo made-up-secret"}


@pytest.fixture
def fake(request, tmp_path, monkeypatch):
    running = request.getfixturevalue("engine")
    monkeypatch.setenv("DOCKER_HOST", running.host)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.delenv("DOCKER_TLS_VERIFY", raising=False)
    running.answers |= {"/build": {"stream": "done"}, "/images/create": {"status": "done"}}
    return running


def install(folder, name, text):
    (folder / name).write_text(text)
    (folder / name).chmod(0o755)


def install_helper(folder, body, **config):
    install(folder, "docker-credential-cloud", f"#!/bin/sh\n{body}\n")
    (folder / "config.json").write_text(json.dumps(config))


@pytest.mark.parametrize("config", [{"credHelpers": {"cloud.example": "cloud"}}, {"credsStore": "cloud"}])
def test_our_images_are_built_without_credential_helpers(fake, tmp_path, config):
    install_helper(tmp_path, HELPERS["expired"], **config)

    build(endpoint.connect(5), ImageSpec("client", "ours:1", "bookworm", {"Dockerfile": b"FROM base"}), {}, {})

    assert ["/build?t=ours" in request for request in fake.made] == [True]


@pytest.mark.parametrize("helper", HELPERS)
def test_pull_continues_anonymously_if_the_credential_helper_fails(fake, tmp_path, helper):
    install_helper(tmp_path, HELPERS[helper], credsStore="cloud")
    output = []

    assert pulling.Puller(None, output.append, failed_registries={}).pull("debian:1") == "debian:1"
    assert output[0].startswith("docker-credential-cloud failed, so docker.io is used without a login")
    assert "made-up-secret" not in str(output)


def test_a_pull_sends_the_login_of_a_working_helper(fake, tmp_path, monkeypatch):
    install_helper(tmp_path, """echo '{"Username": "u", "Secret": "s"}'""", credHelpers={"cloud.example": "cloud"})
    sent, post = [], pulling._LimitedClient.post

    def record(client, url, **options):
        sent.append(options["headers"]["X-Registry-Auth"])
        return post(client, url, **options)

    monkeypatch.setattr(pulling._LimitedClient, "post", record)

    pulling.Puller(None, print, failed_registries={}).pull("cloud.example/shop:1")

    assert sent == [encode_header({"ServerAddress": "cloud.example", "Username": "u", "Password": "s"})]


def test_an_image_for_another_platform_does_not_rule_out_its_registry():
    assert pulling.is_image_error("no matching manifest for linux/arm64/v8 in the manifest list entries")


def test_an_engine_without_a_stable_id_is_recognised_by_its_host_and_folder(fake, monkeypatch):
    def answer(self, path, original=FakeEngine.answer):
        self.answers["/info"] = {"ID": str(uuid.uuid4()), "Name": "laptop", "DockerRootDir": str(self.socket)}
        return original(self, path)

    monkeypatch.setattr(FakeEngine, "answer", answer)
    monkeypatch.setattr(engine_check, "require_compose", lambda: "2.26.1")
    engine_check.require_engine()

    with FakeEngine(fake.socket.with_name("other.sock")) as other:
        environment = {**endpoint.cli_environment(), "DOCKER_HOST": other.host}
        monkeypatch.setattr(endpoint, "cli_environment", lambda: environment)
        with pytest.raises(UserInputError, match=r"another engine \(Name and DockerRootDir laptop \S+other.sock\)"):
            engine_check.require_engine()


def test_compose_gets_a_dockerfile_in_its_working_directory_and_no_default_platform(fake, tmp_path, monkeypatch):
    program = f"""#!{sys.executable}
import json, os, pathlib, sys
file = pathlib.Path(json.load(sys.stdin)["services"]["mq"]["build"]["dockerfile"])
variables = [os.environ[name] for name in ("DOCKER_DEFAULT_PLATFORM", "BUILDX_NO_DEFAULT_ATTESTATIONS")]
pathlib.Path("{tmp_path}/seen").write_text(json.dumps([file.read_text(), file.parent.samefile("."), variables]))
"""
    install(tmp_path, "docker", program)
    monkeypatch.setenv("DOCKER_DEFAULT_PLATFORM", "linux/s390x")

    build_images({"mq": Build(tmp_path, "FROM old\nRUN echo %{a} $b", "old", (5, 8))}, {"mq": "new:1"})

    assert json.loads((tmp_path / "seen").read_text()) == ["FROM new:1\nRUN echo %{a} $b", True, ["", "1"]]


def test_a_kept_stack_is_identified_by_the_content_of_its_built_images():
    def identify(image_id, layer="a", command="run"):
        image = SimpleNamespace(attrs={"RootFS": {"Layers": [layer]}, "Config": {"Cmd": [command]}})
        images = SimpleNamespace(image_id=lambda _: image_id, client=SimpleNamespace(images={"built:1": image}))
        topology = SimpleNamespace(format_fields=lambda: "")
        stack = SimpleNamespace(topology=topology, exact_compose_digest="", images={}, built_images={"mq": "built:1"})
        stack.engine, stack.imported, stack.config_files = images, None, {}
        stack.series = SimpleNamespace(store_is_by_default=True)
        return digest(stack)

    assert identify("first") == identify("attested again")
    assert len({identify("first"), identify("first", layer="b"), identify("first", command="stop")}) == 3


@pytest.mark.parametrize("variable", ["REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"])
def test_engine_is_verified_with_its_own_ca_despite_a_bundle_in_the_environment(tmp_path, monkeypatch, variable):
    for name in ("ca.pem", "cert.pem", "key.pem"):
        (tmp_path / name).touch()
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:2376")
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
    monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
    monkeypatch.setenv(variable, str(tmp_path / "company.pem"))

    with docker.APIClient(version="1.41", **endpoint.resolve().sdk_arguments()) as api:
        api.send = Mock()
        api.ping()

    assert api.send.call_args.kwargs["verify"] == str(tmp_path / "ca.pem")


def test_error_of_a_build_is_read_from_its_detail(fake):
    fake.answers["/build"] = {"errorDetail": {"message": "no space left"}}

    with pytest.raises(ToolFailed, match="failed: no space left"):
        build(endpoint.connect(5), ImageSpec("client", "ours:1", "bookworm", {"Dockerfile": b"FROM base"}), {}, {})


def test_error_of_a_pull_is_read_from_its_detail(fake):
    fake.answers["/images/create"] = {"errorDetail": {"message": "no space left"}}
    output = []

    assert pulling.Puller(None, output.append, failed_registries={}).pull("debian:1") is None
    assert "no space left" in "".join(output)
