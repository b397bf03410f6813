"""examples/upgrade/mirrored, started with plain Compose. It needs the official image of 3.13, or its imitation."""

import contextlib
import secrets
import shutil
import subprocess
from pathlib import Path

from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.engine import Engine
from tests.contract.small_run import free_subnet, owned
from tests.live.upgrade_script.operator_tools import Clients, wait_until

EXAMPLE = Path(__file__).parents[3] / "examples/upgrade"
BROKERS = ("mq1", "mq2", "mq3")
# On an internal network, looking up a stopped container otherwise takes 20 s (docs/known-behaviour.md).
SHORT_DNS_TIMEOUT = "  dns_opt: ['timeout:1', 'attempts:1']\n"
NETWORK = "networks: {default: {internal: true, ipam: {config: [{subnet: %s}]}}}\n"


class Project:
    def __init__(self, parent):
        self.engine = Engine(f"script-{secrets.token_hex(3)}")
        self.folder = parent / self.engine.run
        shutil.copytree(EXAMPLE / "mirrored", self.folder)
        file = self.folder / "compose.yaml"
        services = file.read_text().replace("&broker\n", f"&broker\n{SHORT_DNS_TIMEOUT}")
        file.write_text(services + NETWORK % free_subnet(self.engine))
        access = (",".join(BROKERS), "shop", "example-only", "shop")
        self.clients = Clients(self.engine, f"{self.folder.name}_default", owned(self.engine.run), access)

    def compose(self, *arguments, text=""):
        command = ["docker", "compose", *arguments]
        return subprocess.run(
            command, cwd=self.folder, input=text, stdout=subprocess.PIPE, text=True, check=True
        ).stdout

    def control(self, *arguments):
        return self.compose("exec", "-T", "mq1", "rabbitmqctl", *arguments)

    def evaluate(self, program):
        return self.compose("exec", "-T", "mq1", "rabbitmqctl", "eval", text=program)

    def start(self):
        self.compose("up", "--detach")
        wait_until(lambda: self.compose("logs").count("Server startup complete") >= len(BROKERS), seconds=300)
        self.control("await_online_nodes", "3")
        self.compose("cp", "definitions.json", "mq1:/tmp/")
        self.control("import_definitions", "/tmp/definitions.json")
        wait_until(lambda: "mail" in self.control("eval", "rabbit_binding:list_explicit()."))
        self.control("add_user", "shop", "example-only")
        self.control("set_permissions", "-p", "shop", "shop", ".*", ".*", ".*")

    def get_container(self, broker):
        return self.engine.client.containers.get(f"{self.folder.name}-{broker}-1")

    def get_address(self, broker):
        (network,) = self.get_container(broker).attrs["NetworkSettings"]["Networks"].values()
        return network["IPAddress"]

    def read_state(self):
        containers = [self.engine.client.containers.get(name) for name in self.compose("ps", "-aq").split()]
        return [container.attrs["State"] for container in containers]

    def read_metadata(self):
        return self.control("eval", "{maps:keys(rabbit_feature_flags:list(enabled)), rabbit_policy:list()}.")


@contextlib.contextmanager
def start_project(parent):
    project = Project(parent)
    try:
        project.start()
        yield project
    finally:
        (parent / "brokers.log").write_text(project.compose("logs"))
        leftovers.take_down(project.engine.run)
        project.compose("down", "--volumes", "--timeout=0")
