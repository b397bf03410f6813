"""Which resources of a folder are tested, and what must be rendered first."""

import json
import shutil
import textwrap

import pytest

from tests.support.inputs.kubernetes_folders import copy_resources, load, refuse

CHART = "apiVersion: v2\nname: bus\nversion: 0.1.0\n"


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def list_commands(error):
    return [step.line for advice in error.advice for step in advice.steps]


@pytest.mark.parametrize(
    "wrapper", ["apiVersion: v1\nkind: List\nmetadata: {}\nitems:\n  -\n", "- k8s:\n   definition:\n"]
)
def test_resource_is_found_in_a_list_or_a_playbook(tmp_path, wrapper):
    path = copy_resources(tmp_path, "operator") / "cluster.yaml"
    path.write_text(wrapper + textwrap.indent(path.read_text(), "    "))
    assert len(load(path.parent).brokers) == 3


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_file_from_windows_reads_like_a_clean_one(tmp_path, encoding):
    folder = copy_resources(tmp_path, "statefulset")
    expected = [file.content for file in load(folder).brokers["orders-0"]]
    for path in folder.iterdir():
        path.write_text(path.read_text(), encoding=encoding, newline="\r\n")
    assert [file.content for file in load(folder).brokers["orders-0"]] == expected


def test_each_of_several_clusters_has_a_command_and_its_own_resources(tmp_path):
    production = copy_resources(tmp_path, "statefulset")
    staging = shutil.copytree(production, tmp_path / "staging")
    (staging / "settings.yaml").write_text((staging / "settings.yaml").read_text().replace("= 20", "= 30"))

    commands = list_commands(refuse(tmp_path))

    assert commands == [f"rmqha verify {folder}" for folder in (production, staging)]
    assert b"heartbeat = 30" in b"".join(file.content for file in load(staging / "brokers.yaml").brokers["orders-0"])


def test_role_selects_one_of_two_clusters_in_a_file(tmp_path):
    path = copy_resources(tmp_path, "operator") / "cluster.yaml"
    path.write_text(path.read_text() + "---\n" + path.read_text().replace("name: orders", "name: billing"))
    assert refuse(path.parent).advice[1].steps[0].settings == {"roles": {"billing": "broker"}}

    (path.parent / "rmqha.yaml").write_text("roles: {billing: broker}")

    assert next(iter(load(path.parent).brokers)) == "billing-server-0"
    assert load(path.parent).deployment.ignored == ("RabbitmqCluster orders in cluster.yaml",)


def test_single_compose_broker_beside_resources_is_refused(tmp_path):
    folder = copy_resources(tmp_path, "operator")
    write(tmp_path, {"compose.yaml": "services: {mq: {image: 'rabbitmq:4.3-management'}}"})
    assert list_commands(refuse(tmp_path))[0] == f"rmqha verify {folder}"


def test_kustomization_must_be_rendered_only_if_it_changes_the_resources(tmp_path):
    base = copy_resources(tmp_path, "operator")
    write(base, {"kustomization.yaml": "resources: [cluster.yaml, topology.yaml]\n"})
    assert len(load(tmp_path).brokers) == 3

    write(tmp_path, {"prod/kustomization.yaml": "resources: [../stack]\npatches: [{path: size.yaml}]\n"})

    render, verify = list_commands(refuse(tmp_path))
    assert f"kubectl kustomize {tmp_path}/prod > {tmp_path}/rmqha-rendered/resources.yaml" in render
    assert verify == f"rmqha verify {tmp_path}/rmqha-rendered"


def test_kustomization_with_a_chart_is_rendered_with_helm_enabled(tmp_path):
    folder = copy_resources(tmp_path, "operator")
    write(folder, {"kustomization.yaml": "resources: [cluster.yaml]\nhelmCharts: [{name: shop}]\n"})
    assert f"kubectl kustomize {folder} --enable-helm >" in list_commands(refuse(folder))[0]


def test_hidden_chart_is_named_with_the_command_that_renders_it(tmp_path):
    template = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: {{ .Release.Name }}}\nimage: rabbitmq:4.1\n"
    write(tmp_path, {".deploy/Chart.yaml": CHART, ".deploy/templates/bus.yaml": template})
    assert f"helm template rabbitmq {tmp_path}/.deploy >" in list_commands(refuse(tmp_path))[0]


def test_chart_that_depends_on_a_public_one_is_rendered_with_it(tmp_path):
    dependency = "dependencies:\n  - name: rabbitmq\n    repository: oci://registry.invalid/bitnamicharts\n"
    error = refuse(write(tmp_path, {"Chart.yaml": CHART + dependency}))
    assert f"helm dependency build {tmp_path} && helm template" in list_commands(error)[0]

    write(tmp_path, {"charts/rabbitmq-12.0.1.tgz": ""})

    assert "helm dependency" not in list_commands(refuse(tmp_path))[0]


