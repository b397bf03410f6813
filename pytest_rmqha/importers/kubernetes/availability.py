"""Judges what only the resources can show, because the copy has no pods: their volumes, start order and placement.

The copy has no probes, hooks, resource limits or sidecars, so the probes are judged from the files.
``rabbitmq-diagnostics ping`` passes while a broker waits for its peers. ``status``, the ``check_*`` commands and the
AMQP and HTTP ports do not. With any other probe, the start order is undecided.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import PurePosixPath

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.deployment import Orchestration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles, SourceLine
from pytest_rmqha.formats.rabbitmq.broker_environment import find_node_folder, get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.sizes import parse_size
from pytest_rmqha.importers.kubernetes.pod.commands import list_command_lines
from pytest_rmqha.importers.kubernetes.pod.volumes import find_mount
from pytest_rmqha.importers.kubernetes.pod.workload import ERLANG_PORTS, STATEFUL_SET, BrokerWorkload
from pytest_rmqha.importers.kubernetes.resources.resources import Manifests, Resource
from pytest_rmqha.importers.kubernetes.resources.values import Value
from pytest_rmqha.model.findings.notes import CONDITION, KNOWN_RISK, Note
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.rules.deployment.pods import (
    ADD_SERVICE,
    FINDS_PEERS,
    FORCED_BOOT,
    HIGH_WATERMARK,
    HOST_PATH,
    KEEPS_DATA,
    NOT_SPREAD,
    PUBLISH_ALL_PODS,
    SHARED_CLAIM,
    STARTS_AGAIN,
    WATERMARK_KEY,
)
from pytest_rmqha.rules.deployment.single_points import ADD_BROKERS

SEVERITIES = {KEEPS_DATA: Severity.LOSS, STARTS_AGAIN: Severity.OUTAGE, FINDS_PEERS: Severity.OUTAGE}
OPERATOR_VOLUME = "persistence"
OPERATOR_STORAGE = 10 * 1024**3
OPERATOR_DATA = PurePosixPath("/var/lib/rabbitmq/mnesia")
EPHEMERAL_VOLUMES = ("emptyDir", "ephemeral")
LOSES_MESSAGES = "so pods that are replaced together lose every message"
USE_CLAIM = (
    "Mount a volume from volumeClaimTemplates at /var/lib/rabbitmq. An existing cluster must be created again, and "
    "loses its data: export its definitions and let consumers empty its queues first."
)
USE_PARALLEL = (
    "Set podManagementPolicy: Parallel. The field cannot be changed in place: delete the StatefulSet with "
    "--cascade=orphan, which keeps its pods, and apply it again."
)
REMOVE_ORDER = (
    "Remove this line. The field cannot be changed in place: delete the StatefulSet with --cascade=orphan, which "
    "keeps its pods, and the operator creates it again."
)
_NEEDS_BOOT = re.compile(
    r"\b(?:check_(?:running|port_connectivity|port_listener|protocol_listener|virtual_hosts|alarms|local_alarms)"
    r"|node_health_check|await_startup|cluster_status|status|list_\w+)\b|\bapi/"
)
"""Matches a command that fails while a broker waits for its peers, such as ``rabbitmq-diagnostics check_running``."""
_OPTIONS = r"(?: -[-\w=]+(?: \d+)?)*"
_ONLY_PINGS = re.compile(rf"(?:\S*sh -e?c )?\S*rabbitmq(?:ctl|-diagnostics){_OPTIONS} ping{_OPTIONS}")
"""Matches ``rabbitmq-diagnostics -q ping``, which succeeds as soon as Erlang runs."""
_FORCES_BOOT = re.compile(r"rabbitmqctl force_boot|touch \S*force_load")
_DELETES_DATA = re.compile(r"\brm -\w*[rR].* \S*(?:/mnesia(?:/\S*)?|/\*)(?: |$)|rabbitmqctl (?:force_)?reset")
"""Matches ``rm -rf /var/lib/rabbitmq/mnesia``, but not the removal of ``lost+found``."""


def inspect_pods(
    workload: BrokerWorkload, files: MemberFiles, node_names: Mapping[str, str], manifests: Manifests
) -> Orchestration:
    """Return the findings. ``files`` are those of the first pod, and ``node_names`` has that of each pod."""
    service = _find_headless_service(workload, manifests)
    return Orchestration(
        replicas=workload.replicas.locate(fix=ADD_BROKERS),
        verdicts=(
            _check_data(workload, files, node_names),
            _check_start_order(workload),
            *_check_peer_names(workload, service, node_names),
        ),
        file=workload.replicas.file,
        risks=tuple(_list_risks(workload, files, node_names)),
        misnamed_service=_find_misnamed_service(workload, manifests),
        headless_service=service.spec["clusterIP"].cite() if service else None,
        volume_request=_find_volume_request(workload, _list_data_folders(files, node_names)[0]),
        has_start_script=workload.is_bitnami or any("$" in line for line in list_command_lines(workload.container)),
    )


def _find_headless_service(workload: BrokerWorkload, manifests: Manifests) -> Resource | None:
    """Return the Service that gives the pods their names. That of the operator publishes every pod."""
    if workload.is_operated or workload.resource.kind != STATEFUL_SET:
        return None
    for resource in manifests.list_documents("Service"):
        with suppress(UserInputError):  # a template, for example
            is_named = resource.kind == "Service" and resource.name == workload.service_name
            if is_named and resource.may_be_in(workload.resource.namespace):
                return resource if resource.spec["clusterIP"].text == "None" else None
    return None


def _check_peer_names(
    workload: BrokerWorkload, service: Resource | None, node_names: Mapping[str, str]
) -> Iterator[Verdict]:
    """Fail if a pod has a name in DNS only once it is ready, and is ready only once its broker has found its peers."""
    if service is None or len(node_names) == 1 or _forces_boot(workload):
        return
    host = next(iter(node_names.values())).partition("@")[2]
    domains = [host.partition(".")[2], *workload.pod["dnsConfig"]["searches"].texts]
    uses_service = any(domain.partition(".")[0] == workload.service_name for domain in domains)
    if not uses_service or service.spec["publishNotReadyAddresses"].text.lower() not in ("", "false", "no", "off"):
        return

    needs = _list_needs_of_readiness(workload).values()
    reason = "the Service gives a pod its name only when it is ready"
    if True in needs:
        reason += ", so after a full stop the brokers wait for peers that they cannot find"
        yield _fail(FINDS_PEERS, reason, service.spec["clusterIP"], PUBLISH_ALL_PODS)
    elif None in needs:
        reason += ", and it is unknown whether one gets ready while its broker waits for its peers"
        yield _fail(FINDS_PEERS, reason, service.spec["clusterIP"], PUBLISH_ALL_PODS, Outcome.UNDECIDED)


def _find_volume_request(workload: BrokerWorkload, folder: PurePosixPath) -> tuple[int, SourceLine] | None:
    mount = find_mount(workload.container, folder)
    volume_name = mount.volume if mount else OPERATOR_VOLUME
    request = workload.resource.spec["persistence"]["storage"]
    for claim in workload.controller["volumeClaimTemplates"].items:
        if claim["metadata"]["name"].text == volume_name:
            request = claim["spec"]["resources"]["requests"]["storage"]
    if workload.is_operated and volume_name == OPERATOR_VOLUME and not request:
        return OPERATOR_STORAGE, request.cite()
    try:
        return request.read_bytes(), request.cite()
    except UserInputError:  # there is no claim, or a placeholder, which the copy does not need
        return None


def _find_misnamed_service(workload: BrokerWorkload, manifests: Manifests) -> Location | None:
    """A folder without any headless Service for the pods is probably incomplete, so it shows nothing."""
    stated_name = workload.controller["serviceName"]
    if workload.is_operated or not stated_name or len(workload.pod_names) == 1:
        return None
    try:
        is_misnamed = _has_only_other_service(workload, manifests)
    except UserInputError:  # a Service that cannot be read, such as a template, may be the right one
        return None
    return stated_name.locate(fix=ADD_SERVICE) if is_misnamed else None


def _has_only_other_service(workload: BrokerWorkload, manifests: Manifests) -> bool:
    has_other_service = False
    for resource in manifests.list_documents("Service"):
        if resource.kind != "Service" or not resource.may_be_in(workload.resource.namespace):
            continue
        if resource.name == workload.service_name:
            return False
        selector = {key: value.text for key, value in resource.spec["selector"].entries.items()}
        if resource.spec["clusterIP"].text == "None" and selector and selector.items() <= workload.labels.items():
            has_other_service = True
    return has_other_service


def _fail(checker: str, reason: str, value: Value, fix: str, outcome: Outcome = Outcome.BROKEN) -> Verdict:
    locations = (value.locate(fix=fix),)
    return Verdict(outcome, checker, reason, locations=locations, fix=fix, severity=SEVERITIES[checker])


def _list_data_folders(files: MemberFiles, node_names: Mapping[str, str]) -> list[PurePosixPath]:
    folders = [find_node_folder(files, files.environment, next(iter(node_names.values())))]
    for variable in ("QUORUM_DIR", "STREAM_DIR"):
        if folder := get_variable(variable, files, files.environment).value:
            folders.append(PurePosixPath(folder))
    return folders


def _check_data(workload: BrokerWorkload, files: MemberFiles, node_names: Mapping[str, str]) -> Verdict:
    for folder in _list_data_folders(files, node_names):
        if failure := _check_folder(workload, folder):
            return failure

    if command := _find_command(workload, _DELETES_DATA):
        doubt = "a command may delete the broker's data whenever a pod starts"
        return _fail(KEEPS_DATA, doubt, command, "Remove that command.", Outcome.UNDECIDED)

    # A broker looks for its data in a folder that is named after its node.
    pod_name, node_name = next(iter(node_names.items()))
    name_setting = workload.container["env"].find_item("RABBITMQ_NODENAME")
    if files.address in node_name and name_setting is not None:
        reason = f"a node is named after its pod's address, which changes, {LOSES_MESSAGES}"
        fix = "Name each node after its pod, and find the peers with cluster_formation.k8s.address_type = hostname."
        return _fail(KEEPS_DATA, reason, name_setting["name"], fix)
    has_stable_pods = workload.is_operated or workload.resource.kind == STATEFUL_SET
    if not has_stable_pods and pod_name in node_name and not workload.pod["hostname"]:
        reason = f"a new pod of a Deployment has a new node name and ignores the old data, {LOSES_MESSAGES}"
        return _fail(KEEPS_DATA, reason, workload.resource.body["kind"], "Run the brokers as a StatefulSet.")
    return Verdict(Outcome.HELD, KEEPS_DATA, "each pod keeps its data in a volume that outlives it")


def _check_folder(workload: BrokerWorkload, folder: PurePosixPath) -> Verdict | None:
    mount = find_mount(workload.container, folder)
    volume_name = mount.volume if mount else ""
    is_in_operators_volume = workload.is_operated and folder.is_relative_to(OPERATOR_DATA)
    if is_in_operators_volume and (mount is None or not mount.path.is_relative_to(OPERATOR_DATA)):
        volume_name = OPERATOR_VOLUME
    if not volume_name:
        reason = f"no volume holds {folder}, {LOSES_MESSAGES}"
        return _fail(KEEPS_DATA, reason, workload.container["volumeMounts"], USE_CLAIM)

    if volume_name in workload.claim_names:
        return None
    storage = workload.resource.spec["persistence"]["storage"]
    if workload.is_operated and volume_name == OPERATOR_VOLUME and storage and storage.read_bytes() == 0:
        fix = "Request storage, such as 10Gi. The operator cannot add it to an existing cluster, so create a new one."
        return _fail(KEEPS_DATA, f"each pod keeps its data in an emptyDir, {LOSES_MESSAGES}", storage, fix)

    volume = workload.find_volume(volume_name)
    if volume is None and mount is not None and volume_name != OPERATOR_VOLUME:
        remedy = mount.value["name"].advise_spelling(workload.claim_names, workload.resource.folder)
        raise mount.value["name"].reject("the name of a volume or of a claim template, or the pod cannot start", remedy)
    if volume is not None and _is_ephemeral(volume):
        kind = next((key for key in EPHEMERAL_VOLUMES if volume[key].is_written), "name")
        return _fail(
            KEEPS_DATA,
            f"each pod keeps {folder} in a volume that ends with it, {LOSES_MESSAGES}",
            volume[kind],
            USE_CLAIM,
        )
    return None


def _is_ephemeral(volume: Value) -> bool:
    """Return whether a volume ends with its pod. One that states no source is an emptyDir."""
    return volume.entries.keys() <= {"name", *EPHEMERAL_VOLUMES}


def _check_start_order(workload: BrokerWorkload) -> Verdict:
    """Fail if the first pod waits for its peers, while Kubernetes starts those only once the first is ready."""
    policy = workload.controller["podManagementPolicy"]
    default_policy = "OrderedReady" if workload.resource.kind == STATEFUL_SET else "Parallel"
    if (policy.text or default_policy) == "Parallel" or len(workload.pod_names) == 1:
        return Verdict(Outcome.HELD, STARTS_AGAIN, "no pod waits for another to be ready")
    if _forces_boot(workload):
        return Verdict(Outcome.HELD, STARTS_AGAIN, "the first pod is forced to boot without its peers")

    reason = "after a full stop, the first pod waits for peers that start only when it is ready"
    if workload.is_operated:  # the operator's probes need a running broker
        return _fail(STARTS_AGAIN, reason, policy, REMOVE_ORDER)
    needs = _list_needs_of_readiness(workload)
    for probe, need in needs.items():
        if need:
            return _fail(STARTS_AGAIN, reason, probe, USE_PARALLEL)
    for probe, need in needs.items():
        if need is None:
            doubt = (
                "the pods start in order, and it is unknown whether one gets ready while its broker waits for its peers"
            )
            return _fail(STARTS_AGAIN, doubt, probe, USE_PARALLEL, Outcome.UNDECIDED)
    return Verdict(Outcome.HELD, STARTS_AGAIN, "a pod is ready while its broker still waits for its peers")


def _list_needs_of_readiness(workload: BrokerWorkload) -> dict[Value, bool | None]:
    """Return whether each probe or hook keeps the pod unready until its broker has booted, if that is known."""
    probes = [workload.container[key] for key in ("readinessProbe", "startupProbe") if workload.container[key]]
    needs = {probe: _needs_running_broker(probe, workload.container) for probe in probes}
    hook = workload.container["lifecycle"]["postStart"]
    hook_command = " ".join(hook["exec"]["command"].texts)
    if _NEEDS_BOOT.search(hook_command):  # a pod is not ready before this hook has ended, which a time-out may ensure
        needs[hook] = None
    return needs


def _needs_running_broker(probe: Value, container: Value) -> bool | None:
    """Return whether the probe fails until the broker has booted, or None if that is unknown."""
    if port := probe["tcpSocket"]["port"] or probe["httpGet"]["port"]:
        named_port = container["ports"].find_item(port.text)
        number = named_port["containerPort"].text if named_port else port.text
        return number not in ERLANG_PORTS  # these are open during the boot
    command = " ".join(" ".join(probe["exec"]["command"].texts).split())
    if _ONLY_PINGS.fullmatch(command):
        return False
    return True if _NEEDS_BOOT.search(command) and "||" not in command else None


def _forces_boot(workload: BrokerWorkload) -> bool:
    variable = workload.container["env"].find_item("RABBITMQ_FORCE_BOOT")
    if workload.is_bitnami and variable is not None and variable["value"].text.lower() in ("yes", "true", "1"):
        return True
    return _find_command(workload, _FORCES_BOOT) is not None


def _find_command(workload: BrokerWorkload, pattern: re.Pattern[str]) -> Value | None:
    """Return the command of the broker's container or of an init container that has this pattern."""
    for container in (*workload.pod["initContainers"].items, workload.container):
        if any(pattern.search(line) for line in list_command_lines(container)):
            return container["command"] or container["args"]
    return None


