"""The saved upgrade.sh upgrades examples/upgrade, started with plain Compose.

This needs the official images of 3.13, 4.2 and 4.3, or their imitations under those tags (../official/README.md).
"""

import json
import re
import secrets
import shutil
import subprocess
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.adapters import leftovers
from pytest_rmqha.backends.containers.adapters.engine import Engine
from tests.contract.small_run import free_subnet, owned
from tests.live.upgrade_script import operator_tools
from tests.live.upgrade_script.operator_tools import KILLED, REFUSED, Clients, Operator, read_messages, wait_until

pytestmark = pytest.mark.timeout(2400)

EXAMPLE = Path(__file__).parents[3] / "examples/upgrade"
BROKERS = ("mq1", "mq2", "mq3")
REHEARSED = re.compile(r"# The rehearsal used RabbitMQ ((\d+)\.(\d+)\S+) with Erlang (\S+)\.")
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

    def compose(self, *arguments):
        command = ["docker", "compose", *arguments]
        return subprocess.run(command, cwd=self.folder, input="", stdout=subprocess.PIPE, text=True, check=True).stdout

    def control(self, *arguments):
        return self.compose("exec", "-T", "mq1", "rabbitmqctl", *arguments)

    def start(self):
        self.compose("up", "--detach")
        wait_until(lambda: self.compose("logs").count("Server startup complete") >= len(BROKERS))
        self.control("await_online_nodes", "3")
        self.compose("cp", "definitions.json", "mq1:/tmp/")
        self.control("import_definitions", "/tmp/definitions.json")
        wait_until(lambda: "mail" in self.control("eval", "rabbit_binding:list_explicit()."))
        self.control("add_user", "shop", "example-only")
        self.control("set_permissions", "-p", "shop", "shop", ".*", ".*", ".*")

    def read_state(self):
        containers = [self.engine.client.containers.get(name) for name in self.compose("ps", "-aq").split()]
        return [container.attrs["State"] for container in containers]

    def read_metadata(self):
        return self.control("eval", "{maps:keys(rabbit_feature_flags:list(enabled)), rabbit_policy:list()}.")


@pytest.fixture(scope="module")
def script(tmp_path_factory):
    reports = tmp_path_factory.mktemp("reports")
    return operator_tools.rehearse(EXAMPLE / "mirrored", reports, "--new-config", EXAMPLE / "quorum")


@pytest.fixture
def project(script, tmp_path):
    project = Project(tmp_path)
    try:
        project.start()
        yield project
    finally:
        (tmp_path / "brokers.log").write_text(project.compose("logs"))
        leftovers.take_down(project.engine.run)
        project.compose("down", "--volumes", "--timeout=0")


@pytest.fixture
def operator(script, project, tmp_path):
    settings = [f"PROJECT_DIR={project.folder}"]
    for rabbitmq, major, minor, erlang in REHEARSED.findall(script.read_text()):
        values = {"RABBITMQ": rabbitmq, "ERLANG": erlang, "IMAGE": f"rabbitmq:{major}.{minor}-management"}
        settings += [f"{prefix}_{major}_{minor}={value}" for prefix, value in values.items()]
    return Operator(script, tmp_path, "shop", "\n".join(settings))


def test_script_changes_nothing_in_a_cluster_that_was_not_rehearsed(project, operator):
    def require_refusal(reason):
        before = project.read_state()
        assert operator.run() == REFUSED
        assert reason in operator.output
        assert project.read_state() == before

    metadata = project.read_metadata()
    file = project.folder / "compose.yaml"
    original = file.read_text()
    file.write_text(original.replace("example-only", "another-cookie"))
    require_refusal("was not started from these Compose files")
    file.write_text(original)

    project.control("set_policy", "-p", "shop", "unknown", "^x", '{"ha-mode": "all"}')
    require_refusal("policy unknown in vhost shop is mirrored")
    project.control("clear_policy", "-p", "shop", "unknown")

    project.compose("stop", "mq3")
    require_refusal("mq3 is not running")
    project.compose("start", "mq3")
    wait_until(lambda: project.compose("logs", "mq3").count("Server startup complete") == 2)
    assert project.read_metadata() == metadata

    project.control("clear_policy", "-p", "shop", "mirrored")
    project.control("enable_feature_flag", "--experimental", "khepri_db")
    metadata = project.read_metadata()
    require_refusal("on khepri")
    assert project.read_metadata() == metadata


def test_script_upgrades_under_load_although_it_is_killed(project, operator):
    clients = project.clients
    publishers = {key: clients.start("publish", "events", key) for key in ("orders", "mail", "audit")}
    auditor = clients.start("consume", "audit")
    wait_until(lambda: all(map(read_messages, publishers.values())))

    def pause_or_resume(question):
        for key in ("orders", "mail"):
            if "Stop the publishers" in question:
                publishers[key].stop(timeout=0)
            elif "Start the clients" in question:
                publishers[key].start()

    # The broker is stopped.
    assert operator.run(lambda: operator.has_done("backup-mq2-before-upgrade")) == KILLED
    # The operator says yes, but has not stopped the publishers.
    assert operator.run(lambda: "Waiting for the clients to disconnect" in operator.output) == KILLED
    assert "Moving" not in operator.output
    operator.on_question = pause_or_resume
    # The shovels run; a container is being replaced; a broker is being drained; the metadata is being migrated.
    assert operator.run(lambda: "Moving" in operator.output) == KILLED
    assert operator.run(lambda: "to mail.quorum" in operator.output) == KILLED
    assert operator.run(lambda: "mq1-1  Recreate" in operator.output) == KILLED
    assert operator.run(lambda: "rabbit@mq3 into maintenance" in operator.output) == KILLED
    assert operator.run(lambda: "Enabling the feature flag khepri_db" in operator.output, delay=1.5) == KILLED
    assert operator.run() == 0

    status = json.loads(project.control("cluster_status", "--formatter=json"))
    assert [versions["rabbitmq_version"][:4] for versions in status["versions"].values()] == ["4.3."] * 3
    queues = project.control("--silent", "list_queues", "-p", "shop", "name", "type").splitlines()
    assert sorted(queues) == ["audit\tquorum", "mail.quorum\tquorum", "orders\tquorum"]
    assert len(list(operator.work.glob("*.tar"))) >= 9
    clients.require_no_loss(publishers["audit"], auditor)
    clients.require_no_loss(publishers["orders"], clients.start("consume", "orders"))
    clients.require_no_loss(publishers["mail"], clients.start("consume", "mail.quorum"))

    upgraded = project.read_state()
    assert operator.run() == 0
    project.compose("up", "--detach")
    assert project.read_state() == upgraded
