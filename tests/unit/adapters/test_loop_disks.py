"""The helpers that ``LoopDisks`` asks a fake engine for, and what it makes of their reports."""

import json
from unittest.mock import Mock

import docker.errors
import pytest

from pytest_rmqha.adapters import leftovers
from pytest_rmqha.adapters.disks import RESERVE, SYNCED, UNSYNCED, LoopDisks
from pytest_rmqha.adapters.engine import ROLE_LABEL
from pytest_rmqha.client import disk as helper_program
from pytest_rmqha.errors import ToolFailed

ROOM = 10**9
NAMES = ["rmqha-r-disk-rmq1", "rmqha-r-disk-rmq2"]


@pytest.fixture
def engine():
    engine = Mock(run="r", helper_labels={leftovers.RUN: "r"}, free=2 * ROOM + RESERVE, code=0, helpers=[])

    def create(_image, command, **options):
        report = {"free": engine.free, "devices": dict(zip(NAMES, "ab", strict=True)), "is_stalled": True}
        helper = Mock(command=command, options=options, labels=options["labels"], status="running")
        helper.logs.return_value = json.dumps(report).encode()
        helper.wait.return_value = {"StatusCode": engine.code}
        engine.helpers.append(helper)
        return helper

    engine.client.containers.create.side_effect = create
    return engine


@pytest.fixture
def disks(engine):
    return LoopDisks(engine, "client", {"rmq1": "/data", "rmq2": "/data"})


def test_only_short_lived_helpers_get_sys_admin_and_only_the_holder_gets_devices(engine, disks):
    disks.create(ROOM)
    disks.sync()
    disks.cut(["rmq1"], Mock())
    disks.fill("rmq1", 0)
    disks.measure_free("rmq1")
    disks.stall("rmq1", 90)
    disks.resume("rmq1")

    holder, *helpers = engine.helpers
    assert {one.command[0] for one in engine.helpers} == {"hold", "sync", "cut", "fill", "probe", "stall", "thaw"}
    assert {one.command[0] for one in engine.helpers if "SYS_ADMIN" in one.options["cap_add"]} == {
        "cut",
        "stall",
        "thaw",
    }
    assert [one for one in engine.helpers if not one.remove.called] == [holder]
    for one in engine.helpers:
        assert (one.options["cap_drop"], one.options["network_mode"], one.labels[leftovers.RUN]) == (
            ["ALL"],
            "none",
            "r",
        )
    for one in helpers:
        assert not one.options.keys() & {"privileged", "devices", "device_cgroup_rules", "volumes"}
        mounts = [(mount["Type"], mount["Source"], mount["Target"]) for mount in one.options["mounts"]]
        assert mounts == [("volume", name, str(helper_program.FOLDER / name)) for name in one.command[2:]]


def test_too_little_free_space_creates_no_volume(engine, disks):
    engine.free -= 1

    with pytest.raises(ToolFailed, match=r"has 4\.1 GB free, and disks need 4\.1 GB"):
        disks.create(ROOM)

    assert not engine.client.volumes.create.called


def test_engine_without_loop_devices_is_named(engine, disks):
    engine.client.containers.create.side_effect = docker.errors.APIError("no /dev/loop-control")

    with pytest.raises(ToolFailed, match="does not allow loop devices"):
        disks.create(ROOM)


@pytest.mark.parametrize("has_synced", [True, False])
@pytest.mark.parametrize("has_unsynced", [True, False])
def test_cut_is_confirmed_only_if_just_the_synced_marker_survives(engine, disks, has_synced, has_unsynced):
    for _ in range(2):
        disks.cut(["rmq1"], Mock())
    earlier, latest = (one.command[1].encode() + bytes(32) for one in engine.helpers)
    kept = {f"/data/{helper_program.SYNCED}": has_synced, f"/data/{helper_program.UNSYNCED}": has_unsynced}
    engine.read = lambda _service, path: latest if kept[path] else earlier

    assert (SYNCED, UNSYNCED) == (helper_program.SYNCED, helper_program.UNSYNCED)
    assert disks.has_lost_unsynced("rmq1") == (has_synced and not has_unsynced)
    assert not disks.has_lost_unsynced("rmq2")


def test_cut_is_not_triggered_unless_the_brokers_have_halted(engine, disks):
    with pytest.raises(ToolFailed, match="cannot pause"):
        disks.cut(["rmq1"], Mock(side_effect=ToolFailed("cannot pause")))

    assert (engine.helpers[0].kill.called, engine.helpers[0].remove.called) == (False, True)


def test_cut_whose_helper_fails_is_an_error(engine, disks):
    engine.code = 1

    with pytest.raises(ToolFailed, match="helper failed"):
        disks.cut(["rmq1"], Mock())


def test_stall_lasts_only_while_its_helper_runs(engine, disks):
    assert not disks.is_stalled("rmq1")
    disks.stall("rmq1", 90)
    assert disks.is_stalled("rmq1")
    engine.helpers[0].status = "exited"
    assert not disks.is_stalled("rmq1")


def test_stall_is_stopped_before_any_container_is_removed(engine, disks):
    disks.stall("rmq1", 90)
    stall, broker, order = engine.helpers[0], Mock(labels={ROLE_LABEL: "broker"}), []
    for name, container in (("stall", stall), ("broker", broker)):
        container.stop = lambda name=name, **_: order.append(f"stop {name}")
        container.remove = lambda **_: order.append("remove")

    assert leftovers.remove(leftovers.LeftoverRun("r", False, (broker, stall), False), Mock())
    assert order == ["stop stall", "remove", "remove"]
