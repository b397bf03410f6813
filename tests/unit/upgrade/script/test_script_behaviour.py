"""upgrade.sh refuses, stops and continues. Every run also checks that no two brokers were down at once."""

import os
import signal

import pytest

from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.upgrade.script.rendering import UNFINISHED, render_script
from tests.support.upgrade_scripts import BROKERS, ScriptedCluster, make_plan
from tests.support.upgrades import load_files, write_cluster

STOPPED = 1
REFUSED = 2
TIMED_OUT = 3


def list_restarts(release=None):
    changes = []
    for broker in BROKERS:
        changes += [f"drain {broker}", f"stop {broker}", f"backup {broker}"]
        if release:
            changes.append(f"install {broker} {release}")
        changes.append(f"start {broker}")
    return changes


def assert_refused(cluster, result, reason):
    assert reason in result.stderr
    assert result.returncode == REFUSED
    assert cluster.read("changes") == []


def test_without_confirmation_the_script_only_prints(cluster):
    result = cluster.upgrade(arguments=())

    assert result.returncode == 0
    assert "upgrade mq3 to 4.3" in result.stdout
    assert cluster.read("contacts") == []
    assert cluster.read("changes") == []
    assert not (cluster.folder / "work").exists()


@pytest.mark.slow
def test_check_changes_nothing_even_with_a_confirmation(cluster):
    result = cluster.upgrade("unset -f compgen", arguments=("--check", "--confirm", "shop"))

    assert result.returncode == 0, result.stderr
    assert "--confirm shop" in result.stdout
    assert cluster.read("changes") == []


@pytest.mark.parametrize(("arguments", "reason"), [(["--confirm", "s*"], "called shop"), (["--confirm"], "Usage")])
def test_confirmation_needs_the_name_of_the_cluster(cluster, arguments, reason):
    assert_refused(cluster, cluster.upgrade(arguments=arguments), reason)


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("ERLANG_4_3=", "ERLANG_4_3 is empty"),
        ("WORK_DIR=work", "absolute path"),
        ("RABBITMQ_4_3=4.3", "not an exact version"),
        ("ERLANG_4_3=26.2", "does not suit"),
        ("ERLANG_4_3=28.1", "does not suit RabbitMQ 4.3.5. Choose a version from 27.0 to 27.x"),
        ("RABBITMQ_4_3=4.3.6 ERLANG_4_3=29.1", "from 27.0 to 28.x"),
        ("RABBITMQ_4_3=4.3.7 ERLANG_4_3=30.1", "from 27.0 to 29.x"),
        ("INSTALL_WITH=zypper", "no function install_with_zypper"),
    ],
)
def test_bad_setting_is_refused_before_any_contact(cluster, setting, reason):
    assert_refused(cluster, cluster.upgrade(setting), reason)
    assert cluster.read("contacts") == []


def test_unknown_series_is_installed_only_with_the_rehearsed_erlang(tmp_path, deployed):
    cluster = ScriptedCluster(tmp_path, make_plan(deployed, start=SERIES[-1], store="khepri", target="9.0"))

    assert_refused(cluster, cluster.upgrade("ERLANG_9_0=28.1"), "does not suit RabbitMQ 9.0.5")


def test_function_that_is_not_filled_in_is_refused(tmp_path, deployed):
    corrected = load_files(write_cluster(tmp_path / "new", "heartbeat = 20\n"))
    cluster = ScriptedCluster(tmp_path, make_plan(deployed, corrected))

    assert_refused(cluster, cluster.upgrade("unset -f compgen"), "copy_files has not been filled in")


