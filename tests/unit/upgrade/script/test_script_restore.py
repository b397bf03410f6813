"""upgrade.sh backs up the stopped cluster on request, and restores nothing else."""

import pytest

from tests.support.upgrade_scripts import BROKERS

REFUSED = 2
BACK_UP = ("--full-backup", "--confirm", "shop")
RESTORE = ("--restore", "--confirm", "shop")
TWICE = "yes\nyes\n"


@pytest.fixture
def upgraded(cluster):
    """Return the cluster after an upgrade with a full backup, and with no change recorded."""
    result = cluster.upgrade(arguments=BACK_UP, answers=TWICE)
    assert result.returncode == 0, result.stderr
    (cluster.folder / "changes").unlink()
    return cluster


@pytest.mark.slow
def test_rolling_upgrade_says_that_it_has_no_way_back_and_is_not_restored(cluster):
    result = cluster.upgrade()
    (cluster.folder / "changes").unlink()

    restore = cluster.upgrade(arguments=RESTORE)

    assert "no tested way back" in result.stdout and "--full-backup" in result.stdout
    assert restore.returncode == REFUSED
    assert "no backup of the stopped cluster" in restore.stderr
    assert cluster.read("changes") == []


@pytest.mark.slow
def test_full_backup_is_taken_while_every_broker_is_stopped(cluster):
    result = cluster.upgrade(arguments=BACK_UP, answers="yes\nno\n")

    changes = cluster.read("changes")[-12:]
    assert changes[:3] == ["stop mq1", "stop mq2", "stop mq3"]
    assert changes[3:9] == [f"backup {broker}" for broker in BROKERS for _archive in ("data", "files")]
    assert sorted(changes[9:]) == ["start mq1", "start mq2", "start mq3"]
    assert "The only way back is --restore" in result.stdout


@pytest.mark.slow
def test_interrupted_full_backup_starts_the_cluster_again_and_cannot_be_restored(cluster):
    cluster.upgrade("back_up_broker() { [[ $2 != mq2-full-* ]] || fake_die; }", arguments=BACK_UP, answers=TWICE)
    assert cluster.read("mq3.state") == ["stopped"]

    assert "no backup of the stopped cluster" in cluster.upgrade(arguments=RESTORE).stderr
    cluster.upgrade(answers="no\n")

    assert [cluster.read(f"{broker}.state") for broker in BROKERS] == [["running"]] * 3


@pytest.mark.slow
def test_full_backup_is_refused_if_the_old_version_could_not_be_installed_again(cluster):
    result = cluster.upgrade("FAIL_AT='find mq2 4.2.5'", arguments=BACK_UP, answers=TWICE)

    assert "No repository of mq2 has the running RabbitMQ 4.2.5" in result.stderr
    assert "The whole cluster will now stop" not in result.stdout


@pytest.mark.slow
def test_backup_that_lacks_messages_is_questioned_again_by_the_next_run(cluster):
    lose_message = """
    start_broker() {
      fake_write "$1.state" running
      ! is_remembered cluster-stopped || fake_write count_stored_messages.answer "6 messages in queue orders"
    }"""
    first = cluster.upgrade(lose_message, arguments=BACK_UP, answers="yes\nno\n")
    second = cluster.upgrade(arguments=BACK_UP, answers="no\n")

    for result in (first, second):
        assert "queue orders had 7 messages, and has 6" in result.stdout
    assert "no backup of the stopped cluster" in cluster.upgrade(arguments=RESTORE).stderr


@pytest.mark.slow
def test_broker_that_starts_during_the_full_backup_invalidates_it(cluster):
    start_early = "back_up_broker() { [[ $2 != mq3-full-* ]] || fake_write mq1.state running; }"

    result = cluster.upgrade(start_early, arguments=BACK_UP, answers=TWICE)

    assert "mq1 is running although it was stopped" in result.stderr
    assert "no backup of the stopped cluster" in cluster.upgrade(arguments=RESTORE).stderr


@pytest.mark.slow
def test_restore_refuses_what_it_can_foresee_before_any_change(upgraded):
    def require_refusal(reason, settings="", arguments=RESTORE, answers="yes\n"):
        result = upgraded.upgrade(settings, arguments=arguments, answers=answers)
        assert (result.returncode, upgraded.read("changes")) == (REFUSED, [])
        assert reason in result.stdout + result.stderr

    require_refusal("RabbitMQ 4.2.5 with Erlang 27.3 cannot be installed on mq3", "FAIL_AT='try mq3 4.2.5'")
    require_refusal("has 1 MiB free, but 2 MiB are needed", "FREE_KILOBYTES=1500")
    require_refusal("called shop", arguments=("--restore", "--confirm", "other"))
    require_refusal("every message that has been consumed since then returns", answers="no\n")
    require_refusal("may not boot with them: /etc/rabbitmq/rabbitmq.conf", "CONFIGURATION=2", answers="no\n")
    upgraded.write("checksum.answer", "other  -")
    require_refusal("has changed since the backup")


@pytest.mark.slow
def test_restore_continues_after_an_interruption_and_rules_out_the_old_progress(upgraded):
    upgraded.upgrade("KILL_AFTER='restore mq2'", arguments=RESTORE)
    assert "Finish it with --restore" in upgraded.upgrade().stderr
    (upgraded.folder / "changes").unlink()

    result = upgraded.upgrade(arguments=RESTORE)

    assert result.returncode == 0, result.stderr
    changes = upgraded.read("changes")
    assert changes[:5] == ["stop mq1", "stop mq2", "stop mq3", "restore mq1", "install mq1 original"]
    assert sorted(changes[-3:]) == ["start mq1", "start mq2", "start mq3"]
    assert [upgraded.read(f"{broker}.version") for broker in BROKERS] == [["4.2.5 27.3"]] * 3
    assert "Use another WORK_DIR" in upgraded.upgrade().stderr


@pytest.mark.slow
def test_restore_reports_no_success_while_replicas_or_counts_differ(upgraded):
    upgraded.write("list_differing_replicas.answer", "the replicas of queue orders differ")
    differing = upgraded.upgrade(arguments=RESTORE)
    (upgraded.folder / "list_differing_replicas.answer").unlink()
    upgraded.write("count_stored_messages.answer", "6 messages in queue orders")

    short = upgraded.upgrade(arguments=RESTORE)

    assert "the replicas of queue orders differ" in differing.stderr
    assert "queue orders had 7 messages, and has 6" in short.stdout
    for result in (differing, short):
        assert result.returncode != 0
        assert "The cluster is restored" not in result.stdout
