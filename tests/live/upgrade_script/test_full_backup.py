"""The functions of upgrade.sh back up and restore every type of queue, and notice what differs afterwards.

This needs the official image of 3.13, or its imitation under that tag (../official/README.md).
"""

import shlex
from pathlib import Path

import pytest

from pytest_rmqha.upgrade import script
from pytest_rmqha.upgrade.script.rendering import PRINT_VERSIONS
from tests.live.upgrade_script.operator_tools import REFUSED
from tests.live.upgrade_script.project import start_project
from tests.live.upgrade_script.replacement import Case, Replacement

pytestmark = pytest.mark.timeout(1800)

MESSAGES = 50
TYPES = {"mirrored": "classic", "single": "classic", "quorum": "quorum", "stream": "stream"}
DEFINITIONS = {
    "queues": [
        {"name": name, "durable": True, "auto_delete": False, "arguments": {"x-queue-type": queue_type}}
        for name, queue_type in TYPES.items()
    ],
    "policies": [{"name": "ha", "pattern": "^mirrored$", "apply-to": "queues", "definition": {"ha-mode": "all"}}],
}
CASE = Case(
    "backup", DEFINITIONS, DEFINITIONS, [{"exchange": "", "routing_key": name, "count": MESSAGES} for name in TYPES]
)
ON_COMPOSE = f"""
source {Path(script.__file__).with_name("compose.sh")}
COMPOSE_FILES=(compose.yaml)
OVERRIDE_FILE=compose.override.yaml
PROXIES=''
PRINT_VERSIONS={shlex.quote(PRINT_VERSIONS)}
"""
# The upgrade records these before its first change.
BACK_UP = """
for broker in "${BROKERS[@]}"; do
  read_broker "$broker"
  remember "name-$broker" "$RUNNING_CLUSTER"
  remember "addresses-$broker" "$(list_addresses "$broker")"
done
back_up_cluster
"""


def test_restore_recovers_every_queue_type_from_the_backup(tmp_path):
    with start_project(tmp_path) as project:
        cluster = Replacement(project, tmp_path, [CASE])

        def make_operator(commands):
            return cluster.make_operator(commands, f"{ON_COMPOSE}PROJECT_DIR={project.folder}\n")

        cluster.publish(CASE)
        operator = make_operator(BACK_UP)
        assert operator.run() == 0
        assert "every durable queue has as many messages as at the backup" in operator.output
        backed_up = set(cluster.published[CASE.name])

        cluster.publish(CASE)
        operator = make_operator('compare_stored_messages "$(recall full-backup)"')
        operator.run()
        difference = f"had {MESSAGES} messages, and has {2 * MESSAGES}"
        for name in TYPES:
            assert f"queue '{name}' in vhost 'backup' {difference}" in operator.output

        (archive,) = operator.work.glob("mq3-full-*[0-9].tar")
        content = archive.read_bytes()
        archive.write_bytes(content[:-1024])
        state = project.read_state()
        operator = make_operator("MAY_HAVE_CHANGED=false; restore")
        assert operator.run(options=["--restore"]) == REFUSED
        assert "has changed since the backup" in operator.output
        assert project.read_state() == state

        archive.write_bytes(content)
        assert operator.run(options=["--restore"]) == 0
        assert "every durable queue has as many messages as at the backup" in operator.output
        deliveries = cluster.drain(CASE, TYPES)
        assert {body: len(copies) for body, copies in deliveries.items()} == dict.fromkeys(backed_up, 1)
