"""A YAML file is read as what it is meant to be, or refused with the key that prevents that."""

import pytest

from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import write_files
from tests.support.inputs.kubernetes_folders import copy_resources, refuse

CLUSTER = """\
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata: {name: bus}
spec: {replicas: 3, image: "rabbitmq:4.1-management"}
"""
STATEFUL_SET = """\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: bus}
spec:
  template:
    spec:
      containers:
        - name: bus
          image: rabbitmq:4.1
          ports: [{containerPort: 5672}]
"""
SERVER_IMAGE = "registry.invalid/acme/rabbitmq-server:4.1.2"


def list_brokers(path):
    return [broker.service for broker in load_deployment(path).topology.brokers]


@pytest.mark.parametrize("named", ["", "bus.yaml"], ids=["folder", "file"])
@pytest.mark.parametrize(
    ("text", "old", "new", "key", "remedy"),
    [
        (CLUSTER, "RabbitmqCluster", "RabbitMQCluster", "kind", "write RabbitmqCluster instead of RabbitMQCluster"),
        (CLUSTER, "RabbitmqCluster", "RabitmqClustr", "kind", "write RabbitmqCluster instead of RabitmqClustr"),
        (CLUSTER, "kind: RabbitmqCluster\n", "", "kind", "write 'kind: RabbitmqCluster'"),
        (CLUSTER, "kind:", "knid:", "kind", "write kind instead of knid"),
        (CLUSTER, "apiVersion:", "apiversion:", "apiVersion", "write apiVersion instead of apiversion"),
        (CLUSTER, "apiVersion: rabbitmq.com/v1beta1\n", "", "apiVersion", "write 'apiVersion: rabbitmq.com/v1beta1'"),
        (CLUSTER, "rabbitmq.com/", "", "apiVersion", "write rabbitmq.com/v1beta1 instead of v1beta1"),
        (CLUSTER, "metadata:", "metdata:", "metadata", "correct its key"),
        (STATEFUL_SET, "StatefulSet", "Statefulset", "kind", "write StatefulSet instead of Statefulset"),
        (STATEFUL_SET, "StatefulSet", "deployment", "kind", "write Deployment instead of deployment"),
        (STATEFUL_SET, "kind: StatefulSet\n", "", "kind", "write 'kind: StatefulSet'"),
        (STATEFUL_SET, "apiVersion: apps/v1\n", "", "apiVersion", "write 'apiVersion: apps/v1'"),
    ],
    ids=lambda value: value[:24],
)
def test_misspelt_resource_is_refused_with_its_key(tmp_path, named, text, old, new, key, remedy):
    write_files(tmp_path, {"bus.yaml": text.replace(old, new)})

    error = refuse(tmp_path / named)

    assert error.what.startswith(f"{key} in {tmp_path}/bus.yaml:")
    assert remedy in error.remedy


@pytest.mark.parametrize(
    "text", [STATEFUL_SET.replace("StatefulSet", "Job"), CLUSTER.replace("rabbitmq.com", "queues.example")]
)
def test_resource_of_another_kind_or_operator_is_not_called_misspelt(tmp_path, text):
    write_files(tmp_path, {"bus.yaml": text})

    assert refuse(tmp_path / "bus.yaml").got == "Kubernetes resources without brokers"


@pytest.mark.parametrize(("new", "remedy"), [("kind: Polcy\n", "write Policy instead of Polcy"), ("", "add it")])
def test_misspelt_policy_is_not_left_out(tmp_path, new, remedy):
    error = refuse(copy_resources(tmp_path, "operator", ("kind: Policy\n", new)))

    assert error.what.startswith("kind in ")
    assert remedy in error.remedy


def test_private_image_in_a_pod_is_recognised_by_the_advised_ports(tmp_path):
    private = STATEFUL_SET.replace("rabbitmq:4.1", "registry.invalid/acme/bus:7")
    write_files(tmp_path, {"bus.yaml": private})
    assert "declares the ports 5672 and 25672" in str(refuse(tmp_path))

    write_files(tmp_path, {"bus.yaml": private.replace("5672}", "5672}, {containerPort: 25672}")})

    assert list_brokers(tmp_path) == ["bus-0"]


@pytest.mark.parametrize(
    ("text", "key"),
    [
        pytest.param("rabbitmq: {image: 'rabbitmq:4.1', replicas: 3}", "rabbitmq.replicas", id="values"),
        pytest.param("rabbitmq: {image: {repository: rabbitmq}}", "rabbitmq.image.repository", id="split-image"),
        pytest.param("stages: [test]\ntest: {image: 'rabbitmq:4.1'}", "stages", id="pipeline"),
    ],
)
def test_file_of_another_program_is_not_read_as_old_compose(tmp_path, text, key):
    write_files(tmp_path, {"other.yml": text})

    assert f"has no services, and has the key {key};" in str(refuse(tmp_path / "other.yml"))


def test_old_compose_format_is_read_under_any_name(tmp_path):
    write_files(tmp_path, {"stack.yml": "mq1: {image: 'rabbitmq:4.1', hostname: mq1, log_driver: none}"})

    assert list_brokers(tmp_path / "stack.yml") == ["mq1"]


@pytest.mark.parametrize("ports", ["", ", ports: ['15672:15672']"], ids=["no-other-sign", "sign-on-one"])
def test_image_named_rabbitmq_server_is_a_broker(tmp_path, ports):
    services = f"  oak: {{image: '{SERVER_IMAGE}'{ports}}}\n  elm: {{image: '{SERVER_IMAGE}'}}\n"
    job = f"  setup: {{image: '{SERVER_IMAGE}', command: rabbitmqctl -n rabbit@oak status}}\n"
    write_files(tmp_path, {"compose.yaml": f"services:\n{services}{job}"})

    assert list_brokers(tmp_path) == ["oak", "elm"]


def test_application_named_rabbitmq_server_beside_a_broker_is_no_broker(tmp_path):
    write_files(tmp_path, {"compose.yaml": "services: {mq: {image: 'rabbitmq:4.1'}, rpc: {image: a/rabbitmq-server}}"})

    assert list_brokers(tmp_path) == ["mq"]


@pytest.mark.parametrize("named", ["", "compose.yaml"], ids=["folder", "file"])
def test_image_without_any_hint_leads_to_the_roles(tmp_path, named):
    write_files(tmp_path, {"compose.yaml": "services: {oak: {image: 'registry.invalid/acme/bus:7'}}"})

    message = str(refuse(tmp_path / named))

    assert "state 'roles: {SERVICE: broker}' in rmqha.yaml" in message
    assert "One more problem" not in message
