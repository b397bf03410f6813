"""What is declared after a step, and how a refusal is reported. The replies are those of RabbitMQ 4.3."""

import importlib

import pytest

from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.stack.state import list_definitions
from tests.support.upgrade_sources import make_sources
from tests.support.upgrades import ORDERS, define_exchange, define_queue, read_line

DEPRECATED = "it closes the connection with 541 INTERNAL_ERROR - Feature `{}` is deprecated"
INVALID = (
    "it closes the channel with 406 PRECONDITION_FAILED - invalid arg 'x-queue-version' for queue '{}' in vhost '{}'"
)
VERSION_1 = {"x-queue-version": 1}


@pytest.fixture
def declarations():
    return importlib.import_module("pytest_rmqha.upgrade.rehearsal.declarations")


class Broker:
    """Refuses transient queues, new queues of version 1, new priority queues of type quorum and loose bindings."""

    def __init__(self, default_type="undefined"):
        self.vhosts = {"shop": {"default_queue_type": default_type}}

    def get(self, path, _timeout):
        return self.vhosts[path.removeprefix("vhosts/")]

    def ask(self, _method, path, body, timeout):
        self.get(path, timeout).update(body)

    def put_vhost(self, vhost):
        self.vhosts[vhost] = {}

    def delete_vhost(self, vhost):
        del self.vhosts[vhost]

    def declare(self, vhost, entries):
        is_new = vhost != "shop"
        is_quorum = self.vhosts[vhost].get("default_queue_type") == "quorum"
        queues = set()
        replies = {}
        for description, entry in entries.items():
            if entry["section"] == "bindings":
                if entry["destination"] not in queues:
                    replies[description] = "NOT_FOUND"
            elif not entry["durable"]:
                replies[description] = DEPRECATED.format("transient_nonexcl_queues")
            elif is_new and entry["arguments"] == VERSION_1:
                replies[description] = INVALID.format(entry["name"], vhost)
            elif is_new and is_quorum and "x-max-priority" in entry["arguments"]:
                replies[description] = "PRECONDITION_FAILED"
            else:
                queues.add(entry["name"])
        return replies


def export(*queues, exchanges=()):
    """Return the state of a cluster in which each queue has a binding."""
    binding = {"vhost": "shop", "source": "amq.topic", "destination_type": "queue", "routing_key": "", "arguments": {}}
    bindings = [{**binding, "destination": queue["name"]} for queue in queues]
    return dict(list_definitions({"queues": queues, "bindings": bindings, "exchanges": exchanges}))


def test_files_override_the_export_and_add_transient_queues(declarations, tmp_path):
    sources = make_sources(tmp_path, queues=[define_queue(), define_queue("control", durable=False)])
    state = export(define_queue(arguments={"x-queue-type": "classic"}))

    entries = declarations.collect_declarations(state, sources, ())

    assert entries[ORDERS]["arguments"] == {}
    assert [entry["section"] for entry in entries.values()] == ["queues", "queues", "bindings"]


def test_built_in_objects_and_deleted_queues_are_not_declared(declarations, tmp_path):
    state = export(define_queue(), exchanges=[define_exchange(name) for name in ("", "amq.topic", "events")])

    entries = declarations.collect_declarations(state, make_sources(tmp_path), [ORDERS])

    assert list(entries) == ["exchange events in vhost shop"]


def test_each_refused_queue_is_reported_without_its_bindings(declarations):
    broker = Broker()
    refused = [define_queue(arguments=VERSION_1), define_queue("control", durable=False)]
    state = export(define_queue("sound"), define_queue("alike"), *refused)

    refusals = declarations.declare_all(broker, state, "rmqha-empty", "classic")

    assert set(refusals) == {ORDERS, "queue control in vhost shop"}
    assert refusals[ORDERS] == declarations.Refusal(INVALID.format("orders", "shop"), is_only_afresh=True)
    assert not refusals["queue control in vhost shop"].is_only_afresh
    assert list(broker.vhosts) == ["shop"]


