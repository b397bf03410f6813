"""The plan names what the files prove will stop an upgrade, and nothing that may be harmless."""

import pytest

from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import Waypoint, plan_upgrade
from pytest_rmqha.upgrade.blockers import SCRIPT_REFUSES, predict_blockers
from tests.support.upgrades import define_policy, define_queue, load_files, read_line, write_cluster

MIRRORING = {"policies": [define_policy({"ha-mode": "all"})]}
TRANSIENT = {"queues": [define_queue(durable=False)]}
PERMIT = "deprecated_features.permit.transient_nonexcl_queues"
QUORUM = [define_queue(arguments={"x-queue-type": "quorum"})]
EXPIRY = define_policy({"expires": 60000})


def predict(old, new=None, *, start="3.13", target="4.3", software=BrokerSoftware.IMAGE):
    """Return the id of each blocker, and the line at which it points."""
    steps = plan_upgrade(Series(start), [Waypoint(target)])
    blockers = predict_blockers(load_files(old), load_files(new or old).with_full_paths(), steps, software)
    return [(blocker.id, read_line(old, blocker.location)) for blocker in blockers]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "definitions", "expected"),
    [
        ("", {}, []),
        ("", MIRRORING, [("mirroring_removed", '"ha-mode": "all"')]),
        ("", TRANSIENT, [("transient_queues", '"durable": false')]),
        (f"{PERMIT} = false\n", TRANSIENT, [("transient_queues", '"durable": false')]),
        (f"{PERMIT} = true\n", TRANSIENT, []),
        ("classic_queue.default_version = 1\n", {}, [("classic_version_setting", "classic_queue.default_version = 1")]),
        ("classic_queue.default_version = 2\n", {}, []),
        ("# ssl_options.cacerts.1 = a\nssl_options.depth = 2\n", {}, []),
        ("ssl_options.cacerts.1 = a\n", {}, [("cacerts_settings", "ssl_options.cacerts.1 = a")]),
        ("queue_master_locator = random\n", {}, []),
    ],
)
def test_only_certain_blockers_are_named(tmp_path, settings, definitions, expected):
    assert predict(write_cluster(tmp_path / "old", settings, **definitions)) == expected


def test_change_that_is_not_on_the_path_blocks_nothing(tmp_path):
    assert predict(write_cluster(tmp_path / "early", **TRANSIENT), target="4.2") == []
    assert predict(write_cluster(tmp_path / "late", **MIRRORING), start="3.12", target="3.13") == []


def test_debians_build_permits_transient_queues(tmp_path):
    assert predict(write_cluster(tmp_path / "old", **TRANSIENT), software=BrokerSoftware.DEBIAN_PACKAGE) == []


def test_khepri_before_4_0_blocks_the_upgrade(tmp_path):
    folder = write_cluster(tmp_path / "old")
    with (folder / "rmqha.yaml").open("a") as file:
        file.write("store: khepri\n")

    assert predict(folder) == [("experimental_khepri", "store: khepri")]
    assert predict(folder, start="4.2") == []


def test_corrected_files_remove_the_blocker(tmp_path):
    old = write_cluster(tmp_path / "old", "classic_queue.default_version = 1\n", **MIRRORING)

    assert predict(old, write_cluster(tmp_path / "new", queues=QUORUM)) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "lines"),
    [
        ({"policies": [EXPIRY]}, {"queues": QUORUM}, ['"expires": 60000']),
        ({}, {"queues": QUORUM, "policies": [EXPIRY]}, ['"expires": 60000']),
        ({"queues": [define_queue(arguments={"x-expires": 5})]}, {"queues": QUORUM}, ['"x-expires": 5']),
        ({"queues": [define_queue(auto_delete=True)]}, {"queues": QUORUM}, ['"auto_delete": true']),
        ({"policies": [EXPIRY]}, {"policies": [EXPIRY]}, []),
        ({"policies": [EXPIRY, define_policy({"max-length": 9}, "top") | {"priority": 1}]}, {"queues": QUORUM}, []),
        ({}, {"queues": QUORUM, "policies": [define_policy({"expires": 1, "queue-mode": "lazy"})]}, []),
    ],
    ids=["old", "new", "argument", "auto-delete", "not replaced", "hidden policy", "voided policy"],
)
def test_script_refuses_to_replace_a_queue_that_deletes_itself(tmp_path, old, new, lines):
    blockers = predict(write_cluster(tmp_path / "old", **old), write_cluster(tmp_path / "new", **new))

    assert blockers == [(SCRIPT_REFUSES, line) for line in lines]
