"""Imports a RabbitmqCluster, or a StatefulSet of the official image, as brokers without a proxy."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.deployment.deployment import Deployment, Service
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, Export, MemberFiles, find_file, read_file
from pytest_rmqha.formats.definitions.definitions import is_written_by_broker
from pytest_rmqha.formats.editing.derived import DerivedFile
from pytest_rmqha.formats.rabbitmq.broker_environment import YES, get_variable, resolve_node_name
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from pytest_rmqha.importers.common.discovery import find_peers, format_node_list, uses_node_list
from pytest_rmqha.importers.common.generated import PLUGINS_FILE, make_file
from pytest_rmqha.importers.common.manual_setup import find_setup_files, has_setup_command, is_export
from pytest_rmqha.importers.common.network import GATEWAY_OCTET, AddressPool
from pytest_rmqha.importers.compose.container_settings import BITNAMI
from pytest_rmqha.importers.compose.images.broker_image import (
    BrokerImageChoice,
    choose_management_image,
    is_official,
    read_version,
)
from pytest_rmqha.importers.importer import Source
from pytest_rmqha.importers.kubernetes import topology
from pytest_rmqha.importers.kubernetes.availability import inspect_pods
from pytest_rmqha.importers.kubernetes.pod import bitnami
from pytest_rmqha.importers.kubernetes.pod.broker_files import PEERS_FILE, PodFiles
from pytest_rmqha.importers.kubernetes.pod.cluster_operator import read_operated_workload
from pytest_rmqha.importers.kubernetes.pod.own_image import OwnImage, find_own_image
from pytest_rmqha.importers.kubernetes.pod.variables import read_variables
from pytest_rmqha.importers.kubernetes.pod.workload import (
    OPERATOR_KIND,
    BrokerWorkload,
    is_private_build,
    may_be_own_image,
    read_plain_workload,
)
from pytest_rmqha.importers.kubernetes.resources import rendering
from pytest_rmqha.importers.kubernetes.resources.references import References
from pytest_rmqha.importers.kubernetes.resources.releases import find_releases
from pytest_rmqha.importers.kubernetes.resources.resources import RENDERED_FOLDER, Manifests, Resource
from pytest_rmqha.importers.kubernetes.selection import choose_cluster, find_clusters
from pytest_rmqha.importers.kubernetes.services import list_service_ports
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import FILE_NAME, Overrides, StatedRole
from pytest_rmqha.model.findings.difference import BROKER_IMAGE, Effect
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.topology import BY_DISCOVERY, BY_OPERATOR, BrokerSpec, HostSpec, Topology
from pytest_rmqha.rules.preflight.peers import BACKEND, NODES, get_backend_name

KUBERNETES = "Kubernetes"
MAX_FILES_SHOWN = 10
PLUGINS_VARIABLE = "RABBITMQ_ENABLED_PLUGINS"
COOKIE = "RABBITMQ_ERLANG_COOKIE"
KEYS_WITHOUT_EFFECT = ("compose", "hosts", "vip", "entry_port", "build", "haproxy_version")
_SETS_DEFINITIONS = re.compile(
    r"set_(?:operator_)?policy|import_definitions|rabbitmqadmin|api/(?:policies|definitions)"
)
"""Matches in ``rabbitmqctl set_policy ha-all``."""


def import_kubernetes(source: Source, manifests: Manifests, clusters: Sequence[Resource]) -> Deployment:
    """Return the copy of one of the clusters. Raise UserInputError if it cannot be tested."""
    rendering.reject_kustomized(manifests, [cluster.path for cluster in clusters])
    _reject_keys_without_effect(source.overrides)
    resource = choose_cluster(clusters, source.overrides, source.folder)

    references = References(manifests, resource, Notes())
    if resource.kind == OPERATOR_KIND:
        workload = read_operated_workload(resource, references)
    else:
        workload = read_plain_workload(resource)
    return _build_deployment(source, workload, references)


def _reject_keys_without_effect(overrides: Overrides) -> None:
    for key in KEYS_WITHOUT_EFFECT:
        if getattr(overrides, key):
            expected = "only version, roles, definitions, feature_flags and store beside Kubernetes resources"
            raise UserInputError(f"key in {overrides.locate(key)}", key, expected, "remove it")


def _build_deployment(source: Source, workload: BrokerWorkload, references: References) -> Deployment:
    notes = references.notes
    image_notes = Notes()
    own_image = _find_own_image(workload, references)
    image = _choose_image(workload, own_image, source.overrides.version, image_notes)
    pool = AddressPool({})
    gateway = pool.take(GATEWAY_OCTET)
    pod_files = PodFiles(workload, references, source.overrides.list_names(StatedRole.IGNORE), own_image)
    pods = {name: _read_pod(workload, name, pool.take(), pod_files, references) for name in workload.pod_names}
    node_names = {name: resolve_node_name(files, name, files.environment) for name, files in pods.items()}

    _reject_unreachable_services(workload, pods[workload.pod_names[0]])
    pods, joined_by = _replace_discovery(pods, node_names, notes)
    first_pod = pods[workload.pod_names[0]]
    resources = topology.find_topology(references)
    export_name = source.overrides.definitions or _find_export(first_pod, resources, references)
    imported = _read_definitions(source.folder, export_name, resources, references)
    _note_omissions(workload, resources, references)
    skipped_setup = tuple(_list_skipped_setup(workload, first_pod, resources, references))
    if imported is None and not find_boot_definitions(first_pod) and not skipped_setup:
        notes.assume(f"The cluster has no queues or policies of yours, because none were found in {source.folder}.")

    return Deployment(
        folder=source.folder,
        topology=Topology(
            name=workload.resource.name,
            brokers=tuple(_build_broker(name, files) for name, files in pods.items()),
            balancers=(),
            vip=None,
            subnet=str(pool.subnet),
            gateway=gateway,
            network="stack",
            images=(("broker", image.image),),
            declared_hosts=tuple(_build_host(workload, name, pods[name], node_names[name]) for name in pods),
            joined_by=joined_by,
            is_sealed=True,
            orchestrator=KUBERNETES,
        ),
        services={name: _build_service(image.image, files, pod_files.hidden_folders) for name, files in pods.items()},
        imported=imported,
        version=image.version,
        is_image_assumed=not workload.image and not source.overrides.version,
        differences=image_notes.differences + notes.differences,
        ignored=tuple(_list_ignored(workload, references)),
        skipped_setup=() if export_name else skipped_setup,
        main_file=workload.resource.path,
        orchestration=inspect_pods(workload, first_pod, node_names, references.manifests),
        published_ports=list_service_ports(workload, references.manifests),
        unread_settings={} if is_official(image.image) else dict.fromkeys(pods, f"the image {image.image}"),
    )


def _find_own_image(workload: BrokerWorkload, references: References) -> OwnImage | None:
    notes = references.notes
    own_image = find_own_image(references.manifests, notes) if may_be_own_image(workload.image) else None
    if own_image is None:
        return None
    notes.assume(f"{workload.image} is built from {own_image.dockerfile}.")
    if not own_image.is_replaceable:
        notes.assume(f"The plan shows no setting or plugin that the commands of {own_image.dockerfile} add.")
    return own_image


def _choose_image(
    workload: BrokerWorkload, own_image: OwnImage | None, stated_version: str, notes: Notes
) -> BrokerImageChoice:
    image = workload.image
    if workload.is_bitnami or BITNAMI.search(image):
        choice = choose_management_image(f"rabbitmq:{read_version(image) or 'latest'}", stated_version, notes)
        notes.substitute(f"{choice.image} replaces {image}.", subject=BROKER_IMAGE)
        return choice
    if own_image is not None and own_image.is_replaceable:
        base = own_image.stage.build.base
        choice = choose_management_image(base, stated_version, notes)
        text = f"{choice.image}, with what {own_image.dockerfile} adds to {base}, replaces {image}."
        notes.substitute(text, subject=BROKER_IMAGE)
        return choice
    if own_image is not None:
        return BrokerImageChoice(image, stated_version or own_image.version or read_version(image))
    if not image:
        image = f"rabbitmq:{stated_version or SERIES[-1]}-management"
        if not stated_version:
            text = f"The operator chooses the image, taken to be {image}. State 'version:' in {FILE_NAME}."
            notes.assume(text, subject=BROKER_IMAGE)
    if is_private_build(image):
        return BrokerImageChoice(image, stated_version)
    if not is_official(image):
        return BrokerImageChoice(image, stated_version or read_version(image))

    choice = choose_management_image(image, stated_version, notes)
    if choice.image != image:
        is_only_variant = "management" not in image and choice.version == read_version(image)
        reason = ", because the checks read the management API" if is_only_variant else ""
        notes.substitute(f"{choice.image} replaces {image}{reason}.", subject=BROKER_IMAGE)
    return choice


def _read_pod(
    workload: BrokerWorkload, name: str, address: str, pod_files: PodFiles, references: References
) -> MemberFiles:
    """Return the files and the variables of one broker."""
    variables = read_variables(workload, name, address, references)
    if pod_files.own_image:
        variables = {**pod_files.own_image.variables, **variables}
    variables.pop(COOKIE, None)  # the run generates the cookie
    files = pod_files.list_files(variables)
    if workload.is_bitnami:
        variables = bitnami.translate_variables(variables)

    has_long_name = get_variable("USE_LONGNAME", files, variables).value.strip().lower() in YES
    stated_name = get_variable("NODENAME", files, variables).value
    if has_long_name and "@" not in stated_name:  # a pod's resolver knows its domain, but that of the copy does not
        variables["RABBITMQ_NODENAME"] = f"{stated_name or 'rabbit'}@{workload.list_dns_names(name)[-1]}"
    return MemberFiles(files, host=name, address=address, environment=variables, is_broker=True)


def _reject_unreachable_services(workload: BrokerWorkload, files: MemberFiles) -> None:
    """Raise UserInputError if the brokers cannot boot in the copy's sealed IPv4 network."""
    url = read_settings(files).values.get("definitions.https.url")
    if url is not None:
        remedy = f"download the file, name it under 'definitions:' in {FILE_NAME}, and test a copy without these lines"
        expected = "definitions in the folder, because the copy reaches no other host"
        raise UserInputError(f"definitions in {url.file.where(url.line)}", "a URL", expected, remedy)

    arguments = get_variable("SERVER_ADDITIONAL_ERL_ARGS", files, files.environment)
    if "inet6_" in arguments.value:
        what = f"Erlang distribution of {workload.resource}"
        remedy = "test a copy of the resource without -proto_dist and erlangInetConfig"
        raise UserInputError(what, f"IPv6 ({arguments.place})", "IPv4, which is all that the copy has", remedy)


