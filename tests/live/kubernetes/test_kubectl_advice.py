"""The advice that uses kubectl works with a real API server and real controllers."""

import json
import re
import shutil
from pathlib import Path

import pytest
import yaml

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.kubernetes.availability import USE_PARALLEL
from tests.live.kubernetes.control_plane import PROGRAMS, kubectl, run_control_plane, wait_for
from tests.support.advice import User, write_files

EXAMPLES = Path(__file__).parents[3] / "examples" / "kubernetes"
STATEFUL_SET = (EXAMPLES / "statefulset" / "brokers.yaml").read_text()
CONFIG_MAP = (EXAMPLES / "statefulset" / "settings.yaml").read_text()
CLUSTER = (EXAMPLES / "operator" / "cluster.yaml").read_text()
PODS = ["orders-0", "orders-1", "orders-2"]
RESOURCE_DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: rabbitmqclusters.rabbitmq.com}
spec:
  group: rabbitmq.com
  scope: Namespaced
  names: {kind: RabbitmqCluster, plural: rabbitmqclusters}
  versions:
    - name: v1beta1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
READY = json.dumps({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})

pytestmark = pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}")


@pytest.fixture(scope="module", autouse=True)
def control_plane(tmp_path_factory):
    folder = tmp_path_factory.mktemp("control-plane")
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("KUBECACHEDIR", str(folder / "cache"))
        with run_control_plane(folder) as config:
            monkeypatch.setenv("KUBECONFIG", str(config))
            yield


@pytest.fixture
def follow_advice(tmp_path, monkeypatch):
    """Return a function that follows the first advice for some files, and returns the resulting deployment."""

    def follow(files):
        folder = tmp_path / "project"
        write_files(folder, files)
        monkeypatch.chdir(folder)
        user = User(folder, monkeypatch, has_real_tools=True)
        with pytest.raises(UserInputError, match="kubectl") as refusal:
            user.plan()
        user.follow(refusal.value.advice[0])
        return user.plan()

    return follow


def apply(text, *options):
    kubectl("apply", "--filename=-", *options, text=text)


def read_settings(deployment):
    files = deployment.services[deployment.topology.brokers[0].service].files
    return "\n".join(file.text for file in files if file.name.endswith(".conf"))


def test_missing_config_map_is_saved_from_the_cluster(follow_advice):
    apply(CONFIG_MAP)

    deployment = follow_advice({"brokers.yaml": STATEFUL_SET})

    assert "heartbeat = 20" in read_settings(deployment)


def test_missing_config_map_is_made_from_loose_files(follow_advice):
    files = {"brokers.yaml": STATEFUL_SET, **yaml.safe_load(CONFIG_MAP.replace("= 20", "= 21"))["data"]}

    deployment = follow_advice(files)

    assert "heartbeat = 21" in read_settings(deployment)


def test_kustomization_is_rendered(follow_advice):
    kustomization = "{resources: [brokers.yaml, settings.yaml], replicas: [{name: orders, count: 5}]}"

    deployment = follow_advice(
        {"brokers.yaml": STATEFUL_SET, "settings.yaml": CONFIG_MAP, "kustomization.yaml": kustomization}
    )

    assert len(deployment.topology.brokers) == 5


def test_cluster_that_terraform_created_is_exported(follow_advice):
    apply(RESOURCE_DEFINITION)
    kubectl("wait", "--for=condition=Established", "crd/rabbitmqclusters.rabbitmq.com")
    kubectl("create", "namespace", "messaging")
    apply(CLUSTER)
    terraform = 'resource "kubernetes_manifest" "rabbitmq" {\n  manifest = {kind = "RabbitmqCluster"}\n}\n'

    deployment = follow_advice({"main.tf": terraform})

    assert [broker.service for broker in deployment.topology.brokers] == [f"orders-server-{n}" for n in range(3)]


def list_objects(kind, namespace):
    """Return the identifier of each object, which changes if it is created again."""
    items = json.loads(kubectl("get", kind, f"--namespace={namespace}", "--output=json"))["items"]
    return {item["metadata"]["name"]: item["metadata"]["uid"] for item in items}


def start_in_order(namespace):
    """Apply the StatefulSet with an ordered start, and report each pod as ready, as its node would."""
    kubectl("create", "namespace", namespace)
    wait_for(lambda: list_objects("serviceaccounts", namespace))
    apply(STATEFUL_SET.replace("Parallel", "OrderedReady"), f"--namespace={namespace}")
    for pod in PODS:
        patch = ["patch", "pod", pod, f"--namespace={namespace}", "--subresource=status", f"--patch={READY}"]
        wait_for(lambda patch=patch: kubectl(*patch))


def test_start_order_is_changed_without_replacing_a_pod_or_a_claim():
    start_in_order("changed")
    pods = list_objects("pods", "changed")
    claims = list_objects("persistentvolumeclaims", "changed")
    with pytest.raises(RuntimeError, match="Forbidden"):
        apply(STATEFUL_SET, "--namespace=changed")

    advised_option = re.search(r"--cascade=\w+", USE_PARALLEL)[0]
    kubectl("delete", "statefulset", "orders", "--namespace=changed", advised_option)
    apply(STATEFUL_SET, "--namespace=changed")

    kubectl("wait", "--for=jsonpath={.status.updatedReplicas}=3", "statefulset/orders", "--namespace=changed")
    assert sorted(pods) == PODS
    assert list_objects("pods", "changed") == pods
    assert list_objects("persistentvolumeclaims", "changed") == claims


def test_plain_deletion_removes_the_pods():
    start_in_order("deleted")
    assert sorted(list_objects("pods", "deleted")) == PODS

    kubectl("delete", "statefulset", "orders", "--namespace=deleted")

    wait_for(lambda: not list_objects("pods", "deleted"))
