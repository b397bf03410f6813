"""Runs the functions with which upgrade.sh replaces queues on a real cluster, and follows every message."""

import base64
import json
import time
from collections import defaultdict
from dataclasses import dataclass, field

import pika

from pytest_rmqha.upgrade.script.rendering import render_script
from tests.live.upgrade_script.operator_tools import Operator, wait_until
from tests.support.upgrade_scripts import make_plan
from tests.support.upgrades import load_files, write_cluster

SECTIONS = ("queues", "exchanges", "bindings", "policies", "parameters")
SETTINGS = """
run_on_host() { docker exec -i "%s-$1-1" "${@:2}"; }
main() {
  mkdir -p "$WORK_DIR/progress"
  MAY_HAVE_CHANGED=true
  %s
}
"""


@dataclass
class Case:
    """The definitions of one vhost before and after, and the messages that are published to it."""

    name: str
    old: dict
    new: dict
    messages: list = field(default_factory=list)
    """Each has an ``exchange``, a ``routing_key``, a ``count`` and ``properties``."""


@dataclass(frozen=True)
class Delivery:
    queue: str
    routing_key: str
    properties: pika.BasicProperties


def merge_definitions(cases, side):
    definitions = {"vhosts": [{"name": case.name} for case in cases]}
    for section in SECTIONS:
        definitions[section] = []
        for case in cases:
            definitions[section] += [{**entry, "vhost": case.name} for entry in getattr(case, side).get(section, [])]
    return definitions


class Replacement:
    """Declares the old definitions of the cases, and renders the script that leads to the new ones."""

    def __init__(self, project, folder, cases):
        self.project = project
        self.folder = folder
        self.cases = cases
        self.published = defaultdict(dict)
        """For each case, the message that each body belongs to."""

        old = merge_definitions(cases, "old")
        new = merge_definitions(cases, "new")
        deployed = load_files(write_cluster(folder / "old", **old))
        self.plan = make_plan(deployed, load_files(write_cluster(folder / "new", **new)))
        self.script = folder / "upgrade.sh"
        self.script.write_text(render_script(self.plan))
        self.script.chmod(0o755)
        self._declare(old)

    def _declare(self, definitions):
        everything = {"user": "shop", "configure": ".*", "write": ".*", "read": ".*"}
        permissions = [{**everything, "vhost": case.name} for case in self.cases]
        encoded = base64.b64encode(json.dumps({**definitions, "permissions": permissions}).encode()).decode()
        self.project.evaluate(f'ok = rabbit_definitions:import_raw(base64:decode("{encoded}")).')

    def make_operator(self, commands, settings=""):
        """Return an operator whose script runs these commands instead of the whole upgrade."""
        return Operator(self.script, self.folder, "shop", SETTINGS % (self.project.folder.name, commands) + settings)

    def connect(self, vhost):
        credentials = pika.PlainCredentials("shop", "example-only")
        address = self.project.get_address("mq1")
        return pika.BlockingConnection(pika.ConnectionParameters(address, 5672, vhost, credentials, heartbeat=0))

    def publish(self, case):
        with self.connect(case.name) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for message in case.messages:
                properties = pika.BasicProperties(**{"delivery_mode": 2, **message.get("properties", {})})
                for _ in range(message["count"]):
                    body = str(len(self.published[case.name])).zfill(message.get("size", 16)).encode()
                    channel.basic_publish(message["exchange"], message["routing_key"], body, properties, mandatory=True)
                    self.published[case.name][body] = message

    def list_queues(self):
        """Return the names of the queues in each vhost."""
        names = defaultdict(list)
        program = '[io:format("~s ~s~n", [V, Name]) || {resource, V, _, Name} <- rabbit_amqqueue:list_names()], ok.'
        for line in self.project.evaluate(program).splitlines()[:-1]:
            vhost, name = line.split()
            names[vhost].append(name)
        return names

    def drain(self, case, queues):
        """Return the deliveries of each body. All queues are read at once, because messages may still be expiring."""
        deliveries = defaultdict(list)
        last_delivery = time.monotonic()

        def receive(channel, delivery, properties, body):
            nonlocal last_delivery
            deliveries[body].append(Delivery(delivery.consumer_tag, delivery.routing_key, properties))
            channel.basic_ack(delivery.delivery_tag)
            last_delivery = time.monotonic()

        with self.connect(case.name) as connection:
            for queue in queues:
                channel = connection.channel()
                channel.basic_qos(prefetch_count=500)
                arguments = {"x-stream-offset": "first"} if queue.endswith("stream") else {}
                channel.basic_consume(queue, receive, consumer_tag=queue, arguments=arguments)
            last_delivery = time.monotonic()
            patience = 3
            while time.monotonic() - last_delivery < patience:
                connection.process_data_events(time_limit=0.1)
                if deliveries.keys() >= self.published[case.name].keys():
                    patience = 0.3  # only duplicates can still come
        return deliveries

    def list_shovels(self):
        return self.project.evaluate('rabbit_runtime_parameters:list_component(<<"shovel">>).').strip()

    def await_no_shovel(self):
        wait_until(lambda: self.list_shovels() == "[]")