def _replace_discovery(
    pods: dict[str, MemberFiles], node_names: Mapping[str, str], notes: Notes
) -> tuple[dict[str, MemberFiles], str]:
    """Return the pods with a list of their peers, unless they have one already, and how the cluster forms."""
    first_pod = next(iter(pods.values()))
    backend = read_settings(first_pod).values.get(BACKEND)
    if backend is None or uses_node_list(first_pod):
        if find_peers(first_pod) or len(pods) == 1:
            return pods, BY_DISCOVERY
        notes.assume("The pods have no peer discovery, so the brokers are joined with rabbitmqctl join_cluster.")
        return pods, BY_OPERATOR

    notes.substitute(f"A list of the nodes replaces peer discovery by {get_backend_name(backend)}, and its plugin.")
    peers = make_file(PEERS_FILE, format_node_list(list(node_names.values())))
    listing_pods = {}
    for name, files in pods.items():
        without_plugin = _disable_discovery_plugin(backend, files)
        listing_pods[name] = without_plugin.with_files([*without_plugin, peers])
    effective = read_settings(next(iter(listing_pods.values()))).values
    if any(key not in effective or effective[key].file.target != PEERS_FILE for key in (BACKEND, f"{NODES}1")):
        what = f"peer discovery in {backend.file.where(backend.line)}"
        remedy = "move the cluster_formation settings to rabbitmq.conf"
        raise UserInputError(what, "Erlang terms", "settings that a file in conf.d can replace", remedy)
    return listing_pods, BY_DISCOVERY


