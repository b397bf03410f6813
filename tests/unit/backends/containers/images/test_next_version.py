"""The steps of an upgrade keep the registry and the variant of an official image."""

import pytest

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.containers.images import member_images, next_version, store
from tests.support.run_settings import make_settings

MIRROR = "registry.example:5000/library/rabbitmq"
DIGEST = "sha256:" + "0" * 64


@pytest.fixture(autouse=True)
def engine_without_images(monkeypatch):
    monkeypatch.setattr(store, "_engine", lambda _timeout: None)
    monkeypatch.setattr(store, "_exists", lambda _client, _tag: False)
    monkeypatch.setattr(store, "_read_declared_version", lambda _client, _image: "")


def plan_path(folder, upgrade_to="4.3", **options):
    settings = make_settings(deployment=str(folder), upgrade_to=upgrade_to, **options)
    topology = backend.declared_topology(settings, with_docker=False)
    settings = backend.resolve_series(settings, topology)
    return next_version.prepare_path(settings, load_configuration(settings, topology), {})


def list_images(folder, image, **options):
    (folder / "compose.yaml").write_text(f"services: {{mq1: {{image: '{image}'}}}}")
    return [version.image for version in plan_path(folder, **options).versions.values()]


@pytest.mark.parametrize(
    ("image", "later_image"),
    [
        ("rabbitmq:3.13", "rabbitmq:{}-management"),
        ("rabbitmq:3.13-management-alpine", "rabbitmq:{}-management-alpine"),
        (f"rabbitmq:3.13.7-management-alpine@{DIGEST}", "rabbitmq:{}-management-alpine"),
        (f"{MIRROR}:3.13.7-alpine", MIRROR + ":{}-management-alpine"),
        (f"{MIRROR}:3.13-management", MIRROR + ":{}-management"),
        ("registry.example/acme/rabbitmq:3.13.7-alpine", "rabbitmq:{}-management"),
    ],
)
def test_steps_keep_the_registry_and_variant_of_an_official_image(tmp_path, image, later_image):
    assert list_images(tmp_path, image) == [later_image.format("4.2"), later_image.format("4.3")]


def test_named_image_applies_only_to_its_own_step(tmp_path):
    images = list_images(tmp_path, "rabbitmq:3.13-alpine", upgrade_via=f"{MIRROR}:4.2.5-management")

    assert images == [f"{MIRROR}:4.2.5-management", "rabbitmq:4.3-management-alpine"]


def test_steps_follow_an_image_that_an_option_has_replaced(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {mq1: {image: 'rabbitmq:3.13'}}")

    path = plan_path(tmp_path, image="rabbitmq:3.13-management-alpine")

    assert path.target.image == "rabbitmq:4.3-management-alpine"


def test_own_build_that_is_called_rabbitmq_is_no_mirror(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {mq1: {image: 'rabbitmq:3.13'}}")

    path = plan_path(tmp_path, image="registry.example/rabbitmq:latest", version="3.13")

    assert path.target.image == "rabbitmq:4.3-management"


def test_dockerfile_is_built_on_its_variant_in_each_step(tmp_path, monkeypatch):
    bases = []
    monkeypatch.setattr(member_images, "build_images", lambda _builds, images: bases.append(images["mq1"]) or {})
    (tmp_path / "compose.yaml").write_text("services: {mq1: {build: .}}")
    (tmp_path / "Dockerfile").write_text(f"FROM {MIRROR}:3.13.7-alpine\nRUN apk add curl\n")

    plan_path(tmp_path)

    assert bases == [f"{MIRROR}:4.2-management-alpine", f"{MIRROR}:4.3-management-alpine"]
