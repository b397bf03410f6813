"""The saved upgrade.sh upgrades examples/upgrade, started with plain Compose.

This needs the official images of 3.13, 4.2 and 4.3, or their imitations under those tags (../official/README.md).
"""

import json
import re

import pytest

from tests.live.upgrade_script import operator_tools
from tests.live.upgrade_script.operator_tools import KILLED, REFUSED, Operator, read_messages, wait_until
from tests.live.upgrade_script.project import EXAMPLE, start_project

pytestmark = pytest.mark.timeout(2400)

REHEARSED = re.compile(r"# The rehearsal used RabbitMQ ((\d+)\.(\d+)\S+) with Erlang (\S+)\.")


@pytest.fixture(scope="module")
def script(tmp_path_factory):
    reports = tmp_path_factory.mktemp("reports")
    return operator_tools.rehearse(EXAMPLE / "mirrored", reports, "--new-config", EXAMPLE / "quorum")


@pytest.fixture
def project(script, tmp_path):
    with start_project(tmp_path) as running:
        yield running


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


def test_restore_reverts_a_finished_upgrade(project, operator):
    backlogs = [project.clients.start("publish", "events", key) for key in ("orders", "audit")]
    wait_until(lambda: all(len(read_messages(publisher)) > 200 for publisher in backlogs))
    for publisher in backlogs:
        publisher.kill()
    queues = project.control("--silent", "list_queues", "-p", "shop", "name", "type")

    assert operator.run(options=["--full-backup"]) == 0
    later = project.clients.start("publish", "events", "audit")
    wait_until(lambda: read_messages(later))
    later.kill()
    assert operator.run(lambda: "Restoring the data of mq2" in operator.output, options=["--restore"]) == KILLED
    assert operator.run() == REFUSED
    assert operator.run(options=["--restore"]) == 0

    assert "every durable queue has as many messages as at the backup" in operator.output
    status = json.loads(project.control("cluster_status", "--formatter=json"))
    assert [versions["rabbitmq_version"][:5] for versions in status["versions"].values()] == ["3.13."] * 3
    assert sorted(project.control("--silent", "list_queues", "-p", "shop", "name", "type").splitlines()) == sorted(
        queues.splitlines()
    )
    assert "rabbit@mq1.before-restore-" in project.compose("exec", "-T", "mq1", "ls", "/var/lib/rabbitmq/mnesia")
    consumers = [project.clients.start("consume", name) for name in ("orders", "audit")]
    wait_until(lambda: read_messages(*backlogs) <= read_messages(*consumers))
    assert read_messages(later).isdisjoint(read_messages(*consumers))