@pytest.mark.parametrize(
    ("of_vhost", "of_broker", "refused"),
    [("quorum", "classic", [ORDERS]), ("undefined", "quorum", [ORDERS]), ("classic", "quorum", [])],
)
def test_empty_vhost_has_the_default_queue_type_of_the_users(declarations, of_vhost, of_broker, refused):
    state = export(define_queue(arguments={"x-max-priority": 5}))

    assert list(declarations.declare_all(Broker(of_vhost), state, "rmqha-empty", of_broker)) == refused


@pytest.mark.parametrize(
    ("reply", "line"),
    [
        (DEPRECATED.format("transient_nonexcl_queues"), '"durable": false'),
        (DEPRECATED.format("queue_master_locator"), '"x-queue-master-locator": "min-masters"'),
        (INVALID.format("orders", "shop"), '"x-queue-version": 1'),
        ("it refuses connections to the vhost", '"name": "orders"'),
    ],
)
def test_refusal_points_to_the_property_that_the_reply_names(declarations, tmp_path, reply, line):
    queue = define_queue(durable=False, arguments={"x-queue-master-locator": "min-masters", **VERSION_1})
    sources = make_sources(tmp_path, queues=[define_queue("other"), queue])

    finding = declarations.explain_refusal(ORDERS, queue, declarations.Refusal(reply, is_only_afresh=True), sources)

    assert finding.impact == "breaks_applications"
    assert finding.text.endswith(f"{ORDERS} in an empty vhost: {reply}")
    assert read_line(tmp_path, finding.location) == line


RECORD = """\
cluster: shop
hosts:
  mq1: {{ssh: mq1, address: 198.18.60.11}}
transient_queues:
- vhost: gone
  name: replies
- vhost: shop
  name: {name}
"""
ALIVENESS_CHECK = "#!/bin/sh\n# Asks api/aliveness-test.\ncurl http://127.0.0.1:15672/api/aliveness-test/shop\n"
ONLY_THE_VHOST = {"vhost shop": {"section": "vhosts", "name": "shop"}}


def make_collected_sources(folder, name):
    folder.mkdir(exist_ok=True)
    (folder / "servers.yaml").write_text(RECORD.format(name=name))
    return make_sources(folder, queues=[])


def add_aliveness_check(sources, folder):
    path = folder / "check.sh"
    path.write_text(ALIVENESS_CHECK)
    members = sources.configuration.members
    members["mq1"] = [*members["mq1"], read_file(path, "/etc/check.sh")]
    return sources


def explain_only_refusal(declarations, sources):
    entries = declarations.collect_declarations(ONLY_THE_VHOST, sources, ())
    [(description, refusal)] = declarations.declare_all(Broker(), entries, "empty", "classic").items()
    return declarations.explain_refusal(description, entries[description], refusal, sources)


@pytest.mark.parametrize("name", ["worker.control", "amq.gen-Jx7"])
def test_collected_transient_queue_is_declared_and_blamed_at_its_line(declarations, tmp_path, name):
    finding = explain_only_refusal(declarations, make_collected_sources(tmp_path, name))

    assert finding.is_blocking
    assert read_line(tmp_path, finding.location) == f"name: {name}"


def test_queue_of_the_aliveness_check_is_blamed_on_that_check(declarations, tmp_path):
    sources = add_aliveness_check(make_collected_sources(tmp_path, "aliveness-test"), tmp_path)

    location = explain_only_refusal(declarations, sources).location

    assert read_line(tmp_path, location).startswith("curl")
    assert "applications" not in location.fix


def test_queue_of_the_aliveness_check_is_declared_until_the_check_is_replaced(declarations, tmp_path):
    with_check = add_aliveness_check(make_collected_sources(tmp_path / "old", "aliveness-test"), tmp_path)
    without_check = make_collected_sources(tmp_path / "new", "aliveness-test")
    entries = declarations.collect_declarations(ONLY_THE_VHOST, without_check, ())

    assert declarations.omit_replaced_check(entries, with_check, without_check) == {}
    assert declarations.omit_replaced_check(entries, with_check, with_check) == entries
    assert declarations.omit_replaced_check(entries, without_check, without_check) == entries
