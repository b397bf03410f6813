"""A small deployment on 3.13, from which the tests of upgrades start."""

from __future__ import annotations

import json

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.queues.queue import Queue
from tests.support.inputs.small_deployments import MINORITY, write_files

ORDERS = "queue orders in vhost shop"


def define_queue(name="orders", **properties):
    return {"name": name, "vhost": "shop", "durable": True, "auto_delete": False, "arguments": {}, **properties}


def define_exchange(name="events", **properties):
    return {"name": name, "vhost": "shop", "type": "topic", "durable": True, "arguments": {}, **properties}


def define_policy(definition, name="rules", vhost="shop"):
    return {"name": name, "vhost": vhost, "pattern": "^orders", "apply-to": "queues", "definition": definition}


def report_queue(name="orders", *, policy=None, **properties):
    """Return a quorum queue with three replicas, as the management API reports it."""
    entry = define_queue(name, type="quorum", members=["a", "b", "c"], policy="rules")
    return Queue.from_api({**entry, "effective_policy_definition": policy, **properties})


def write_cluster(folder, settings="", *, brokers=3, **definitions):
    """Write the deployment and return its folder. ``settings`` are the first lines of rabbitmq.conf."""
    numbers = range(1, brokers + 1)
    peers = "".join(f"cluster_formation.classic_config.nodes.{number} = rabbit@mq{number}\n" for number in numbers)
    roles = ", ".join(f"mq{number}: broker" for number in numbers)
    export = {"vhosts": [{"name": "shop"}], "queues": [define_queue()], **definitions}
    files = {
        "rabbitmq.conf": settings + MINORITY + peers,
        "rmqha.yaml": f'version: "3.13"\nroles: {{{roles}}}\n',
        "definitions.json": json.dumps(export, indent=1),
    }
    write_files(folder, files)
    return folder


def write_record(folder, **host_facts):
    """Add the servers.yaml of ``rmqha collect``, in which only mq1 has these facts, and return the folder."""
    hosts = {f"mq{number}": {"ssh": f"mq{number}", "address": f"198.18.0.{number}"} for number in (1, 2, 3)}
    hosts["mq1"].update(host_facts)
    record = {"cluster": "shop", "hosts": hosts, "store": "mnesia", "feature_flags": {"quorum_queue": True}}
    write_files(folder, {"servers.yaml": json.dumps(record)})
    return folder


def write_compose_broker(folder, image="rabbitmq:3.13-management", **keys):
    """Write a Compose project with one broker, and return its folder."""
    volumes = {"data": None, "memory": {"driver_opts": {"type": "tmpfs", "device": "tmpfs"}}}
    project = {"services": {"mq1": {"image": image, "hostname": "mq1", **keys}}, "volumes": volumes}
    write_files(folder, {"compose.yaml": json.dumps(project)})
    return folder


def load_files(folder):
    return Configuration.of_deployment(load_deployment(folder))


def read_line(folder, location):
    """Return the line to which a location points, without its indentation and its final comma."""
    lines = (folder / location.file).read_text().splitlines()
    return lines[location.line - 1].strip(" ,")
