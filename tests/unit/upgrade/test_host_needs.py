"""What the report says about the real hosts: Erlang, patch releases, space for the backups, and volumes."""

from pathlib import Path

import pytest

from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.upgrade.host_needs import find_host_needs
from pytest_rmqha.upgrade.report.checklist import describe_host_needs
from tests.support.upgrades import load_files, write_cluster, write_compose_broker, write_record

HOME = "/var/lib/rabbitmq"


def describe(folder, origin="3.13", target="4.3"):
    needs = find_host_needs(load_files(folder), plan_upgrade(Series(origin), [Waypoint(target)]))
    return "\n".join(describe_host_needs(ENGLISH, needs))


@pytest.mark.parametrize(
    ("erlang", "target", "expected"),
    [
        ("26.2.5.3", "4.2", "27.0 to 27.x. Erlang 26.2.5.3 on mq1 is too old"),
        ("26.1.2", "4.1", "mq1 is too old"),
        ("26.2", "4.1", "mq1 is in that range"),
        ("28.0", "4.2", "mq1 is too new"),
        ("27", "4.2", "mq1 is in that range"),
        ("26", "4.2", "mq1 is too old"),
        ("26", "4.1", "version on mq1 is unknown"),
        ("", "4.1", "version on mq1, mq2, mq3 is unknown"),
    ],
)
def test_recorded_erlang_is_compared_with_the_range(tmp_path, erlang, target, expected):
    write_record(write_cluster(tmp_path), versions={"erlang": erlang})

    assert expected in describe(tmp_path, target=target)


@pytest.mark.parametrize(("free_mib", "expected"), [(4096, "and had 4.0 GiB"), (2048, "but had only 2.0 GiB")])
def test_space_is_for_one_backup_and_one_more_for_each_rolling_upgrade(tmp_path, free_mib, expected):
    text = describe(write_record(write_cluster(tmp_path), data_mib=1024, free_mib=free_mib))

    assert f"mq1 needed 3.0 GiB {expected}" in text
    assert "The sizes on mq2, mq3 are unknown" in text
    assert "Pin both" in text


@pytest.mark.parametrize(
    ("version", "is_named"), [("3.10.25", True), ("3.11", True), ("3.11.9", True), ("3.11.18", False), ("3.12", False)]
)
def test_minimum_patch_is_named_unless_it_is_known_to_be_reached(tmp_path, version, is_named):
    write_compose_broker(tmp_path, f"rabbitmq:{version}-management")

    assert ("at least RabbitMQ 3.11.18 before the upgrade to 3.12" in describe(tmp_path, version)) == is_named


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({}, "anonymous volume"),
        ({"volumes": [HOME]}, "anonymous volume"),
        ({"volumes": ["data:/var/lib"]}, "anonymous volume"),
        ({"volumes": [f"data:{HOME}/mnesia/rabbit@other"]}, "anonymous volume"),
        ({"volumes": [f"data:{HOME}"], "environment": {"RABBITMQ_MNESIA_BASE": "/srv"}}, "in no volume"),
        ({"volumes": [f"data:{HOME}"], "tmpfs": f"{HOME}/mnesia/:size=1g"}, "in a tmpfs"),
        ({"volumes": [{"type": "tmpfs", "target": HOME}]}, "in a tmpfs"),
        ({"volumes": [f"memory:{HOME}"]}, "in a tmpfs"),
    ],
)
def test_data_outside_a_lasting_volume_is_named(tmp_path, keys, expected):
    assert expected in describe(write_compose_broker(tmp_path, **keys))


@pytest.mark.parametrize("mount", [f"data:{HOME}/", f"./data:{HOME}/mnesia", f"data:{HOME}/mnesia/rabbit@mq1"])
def test_data_in_a_lasting_volume_is_not_blamed(tmp_path, mount):
    text = describe(write_compose_broker(tmp_path, volumes=[mount]))

    assert "The data of" not in text
    assert "The Compose host needs space for 3" in text


def test_pods_get_no_advice_about_compose():
    text = describe(Path(__file__).parents[3] / "examples/kubernetes/statefulset")

    assert "needs Erlang" in text
    assert "compose" not in text.lower()
