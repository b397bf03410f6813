"""The advice to render a deployment leads to its plan with the real Helm and kubectl.

A test is skipped if its program is missing. The only repository of charts is on the loopback interface.
"""

import functools
import shutil
import subprocess
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from pytest_rmqha.errors import UserInputError
from tests.support.advice import User, write_files

CLUSTER = "apiVersion: rabbitmq.com/v1beta1\nkind: RabbitmqCluster\nmetadata: {name: bus}\nspec:\n  replicas: %s\n"
BROKER_CHART = {
    "Chart.yaml": "{apiVersion: v2, name: rabbitmq, version: 12.0.1}",
    "values.yaml": "replicaCount: 3",
    "templates/cluster.yaml": CLUSTER % "{{ .Values.replicaCount }}",
}
SHOP_CHART = (
    "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies:\n- name: rabbitmq\n  version: 12.x\n  repository: %s\n"
)
HELM_RELEASE = """
resource "helm_release" "bus" {
  repository = "%s"
  chart      = "rabbitmq"
  set {
    name  = "replicaCount"
    value = 5
  }
}
"""


def needs(program):
    return pytest.mark.skipif(not shutil.which(program), reason=f"needs {program}")


def helm(*arguments):
    subprocess.run(["helm", *arguments], check=True, timeout=60)


@pytest.fixture
def user(tmp_path, monkeypatch):
    """Someone in an empty project, without the settings that this machine has for the programs."""
    folder = tmp_path / "project"
    folder.mkdir()
    monkeypatch.chdir(folder)
    for variable in ("HELM_CONFIG_HOME", "HELM_CACHE_HOME", "HELM_DATA_HOME", "KUBECONFIG"):
        monkeypatch.setenv(variable, str(tmp_path / variable.lower()))
    return User(folder, monkeypatch, has_real_tools=True)


def publish(tmp_path, version, values):
    write_files(tmp_path / "rabbitmq", {**BROKER_CHART, "values.yaml": values})
    helm("package", tmp_path / "rabbitmq", "--version", version, "--destination", tmp_path / "repository")
    helm("repo", "index", tmp_path / "repository")


@pytest.fixture
def repository(tmp_path, user):
    """The URL of a repository with the chart ``rabbitmq``. The user has added it as ``public``."""
    publish(tmp_path, "12.0.1", "replicaCount: 3")
    handler = functools.partial(SimpleHTTPRequestHandler, directory=tmp_path / "repository")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            url = f"http://127.0.0.1:{server.server_port}"
            helm("repo", "add", "public", url)
            yield url
        finally:
            server.shutdown()


def follow_advice(user, files):
    write_files(user.folder, files)
    with pytest.raises(UserInputError) as refusal:
        user.plan()
    user.follow(refusal.value.advice[0])
    return user.plan()


@needs("helm")
def test_own_chart_is_rendered(user):
    assert len(follow_advice(user, BROKER_CHART).topology.brokers) == 3


@needs("helm")
def test_dependency_is_rendered_in_its_locked_version(user, repository, tmp_path):
    write_files(user.folder, {"Chart.yaml": SHOP_CHART % repository})
    helm("dependency", "update")
    shutil.rmtree("charts")
    publish(tmp_path, "12.5.0", "replicaCount: 5")

    assert len(follow_advice(user, {}).topology.brokers) == 3


@needs("helm")
def test_progress_of_helm_stays_out_of_the_resources(user, repository, tmp_path):
    shutil.copytree(tmp_path / "repository", tmp_path / "repository" / "closed")
    helm("repo", "add", "closed", f"{repository}/closed")
    shutil.rmtree(tmp_path / "repository" / "closed")

    assert len(follow_advice(user, {"Chart.yaml": SHOP_CHART % repository}).topology.brokers) == 3


@needs("helm")
def test_release_of_a_script_is_rendered(user, repository):
    script = f"helm repo add other {repository}\nhelm install bus other/rabbitmq -n mq --set replicaCount=5\n"
    assert len(follow_advice(user, {"install.sh": script}).topology.brokers) == 5


@needs("helm")
@pytest.mark.parametrize("name", [None, "public"], ids=["URL", "name"])
def test_release_of_terraform_is_rendered(user, repository, name):
    assert len(follow_advice(user, {"main.tf": HELM_RELEASE % (name or repository)}).topology.brokers) == 5


OVERLAY = {
    "base/kustomization.yaml": "resources: [cluster.yaml]",
    "base/cluster.yaml": CLUSTER % 1,
    "production/kustomization.yaml": "resources: [../base]\npatches: [{path: size.yaml}]\n",
    "production/size.yaml": CLUSTER % 5,
}


@needs("kubectl")
def test_overlay_is_rendered(user):
    assert len(follow_advice(user, OVERLAY).topology.brokers) == 5
