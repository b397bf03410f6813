"""Which image runs the user's brokers, which of its defaults are undone, and what the report says about both."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.common.upgrade_files import load_files_for
from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from pytest_rmqha.backends.containers.images import broker_image, store
from pytest_rmqha.backends.containers.images.next_version import list_preferred_images, resolve_upgrade
from pytest_rmqha.backends.containers.members import project
from pytest_rmqha.deployment.deployment import BrokerSoftware, Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution.lifecycle import read_settings
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.settings.settings import list_image_specs
from tests.support.inputs.configurations import declare

OFFICIAL = "rabbitmq:4.3-management"
DEBIAN = "rmqha/broker:4.3-"


@pytest.fixture(autouse=True)
def local_images(monkeypatch):
    tags = set()
    monkeypatch.setattr(store, "is_present", tags.__contains__)
    monkeypatch.setattr(store, "detect_version", lambda _: "")
    return tags


def write_servers(folder, overrides="", version="4.3", files=None):
    (folder / "rmqha.yaml").write_text(f'version: "{version}"\nroles: {{mq1: broker}}\n{overrides}')
    for name, text in {"rabbitmq.conf": "heartbeat = 20\n", **(files or {})}.items():
        (folder / name).write_text(text)
    return load_deployment(folder)


def resolve(**options):
    settings = read_settings(**options)
    topology = from_settings.declared_topology(settings, with_docker=False)
    return from_settings.resolve_series(settings, topology), topology


@pytest.mark.parametrize(
    ("image", "is_named"), [("registry.invalid/acme/rabbitmq:3.7.20", True), ("rabbitmq:3.7", False)]
)
def test_content_of_a_replaced_own_image_is_named(tmp_path, local_images, image, is_named):
    (tmp_path / "compose.yaml").write_text(f"services: {{mq1: {{image: '{image}'}}}}")

    settings, _ = resolve(deployment=tmp_path, image="rabbitmq:3.8-management", version="3.8")

    substitutions = " ".join(describe_as_run(load_deployment(tmp_path), settings).substitutions)
    assert (f"built into {image} are NOT TESTED" in substitutions) == is_named


def get_broker_tag(settings, topology):
    return list_image_specs(settings, topology)[0].tag


@pytest.mark.parametrize(
    ("present", "overrides", "tag", "listed", "not_listed"),
    [
        ({OFFICIAL}, "", OFFICIAL, "conf.d are hidden", "Debian's build"),
        ((), "", DEBIAN, "transient_nonexcl_queues = false", "conf.d"),
        ({OFFICIAL}, "build: Debian", DEBIAN, "as on your servers", "transient_nonexcl_queues"),
    ],
)
def test_choice_of_the_image_is_listed(tmp_path, local_images, present, overrides, tag, listed, not_listed):
    local_images.update(present)
    deployment = write_servers(tmp_path, overrides)

    settings, topology = resolve(deployment=tmp_path)

    substitutions = " ".join(describe_as_run(deployment, settings).substitutions)
    assert get_broker_tag(settings, topology).startswith(tag)
    assert f"runs from the image {tag}" in substitutions
    assert listed in substitutions
    assert not_listed not in substitutions


def test_only_a_users_stack_takes_the_official_image(tmp_path, local_images):
    (tmp_path / "rabbitmq.conf").write_text("heartbeat = 20\n")
    local_images.update({OFFICIAL, "rabbitmq:3.8-management"})

    assert get_broker_tag(*resolve(version="4.3", config=tmp_path)) == OFFICIAL
    assert get_broker_tag(*resolve(version="4.3")).startswith(DEBIAN)
    assert get_broker_tag(*resolve(version="4.3", config=tmp_path, image="shop/mq:1")) == "shop/mq:1"
    assert get_broker_tag(*resolve(version="3.8", config=tmp_path)).startswith("rmqha/broker:3.8-")


@pytest.mark.parametrize(("is_reachable", "tag"), [(True, OFFICIAL), (False, DEBIAN)])
def test_debians_build_runs_only_if_the_pull_fails(tmp_path, monkeypatch, is_reachable, tag):
    (tmp_path / "rabbitmq.conf").write_text("heartbeat = 20\n")
    requested = []

    def ensure(specs, **_):
        requested.extend(spec.tag for spec in specs)
        if not is_reachable:
            raise UserInputError("image", OFFICIAL, "a registry", "name one")

    monkeypatch.setattr(store, "ensure", ensure)
    settings, topology = resolve(version="4.3", config=tmp_path)

    settings = from_settings.pull_official_image(settings, topology, registry=None, say=lambda _: None)

    assert requested == [OFFICIAL]
    assert get_broker_tag(settings, topology).startswith(tag)


@pytest.mark.parametrize(("start", "denies_transient_queues"), [("4.2", False), ("4.0", True), ("3.10", True)])
def test_debians_defaults_end_with_the_first_series_that_it_does_not_package(tmp_path, start, denies_transient_queues):
    write_servers(tmp_path, "build: debian", version=start)
    settings, topology = resolve(deployment=tmp_path)
    settings = resolve_upgrade(replace(settings, upgrade_to="4.3"), start)
    current = load_configuration(settings, topology)

    target = load_files_for(settings, current, settings.upgrade_steps[-1].after).deployment

    preferred = [spec.tag for spec in list_preferred_images(settings, BrokerSoftware.DEBIAN_PACKAGE)]
    assert broker_image.needs_upstream_default(DEBIAN, target.services["mq1"].files, target) == denies_transient_queues
    assert (OFFICIAL in preferred) == denies_transient_queues


def test_unknown_build_is_refused_with_its_line(tmp_path):
    with pytest.raises(UserInputError, match=r"rmqha\.yaml:3: build: .*upstream or debian"):
        write_servers(tmp_path, "build: fedora")


@pytest.mark.parametrize(
    ("files", "is_needed"),
    [
        ({}, True),
        ({"rabbitmq.conf": "# deprecated_features.permit.transient_nonexcl_queues = true\n"}, True),
        ({"rabbitmq.conf": "deprecated_features.permit.transient_nonexcl_queues = true\n"}, False),
        (
            {"advanced.config": "[{rabbit, [{permit_deprecated_features, #{transient_nonexcl_queues => true}}]}]."},
            False,
        ),
    ],
)
def test_upstreams_default_never_overrides_the_users_files(tmp_path, files, is_needed):
    deployment = write_servers(tmp_path, files=files)

    assert broker_image.needs_upstream_default(DEBIAN, deployment.services["mq1"].files, deployment) == is_needed


def test_named_image_keeps_its_settings_except_for_server_files(tmp_path):
    servers = write_servers(tmp_path)
    settings, topology = resolve(deployment=tmp_path, image=OFFICIAL)

    assert broker_image.hides_image_settings(settings, topology, servers)
    assert not broker_image.hides_image_settings(settings, topology, replace(servers, software=BrokerSoftware.IMAGE))
    assert not broker_image.hides_image_settings(settings, topology, declare(topology))
    assert broker_image.hides_image_settings(replace(settings, image=None), topology, declare(topology))


@pytest.mark.parametrize(
    ("command", "follows_log"),
    [
        ("rabbitmq-server -detached; tail -f /var/log/rabbitmq/*.log", True),
        ("rabbitmq-server & tail -f /dev/null", False),
        ("rabbitmq-server", False),
    ],
)
def test_script_that_follows_the_log_file_is_recognised(command, follows_log):
    assert project.reads_log_file(Service(settings={"command": ["sh", "-c", command]})) == follows_log


def test_official_image_under_the_shipped_tag_is_not_called_debians_build(tmp_path, monkeypatch):
    deployment = write_servers(tmp_path)
    settings, _ = resolve(deployment=tmp_path)
    monkeypatch.setattr(store, "detect_version", lambda tag: "4.3.6" if tag.startswith(DEBIAN) else "")

    substitutions = " ".join(describe_as_run(deployment, settings).substitutions)

    assert "It is the official image, because Debian did not provide this series." in substitutions
    assert "Debian's build" not in substitutions