def _disable_discovery_plugin(backend: BrokerSetting, files: MemberFiles) -> MemberFiles:
    """Return the pod without the back end's plugin, which crashes on 3.13 if it cannot report a lost node.

    Raise UserInputError if the real brokers lack it, because the list of nodes would hide that.
    """
    name = get_backend_name(backend).replace("kubernetes", "k8s")
    plugin = f"rabbitmq_peer_discovery_{name}"
    listed = read_enabled_plugins(files)
    if name == "dns" or listed is None:  # without a list, the image may enable it
        return files
    enabled, _ = listed
    if enabled.isdisjoint({plugin, "ALL"}):
        what = f"peer discovery in {backend.file.where(backend.line)}"
        expected = "a back end whose plugin is enabled, or the brokers cannot form a cluster"
        raise UserInputError(what, backend.value, expected, f"add {plugin} to enabled_plugins")

    remaining = ",".join(sorted(enabled - {plugin}))
    if files.environment.get(PLUGINS_VARIABLE):
        return files.with_environment({PLUGINS_VARIABLE: remaining})
    if original := find_file(files, PLUGINS_FILE):
        return files.with_replacement(original, make_file(original.target, f"[{remaining}].\n", name=PLUGINS_FILE))
    return files


def _find_export(files: MemberFiles, resources: Sequence[Resource], references: References) -> str:
    """Return the name of the folder's only export, if the resources have no definitions that it would replace.

    A file that was written by hand does not count: that the pods do not load it may be the defect.
    """
    if resources or find_boot_definitions(files):
        return ""
    folder = references.manifests.folder
    paths = [path for path in references.manifests.paths if path.suffix == ".json" and is_export(path)]
    exports = [path for path in paths if is_written_by_broker(read_file(path, target="", folder=folder))]
    if len(exports) != 1 or len(list(find_clusters(references.manifests))) > 1:
        return ""
    name = _name(exports[0], references)
    references.notes.assume(f"{name} is an export of this cluster. If it is not, move it out of the folder.")
    return name


