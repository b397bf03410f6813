"""A RabbitmqCluster gives its copy the settings that the operator would write, and the topology's definitions."""

import json

import pytest

from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.rabbitmq.plugins import read_enabled_plugins
from tests.support.inputs.kubernetes_folders import copy_resources, load, quote, read_first_broker, refuse

SPEC = "spec:\n  replicas: 3\n"
MEMORY = "total_memory_available_override_value"


def add_to_spec(text):
    return SPEC, f"{SPEC}  {text}\n"


def test_brokers_have_the_operators_names_and_defaults(tmp_path):
    folder = copy_resources(
        tmp_path, "operator", ("  rabbitmq:\n", "  rabbitmq:\n    additionalPlugins: [rabbitmq_top]\n")
    )
    files = load(folder)
    values = {key: setting.value for key, setting in read_first_broker(folder).items()}

    nodes = [f"rabbit@orders-server-{number}.orders-nodes.messaging" for number in range(3)]
    assert list(files.node_names.values()) == nodes
    assert [values.pop(f"cluster_formation.classic_config.nodes.{number}") for number in (1, 2, 3)] == nodes
    assert values == {
        "log.console": "true",
        "queue_master_locator": "min-masters",
        "disk_free_limit.absolute": "2GB",
        "cluster_partition_handling": "pause_minority",
        "cluster_formation.peer_discovery_backend": "classic_config",
        "cluster_formation.k8s.host": "kubernetes.default",
        "cluster_formation.k8s.address_type": "hostname",
        "cluster_formation.target_cluster_size_hint": "3",
        "cluster_name": "orders",
        "auth_mechanisms.1": "PLAIN",
        "auth_mechanisms.2": "AMQPLAIN",
        "default_user": "default_user_rmqha",
        "default_pass": "rmqha-substitute",
        MEMORY: "1717986919",
        "heartbeat": "20",
        "net_ticktime": "10",
        "default_queue_type": "quorum",
    }
    plugins, _ = read_enabled_plugins(files.brokers["orders-server-0"])
    assert plugins == {"rabbitmq_prometheus", "rabbitmq_management", "rabbitmq_top"}


@pytest.mark.parametrize(
    ("resources", "expected"),
    [("{limits: {memory: 500M}}", "400000000"), ("{limits: {memory: 20Gi}}", str(18 * 1024**3)), ("{}", None)],
)
def test_memory_is_the_limit_less_the_headroom(tmp_path, resources, expected):
    setting = read_first_broker(copy_resources(tmp_path, "operator", add_to_spec(f"resources: {resources}"))).get(
        MEMORY
    )
    assert (setting and setting.value) == expected


def test_advanced_config_overrides_a_default_at_its_own_line(tmp_path):
    terms = "    advancedConfig: |\n      [{rabbit, [\n        {cluster_partition_handling, ignore}]}].\n"
    folder = copy_resources(tmp_path, "operator", ("  rabbitmq:\n", f"  rabbitmq:\n{terms}"))

    setting = read_first_broker(folder)["cluster_partition_handling"]

    assert quote(folder, locate(setting.file, setting.line, "", "", "")) == "{cluster_partition_handling, ignore}]}]."


def test_tls_without_plain_listeners_is_what_the_clients_use(tmp_path):
    folder = copy_resources(tmp_path, "operator", add_to_spec("tls: {secretName: keys, disableNonTLSListeners: true}"))
    services = load(folder).services
    assert (str(services.amqp), str(services.management)) == ("5671 with TLS", "15671 with TLS")


@pytest.mark.parametrize(
    ("image", "stated", "expected"),
    [
        ("rabbitmq:4.1.2", "", "rabbitmq:4.1.2-management"),
        ("bitnami/rabbitmq:3.13.7-debian-12-r0", "", "rabbitmq:3.13.7-management"),
        ("", "version: '4.1'", "rabbitmq:4.1-management"),
    ],
)
def test_image_has_the_management_plugin(tmp_path, image, stated, expected):
    folder = copy_resources(tmp_path, "operator", ("rabbitmq:4.3-management", image))
    (folder / "rmqha.yaml").write_text(stated)
    assert load(folder).topology.images == (("broker", expected),)


def test_topology_resources_become_definitions_that_name_their_lines(tmp_path):
    folder = copy_resources(tmp_path, "operator")
    file = load(folder).imported
    definitions = read_definitions(file)

    lifetime = {"vhost": "shop", "durable": True, "auto_delete": False}
    assert definitions["queues"] == [{"name": "invoices", **lifetime, "arguments": {"x-queue-type": "quorum"}}]
    assert definitions["exchanges"] == [{"name": "events", "type": "topic", **lifetime, "arguments": {}}]
    assert definitions["bindings"][0]["routing_key"] == "order.paid"
    for section, key, line in [
        ("queues", "x-queue-type", "type: quorum"),
        ("policies", "max-length", "max-length: 1000"),
    ]:
        number = find_entry_line(file, section, definitions[section][0], key)
        assert quote(folder, locate(file, number, "", "", "")) == line


def test_resources_of_other_clusters_are_not_imported(tmp_path):
    folder = copy_resources(tmp_path, "operator", ("Reference:\n    name: orders", "Reference:\n    name: billing"))
    assert load(folder).imported is None


def test_unread_resources_and_loose_bindings_are_named(tmp_path):
    folder = copy_resources(tmp_path, "operator", ("kind: Exchange", "kind: Shovel"))
    deployment = load(folder).deployment

    assert deployment.skipped_setup == ("Shovel events",)
    assert json.loads(deployment.imported.text)["bindings"] == []
    assert any(text.startswith("Binding invoices: Left out") for text in deployment.substitutions)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("replicas: 3", "replicas: three", r"replicas in .*cluster.yaml:7: got 'three'; expected a whole number"),
        ("replicas: 3", "replicas: 0", "expected 1 to 15"),
        ("replicas: 3", "replicas: 100000", "expected 1 to 15"),
        ("name: orders\n  namespace", "name: $(reboot)\n  namespace", "lower-case letters"),
        ("storage: 20Gi", "storage: lots", "a quantity such as 2Gi"),
        ("  persistence:\n", "\tpersistence:\n", "cluster.yaml:9: indentation"),
        ("durable: true", "durable: 'true'", "true or false"),
        ("heartbeat = 20", "definitions.https.url = https://files.invalid/a", "cluster.yaml:20: got a URL"),
    ],
)
def test_bad_value_is_refused_with_its_line(tmp_path, old, new, message):
    with pytest.raises(Exception, match=message):
        raise refuse(copy_resources(tmp_path, "operator", (old, new)))


@pytest.mark.parametrize(("depth", "message"), [(6, "at most 10000 values"), (12, "more than 200000 values")])
def test_aliases_cannot_multiply_a_value(tmp_path, depth, message):
    levels = "".join(f"    a{level}: &a{level} [{f'*a{level - 1}, ' * 9}]\n" for level in range(1, depth))
    folder = copy_resources(tmp_path, "operator", ("    max-length: 1000\n", f"    a0: &a0 x\n{levels}"))
    assert message in str(refuse(folder))
