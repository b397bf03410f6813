"""The saved upgrade.sh upgrades imitated servers over SSH, with a function that installs conda-forge's builds.

This needs micromamba, the shipped images of 3.10 and 4.3, and for the rehearsal the images of ../test_upgrade.py.
"""

import subprocess
import sys

import pytest

from tests.live.upgrade_script import operator_tools
from tests.live.upgrade_script.operator_tools import KILLED, REFUSED, Clients, Operator, read_messages, wait_until
from tests.servers.imitation import BROKERS, CLUSTER, HOSTS, PASSWORD, start_servers
from tests.servers.sites.upgradable import list_builds

pytestmark = pytest.mark.timeout(3000)

INSTALL = """
BACKUP_DIR=/var/backups
INSTALL_WITH=conda
install_with_conda() { run_on_host "$1" sh /opt/builds/install-build "$2-$3"; }
try_with_conda() { run_on_host "$1" test -d "/opt/builds/$2-$3"; }
"""


@pytest.fixture(scope="module")
def script(tmp_path_factory):
    """Collect the servers and rehearse. They are removed in between, so that the copy has the machine to itself."""
    folder = tmp_path_factory.mktemp("rehearsal")
    with start_servers(folder, "upgradable") as servers:
        collect = ["collect", *HOSTS, "--ssh-config", servers.config, "--into", folder / "collected"]
        subprocess.run([sys.executable, "-m", "pytest_rmqha.cli", *collect], check=True)
    return operator_tools.rehearse(folder / "collected", folder / "reports")


@pytest.fixture
def servers(script, tmp_path):
    with start_servers(tmp_path, "upgradable") as running:
        yield running


@pytest.fixture
def operator(script, servers, tmp_path):
    settings = [INSTALL, f"SSH+=(-F {servers.config})"]
    for series, (rabbitmq, erlang) in list_builds().items():
        suffix = series.replace(".", "_")
        settings += [f"RABBITMQ_{suffix}={rabbitmq}", f"ERLANG_{suffix}={erlang}"]
    return Operator(script, tmp_path, CLUSTER, "\n".join(settings))


def test_script_upgrades_servers_under_load_although_it_is_killed(servers, operator):
    servers.run("mq2", "systemctl stop rabbitmq-server")
    assert operator.run() == REFUSED
    assert "mq2 is not running" in operator.output
    servers.run("mq2", "systemctl start rabbitmq-server")

    servers.run("mq1", "rabbitmqctl add_vhost é订")
    access = (servers.vip, "orders-app", PASSWORD, "orders")
    clients = Clients(servers.engine, servers.engine.run, servers.labels, access)
    live = clients.start("publish", "orders", "order.new")
    consumer = clients.start("consume", "work.a")
    backlog = clients.start("publish", "", "work.b")
    wait_until(lambda: read_messages(consumer) and read_messages(backlog))

    # A broker is stopping; one is getting its new version; the flags are being enabled.
    assert operator.run(lambda: "rabbit@mq1 into maintenance" in operator.output, delay=2) == KILLED
    assert operator.run(lambda: operator.has_done("backup-mq2-before-4.2")) == KILLED
    assert operator.run(lambda: "Enabling the feature flag rabbitmq_4.1.0" in operator.output) == KILLED
    assert operator.run() == 0

    assert "é订" in (operator.work / "definitions.json").read_text(encoding="utf-8")
    for broker in BROKERS:
        assert servers.run(broker, "rabbitmq-diagnostics -q server_version").startswith("4.3.")
        archive = servers.run(broker, f"tar -tf /var/backups/{broker}-before-upgrade-*.tar")
        assert f"rabbit@{broker}/schema.DAT" in archive
        assert f"rabbit@{broker}-feature_flags" in archive
    clients.require_no_loss(live, consumer)
    clients.require_no_loss(backlog, clients.start("consume", "work.b"))


def test_restore_reverts_a_cluster_with_mixed_versions(servers, operator):
    clients = Clients(
        servers.engine, servers.engine.run, servers.labels, (servers.vip, "orders-app", PASSWORD, "orders")
    )
    backlog = clients.start("publish", "", "work.b")
    wait_until(lambda: len(read_messages(backlog)) > 200)
    backlog.kill()
    # No broker boots within this limit, so the script must lift it.
    limit = "/etc/systemd/system/rabbitmq-server.service.d/limit.conf"
    servers.run("mq1", f"mkdir -p $(dirname {limit}); printf '[Service]\\nTimeoutStartSec=1\\n' >{limit}")

    # mq1 runs 4.2, mq2 is stopped, and mq3 runs 3.13.
    assert operator.run(lambda: operator.has_done("backup-mq2-before-4.2"), options=["--full-backup"]) == KILLED
    assert servers.run("mq1", "rabbitmq-diagnostics -q server_version").startswith("4.2.")
    assert operator.run(options=["--restore"]) == 0

    assert "every durable queue has as many messages as at the backup" in operator.output
    for broker in BROKERS:
        assert servers.run(broker, "rabbitmq-diagnostics -q server_version").startswith("3.13.")
        assert f"rabbit@{broker}.before-restore-" in servers.run(broker, "ls /var/lib/rabbitmq/mnesia")
        assert "/run/" not in servers.run(broker, "systemctl show -p DropInPaths,FragmentPath rabbitmq-server")
    consumer = clients.start("consume", "work.b")
    wait_until(lambda: read_messages(backlog) <= read_messages(consumer))
