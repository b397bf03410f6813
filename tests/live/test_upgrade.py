"""``rmqha upgrade`` on deployments with a known result.

These need the official images of 3.13 and 4.2, or their imitations under those tags (official/README.md). The tests of
Celery need ``make apps APPS=celery``.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.servers.imitation import HOSTS as SERVER_HOSTS
from tests.servers.imitation import start_servers

pytestmark = pytest.mark.timeout(1500)

CELERY = Path(__file__).parents[2] / "examples/apps/celery/defaults.yaml"
HOSTS = ("bus-a", "bus-b", "bus-c")
NOT_SAFE = 1
SETTINGS = """\
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@bus-a
cluster_formation.classic_config.nodes.2 = rabbit@bus-b
cluster_formation.classic_config.nodes.3 = rabbit@bus-c
cluster_partition_handling = pause_minority
"""
REMOVED_SETTING = "cluster_formation.randomized_startup_delay_range.min = 0\n"
MIRRORING = {
    "vhost": "shop",
    "name": "ha",
    "pattern": "^jobs",
    "definition": {"ha-mode": "all", "ha-sync-mode": "automatic"},
}
QUORUM = {"x-queue-type": "quorum"}


def make_queue(name, arguments=None, *, durable=True):
    return {"vhost": "shop", "name": name, "durable": durable, "auto_delete": False, "arguments": arguments or {}}


def write_files(folder, *, settings="", queues=(), policies=()):
    queues = [make_queue("sales", QUORUM), *queues]
    route = {"vhost": "shop", "source": "events", "destination_type": "queue", "arguments": {}}
    definitions = {
        "vhosts": [{"name": "shop"}],
        "policies": list(policies),
        "exchanges": [
            {"vhost": "shop", "name": "events", "type": "topic", "durable": True, "auto_delete": False, "arguments": {}}
        ],
        "queues": queues,
        "bindings": [{**route, "destination": queue["name"], "routing_key": queue["name"]} for queue in queues],
    }
    folder.mkdir()
    (folder / "definitions.json").write_text(json.dumps(definitions, indent=1))
    (folder / "rabbitmq.conf").write_text(SETTINGS + settings)


def write_servers(folder, overrides, **files):
    write_files(folder, **files)
    (folder / "rmqha.yaml").write_text(json.dumps({"roles": dict.fromkeys(HOSTS, "broker"), **overrides}))
    return folder


def write_compose(folder, version, **files):
    write_files(folder, **files)
    services = {}
    for host in HOSTS:
        services[host] = {
            "image": f"rabbitmq:{version}-management",
            "hostname": host,
            "restart": "unless-stopped",
            "environment": {"RABBITMQ_ERLANG_COOKIE": "example-only"},
            "volumes": [f"./{name}:/etc/rabbitmq/{name}" for name in ("rabbitmq.conf", "definitions.json")],
        }
    (folder / "compose.yaml").write_text(json.dumps({"services": services}))
    return folder


class Rehearsal:
    """Runs the upgrade without the gate, and reads its result."""

    def __init__(self, folder, *options):
        self.root = folder.parent
        command = [sys.executable, "-m", "pytest_rmqha.cli", "upgrade", folder.name, "--scenario=R9", *options]
        with (self.root / "output.txt").open("w") as output:
            self.code = subprocess.run(command, cwd=self.root, stdout=output, stderr=output).returncode
        sys.stdout.write((self.root / "output.txt").read_text())
        (manifest,) = self.root.glob("reports/2*/manifest.json")
        self.records = json.loads(manifest.read_text())["scenarios"]
        self.steps = [record["upgrade"] for record in self.records if record.get("upgrade")]
        self.outcomes = [record["outcome"] for record in self.records]
        self.script = manifest.with_name("upgrade.sh")
        self.log = manifest.with_name("upgrade.log").read_text()

    def list_findings(self, step, impact):
        return [finding for finding in self.steps[step]["findings"] if finding["impact"] == impact]

    def quote_lines(self, step, impact):
        """Return the lines of the user's files that the findings name."""
        lines = []
        for finding in self.list_findings(step, impact):
            location = finding["location"]
            text = (self.root / location["file"]).read_text()
            lines.append(text.splitlines()[location["line"] - 1].strip(" ,"))
        return lines


def test_disabled_flag_is_enabled_between_the_backups_and_the_upgrade(tmp_path):
    overrides = {"version": "3.13", "feature_flags": {"stream_filtering": False}}
    queues = [make_queue("audit", {"x-queue-type": "stream"}), make_queue("urgent", {"x-max-priority": 5})]

    run = Rehearsal(write_servers(tmp_path / "stack", overrides, queues=queues), "--to=4.2")

    assert run.outcomes == ["passed"] * 4
    assert run.log.index("start bus-c") < run.log.index("flag stream_filtering") < run.log.index("upgrade bus-a")
    assert "5 queues held a backlog of 5000" in str(run.records[-1]["verdicts"])


