"""Rules that state what the importer has found in Kubernetes resources. A run reports the same."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, BrokerSettings
from pytest_rmqha.formats.rabbitmq.sizes import parse_size
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import (
    CLAIM_TEMPLATE,
    stateful_set,
)
from pytest_rmqha.rules.engine.examples import Example, FileTexts, text_file
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import (
    BROKERS,
    advise_new_cluster,
    locate_brokers,
    make_place,
    once_per_deployment,
)

KEEPS_DATA = "pods_keep_their_data"
STARTS_AGAIN = "pods_start_after_a_full_stop"
FINDS_PEERS = "pods_find_their_peers"
PUBLISH_ALL_PODS = "Set publishNotReadyAddresses: true in the spec of the headless Service, and apply it."
NOT_SPREAD = (
    "nothing spreads the pods over nodes, so the loss of one node can stop a majority of the brokers. "
    "Add a podAntiAffinity on kubernetes.io/hostname"
)
FORCED_BOOT = "a pod forces its broker to boot, which the copy does not do, and which can discard its peers' newer data"
HOST_PATH = "the data is in a hostPath, so a pod that moves to another node starts empty"
SHARED_CLAIM = "all pods share one claim, so their replicas are lost together with its volume"
WATERMARK_KEY = "vm_memory_high_watermark.absolute"
DISK_LIMIT = "disk_free_limit"
HIGH_WATERMARK = (
    "the memory watermark is not below the container's memory limit. A broker can use more than its watermark, "
    "so a large backlog may get it killed"
)
ADD_SERVICE = "Add a headless Service that selects these pods, and has the name in serviceName."


def _iter_failures(files: Configuration, checker: str) -> Iterator[Place]:
    orchestration = files.deployment.orchestration
    if orchestration is None:
        return
    for verdict in orchestration.verdicts:
        if verdict.checker == checker and verdict.outcome is not Outcome.HELD:
            unread = "the effect of this command" if verdict.outcome is Outcome.UNDECIDED else ""
            yield make_place(orchestration.find_line(verdict.locations[0]), BROKERS, verdict.reason, unread=unread)


def _iter_risks(files: Configuration, *texts: str) -> Iterator[Place]:
    orchestration = files.deployment.orchestration
    if orchestration is None:
        return
    for risk in orchestration.risks:
        if risk.text in texts:
            yield make_place(locate_brokers(files), BROKERS, risk.text)


@finder_rule(
    id="deployment.pod-loses-data",
    title="The brokers' data is lost with their pods",
    harm=Severity.LOSS,
    claims={Certainty.DEFECT: always},
    message="pods that are replaced together lose every message",
    fix=advise_new_cluster("give each pod a volume claim and a lasting node name"),
    example=Example(before=stateful_set("/var/lib/rabbitmq", "/data"), after=stateful_set()),
)
@once_per_deployment
def find_pods_without_data(files: Configuration, _: Context) -> Iterator[Place]:
    return _iter_failures(files, KEEPS_DATA)


@finder_rule(
    id="deployment.pod-start-order",
    title="The pods cannot start after a full stop",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="after a full stop, the first pod waits for peers that start only when it is ready",
    fix="Set podManagementPolicy: Parallel, delete the StatefulSet with --cascade=orphan, and apply it again.",
    example=Example(before=stateful_set("Parallel", "OrderedReady"), after=stateful_set()),
)
@once_per_deployment
def find_ordered_start(files: Configuration, _: Context) -> Iterator[Place]:
    return _iter_failures(files, STARTS_AGAIN)


@finder_rule(
    id="deployment.pods-not-spread",
    title="The brokers' pods can share one node",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    message="the loss of one node stops a majority of the brokers if their pods share it",
    fix=(
        "Once each pod has a volume claim that can follow it to another node, add a podAntiAffinity or a topology "
        "spread constraint on kubernetes.io/hostname that selects these pods."
    ),
    example=Example(before=stateful_set("matchLabels: {app: rmq}", "matchLabels: {app: web}"), after=stateful_set()),
)
@once_per_deployment
def find_pods_not_spread(files: Configuration, _: Context) -> Iterator[Place]:
    return _iter_risks(files, NOT_SPREAD)


@finder_rule(
    id="deployment.pod-forces-boot",
    title="A pod's forced boot can discard newer data",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="a broker that is forced to boot can discard its peers' newer data",
    fix="Start the pods with podManagementPolicy: Parallel, and then remove the forced boot.",
    example=Example(
        before=stateful_set("[rabbitmq-server]", "[sh, -c, 'touch $RABBITMQ_MNESIA_DIR/force_load; rabbitmq-server']"),
        after=stateful_set(),
    ),
)
@once_per_deployment
def find_forced_boot(files: Configuration, _: Context) -> Iterator[Place]:
    return _iter_risks(files, FORCED_BOOT)


@finder_rule(
    id="deployment.pod-without-own-claim",
    title="A pod has no volume claim of its own",
    harm=Severity.LOSS,
    claims={Certainty.RISK: always},
    message="a hostPath does not follow its pod, and a shared claim holds every replica",
    fix=advise_new_cluster("replace the volume with volumeClaimTemplates"),
    example=Example(
        before=stateful_set(CLAIM_TEMPLATE, "      volumes: [{name: data, hostPath: {path: /srv/rmq}}]\n"),
        after=stateful_set(),
    ),
)
@once_per_deployment
def find_pods_without_own_claim(files: Configuration, _: Context) -> Iterator[Place]:
    return _iter_risks(files, HOST_PATH, SHARED_CLAIM)


def _with_setting(setting: str, spec_line: str) -> FileTexts:
    return text_file(
        "rabbitmq.yaml",
        "apiVersion: rabbitmq.com/v1beta1",
        "kind: RabbitmqCluster",
        "metadata: {name: rmq}",
        "spec:",
        spec_line,
        f"  rabbitmq: {{additionalConfig: {setting}}}",
    )


def _with_watermark(size: str) -> FileTexts:
    return _with_setting(f"{WATERMARK_KEY} = {size}", "  resources: {limits: {memory: 2Gi}}")


@finder_rule(
    id="deployment.high-memory-watermark",
    title="The memory watermark does not protect the brokers' pods",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    source="rabbitmq.com/docs/memory",
    message="the watermark only blocks publishers, and a broker that exceeds its container's limit is killed",
    fix="Lower the watermark to about half of the container's memory limit, or raise that limit.",
    example=Example(before=_with_watermark("2GiB"), after=_with_watermark("1GiB")),
)
@once_per_deployment
def find_high_watermark(files: Configuration, context: Context) -> Iterator[Place]:
    for risk in _iter_risks(files, HIGH_WATERMARK):
        yield Place.at_setting(context.settings.values[WATERMARK_KEY], risk.detail)


def _with_headless_service(name: str) -> FileTexts:
    spec = "spec: {clusterIP: None, selector: {app: rmq}}"
    service = text_file("service.yaml", "apiVersion: v1", "kind: Service", f"metadata: {{name: {name}}}", spec)
    return stateful_set() | service


def _with_named_nodes(publishes_all_pods: bool) -> FileTexts:
    variables = (
        "[{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: RABBITMQ_USE_LONGNAME, value: 'true'},"
        " {name: RABBITMQ_NODENAME, value: 'rabbit@$(POD).rmq.default'}]"
    )
    spec = f"spec: {{clusterIP: None, publishNotReadyAddresses: {str(publishes_all_pods).lower()}}}"
    service = text_file("service.yaml", "apiVersion: v1", "kind: Service", "metadata: {name: rmq}", spec)
    return stateful_set("args: [rabbitmq-server]", f"env: {variables}") | service


@finder_rule(
    id="deployment.service-hides-peers",
    title="The pods cannot find each other after a full stop",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always},
    message="a pod gets its name in DNS only when it is ready, for which its broker must first reach its peers",
    fix=PUBLISH_ALL_PODS,
    example=Example(
        before=_with_named_nodes(publishes_all_pods=False), after=_with_named_nodes(publishes_all_pods=True)
    ),
)
@once_per_deployment
def find_hidden_peers(files: Configuration, _: Context) -> Iterator[Place]:
    orchestration = files.deployment.orchestration
    if orchestration and (line := orchestration.headless_service):
        for place in _iter_failures(files, FINDS_PEERS):
            yield replace(place, file=line.file)


def _with_disk_limit(size: str) -> FileTexts:
    return _with_setting(f"{DISK_LIMIT}.absolute = {size}", "  persistence: {storage: 8Gi}")


@finder_rule(
    id="deployment.disk-limit-fills-volume",
    title="The disk alarm blocks all publishers from the start",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    depends_on="whether the volume is larger than its claim requests",
    source="rabbitmq.com/docs/disk-alarms",
    message="a volume that is no larger than the limit on free disk space never has that much free",
    fix="Lower disk_free_limit to a fraction of the volume, or request a larger volume.",
    example=Example(before=_with_disk_limit("8GiB"), after=_with_disk_limit("2GiB")),
)
@once_per_deployment
def find_disk_limit_above_volume(files: Configuration, context: Context) -> Iterator[Place]:
    orchestration = files.deployment.orchestration
    setting, limit = _read_disk_limit(context.settings)
    if setting is None or orchestration is None or orchestration.volume_request is None:
        return
    size, request = orchestration.volume_request
    if not 0 < size <= limit:
        return
    detail = (
        f"{setting.key} demands {limit / 1024**3:.3g} GiB of free space, but the claim for the data requests only "
        f"{size / 1024**3:.3g} GiB, so the disk alarm never clears"
    )
    if setting.file.is_generated:  # the operator's default
        yield make_place(request, BROKERS, detail)
    else:
        yield replace(Place.at_setting(setting, detail), subject=BROKERS)


def _read_disk_limit(settings: BrokerSettings) -> tuple[BrokerSetting | None, float]:
    """Return the setting and its bytes. A relative one is known only if the files state the total memory."""
    if absolute := settings.values.get(f"{DISK_LIMIT}.absolute"):
        return absolute, parse_size(absolute.value) or 0
    relative = settings.values.get(f"{DISK_LIMIT}.relative")
    if relative is None or not relative.value.replace(".", "", 1).isdecimal():
        return None, 0
    memory = parse_size(settings.get_value("total_memory_available_override_value") or "")
    return relative, float(relative.value) * (memory or 0)


@finder_rule(
    id="deployment.misnamed-service",
    title="The pods get no names in DNS",
    harm=Severity.NO_START,
    claims={Certainty.RISK: always},
    message="pods get their names in DNS only from the Service that serviceName names",
    fix=ADD_SERVICE,
    example=Example(before=_with_headless_service("rmq-nodes"), after=_with_headless_service("rmq")),
)
@once_per_deployment
def find_misnamed_service(files: Configuration, _: Context) -> Iterator[Place]:
    orchestration = files.deployment.orchestration
    if orchestration and orchestration.misnamed_service:
        detail = (
            "serviceName is not the name of the pods' headless Service; unless that Service is created elsewhere, "
            "the brokers cannot find each other by name"
        )
        yield make_place(orchestration.find_line(orchestration.misnamed_service), BROKERS, detail)
