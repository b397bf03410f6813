"""A second run of the script continues safely from what the first, a package or the operator has done."""

import pytest

from pytest_rmqha.upgrade.script.rendering import render_script, set_result
from tests.support.upgrade_scripts import ScriptedCluster, make_plan


@pytest.mark.slow
def test_progress_of_another_script_is_refused(tmp_path, deployed):
    cluster = ScriptedCluster(tmp_path, make_plan(deployed, start="4.1", store="khepri", target="4.2"))
    assert cluster.upgrade().returncode == 0
    (tmp_path / "changes").unlink()
    cluster.plan = make_plan(deployed, start="4.2", store="khepri")
    cluster.script = set_result(render_script(cluster.plan), "", "")

    cluster.upgrade(answers="")

    assert "install mq1 4.3" not in cluster.read("changes")


@pytest.mark.slow
def test_continued_restart_asks_again_whether_a_queue_needs_the_broker(cluster):
    cluster.upgrade("FAIL_AT='backup mq1'")
    cluster.write("mq1.state", "running")  # the operator has started it
    (cluster.folder / "changes").unlink()

    cluster.upgrade("FAIL_AT=await_online_quorum_plus_one")

    assert "stop mq1" not in cluster.read("changes")


@pytest.mark.slow
def test_upgraded_data_is_not_saved_as_the_backup_before_the_upgrade(cluster):
    cluster.upgrade("KILL_AFTER='install mq1 4.3'")
    cluster.write("mq1.state", "running")  # the package has started it
    (cluster.folder / "changes").unlink()

    cluster.upgrade()

    assert "backup mq1" not in cluster.read("changes")


@pytest.mark.slow
def test_corrected_installation_is_repeated(cluster):
    cluster.upgrade("INSTALLED_VERSIONS='4.2.5 27.3'")

    assert cluster.upgrade().returncode == 0


@pytest.mark.slow
def test_refusal_names_the_broker_that_an_earlier_run_stopped(cluster):
    cluster.upgrade("KILL_AFTER='stop mq1'")
    cluster.write("list_problems.answer", "mq2 has an alarm")

    assert "mq1 may be drained or stopped" in cluster.upgrade().stdout
