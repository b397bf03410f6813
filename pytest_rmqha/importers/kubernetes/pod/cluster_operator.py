"""Derives the pods of a RabbitmqCluster as the cluster operator does (internal/resource in its source)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.base.masking.words import SUBSTITUTE
from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import parse_settings
from pytest_rmqha.importers.common.generated import PLUGINS_FILE, make_file
from pytest_rmqha.importers.kubernetes.pod.workload import DEFAULT_NAMESPACE, BrokerWorkload, count_replicas, read_label
from pytest_rmqha.importers.kubernetes.resources.embedded import extract_file
from pytest_rmqha.importers.kubernetes.resources.references import SECRET, References
from pytest_rmqha.importers.kubernetes.resources.resources import Resource
from pytest_rmqha.importers.kubernetes.resources.values import Value

CONTAINER = "rabbitmq"
DROP_INS = "/etc/rabbitmq/conf.d"
TLS_FOLDER = "/etc/rabbitmq-tls"
GIBIBYTE = 1024**3
DEFAULT_MEMORY_LIMIT = 2 * GIBIBYTE
MAX_HEADROOM = 2 * GIBIBYTE
REQUIRED_PLUGINS = ("rabbitmq_peer_discovery_k8s", "rabbitmq_prometheus", "rabbitmq_management")
DEFAULTS = {
    "log.console": "true",
    "queue_master_locator": "min-masters",
    "disk_free_limit.absolute": "2GB",
    "cluster_partition_handling": "pause_minority",
    "cluster_formation.peer_discovery_backend": "rabbit_peer_discovery_k8s",
    "cluster_formation.k8s.host": "kubernetes.default",
    "cluster_formation.k8s.address_type": "hostname",
}
AUTH_MECHANISMS = {"auth_mechanisms.1": "PLAIN", "auth_mechanisms.2": "AMQPLAIN"}
DEFAULT_USER = {"default_user": "default_user_rmqha", "default_pass": SUBSTITUTE}
FILE_FIELDS = {
    "advancedConfig": BROKER_TARGETS["advanced.config"],
    "envConfig": BROKER_TARGETS["rabbitmq-env.conf"],
    "erlangInetConfig": "/etc/rabbitmq/erl_inetrc",
}


def read_operated_workload(resource: Resource, references: References) -> BrokerWorkload:
    name = read_label(resource.body["metadata"]["name"])
    namespace = read_label(resource.body["metadata"]["namespace"], DEFAULT_NAMESPACE)
    spec = resource.spec
    override = spec["override"]["statefulSet"]["spec"]
    containers = override["template"]["spec"]["containers"]
    container = containers.find_item(CONTAINER) or Value(spec.file, None, spec.line, CONTAINER, is_written=False)
    service_name = read_label(override["serviceName"]) if override["serviceName"] else f"{name}-nodes"
    return BrokerWorkload(
        resource=resource,
        pod_prefix=f"{name}-server",
        service_name=service_name,
        replicas=override["replicas"] or spec["replicas"],
        image=container["image"].text or spec["image"].text,
        controller=override,
        container=container,
        variables={
            "MY_POD_NAMESPACE": namespace,
            "K8S_SERVICE_NAME": service_name,
            "RABBITMQ_USE_LONGNAME": "true",
            "RABBITMQ_NODENAME": "rabbit@$(MY_POD_NAME).$(K8S_SERVICE_NAME).$(MY_POD_NAMESPACE)",
        },
        files=tuple(_list_files(resource, references)),
        memory_limit=_read_memory_limit(spec),
    )


def _list_files(resource: Resource, references: References) -> Iterator[ConfigFile]:
    spec = resource.spec
    additional = extract_file(spec["rabbitmq"]["additionalConfig"], f"{DROP_INS}/90-userDefinedConfiguration.conf")

    defaults = {
        **DEFAULTS,
        "cluster_formation.target_cluster_size_hint": count_replicas(spec["replicas"]),
        "cluster_name": resource.name,
    }
    if not any(setting.key.startswith("auth_mechanisms") for setting in parse_settings(additional)):
        defaults |= AUTH_MECHANISMS
    yield _make_drop_in("10-operatorDefaults.conf", defaults)
    yield _make_default_user(spec, references)

    # The operator writes these at the start of the user's file. In one of their own, they leave that file editable.
    yield _make_drop_in("89-operatorSettings.conf", {**_derive_tls(spec), **_derive_memory(spec)})
    yield additional

    for key, target in FILE_FIELDS.items():
        if spec["rabbitmq"][key].text:
            yield extract_file(spec["rabbitmq"][key], target)
    plugins = dict.fromkeys([*REQUIRED_PLUGINS, *spec["rabbitmq"]["additionalPlugins"].texts])
    yield make_file(BROKER_TARGETS[PLUGINS_FILE], f"[{','.join(plugins)}].\n")
    yield from _list_certificates(spec["tls"], references)


def _make_drop_in(name: str, settings: Mapping[str, object]) -> ConfigFile:
    return make_file(f"{DROP_INS}/{name}", "".join(f"{key} = {value}\n" for key, value in settings.items()))


def _make_default_user(spec: Value, references: References) -> ConfigFile:
    name = "11-default_user.conf"
    secret_name = spec["secretBackend"]["externalSecret"]["name"]
    items = references.find(SECRET, secret_name) if secret_name else None
    if items and "default_user.conf" in items:
        return items["default_user.conf"].extract(f"{DROP_INS}/{name}")
    references.notes.substitute("The default user that the operator generates has a substitute name and password.")
    return _make_drop_in(name, DEFAULT_USER)


def _read_memory_limit(spec: Value) -> int:
    if not spec["resources"]:
        return DEFAULT_MEMORY_LIMIT
    limit = spec["resources"]["limits"]["memory"]
    return limit.read_bytes() if limit else 0


def _derive_memory(spec: Value) -> dict[str, int]:
    """Return the setting for the broker's total memory: the limit of its container, less some headroom."""
    limit = _read_memory_limit(spec)
    return {"total_memory_available_override_value": limit - min(limit // 5, MAX_HEADROOM)} if limit else {}


def _derive_tls(spec: Value) -> dict[str, object]:
    tls = spec["tls"]
    is_from_vault = bool(spec["secretBackend"]["vault"]["tls"]["pkiIssuerPath"])
    if not tls["secretName"] and not is_from_vault:
        return {}

    settings: dict[str, object] = {
        "listeners.ssl.default": 5671,
        "management.ssl.port": 15671,
        "prometheus.ssl.port": 15691,
    }
    for prefix in ("ssl_options", "management.ssl", "prometheus.ssl"):
        settings[f"{prefix}.certfile"] = f"{TLS_FOLDER}/tls.crt"
        settings[f"{prefix}.keyfile"] = f"{TLS_FOLDER}/tls.key"
        if tls["caSecretName"] or is_from_vault:
            settings[f"{prefix}.cacertfile"] = f"{TLS_FOLDER}/ca.crt"
            settings["ssl_options.verify"] = "verify_peer"
    if tls["disableNonTLSListeners"].is_true:
        settings["listeners.tcp"] = "none"
    else:
        settings["management.tcp.port"] = 15672
        settings["prometheus.tcp.port"] = 15692
    return settings


def _list_certificates(tls: Value, references: References) -> Iterator[ConfigFile]:
    """Yield those that the folder has. A run generates the others."""
    if tls["secretName"]:
        references.notes.substitute("Only AMQP, the management API and Prometheus get the operator's TLS listeners.")
    for name, keys in ((tls["secretName"], ("tls.crt", "tls.key")), (tls["caSecretName"], ("ca.crt",))):
        if not name:
            continue
        items = references.find(SECRET, name)
        if items is None:
            references.note_substituted_secret(name)
        else:
            yield from (items[key].extract(f"{TLS_FOLDER}/{key}") for key in keys if key in items)
