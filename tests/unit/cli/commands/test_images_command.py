"""``images list`` names what ``images build`` provides. Only the engine's store and the registry are imitated."""

from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.backends.containers.docker import machine
from pytest_rmqha.backends.containers.images import store
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.execution.lifecycle import read_settings
from pytest_rmqha.settings.image_spec import image_specs, specify_balancer
from tests.support.inputs.balancer_copies import with_version
from tests.support.inputs.balancer_pair import write_pair

DEPLOYMENT = f"--deployment={Path(__file__).parents[4] / 'examples' / 'typical-pair'}"
OFFICIAL = "rabbitmq:4.3-management"
FLOATING = "rabbitmq:4-management"


@pytest.fixture
def registry():
    """Map each image that can be pulled to its version of RabbitMQ."""
    return {OFFICIAL: "4.3.1", FLOATING: "4.0.9"}


@pytest.fixture
def present(monkeypatch, registry):
    """Provide the tags on an engine that is empty at first."""
    tags = set()

    def create(spec, *_, **__):
        if not spec.context and spec.tag not in registry:
            raise ToolFailed("not found")
        tags.add(spec.tag)

    monkeypatch.setattr(store, "_engine", lambda _: None)
    monkeypatch.setattr(store, "_exists", lambda _, tag: tag in tags)
    monkeypatch.setattr(store, "_create", create)
    monkeypatch.setattr(store, "_read_declared_version", lambda _, tag: registry[tag] if tag in tags else "")
    return tags


def list_tags(capsys, option):
    capsys.readouterr()
    assert cli.main(["images", "list", option]) == 0
    return {line.split()[3] for line in capsys.readouterr().out.splitlines()}


def test_list_on_an_empty_engine_names_what_is_then_built(present, capsys):
    listed = list_tags(capsys, DEPLOYMENT)

    assert cli.main(["images", "build", DEPLOYMENT]) == 0

    assert OFFICIAL in present
    assert listed == present == list_tags(capsys, DEPLOYMENT)


def test_list_names_debians_build_after_a_failed_pull(present, registry, capsys):
    registry.clear()

    assert cli.main(["images", "build", DEPLOYMENT]) == 0

    assert list_tags(capsys, DEPLOYMENT) == present


def test_build_takes_the_series_from_the_pulled_image(present, capsys):
    assert cli.main(["images", "build", f"--image={FLOATING}"]) == 0

    assert list_tags(capsys, f"--image={FLOATING}") == present


def test_first_run_takes_the_series_from_the_pulled_image(present, monkeypatch):
    settings = read_settings(image=FLOATING)
    topology = machine.from_settings.preview_topology(settings)
    monkeypatch.setattr(machine.from_settings, "declared_topology", lambda *_, **__: topology)

    machine.get_images(settings, registry=None, say=print)

    assert present == {spec.tag for spec in image_specs("4.0", {"broker": FLOATING})}


@pytest.mark.parametrize(
    ("arguments", "environment", "line"),
    [
        ((), "", "3.10"),
        ((), "4.3", "4.3"),
        (("--broker-image=rabbitmq:4.2-management",), "", "4.2"),
        (("--broker-image=rabbitmq:4.2-management",), "4.0", "4.0"),
        (("--broker-image=rabbitmq:4.2-management", "--version=4.1"), "", "4.1"),
        (("--broker-image=team/rabbit:1",), "", "3.10"),
    ],
)
@pytest.mark.usefixtures("present")
def test_images_beside_a_custom_broker_match_its_series(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    arguments: tuple[str, ...],
    environment: str,
    line: str,
) -> None:
    monkeypatch.setenv("RMQ_VERSION", environment)

    assert cli.main(["images", "list", *arguments]) == 0
    assert {output.split()[0] for output in capsys.readouterr().out.splitlines()} == {line}


def test_build_provides_the_balancer_with_the_deployments_haproxy(present, registry, capsys, tmp_path):
    registry["rabbitmq:3.13-management"] = "3.13.7"
    deployment = f"--deployment={write_pair(tmp_path, [with_version('2.2')])}"

    assert cli.main(["images", "build", deployment]) == 0

    assert [tag for tag in present if "balancer" in tag] == [specify_balancer("2.2").tag]
    assert list_tags(capsys, deployment) == present


@pytest.mark.usefixtures("present")
def test_missing_balancer_of_another_series_has_a_command_of_its_own():
    with pytest.raises(UserInputError, match=r"--version 4\.0' and 'rmqha images build --version 3\.8' first"):
        store.require_present(image_specs("4.0", {}, haproxy="2.2"))
