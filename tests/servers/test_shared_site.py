"""On balancers that also serve a database, a run tests all that it can without touching the database."""

import pytest

from tests.servers.imitation import BROKERS, DATABASE_SECRET, JUMP
from tests.servers.observations import count_commands, read_boot_ids, read_latest_manifest, read_state

SITE = "shared"
STRIKE_A_SHARED_PROGRAM = {"V1", "V4", "V5", "H1", "H2", "H3"}
AGREEMENT = """\
deviations:
  - {defect: deployment.release-loses-messages, owner: tests, reason: Debian 13 has 4.0.5, expires: never}
"""


@pytest.fixture(scope="module")
def folder(servers, collect):
    """Collect the servers, and state the VIP: HAProxy accepts AMQP on the database's too."""
    path = collect("collected")
    with (path / "rmqha.yaml").open("a") as overrides:
        overrides.write(f"vip: {servers.vip}\n")
    return path


@pytest.fixture(scope="module")
def agreement(servers):
    """Return the option that accepts the release, without which the servers get no fault."""
    path = servers.folder / "agreement.yaml"
    path.write_text(AGREEMENT)
    return f"--agreement={path}"


def test_file_of_the_database_stays_on_its_host(folder):
    assert not any(DATABASE_SECRET in path.read_text() for path in folder.rglob("*") if path.is_file())
    assert "edge1/etc/mysql/debian.cnf" in (folder / "servers.yaml").read_text()


def test_dry_run_names_the_footprint_and_writes_nothing(servers, folder, rmqha):
    before = sorted(servers.folder.rglob("*")), count_commands(servers)

    run = rmqha("accept", folder, "--client-host", JUMP)

    assert run.returncode == 4 and run.stdout.lstrip().startswith("Dry run")
    assert "add --also-affect frontend:postgres,vrrp:database\n" in run.stdout
    assert (sorted(servers.folder.rglob("*")), count_commands(servers)) == before


def test_database_is_spared_while_everything_else_is_tested(servers, accept, agreement):
    before, boots, exchanges = read_state(servers), read_boot_ids(servers), servers.count_database_exchanges()

    run = accept(agreement)

    assert servers.list_database_interruptions() == []
    assert servers.count_promotions() == 0
    assert servers.count_database_exchanges() > exchanges + 1000
    assert read_state(servers) == before
    assert {host for host, boot in read_boot_ids(servers).items() if boot != boots[host]} == set(BROKERS)
    manifest = read_latest_manifest(servers)
    withheld = {name for test in manifest["left_out"] if test["code"] == "withheld" for name in test["ids"]}
    assert withheld == STRIKE_A_SHARED_PROGRAM
    assert any(record["ids"] == ["V6"] and record["outcome"] == "passed" for record in manifest["scenarios"])
    assert run.returncode == 3 and "\nINCOMPLETE: nothing failed" in run.stdout


def test_faults_affect_the_database_once_the_operator_consents(servers, accept, agreement):
    """This also shows that the database's client and script would have noticed a fault above."""
    run = accept(agreement, "--scenario=H3", "--also-affect=vrrp:database")

    assert "1 passed" in run.stdout and "UNEXPECTED" not in run.stdout
    assert servers.count_promotions() > 0
    assert servers.list_database_interruptions()
