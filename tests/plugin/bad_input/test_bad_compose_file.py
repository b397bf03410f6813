"""A Compose file that is invalid or describes no topology is refused before the engine is contacted."""

from __future__ import annotations

import subprocess
import textwrap

import pytest

from pytest_rmqha.settings.image_spec import image_specs
from tests.plugin.bad_input.conftest import World

GOOD = """
services:
  mq1:
    image: rmqha/broker:3.10
    hostname: mq1
    labels: {rmqha.role: broker}
    networks: {stack: {ipv4_address: 198.18.7.11}}
  mq2:
    image: rmqha/broker:3.10
    hostname: mq2
    labels: {rmqha.role: broker}
    networks: {stack: {ipv4_address: 198.18.7.12}}
  lb1:
    image: rmqha/balancer:bookworm
    hostname: lb1
    labels: {rmqha.role: balancer, rmqha.vip: 198.18.7.20}
    networks: {stack: {ipv4_address: 198.18.7.21}}
  lb2:
    image: rmqha/balancer:bookworm
    hostname: lb2
    labels: {rmqha.role: balancer, rmqha.vip: 198.18.7.20}
    networks: {stack: {ipv4_address: 198.18.7.22}}
networks:
  stack:
    ipam: {config: [{subnet: 198.18.7.0/24}]}
"""
FILE = "compose file: got */own.yaml; expected a file that 'docker compose config' accepts. To do: correct this error: "


def edit_file(old: str, new: str) -> str:
    assert GOOD.count(old) == 1, old
    return GOOD.replace(old, new)


REJECTED_BY_COMPOSE = {
    "a tab as indentation": "services:\n\tmq1: {}\n",
    "an unclosed bracket": edit_file(
        "{rmqha.role: broker}\n    networks: {stack: {ipv4_address: 198.18.7.11}}", "{rmqha"
    ),
    "an empty file": "",
    "binary content": b"\xff\xfe\x00services",
    "a misspelt key": edit_file("hostname: mq1", "hostnam: mq1"),
    "a service without an image": edit_file("    image: rmqha/broker:3.10\n    hostname: mq2\n", "    hostname: mq2\n"),
    "a network that is not declared": edit_file("{stack: {ipv4_address: 198.18.7.11}}", "[stak]"),
    "a missing included file": "include: [none.yaml]\n",
    "a malformed variable": edit_file("hostname: mq1", "hostname: mq1${"),
}


@pytest.mark.slow
@pytest.mark.parametrize("text", REJECTED_BY_COMPOSE.values(), ids=REJECTED_BY_COMPOSE.keys())
def test_refusal_quotes_the_error_of_compose(world: World, text: str | bytes) -> None:
    """The wording differs between versions, so the installed Compose is asked for it."""
    file = world.write("own.yaml", text)
    command = ["docker", "compose", "-f", str(file), "config"]
    compose = subprocess.run(command, capture_output=True, text=True, timeout=30, env=world.environment)
    last_line = compose.stderr.strip().splitlines()[-1]

    result = world.pytest("--rmq-topology=./own.yaml")

    world.refuses(result, f"ERROR: {FILE}*")
    assert " ".join(last_line.split()) in result.err


