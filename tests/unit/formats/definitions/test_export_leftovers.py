"""A copy lacks the keys that its brokers would refuse to import, and nothing else."""

import json

import pytest

from pytest_rmqha.backends.containers.differences.substitutions import describe_as_run
from pytest_rmqha.formats.definitions.leftovers import NO_LEFTOVERS, PERMITS_MASTER_LOCATOR
from tests.support.inputs.balancer_pair import list_all_findings, write_pair
from tests.support.inputs.read_folders import read_stack


def build_policy(name, definition):
    return {"vhost": "/", "name": name, "pattern": ".*", "priority": 1, "definition": definition}


def build_queue(name, arguments):
    return {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": arguments}


def build_operator_policy(name, definition):
    return {"vhost": "/", "component": "operator_policy", "name": name, "value": {"definition": definition}}


EXPORT = {
    "rabbit_version": "4.3.1",
    "vhosts": [{"name": "/"}],
    "policies": [
        build_policy("ha", {"ha-mode": "all", "ha-sync-mode": "automatic"}),
        build_policy("mixed", {"ha-mode": "all", "max-length": 5000, "queue-mode": "lazy"}),
        build_policy("placed", {"queue-master-locator": "min-masters"}),
    ],
    "parameters": [
        build_operator_policy("only", {"ha-mode": "all"}),
        build_operator_policy("limit", {"ha-mode": "all", "max-length": 9000}),
    ],
    "queues": [
        build_queue("old", {"x-queue-version": 1, "x-queue-master-locator": "random", "x-max-priority": 3}),
        build_queue("new", {"x-queue-version": 2}),
    ],
}


def read_export(folder, version, *settings):
    changes = [("rmqha.yaml", "3.13", version), ("export.json", "", json.dumps(EXPORT))]
    changes += [("rabbitmq.conf", "", f"{setting}\n") for setting in settings]
    return read_stack(write_pair(folder, changes))


def import_export(stack):
    files = stack.files
    return files.find_leftovers(files.definitions[0], stack.settings.version).omit_from(EXPORT)


def test_refused_keys_are_left_out_and_each_policy_still_applies_to_the_same_queues(tmp_path):
    imported = import_export(read_export(tmp_path, "4.3"))

    assert [policy["definition"] for policy in imported["policies"]] == [
        {"queue-mode": "default"},
        {"queue-mode": "lazy", "max-length": 5000},
        {"queue-mode": "default"},
    ]
    assert [parameter["value"]["definition"] for parameter in imported["parameters"]] == [{"max-length": 9000}]
    assert [queue["arguments"] for queue in imported["queues"]] == [{"x-max-priority": 3}, {"x-queue-version": 2}]


def test_binding_of_an_exclusive_queue_is_left_out(tmp_path):
    files = read_export(tmp_path, "4.0").files
    bindings = [{"vhost": "/", "destination": name, "destination_type": "queue"} for name in ("new", "amq.gen-x")]

    imported = files.find_leftovers(files.definitions[0], "4.0").omit_from({"bindings": bindings})

    assert imported["bindings"] == bindings[:1]


def test_keys_that_the_brokers_accept_stay(tmp_path):
    assert import_export(read_export(tmp_path / "a", "3.13")) == EXPORT
    assert import_export(read_export(tmp_path / "b", "4.0"))["queues"] == EXPORT["queues"]
    permitted = import_export(read_export(tmp_path / "c", "4.3", f"{PERMITS_MASTER_LOCATOR} = true"))
    assert permitted["policies"][2] == EXPORT["policies"][2]


def test_what_the_copy_lacks_is_a_substitution(tmp_path):
    stack = read_export(tmp_path, "4.3")

    substitutions = describe_as_run(stack.files.deployment, stack.settings).substitutions

    assert any("ha-mode and ha-sync-mode of policy ha in vhost /" in text for text in substitutions)


@pytest.mark.parametrize("is_loaded", [False, True])
def test_only_a_file_that_is_loaded_at_boot_stops_the_brokers(is_loaded, tmp_path):
    settings = ["load_definitions = /etc/rabbitmq/export.json"] if is_loaded else []
    files = read_export(tmp_path, "4.3", *settings).files

    texts = [finding.text for finding in list_all_findings(tmp_path) if finding.rule.endswith("mirroring-removed")]

    assert {"does not boot" in text for text in texts} == {is_loaded}
    assert (files.find_leftovers(files.definitions[0], "4.3") == NO_LEFTOVERS) is is_loaded
