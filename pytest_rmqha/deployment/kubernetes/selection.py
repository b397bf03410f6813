"""Chooses the one resource whose brokers are tested."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.advice import Advice, Draft, advise, verify_command
from pytest_rmqha.deployment.kubernetes.resources import Manifests, Resource
from pytest_rmqha.deployment.kubernetes.workload import WORKLOAD_KINDS, runs_brokers
from pytest_rmqha.deployment.overrides import Overrides, StatedRole
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list

MAX_ALTERNATIVES = 8


def find_clusters(manifests: Manifests, file: Path | None = None) -> list[Resource]:
    """Return the resources that run brokers, in the folder or in one of its files."""
    candidates = manifests.find(WORKLOAD_KINDS, mentioning="rabbit", paths=[file] if file else None)
    return [resource for resource in candidates if runs_brokers(resource)]


def choose_cluster(clusters: Sequence[Resource], overrides: Overrides, folder: Path) -> Resource:
    """Return the only cluster, or the one that ``roles`` singles out. Raise UserInputError if several remain."""
    names = [cluster.name for cluster in clusters]
    for name, role in overrides.roles.items():
        if name not in names or role == StatedRole.PROXY:
            expected = f"broker or ignore for one of {format_list(names, MAX_ALTERNATIVES)}"
            raise UserInputError(f"role in {overrides.locate('roles', name)}", f"{name}: {role}", expected, "remove it")

    chosen_names = overrides.list_names(StatedRole.BROKER)
    remaining = [cluster for cluster in clusters if cluster.name in (chosen_names or names)]
    remaining = [cluster for cluster in remaining if overrides.roles.get(cluster.name) != StatedRole.IGNORE]
    if len(remaining) == 1:
        return remaining[0]
    if not remaining:
        raise UserInputError(f"roles in {overrides.locate('roles')}", "only ignore", "a broker", "remove one of them")
    raise explain_choice(remaining, folder)


def explain_choice(clusters: Sequence[Resource], folder: Path) -> UserInputError:
    got = f"several clusters ({format_list([_describe(cluster, folder) for cluster in clusters], MAX_ALTERNATIVES)})"
    return UserInputError(f"deployment {folder}", got, "one", advise_on_clusters(clusters, folder))


def advise_on_clusters(clusters: Sequence[Resource], folder: Path) -> list[Advice]:
    """Return the way to select each cluster, the largest first."""
    clusters_per_file = Counter(cluster.path for cluster in clusters)
    advice = []
    for cluster in sorted(clusters, key=count_stated_replicas, reverse=True)[:MAX_ALTERNATIVES]:
        when = f"to test {_describe(cluster, folder)}"
        if clusters_per_file[cluster.path] == 1:
            advice.append(advise(verify_command(cluster.path), when=when))
        else:
            file = str(cluster.path.parent.relative_to(folder) / "rmqha.yaml")
            draft = Draft({"roles": {cluster.name: StatedRole.BROKER}}, file)
            advice.append(advise(draft, verify_command(cluster.path), when=when))
    return advice


def count_stated_replicas(cluster: Resource) -> int:
    """Return the number of brokers, or 0 if the value is not a number."""
    try:
        return cluster.spec["replicas"].read_integer(default=1)
    except UserInputError:
        return 0


def _describe(cluster: Resource, folder: Path) -> str:
    return f"{cluster} in {cluster.path.relative_to(folder)}"