def test_script_without_a_passed_rehearsal_refuses_to_run(cluster):
    cluster.script = render_script(cluster.plan)

    assert_refused(cluster, cluster.upgrade(), UNFINISHED)
    assert cluster.read("contacts") == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "content", "reason"),
    [
        ("mq3.state", "stopped", "mq3 is not running"),
        ("store", "mnesia", "on mnesia"),
        ("mq2.version", "4.1.5 27.3", "mq2 runs RabbitMQ 4.1.5"),
        ("read_broker.answer", "rabbit@other 4.2.5 27.3 khepri shop", "rabbit@mq1 was rehearsed"),
        ("list_problems.answer", "mq2 has an alarm", "mq2 has an alarm"),
        ("list_unrehearsed_flags.answer", "a_flag is enabled", "other feature flags"),
    ],
)
def test_cluster_in_another_state_is_refused(cluster, file, content, reason):
    cluster.write(file, content)

    assert_refused(cluster, cluster.upgrade(), reason)


def test_question_without_an_answer_is_a_failed_check(cluster):
    result = cluster.upgrade("list_unrehearsed_flags() { run_on_host() { true; }; evaluate mq1 '[]'; }")

    assert_refused(cluster, result, "rabbitmqctl failed")


def test_second_run_is_refused_and_leaves_the_lock(cluster):
    lock = cluster.folder / "work/lock"
    lock.parent.mkdir()
    lock.symlink_to(str(os.getpid()))

    assert_refused(cluster, cluster.upgrade(), "running already")
    assert lock.is_symlink()


@pytest.mark.slow
def test_whole_upgrade_takes_its_actions_in_order(tmp_path, deployed):
    cluster = ScriptedCluster(tmp_path, make_plan(deployed))

    result = cluster.upgrade()

    assert result.returncode == 0, result.stderr
    assert cluster.read("changes") == [
        "export",
        *list_restarts(),
        *list_restarts("4.2"),
        "enable new_flag",
        "enable khepri_db",
        *list_restarts("4.3"),
        "enable new_flag",
        "rebalance",
    ]
    assert (tmp_path / "work/definitions.json").stat().st_mode & 0o077 == 0


@pytest.mark.slow
@pytest.mark.parametrize("wait", ["await_online_quorum_plus_one", "await_online_synchronized_mirror"])
def test_broker_that_a_queue_needs_is_not_drained(tmp_path, deployed, wait):
    cluster = ScriptedCluster(tmp_path, make_plan(deployed))

    result = cluster.upgrade(f"FAIL_AT={wait}")

    assert "Stopping mq1 would leave a queue" in result.stderr
    assert cluster.read("changes") == ["export"]


@pytest.mark.slow
def test_each_failing_site_function_stops_the_script(cluster):
    last_change_before = {
        "drain mq1": "export",
        "stop mq1": "drain mq1",
        "backup mq1": "stop mq1",
        "start mq1": "backup mq1",
        "install mq1 4.3": "backup mq1",
    }
    for failure, last_change in last_change_before.items():
        result = cluster.upgrade(f"FAIL_AT='{failure}'")

        assert result.returncode == STOPPED, failure
        assert cluster.read("changes")[-1] == last_change
        assert "mq1 may be drained or stopped" in result.stdout


def test_broker_that_did_not_stop_is_not_backed_up(cluster):
    result = cluster.upgrade("stop_broker() { true; }")

    assert result.returncode == TIMED_OUT
    assert cluster.read("changes") == ["export", "drain mq1"]


@pytest.mark.slow
def test_wrong_installed_version_stops_before_the_next_broker(cluster):
    result = cluster.upgrade("INSTALLED_VERSIONS='4.3.5 27.1'")

    assert "with Erlang 27.1" in result.stderr
    assert cluster.read("changes")[-2:] == ["install mq1 4.3", "start mq1"]


@pytest.mark.slow
def test_only_yes_passes_the_point_of_no_return(cluster):
    cluster.write("list_pending_flags.answer", "old_flag")

    for answer in ("y\n", ""):
        result = cluster.upgrade(answers=answer)
        assert "The answer was not yes" in result.stderr

    assert cluster.read("changes") == ["export", *list_restarts(), "export"]


