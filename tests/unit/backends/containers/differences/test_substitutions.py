"""An importer's note about an image is withdrawn if an option replaces that image, and only then."""

import pytest

from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from pytest_rmqha.importers.loader import load_deployment
from tests.support.inputs.kubernetes_folders import copy_resources
from tests.support.inputs.server_folders import write_and_load
from tests.support.run_settings import make_settings


def join_notes(deployment, **options):
    description = describe_as_run(deployment, make_settings(version=deployment.version or "4.3", **options))
    return "\n".join((*description.assumptions, *description.substitutions))


@pytest.mark.parametrize(
    ("image", "note"),
    [("rabbitmq:4-management", "The tag floats"), ("rabbitmq:4.3", "because the checks read the management API")],
)
def test_broker_image_withdraws_the_notes_of_a_compose_project(tmp_path, image, note):
    (tmp_path / "compose.yaml").write_text(f"services: {{mq1: {{image: '{image}'}}}}")
    deployment = load_deployment(tmp_path)

    assert note in join_notes(deployment)
    assert note not in join_notes(deployment, image="team/mq:1")


@pytest.mark.parametrize(
    ("line", "note"),
    [
        ("", "The operator chooses the image"),
        ("  image: rabbitmq:4.3\n", "because the checks read the management API"),
        ("  image: bitnami/rabbitmq:4.3\n", "replaces bitnami/rabbitmq:4.3"),
    ],
)
def test_broker_image_withdraws_the_notes_of_kubernetes_resources(tmp_path, line, note):
    deployment = load_deployment(copy_resources(tmp_path, "operator", ("  image: rabbitmq:4.3-management\n", line)))

    assert note in join_notes(deployment)
    assert note not in join_notes(deployment, image="team/mq:1")


def test_only_the_balancer_image_withdraws_the_note_about_nginx(tmp_path):
    nginx = "stream {\n upstream brokers { server mq1:5672; server mq2:5672; }\n}\n"
    deployment = write_and_load(tmp_path, {"nginx.conf": nginx, "rmqha.yaml": "entry_port: 5000"})
    note = "nginx runs from the image"

    assert note in join_notes(deployment, image="team/mq:1")
    assert note not in join_notes(deployment, balancer_image="team/lb:1")
