"""Each version of an upgrade checks the user's files, and then replaces the brokers' containers."""

from unittest.mock import MagicMock

import pytest

from pytest_rmqha.backends.containers.images.next_version import BrokerVersion
from pytest_rmqha.backends.containers.members import adaptation, member_files, project
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, Finding
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade, select_broker_steps
from pytest_rmqha.upgrade.containers import upgrade
from tests.support.upgrades import load_files, write_cluster

STEPS = plan_upgrade(Series("3.13"), [Waypoint("4.3")])
TO_4_2, TO_4_3 = select_broker_steps(STEPS)
REJECTED = {"rabbit:4.2": ("removed", "future", "[{broken"), "rabbit:4.3": ("removed",)}
"""The beginnings of the lines that each image rejects."""


@pytest.fixture(autouse=True)
def brokers_report_only_their_first_error(monkeypatch):
    def check_in_images(_topology, images, members, _labels, *, roles):
        assert roles == ["broker"]
        for file in members["mq1"]:
            for number, line in enumerate(file.lines, 1):
                if line.startswith(REJECTED[images["broker"]]):
                    return [Finding(str(file.origin), number, ERROR, line)]
        return []

    monkeypatch.setattr(upgrade, "check_in_images", check_in_images)


def make_upgrade(folder, new_folder=None):
    deployed = Release(load_files(folder), {})
    tested = Release(load_files(new_folder or folder), {})
    stack = MagicMock(configuration=deployed.configuration, images={}, config_files={})
    stack.composition.service_images = {}
    stack.composition.variables = {project.FEATURE_FLAGS: "quorum_queue", "TZ": "UTC"}
    stack.disks.folders = {}
    versions = {step: BrokerVersion(f"rabbit:{step.after.name}", step.after, tested) for step in (TO_4_2, TO_4_3)}
    return upgrade.Upgrade(
        stack=stack, deployed=deployed, tested=tested, steps=STEPS, versions=versions, precedes_gate=False
    )


def test_every_rejected_line_is_reported_and_omitted_for_that_version(tmp_path):
    control = make_upgrade(write_cluster(tmp_path, "removed = 1\nheartbeat = 20\nfuture = 2\n"))

    result = control.check_files(TO_4_2)

    assert result.can_continue
    assert [error.line for error in result.rejected] == [1, 3]
    contents = b"".join(file.content for file in control.get_files(TO_4_2).members["mq3"])
    assert b"# removed = 1\nheartbeat = 20\n# future = 2\n" in contents
    assert [error.line for error in control.check_files(TO_4_3).rejected] == [1]


def test_new_setting_that_only_the_target_accepts_is_premature(tmp_path):
    control = make_upgrade(
        write_cluster(tmp_path / "old"), write_cluster(tmp_path / "new", "removed = 1\nfuture = 2\n")
    )

    result = control.check_files(TO_4_2)

    assert [error.text for error in result.rejected] == ["removed = 1"]
    assert [error.text for error in result.premature] == ["future = 2"]


def test_error_in_an_erlang_file_cannot_be_omitted(tmp_path):
    (tmp_path / "advanced.config").write_text("[{broken, []}].\n")

    result = make_upgrade(write_cluster(tmp_path)).check_files(TO_4_2)

    assert len(result.rejected) == 1
    assert not result.can_continue


def test_files_that_could_not_be_checked_are_not_accepted(tmp_path, monkeypatch):
    monkeypatch.setattr(
        upgrade, "check_in_images", lambda *_, **__: [Finding("rabbitmq.conf", 0, UNCHECKED, "timed out")]
    )

    with pytest.raises(NoVerdict, match=r"rabbit:4.2 could not check the files: .*timed out"):
        make_upgrade(write_cluster(tmp_path)).check_files(TO_4_2)


@pytest.fixture
def control(tmp_path, monkeypatch):
    """An upgrade in which the image of 4.3 has another UID than the earlier ones."""

    def read_ids(stack, broker):
        return (100, 101) if stack.composition.service_images.get(broker) == "rabbit:4.3" else (999, 999)

    monkeypatch.setattr(member_files, "read_broker_ids", read_ids)
    monkeypatch.setattr(member_files, "copy_files", MagicMock())
    monkeypatch.setattr(adaptation, "equip_clients", MagicMock())
    return make_upgrade(write_cluster(tmp_path))


def test_each_broker_takes_the_versions_in_order_without_the_initial_flags(control):
    for broker in ("mq1", "mq2", "mq1"):
        control.install_next(broker)

    assert control.stack.composition.service_images == {"mq1": "rabbit:4.3", "mq2": "rabbit:4.2"}
    assert control.stack.composition.variables == {"TZ": "UTC"}
    with pytest.raises(HarnessError, match="mq1 has reached"):
        control.install_next("mq1")


def test_data_changes_its_owner_only_if_the_new_image_has_another(control):
    control.install_next("mq1")
    control.install_next("mq1")

    control.stack.engine.on_host_of.assert_called_once_with("mq1", "chown", "-R", "100:101", project.DATA)
