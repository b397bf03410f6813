"""A breaking change is listed unless the path or the files rule it out, and is tested only if its check has run."""

import pytest

from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.releases.breaking_changes import BREAKING_CHANGES, RehearsalCheck
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade
from pytest_rmqha.report.locales.translator import CHINESE
from pytest_rmqha.upgrade.release_notes import list_release_notes
from tests.support.upgrades import define_queue, load_files, write_cluster, write_compose_broker, write_record


def list_notes(folder, origin="3.13", target="4.3", completed_count=None, corrected=None):
    steps = plan_upgrade(Series(origin), [Waypoint(target)])
    deployed = load_files(folder)
    notes = list_release_notes(deployed, corrected or deployed, steps, steps[:completed_count])
    return {note.key: note for note in notes}


def list_tested(folder, **options):
    return {key for key, note in list_notes(folder, **options).items() if note.is_tested}


def test_table_has_every_series_and_is_translated():
    assert {Series(change.version).name for change in BREAKING_CHANGES} == set(SERIES[1:])
    assert [change.key for change in BREAKING_CHANGES] == list(CHINESE.breaking_changes)
    assert all(CHINESE(f"rehearsed_{check}") for check in RehearsalCheck)


@pytest.mark.parametrize(
    ("origin", "target", "key", "is_listed"),
    [
        ("3.13", "4.2", "frame_max", True),  # of the skipped 4.1
        ("3.13", "4.0", "frame_max", False),
        ("4.1", "4.2", "frame_max", False),
        ("4.0", "4.1", "mirroring_removed", False),
        ("3.12", "3.13", "stomp_frame_size", True),  # of 3.12.2
        ("3.12.2", "3.13", "stomp_frame_size", False),
        ("3.11", "3.12", "stomp_frame_size", True),
        ("3.13", "4.2", "khepri_visibility", True),
        ("3.12", "4.1", "khepri_visibility", False),
    ],
)
def test_only_changes_on_the_path_are_listed(tmp_path, origin, target, key, is_listed):
    assert (key in list_notes(write_cluster(tmp_path), origin, target)) == is_listed


@pytest.mark.parametrize(
    ("plugins", "is_listed"),
    [("", True), ("[rabbitmq_management]. % mqtt", False), ("[rabbitmq_management,rabbitmq_web_mqtt].", True)],
)
def test_only_the_users_list_rules_out_a_plugin(tmp_path, plugins, is_listed):
    if plugins:
        (tmp_path / "enabled_plugins").write_text(plugins)

    assert ("mqtt_packet_size" in list_notes(write_cluster(tmp_path))) == is_listed


@pytest.mark.parametrize(
    ("keys", "is_listed"),
    [
        ({}, False),
        ({"image": "shop/rabbitmq:3.13"}, True),
        ({"environment": {"RABBITMQ_ENABLED_PLUGINS": "ALL"}}, True),
        ({"command": "sh -c 'rabbitmq-plugins enable --offline rabbitmq_mqtt && rabbitmq-server'"}, True),
    ],
)
def test_official_image_has_only_the_plugins_that_the_project_names(tmp_path, keys, is_listed):
    assert ("mqtt_packet_size" in list_notes(write_compose_broker(tmp_path, **keys))) == is_listed


@pytest.mark.parametrize(("plugin", "is_listed"), [("shovel", False), ("delayed_message_exchange", True)])
def test_removal_of_mnesia_concerns_only_community_plugins(tmp_path, plugin, is_listed):
    (tmp_path / "enabled_plugins").write_text(f"[rabbitmq_management,rabbitmq_{plugin}].")

    assert ("mnesia_plugins" in list_notes(write_cluster(tmp_path))) == is_listed


def test_amqp_1_0_needs_no_plugin_from_4_0(tmp_path):
    write_compose_broker(tmp_path)

    assert "amqp10_durable" not in list_notes(tmp_path, "3.13")
    assert "amqp10_durable" in list_notes(tmp_path, "4.0")


def test_only_collected_definitions_rule_out_a_queue_type(tmp_path):
    folder = write_cluster(tmp_path / "old")
    corrected = write_cluster(tmp_path / "new", queues=[define_queue(arguments={"x-queue-type": "quorum"})])

    assert "nack_not_counted" in list_notes(folder)
    assert "nack_not_counted" not in list_notes(write_record(folder))
    assert "nack_not_counted" in list_notes(folder, corrected=load_files(corrected))


def test_change_is_tested_only_on_real_input_and_by_a_completed_step(tmp_path):
    folder = write_cluster(tmp_path / "servers")

    assert list_tested(write_compose_broker(tmp_path / "no-definitions")) == set()
    assert list_tested(folder) == {"mirroring_removed"}
    assert list_tested(write_record(folder)) == {"mirroring_removed", "experimental_khepri", "required_flags"}
    assert list_tested(folder, completed_count=3) == {"mirroring_removed", "experimental_khepri"}
    assert list_tested(folder, completed_count=1) == set()


def test_removed_setting_is_tested_only_in_rabbitmq_conf(tmp_path):
    key = "classic_version_setting"
    assert key not in list_notes(write_cluster(tmp_path, "# classic_queue.default_version = 1\n"))
    assert key in list_tested(write_cluster(tmp_path, "classic_queue.default_version = 1\n"))

    (tmp_path / "advanced.config").write_text("[{rabbit, [{classic_queue_default_version, 1}]}].")
    assert not list_notes(tmp_path)[key].is_tested