HELM_RELEASE = """
variable "size" { default = 3
}
resource "helm_release" "bus" {
  repository = "https://charts.invalid"
  chart      = "rabbitmq"
  version    = "12.0.1"
  set {
    name  = "replicaCount"
    value = var.size
  }
  set {
    name  = "image.tag"
    value = local.tag
  }
  set {
    name  = "auth.password"
    value = "violet-harbour-42"
  }
}
"""


def test_release_of_terraform_is_rendered_with_the_stated_values(tmp_path):
    command = list_commands(refuse(write(tmp_path, {"main.tf": HELM_RELEASE})))[0]

    assert "helm template rabbitmq rabbitmq " in command
    for option in ("--repo https://charts.invalid", "--version 12.0.1", "replicaCount=3", "image.tag=IMAGE_TAG"):
        assert option in command
    assert "password" not in command


def test_deployments_of_single_brokers_are_one_cluster(tmp_path):
    pod = "{spec: {containers: [{name: mq, image: 'rabbitmq:4.1'}]}}"
    resource = f"apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: NAME}}\nspec: {{template: {pod}}}"
    files = {f"{name}.yaml": resource.replace("NAME", name) for name in ("mq1", "mq2")}

    error = refuse(write(tmp_path, files))

    assert error.got == "a cluster with a resource for each broker (the 2 Deployments mq1 to mq2)"
    assert len(error.advice) == 1


def test_template_is_not_read_as_a_resource(tmp_path):
    folder = copy_resources(tmp_path, "operator", ("name: orders\n  namespace", "name: {{ name }}\n  namespace"))
    assert "templates of Kubernetes resources (cluster.yaml)" in str(refuse(folder))


def test_named_file_does_not_bypass_its_kustomization(tmp_path):
    folder = copy_resources(tmp_path, "operator")
    write(folder, {"kustomization.yaml": "resources: [cluster.yaml]\npatches: [{path: size.yaml}]\n"})
    assert "got a kustomization" in str(refuse(folder / "cluster.yaml"))


def test_earlier_rendering_is_read_only_if_it_is_named(tmp_path):
    copy_resources(tmp_path, "operator").rename(tmp_path / "rmqha-rendered")
    write(tmp_path, {"chart/Chart.yaml": CHART, "chart/templates/bus.yaml": "kind: RabbitmqCluster"})
    assert "got a Helm chart" in str(refuse(tmp_path))
    assert len(load(tmp_path / "rmqha-rendered").brokers) == 3


def test_queues_of_another_environment_are_not_merged_in(tmp_path):
    folder = copy_resources(tmp_path, "operator")
    staging = shutil.copytree(folder, tmp_path / "copy").rename(folder / "staging")
    (staging / "topology.yaml").write_text((staging / "topology.yaml").read_text().replace("invoices", "drafts"))
    assert "drafts" not in load(folder / "cluster.yaml").imported.text

    shutil.copy(folder / "topology.yaml", folder / "topology-test.yaml")
    assert "expected one such resource" in str(refuse(folder / "cluster.yaml"))


def test_namespace_tells_two_clusters_of_one_name_apart(tmp_path):
    path = copy_resources(tmp_path, "operator") / "cluster.yaml"
    path.write_text(path.read_text() + "---\n" + path.read_text().replace("messaging", "staging"))

    (path.parent / "rmqha.yaml").write_text(json.dumps(refuse(path.parent).advice[1].steps[0].settings))

    assert load(path.parent).node_names["orders-server-0"].endswith(".staging")


def test_broken_file_of_an_application_is_not_read(tmp_path):
    folder = copy_resources(tmp_path, "operator")
    write(folder, {"shop.yaml": "apiVersion: apps/v1\nkind: Deployment\n env: [RABBITMQ_HOST"})
    assert len(load(folder).brokers) == 3


def test_templated_topology_is_a_known_risk(tmp_path):
    folder = copy_resources(tmp_path, "operator", ("max-length: 1000", "max-length: {{ limit }}"))
    assert load(folder).deployment.skipped_setup == ("topology.yaml",)


def test_resources_beside_another_deployment_are_named(tmp_path):
    copy_resources(tmp_path, "operator")
    write(tmp_path, {"rmqha.yaml": "{version: '4.3', roles: {mq1: broker, mq2: broker}}"})
    assert "stack/cluster.yaml are NOT TESTED" in load(tmp_path).deployment.assumptions[0]