def _read_definitions(
    folder: Path, export_name: str, resources: Sequence[Resource], references: References
) -> ConfigFile | None:
    """Return the export, which has all that the resources declare, or else their definitions."""
    if not export_name:
        return topology.assemble_definitions(resources, references)
    file = read_file(folder / export_name, target="", folder=folder)
    if resources:
        references.notes.substitute(f"{export_name} replaces the topology operator's resources.")
    return replace(Export.copy_of(file), name="definitions.json")


def _note_omissions(workload: BrokerWorkload, resources: Sequence[Resource], references: References) -> None:
    notes = references.notes
    notes.substitute("Clients connect to a list of the brokers, instead of the Service.")
    notes.substitute("The copy has no probes, lifecycle hooks or resource limits.")
    if any(resource.kind in topology.ACCOUNT_KINDS for resource in resources):
        notes.substitute("The topology operator's users and permissions are left out.")
    paths = dict.fromkeys(resource.path for resource in resources)
    files = [_name(path, references) for path in paths]
    if len(files) > 1:
        notes.assume(f"The topology resources in {format_list(files, MAX_FILES_SHOWN)} are applied together.")
    for chart in rendering.find_broker_charts(references.manifests):
        notes.assume(f"The Helm chart in {_name(chart, references)} is not what deploys {workload.resource}.")
    for release in find_releases(references.manifests):
        notes.assume(f"The Helm release in {_name(release.path, references)} is NOT TESTED.", effect=Effect.UNTESTED)


def _name(path: Path, references: References) -> str:
    return str(path.relative_to(references.manifests.folder))


def _list_skipped_setup(
    workload: BrokerWorkload, files: MemberFiles, resources: Sequence[Resource], references: References
) -> Iterator[str]:
    """Yield what sets policies or definitions in Kubernetes, but not in the copy."""
    yield from (str(resource) for resource in resources if resource.kind in topology.UNREAD_KINDS)
    for resource in topology.find_unassigned(references):
        yield f"{resource}, whose connectionSecret may lead to this cluster"
    yield from (_name(path, references) for path in references.manifests.templates)
    yield from _list_setup_scripts(files, references, has_definitions=bool(resources or find_boot_definitions(files)))
    hook = workload.container["lifecycle"]["postStart"]
    if _may_set_definitions(" ".join(hook["exec"]["command"].texts), files):
        yield f"the postStart hook in {_name(hook.file.origin, references)}"
    for job in references.manifests.find(["Job"], mentioning=_SETS_DEFINITIONS.pattern):
        for container in job.spec["template"]["spec"]["containers"].items:
            if _SETS_DEFINITIONS.search(" ".join([*container["command"].texts, *container["args"].texts])):
                yield str(job)


def _list_setup_scripts(files: MemberFiles, references: References, *, has_definitions: bool) -> list[str]:
    """Return the scripts and instructions that set policies, in the folder or in the pod."""
    folder = references.manifests.folder
    paths = references.manifests.paths
    if folder.name == RENDERED_FOLDER:  # they are beside the chart
        paths = Manifests(folder.parent).paths
    names = find_setup_files({os.path.relpath(path, folder): path for path in paths}, has_definitions=has_definitions)
    for file in files:
        if isinstance(file, DerivedFile) and file.name.endswith(".sh") and has_setup_command(file.text):
            names.append(file.target)
    return names


def _may_set_definitions(command: str, files: Sequence[ConfigFile]) -> bool:
    """Return whether the command, or a script that it runs, sets definitions. A script in the image is unknown."""
    scripts = [file for file in files if file.target in command]
    if ".sh" in command and not scripts:
        return True
    texts = [command, *(script.text for script in scripts)]
    return any(_SETS_DEFINITIONS.search(text) for text in texts)


def _list_ignored(workload: BrokerWorkload, references: References) -> Iterator[str]:
    for container in workload.pod["containers"].items:
        if container is not workload.container:
            yield f"container {container['name'].text}"
    for cluster in find_clusters(references.manifests):
        if cluster.body is not workload.resource.body:
            yield f"{cluster} in {_name(cluster.path, references)}"


def _build_broker(name: str, files: MemberFiles) -> BrokerSpec:
    return BrokerSpec(service=name, hostname=name, address=files.address, environment=tuple(files.environment.items()))


def _build_host(workload: BrokerWorkload, name: str, files: MemberFiles, node_name: str) -> HostSpec:
    aliases = dict.fromkeys([*workload.list_dns_names(name), node_name.partition("@")[2]])
    return HostSpec(
        name, files.address, aliases=tuple(alias for alias in aliases if alias not in (name, files.address))
    )


def _build_service(image: str, files: MemberFiles, hidden_folders: tuple[str, ...]) -> Service:
    settings = {"environment": dict(files.environment)}
    return Service(image=image, settings=settings, files=tuple(files), hidden=hidden_folders, restart="always")
