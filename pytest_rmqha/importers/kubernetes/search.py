"""Decides whether a source is Kubernetes resources. These are the importers that ``loader.IMPORTERS`` lists."""

from __future__ import annotations

from pathlib import Path

from pytest_rmqha.base.text.advice import advise, verify_command
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.importer import Source
from pytest_rmqha.importers.kubernetes.importer import import_kubernetes
from pytest_rmqha.importers.kubernetes.misspellings import reject_misspelt_clusters
from pytest_rmqha.importers.kubernetes.resources import rendering
from pytest_rmqha.importers.kubernetes.resources.releases import find_releases
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests
from pytest_rmqha.importers.kubernetes.selection import (
    advise_on_clusters,
    count_stated_replicas,
    find_clusters,
    list_names,
)
from pytest_rmqha.model.findings.notes import format_list

RECOGNISED_WORKLOADS = (
    "a RabbitmqCluster, or a StatefulSet or a Deployment with a container "
    "whose image is named rabbitmq, or that declares the ports 5672 and 25672"
)
_POSSIBLE_BROKER = r"containerPort:\s*5672\b|kind:\s*StatefulSet"


def import_manifest_file(source: Source) -> Deployment | None:
    """Import the cluster in the named file. The resources that it refers to may be anywhere in its folder."""
    if source.file is None:
        return None
    manifests = Manifests(source.folder)
    clusters = find_clusters(manifests, source.file)
    if clusters:
        return import_kubernetes(source, manifests, clusters)
    if manifests.templates:
        raise rendering.explain_templates(manifests)
    reject_misspelt_clusters(manifests, source.file)
    _reject_other_resources(manifests, source.file)
    return None


def _reject_other_resources(manifests: Manifests, file: Path) -> None:
    """Raise UserInputError if the file has Kubernetes resources, so that it is not taken for a Compose file."""
    documents = manifests.list_documents(mentioning="apiVersion", paths=[file])
    if not any(document.body["apiVersion"] and not document.body["services"] for document in documents):
        return
    advice = advise(verify_command(manifests.folder), when="if another file of the folder has the brokers")
    raise UserInputError(f"deployment {file}", "Kubernetes resources without brokers", RECOGNISED_WORKLOADS, [advice])


def import_manifests(source: Source) -> Deployment | None:
    """Import the cluster in a folder. Raise UserInputError if it has one that must be rendered first."""
    manifests = Manifests(source.folder)
    if clusters := find_clusters(manifests):
        return import_kubernetes(source, manifests, clusters)
    if error := _explain_unrendered(manifests):
        raise error
    reject_misspelt_clusters(manifests)
    return None


def may_hide_brokers(folder: Path) -> bool:
    """Return whether a folder without a known cluster has pods that may run brokers from a private image."""
    return any(Manifests(folder).list_documents(mentioning=_POSSIBLE_BROKER))


def names_resource(source: Source) -> bool:
    """Return whether ``roles`` in rmqha.yaml selects among Kubernetes resources, rather than among hosts."""
    if not source.overrides.roles:
        return False
    clusters = find_clusters(Manifests(source.folder))
    return any(not source.overrides.roles.keys().isdisjoint(list_names(cluster)) for cluster in clusters)


def list_cluster_files(folder: Path) -> list[Path]:
    """Return the files whose resources run brokers. Another kind of deployment is never refused for them."""
    manifests = Manifests(folder)
    try:
        paths = [cluster.path for cluster in find_clusters(manifests)]
    except UserInputError:
        return []
    charts = rendering.find_broker_charts(manifests)
    releases = [release.path for release in find_releases(manifests)]
    return list(dict.fromkeys([*paths, *manifests.templates, *charts, *releases]))


def explain_other_cluster(folder: Path) -> UserInputError | None:
    """Return the error for a folder with one broker of another kind, whose Kubernetes resources may run more."""
    manifests = Manifests(folder)
    clusters = [cluster for cluster in find_clusters(manifests) if count_stated_replicas(cluster) != 1]
    if not clusters:
        return _explain_unrendered(manifests)
    try:
        rendering.reject_kustomized(manifests, [cluster.path for cluster in clusters])
    except UserInputError as error:
        return error
    relative_paths = [cluster.path.relative_to(folder) for cluster in clusters]
    got = f"Kubernetes resources ({format_list(relative_paths)})"
    return UserInputError(f"deployment {folder}", got, "one deployment", advise_on_clusters(clusters, folder))


def _explain_unrendered(manifests: Manifests) -> UserInputError | None:
    if charts := rendering.find_broker_charts(manifests):
        return rendering.explain_charts(manifests, charts)
    if releases := find_releases(manifests):
        return rendering.explain_releases(manifests, releases)
    return rendering.explain_templates(manifests) if manifests.templates else None