def _is_spread(workload: BrokerWorkload) -> bool:
    """Return whether a rule keeps the brokers' pods away from each other, rather than from other pods."""
    affinity = workload.pod["affinity"] or workload.resource.spec["affinity"]
    terms = list(workload.pod["topologySpreadConstraints"].items)
    for rules in affinity["podAntiAffinity"].entries.values():
        terms += [rule["podAffinityTerm"] or rule for rule in rules.items]
    return any(_selects(term["labelSelector"], workload.labels) for term in terms)


def _selects(selector: Value, labels: Mapping[str, str]) -> bool:
    if not selector or any(labels.get(key) != value.text for key, value in selector["matchLabels"].entries.items()):
        return False
    for expression in selector["matchExpressions"].items:
        label = labels.get(expression["key"].text)
        is_listed = label in expression["values"].texts
        results = {"In": is_listed, "NotIn": not is_listed, "Exists": label is not None, "DoesNotExist": label is None}
        if not results.get(expression["operator"].text):
            return False
    return True


def _has_high_watermark(workload: BrokerWorkload, files: MemberFiles) -> bool:
    """Return whether the absolute memory watermark is at or above the container's limit."""
    watermark = parse_size(read_settings(files).get_value(WATERMARK_KEY) or "")
    try:
        own_limit = workload.container["resources"]["limits"]["memory"]
        limit = own_limit.read_bytes() if own_limit else workload.memory_limit
    except UserInputError:  # a placeholder, which the copy does not need
        return False
    return watermark is not None and 0 < limit <= watermark


def _list_risks(workload: BrokerWorkload, files: MemberFiles, node_names: Mapping[str, str]) -> Iterator[Note]:
    names = (str(workload.resource),)
    if len(node_names) > 1 and not _is_spread(workload):
        yield Note(KNOWN_RISK, NOT_SPREAD, names)
    if _forces_boot(workload):
        yield Note(CONDITION, FORCED_BOOT, names)
    if _has_high_watermark(workload, files):
        yield Note(KNOWN_RISK, HIGH_WATERMARK, names)

    for folder in _list_data_folders(files, node_names):
        mount = find_mount(workload.container, folder)
        volume = workload.find_volume(mount.volume) if mount else None
        if volume is not None and volume["hostPath"]:
            yield Note(CONDITION, HOST_PATH, names)
        if volume is not None and volume["persistentVolumeClaim"] and len(node_names) > 1:
            yield Note(CONDITION, SHARED_CLAIM, names)