CASES = {
    "brokers of two images": (
        edit_file("image: rmqha/broker:3.10\n    hostname: mq2", "image: rabbitmq:3.13\n    hostname: mq2"),
        (
            "images of the brokers in topology own: got rmqha/broker:3.10 (mq1), rabbitmq:3.13 (mq2); "
            "expected one image for all brokers. To do: use the same image in each service; "
            "mixed versions are not supported."
        ),
    ),
    "no label at all": (
        GOOD.replace("labels: {rmqha.role: broker}", "labels: {}"),
        (
            "brokers in topology own: got none among lb1, lb2, mq1, mq2; "
            "expected at least one service with the label rmqha.role: broker. "
            "To do: add the label to each service that runs RabbitMQ."
        ),
    ),
    "one label forgotten": (
        edit_file("hostname: mq2\n    labels: {rmqha.role: broker}", "hostname: mq2"),
        (
            "label rmqha.role of service mq2 in topology own: got none; "
            "expected broker, as on mq1, which uses the same image. "
            "To do: add the label, or remove the service from network stack if it is not part of the stack."
        ),
    ),
    "an unknown role": (
        edit_file(
            "hostname: mq2\n    labels: {rmqha.role: broker}", "hostname: mq2\n    labels: {rmqha.role: brocker}"
        ),
        (
            "label rmqha.role of service mq2 in topology own: got brocker; "
            "expected broker, balancer, client, toxiproxy. "
            "To do: write broker, or remove the label if the service is not part of the stack."
        ),
    ),
    "an unknown type of node": (
        edit_file(
            "hostname: mq2\n    labels: {rmqha.role: broker}",
            "hostname: mq2\n    labels: {rmqha.role: broker, rmqha.node-type: disk}",
        ),
        (
            "label rmqha.node-type of service mq2 in topology own: got disk; expected disc, ram. To do: write disc; "
            "without the label a broker is a disc node."
        ),
    ),
    "the same address twice": (
        edit_file("198.18.7.12", "198.18.7.11"),
        (
            "address of mq1 and mq2 in topology own: got 198.18.7.11; "
            "expected a unique address. To do: give each its own address."
        ),
    ),
    "the VIP is a balancer's own address": (
        GOOD.replace("198.18.7.20", "198.18.7.21"),
        (
            "address of lb1 and the VIP in topology own: got 198.18.7.21; "
            "expected a unique address. To do: give each its own address."
        ),
    ),
    "the gateway's address": (
        edit_file("198.18.7.12", "198.18.7.1"),
        (
            "address of the gateway and mq2 in topology own: got 198.18.7.1; "
            "expected a unique address. "
            "To do: give each its own address."
        ),
    ),
    "the broadcast address": (
        edit_file("198.18.7.12", "198.18.7.255"),
        (
            "address of service mq2 in topology own: got 198.18.7.255; "
            "expected neither the first nor the last address of 198.18.7.0/24. To do: choose another address."
        ),
    ),
    "an address outside the subnet": (
        edit_file("198.18.7.12", "198.18.8.12"),
        (
            "address of service mq2 in topology own: got 198.18.8.12; expected an address in 198.18.7.0/24. "
            "To do: correct the address or the subnet of the network."
        ),
    ),
    "no address": (
        edit_file("{stack: {ipv4_address: 198.18.7.12}}", "[stack]"),
        (
            "address of service mq2 in topology own: got none; expected an address in 198.18.7.0/24. "
            "To do: add 'networks: {stack: {ipv4_address: ...}}', "
            "because configuration files refer to fixed addresses."
        ),
    ),
    "two subnets of one network": (
        edit_file("[{subnet: 198.18.7.0/24}]", "[{subnet: 198.18.7.0/24}, {subnet: 198.18.9.0/24}]"),
        (
            "subnet of network stack in topology own: got 198.18.7.0/24, 198.18.9.0/24; "
            "expected exactly one IPv4 subnet. To do: give the network one ipam subnet, e.g. 198.18.40.0/24."
        ),
    ),
    "a member on two networks": (
        edit_file("{stack: {ipv4_address: 198.18.7.12}}", "{stack: {ipv4_address: 198.18.7.12}, default: {}}"),
        "networks of service mq2 in topology own: got default, stack; expected exactly one. To do: keep one network, *",
    ),
    "members on different networks": (
        edit_file("{stack: {ipv4_address: 198.18.7.22}}", "[default]"),
        (
            "network of service lb2 in topology own: got default; expected stack, the network of service mq1. "
            "To do: put all brokers and balancers on one network."
        ),
    ),
    "no subnet": (
        edit_file("ipam: {config: [{subnet: 198.18.7.0/24}]}", "internal: true"),
        "subnet of network stack in topology own: got none; expected exactly one IPv4 subnet. To do: *",
    ),
    "an IPv6 subnet": (
        edit_file("198.18.7.0/24", "fd00:7::/64"),
        "subnet of network stack in topology own: got fd00:7::/64; expected an IPv4 subnet. To do: *",
    ),
    "a subnet with host bits": (
        edit_file("198.18.7.0/24", "198.18.7.1/24"),
        ("subnet of network stack in topology own: got 198.18.7.1/24; expected an IPv4 subnet. To do: *198.18.7.1/24*"),
    ),
    "one balancer without a VIP": (
        edit_file(
            "hostname: lb2\n    labels: {rmqha.role: balancer, rmqha.vip: 198.18.7.20}",
            "hostname: lb2\n    labels: {rmqha.role: balancer}",
        ),
        (
            "label rmqha.vip of balancer lb2 in topology own: got none; expected an address in 198.18.7.0/24. "
            "To do: set the label to the VIP that keepalived manages, the same on each balancer."
        ),
    ),
    "two different VIPs": (
        edit_file(
            "hostname: lb2\n    labels: {rmqha.role: balancer, rmqha.vip: 198.18.7.20}",
            "hostname: lb2\n    labels: {rmqha.role: balancer, rmqha.vip: 198.18.7.29}",
        ),
        (
            "label rmqha.vip of balancer lb2 in topology own: got 198.18.7.29; "
            "expected 198.18.7.20, as on balancer lb1. To do: name the same VIP on each balancer."
        ),
    ),
    "a host name as VIP": (
        GOOD.replace("198.18.7.20", "vip.example"),
        (
            "label rmqha.vip in topology own: got vip.example; expected an IPv4 address in 198.18.7.0/24. "
            "To do: correct the address."
        ),
    ),
    "the same host name twice": (
        edit_file("hostname: mq2", "hostname: mq1"),
        (
            "host name of mq1 and mq2 in topology own: got mq1; expected a unique host name. "
            "To do: give each its own host name."
        ),
    ),
    "no host name": (
        edit_file("    hostname: mq2\n", ""),
        (
            "host name of service mq2 in topology own: got none; "
            "expected a host name, which brokers and balancers use to find each other. "
            "To do: add 'hostname: mq2' to the service."
        ),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(("text", "message"), CASES.values(), ids=CASES.keys())
def test_invalid_compose_file_is_refused(world: World, text: str | bytes, message: str) -> None:
    world.write("own.yaml", text)

    result = world.pytest("--rmq-topology=./own.yaml")

    world.refuses(result, f"ERROR: {message}")


IN_A_PLAN = {
    "a list of services": (
        "services: [mq1, mq2]\n",
        "services in Compose file */own.yaml: got a malformed value; expected Compose syntax. To do: *",
    ),
    "a string as service": (
        "services: {mq1: rabbitmq}\n",
        "service mq1 in Compose file */own.yaml: got a malformed value; expected Compose syntax. To do: *",
    ),
    "a tab as indentation": (
        "services:\n\tmq1: {}\n",
        "compose file: got */own.yaml; expected a readable Compose file. To do: correct it: *",
    ),
    "a string as document": (
        "services",
        "compose file: got */own.yaml; expected a mapping with services and networks. To do: specify a Compose file.",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(("text", "message"), IN_A_PLAN.values(), ids=IN_A_PLAN.keys())
def test_plan_refuses_an_invalid_compose_file_without_docker(world: World, text: str, message: str) -> None:
    world.write("own.yaml", textwrap.dedent(text))
    world.environment["PATH"] = ""

    world.refuses(world.pytest("--rmq-topology=./own.yaml", "--rmq-plan"), f"ERROR: {message}")


@pytest.mark.slow
def test_image_of_the_compose_file_is_used(world: World) -> None:
    world.write("own.yaml", GOOD.replace("rmqha/broker:3.10", "rabbitmq:3.13"))
    world.engine.images = {spec.tag: [] for spec in image_specs("3.10", {})}

    result = world.pytest("--rmq-topology=./own.yaml", "--rmq-no-fetch")

    world.refuses(
        result,
        "ERROR: images: got no rabbitmq:3.13 on the engine; expected images that were pulled or built before the run. "
        "To do: run 'rmqha images build --broker-image rabbitmq:3.13 --version 3.13' first.",
    )


def test_header_names_the_image_of_the_file_unless_an_option_overrides_it(world: World) -> None:
    world.write("own.yaml", GOOD.replace("rmqha/balancer:bookworm", "mine/balancer:1"))
    world.environment["PATH"] = ""
    line = "balancer image: mine/balancer:1 (from the Compose file)"

    assert line in world.pytest("--rmq-topology=./own.yaml", "--rmq-plan").out
    result = world.pytest("--rmq-topology=./own.yaml", "--rmq-plan", "--rmq-balancer-image=mine/other:2")
    assert result.code == 0 and line not in result.out


def test_a_shipped_topology_is_planned_without_docker(world: World) -> None:
    world.environment["PATH"] = ""

    result = world.pytest("--rmq-topology=3node", "--rmq-plan")

    assert result.code == 0 and "N1" in result.out.split(), result
    assert "(from the Compose file)" not in result.out