@pytest.mark.slow
def test_no_flag_is_enabled_while_a_state_machine_is_outdated(cluster):
    cluster.write("list_outdated_machines.answer", "queue orders")

    result = cluster.upgrade()

    assert result.returncode == TIMED_OUT
    assert "queue orders" in result.stderr
    assert cluster.read("changes")[-2:] == ["install mq3 4.3", "start mq3"]


@pytest.mark.slow
def test_killed_script_continues_and_finishes(cluster):
    kills = [
        "KILL_AFTER='drain mq1'",
        "KILL_AFTER='stop mq2'",
        "KILL_AFTER='backup mq3'",
        "KILL_AFTER='install mq1 4.3'",
        "KILL_BEFORE='start mq2'",
        "KILL_AFTER='start mq3'",
        "KILL_BEFORE='enable new_flag'",
    ]
    for kill in kills:
        result = cluster.upgrade(kill)
        assert result.returncode == -signal.SIGKILL, (kill, result.stderr)

    result = cluster.upgrade(answers="")

    assert result.returncode == 0, result.stderr
    changes = cluster.read("changes")
    assert changes[-2:] == ["enable new_flag", "rebalance"]
    for broker in BROKERS:
        assert cluster.read(f"{broker}.state") == ["running"]
        assert cluster.read(f"{broker}.version") == ["4.3.5 27.3"]
        assert f"backup {broker}" not in changes[changes.index(f"install {broker} 4.3") :]


def test_interrupted_restart_does_not_resume_while_another_broker_is_down(cluster):
    cluster.upgrade("KILL_BEFORE='drain mq1'")
    cluster.write("mq3.state", "stopped")

    result = cluster.upgrade()

    assert "mq3 is not running" in result.stderr
    assert cluster.read("mq1.state") == ["running"]


def test_installation_that_would_fail_is_refused_before_any_change(tmp_path, deployed):
    cluster = ScriptedCluster(tmp_path, make_plan(deployed))

    assert_refused(cluster, cluster.upgrade("FAIL_AT='try mq3 4.3.5'"), "cannot be installed on mq3")


@pytest.mark.slow
def test_installation_that_cannot_be_tried_is_named_before_the_point_of_no_return(cluster):
    result = cluster.upgrade("INSTALL_WITH=own\ninstall_with_own() { true; }", answers="no\n")

    before_question, _, _ = result.stdout.partition("This is the point of no return")
    assert "Installing RabbitMQ 4.3.5 on mq1 has not been tried" in before_question


@pytest.mark.slow
def test_transient_queues_are_asked_about_once_and_before_the_point_of_no_return(cluster):
    cluster.write("list_transient_queues.answer", "queue replies")

    result = cluster.upgrade(answers="yes\nyes\n")

    assert result.returncode == 0, result.stderr
    assert result.stdout.count("queue replies") == 1
    assert result.stdout.index("queue replies") < result.stdout.index("This is the point of no return")


@pytest.mark.slow
def test_migration_waits_for_delayed_messages_and_restarts_their_plugin(tmp_path):
    folder = write_cluster(tmp_path / "deployed")
    (folder / "enabled_plugins").write_text("[rabbitmq_management,rabbitmq_delayed_message_exchange].\n")
    cluster = ScriptedCluster(tmp_path, make_plan(load_files(folder), target="4.2"))
    cluster.write("list_delayed_messages.answer", "mq2 holds 3 delayed messages")

    waiting = cluster.upgrade(answers="yes\nyes\n")
    assert waiting.returncode == TIMED_OUT
    assert waiting.stdout.index("deletes the tables") < waiting.stdout.index("This is the point of no return")
    assert "enable khepri_db" not in cluster.read("changes")

    (tmp_path / "list_delayed_messages.answer").unlink()
    cluster.upgrade("KILL_AFTER='stop mq1'")
    assert cluster.upgrade().returncode == 0
    changes = cluster.read("changes")
    assert changes[changes.index("enable khepri_db") :].count("start mq1") == 1
    assert changes[-5:] == [*list_restarts()[-4:], "rebalance"]