def test_rehearsal_continues_past_definitions_that_stop_the_boot(tmp_path):
    settings = "load_definitions = /etc/rabbitmq/definitions.json\n" + REMOVED_SETTING
    folder = write_compose(
        tmp_path / "stack", "3.13", settings=settings, queues=[make_queue("jobs")], policies=[MIRRORING]
    )
    # A quorum queue that is declared at the boot would get a single member.
    definitions = folder / "definitions.json"
    definitions.write_text(definitions.read_text().replace('"quorum"', '"classic"'))

    run = Rehearsal(folder, "--to=4.2")

    assert run.outcomes == ["passed", "failed", "passed", "failed"]
    assert run.quote_lines(1, "stops_upgrade") == [REMOVED_SETTING.strip(), '"ha-mode": "all"', '"ha-mode": "all"']
    assert "REFUSAL='The rehearsal has a finding that blocks" in run.script.read_text()


def test_corrections_are_rehearsed(tmp_path):
    overrides = {"version": "3.13"}
    old = write_servers(
        tmp_path / "old", overrides, settings=REMOVED_SETTING, queues=[make_queue("jobs")], policies=[MIRRORING]
    )
    write_servers(tmp_path / "new", overrides, queues=[make_queue("jobs", QUORUM)])

    run = Rehearsal(old, "--to=4.2", "--new-config=new")

    assert run.outcomes == ["passed"] * 4
    assert "HELD backlog_reaches_the_new_queues" in str(run.records[0]["verdicts"])
    assert run.steps[0]["client_pause"] > 0


def test_khepri_on_3_13_stops_the_upgrade(tmp_path):
    run = Rehearsal(write_servers(tmp_path / "stack", {"version": "3.13", "store": "khepri"}), "--to=4.2")

    assert run.code == NOT_SAFE
    assert '"store": "khepri"' in run.quote_lines(1, "stops_upgrade")[0]
    assert not run.steps[1]["is_complete"]


def test_celery_stops_working_where_transient_queues_are_denied(tmp_path):
    folder = write_servers(tmp_path / "stack", {"version": "4.2"})
    # Celery 5.7 has exclusive control queues by default, and is not affected.
    program = (
        CELERY.with_suffix(".py")
        .read_text()
        .replace("@app.task", "app.conf.control_queue_exclusive = False\n@app.task")
    )
    application = yaml.safe_load(CELERY.read_text())
    application["services"]["consumer"] |= {"working_dir": "/srv", "volumes": ["./defaults.py:/srv/defaults.py"]}
    (tmp_path / "defaults.py").write_text(program)
    (tmp_path / "celery.yaml").write_text(json.dumps(application))

    run = Rehearsal(folder, "--to=4.3", "--app=celery.yaml")

    assert run.code == NOT_SAFE
    assert run.steps[1]["is_complete"]
    assert "transient_nonexcl_queues" in str(run.list_findings(1, "breaks_applications"))


def test_debians_build_permits_transient_queues_but_not_the_old_locator(tmp_path):
    queues = [make_queue("control", durable=False), make_queue("images", {"x-queue-master-locator": "min-masters"})]
    folder = write_servers(tmp_path / "stack", {"version": "4.2", "build": "debian"}, queues=queues)

    run = Rehearsal(folder, "--to=4.3")

    assert run.quote_lines(1, "breaks_applications") == ['"x-queue-master-locator": "min-masters"']


def test_crashing_static_shovel_and_unrestorable_policy_block_the_step(tmp_path):
    policy = {"vhost": "shop", "name": "spread", "pattern": "^x", "definition": {"queue-master-locator": "random"}}
    folder = write_servers(
        tmp_path / "stack", {"version": "4.2"}, queues=[make_queue("inbox", QUORUM)], policies=[policy]
    )
    (folder / "enabled_plugins").write_text("[rabbitmq_management,rabbitmq_shovel].\n")
    source = '[{source, [{protocol, amqp091}, {uris, ["amqp:///shop"]}, {queue, <<"inbox">>}]}'
    destination = '{destination, [{protocol, amqp091}, {uris, ["amqp:///shop"]}]}, {reconnect_delay, 2}]'
    (folder / "advanced.config").write_text(
        f"[{{rabbitmq_shovel, [{{shovels, [{{inbound,\n{source},\n{destination}}}]}}]}}].\n"
    )

    run = Rehearsal(folder, "--to=4.3")

    assert run.code == NOT_SAFE
    assert set(run.quote_lines(1, "breaks_applications")) == {source, '"queue-master-locator": "random"'}


def test_transient_queue_blocks_the_upgrade_of_collected_servers(tmp_path):
    """The export has no such queue, so this also needs the site of upgrade_script/test_script_over_ssh.py."""
    queue = {**make_queue("worker.control", durable=False), "vhost": "orders"}
    folder = tmp_path / "collected"
    with start_servers(tmp_path, "upgradable") as servers:
        servers.engine.write_file("mq1", "/var/tmp/queue.json", json.dumps({"queues": [queue]}).encode(), 0o644)
        servers.run("mq1", "rabbitmqctl import_definitions /var/tmp/queue.json")
        collect = ["collect", *SERVER_HOSTS, "--ssh-config", servers.config, "--into", folder]
        subprocess.run([sys.executable, "-m", "pytest_rmqha.cli", *collect], check=True)

    run = Rehearsal(folder, "--to=4.3")

    assert "worker.control" not in (folder / "definitions.json").read_text()
    assert run.code == NOT_SAFE
    assert "worker.control" in str(run.list_findings(-1, "stops_upgrade"))
