"""Explains a refused folder whose sub-folders are separate environments, such as production and staging.

Read as one stack, they contradict each other, and the advice for that would be to rename the hosts of one.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.text.advice import advise, verify_command
from pytest_rmqha.base.text.escaping import Lines, concatenate
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles, read_file
from pytest_rmqha.importers.common.discovery import find_peers, strip_domain
from pytest_rmqha.importers.common.listing import list_folder
from pytest_rmqha.importers.importer import ImportRefused, Source
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.importers.servers.folder.main_files import BROKER_KINDS, MAIN_FILES, MainFile, recognise_main_file
from pytest_rmqha.importers.servers.importer import import_servers
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import BY_DISCOVERY

MAX_ENVIRONMENTS = 10


def explain_environments(folder: Path, refusal: UserInputError) -> UserInputError | None:
    """Return an error that names the environments, if one sub-folder is a cluster to which no other belongs."""
    files_by_folder = _group_main_files(folder.resolve())
    each_has_broker = all(any(file.kind in BROKER_KINDS for file in files) for files in files_by_folder.values())
    if not each_has_broker or not 1 < len(files_by_folder) <= MAX_ENVIRONMENTS:
        return None

    clusters = {}
    for path in files_by_folder:
        deployment = _import_alone(path)
        if deployment and _is_separate_cluster(deployment, path, files_by_folder):
            clusters[path] = deployment
    if not clusters:
        return None

    paths = sorted(files_by_folder, key=lambda path: path not in clusters)
    alternatives = [advise(verify_command(path), when=f"for the environment {path.name}") for path in paths]
    note = ""
    if not any(cluster.topology.joined_by == BY_DISCOVERY for cluster in clusters.values()):
        # Only a list of peers proves that the other brokers are no members.
        note = Lines(concatenate("If these folders are one stack: ", str(refusal)).removesuffix("."))
    got = f"separate brokers in {format_list([path.name for path in paths])}"
    return UserInputError(f"deployment {folder}", got, "the files of one environment", alternatives, note=note)


def _group_main_files(folder: Path) -> dict[Path, list[MainFile]]:
    """Return the main files of each sub-folder in which their roots part, or nothing if one lies above those."""
    recognised = (recognise_main_file(name, path) for name, path in list_folder(folder).files.items())
    files = [file for file in recognised if file]
    if not files:
        return {}
    common_folder = Path(os.path.commonpath([folder / file.root for file in files]))
    files_by_folder = defaultdict(list)
    for file in files:
        parts = (folder / file.root).relative_to(common_folder).parts
        if not parts:
            return {}
        files_by_folder[common_folder / parts[0]].append(file)
    return files_by_folder


def _import_alone(folder: Path) -> Deployment | None:
    try:
        return import_servers(Source(folder=folder, overrides=read_overrides(folder)))
    except ImportRefused as refusal:
        return refusal.draft
    except UserInputError:
        return None


def _is_separate_cluster(cluster: Deployment, path: Path, files_by_folder: Mapping[Path, Sequence[MainFile]]) -> bool:
    """Return whether the folder has several brokers, and no other folder is named after one or has one as a peer."""
    hostnames = {strip_domain(broker.hostname) for broker in cluster.topology.brokers}
    other_names: set[str] = set()
    for other_path, files in files_by_folder.items():
        if other_path != path:
            for file in files:
                other_names.update(map(strip_domain, _list_own_names(file)))
    is_one_host = strip_domain(path.name) in hostnames
    return len(hostnames) > 1 and not is_one_host and hostnames.isdisjoint(other_names)


def _list_own_names(file: MainFile) -> list[str]:
    target = MAIN_FILES.get(file.kind, f"/etc/rabbitmq/conf.d/{file.path.name}")
    return [PurePosixPath(file.root).name, *find_peers(MemberFiles([read_file(file.path, target)]))]
