"""The helpers that ``LoopDisks`` asks a fake engine for, and what it makes of their reports."""

import json
from unittest.mock import Mock

import docker.errors
import pytest

from pytest_rmqha.backends.clients import run_owner
from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.engine import ROLE_LABEL
from pytest_rmqha.backends.containers.members.loop_disks import (
    LOAD,
    RESERVE,
    SYNC_AND_MARK,
    SYNCED,
    UNSYNCED,
    LoopDisks,
)
from pytest_rmqha.client.helpers import disk as helper_program
from pytest_rmqha.errors import ToolFailed

ROOM = 10**9
NAMES = ["rmqha-r-disk-rmq1", "rmqha-r-disk-rmq2"]


@pytest.fixture
def engine(monkeypatch):
    """A fake engine. ``cached`` and ``stored`` are the markers in the cache and on the disk of rmq1."""
    engine = Mock(run="r", helper_labels={run_owner.RUN_LABEL: "r"}, free=2 * ROOM + RESERVE, code=0, helpers=[])
    engine.configure_mock(needs_share=False, cached={}, stored={}, time=0, expiry="3000", writers=("", "0"))
    engine.brokers_with_sync = ()
    engine.state.return_value = "running"
    engine.container.return_value.attrs = {"State": {"StartedAt": "first"}}
    engine.read = lambda _service, path: engine.stored[path].encode()
    engine.write_back = lambda: engine.stored.update(engine.cached)
    monkeypatch.setattr("pytest_rmqha.backends.containers.members.loop_disks.now", lambda: engine.time)

    def write_markers(service, *command, user=""):
        if user not in engine.writers:
            return ExecResult(2, "", "Permission denied")
        token, *paths = command[4:]
        if command[2] == SYNC_AND_MARK:
            if service not in engine.brokers_with_sync:
                return ExecResult(1, "", "sync: invalid option -- 'f'")
            paths = [f"/data/{LOAD}"]
            if service == "rmq1":
                engine.cached.update({f"/data/{UNSYNCED}": "blank", f"/data/{LOAD}": "blank"})
                engine.write_back()
        if service == "rmq1":
            engine.cached.update(dict.fromkeys(paths, token))
        return ExecResult(0, engine.expiry, "")

    def create(_image, command, **options):
        engine.on_helper_start()
        if command[0] == "sync":
            engine.write_back()
        if command[0] == "cut":
            engine.stored[f"/data/{helper_program.SYNCED}"] = command[1]
        devices = dict(zip(NAMES, ["/dev/loop3", "/dev/loop12"], strict=True))
        report = {"free": engine.free, "devices": devices, "is_stalled": True, "needs_share": engine.needs_share}
        helper = Mock(command=command, options=options, labels=options["labels"], status="running")
        helper.logs.return_value = json.dumps(report).encode()
        helper.wait.return_value = {"StatusCode": engine.code}
        engine.helpers.append(helper)
        return helper

    engine.client.containers.create.side_effect = create
    engine.exec.side_effect = write_markers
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
    assert {helper.command[0] for helper in engine.helpers} == {"hold", "sync", "cut", "fill", "probe", "stall", "thaw"}
    assert {helper.command[0] for helper in engine.helpers if "SYS_ADMIN" in helper.options["cap_add"]} == {
        "cut",
        "stall",
        "thaw",
    }
    assert [helper for helper in engine.helpers if not helper.remove.called] == [holder]
    for helper in engine.helpers:
        assert (helper.options["cap_drop"], helper.options["network_mode"], helper.labels[run_owner.RUN_LABEL]) == (
            ["ALL"],
            "none",
            "r",
        )
    for helper in helpers:
        assert not helper.options.keys() & {"privileged", "devices", "device_cgroup_rules", "volumes"}
        mounts = [(mount["Type"], mount["Source"], mount["Target"]) for mount in helper.options["mounts"]]
        assert mounts == [("volume", name, str(helper_program.FOLDER / name)) for name in helper.command[2:]]


def test_too_little_free_space_creates_no_volume(engine, disks):
    engine.free -= 1

    with pytest.raises(ToolFailed, match=r"has 4\.1 GB free, and disks need 4\.1 GB"):
        disks.create(ROOM)

    assert not engine.client.volumes.create.called


def test_engine_without_loop_devices_is_named(engine, disks):
    engine.client.containers.create.side_effect = docker.errors.APIError("no /dev/loop-control")

    with pytest.raises(ToolFailed, match="does not allow loop devices"):
        disks.create(ROOM)


def test_helper_that_reserves_cache_reaches_only_our_devices_and_is_stopped_by_clean_up(engine, disks):
    engine.needs_share = True

    disks.create(ROOM)
    helper = engine.helpers[-1]
    leftovers.remove(leftovers.LeftoverRun("r", False, (helper,), False), Mock())

    assert helper.command == ["reserve", "7:3,7:12", *NAMES]
    sources = [mount["Source"] for mount in helper.options["mounts"]]
    assert sources == ["/sys/devices/virtual/bdi/7:3", "/sys/devices/virtual/bdi/7:12"]
    assert "cap_add" not in helper.options
    assert helper.stop.called


def is_cut_confirmed(disks):
    disks.cut(["rmq1"], Mock())
    return disks.has_lost_unsynced("rmq1")


def test_cut_is_confirmed_only_if_the_synced_marker_of_this_cut_survives(engine, disks):
    disks.sync()
    assert is_cut_confirmed(disks)
    assert not disks.has_lost_unsynced("rmq2")
    earlier = engine.stored[f"/data/{SYNCED}"]

    disks.cut(["rmq1"], Mock())
    engine.stored[f"/data/{SYNCED}"] = earlier

    assert not disks.has_lost_unsynced("rmq1")


@pytest.mark.parametrize(
    ("expiry", "age", "expected"),
    [("3000", 2, False), ("3000", 29, False), ("3000", 30, True), ("1500", 15, True), ("60000", 30, True)],
)
def test_load_may_be_written_back_only_once_it_has_expired(engine, disks, expiry, age, expected):
    engine.expiry = expiry
    disks.sync()
    engine.time += age
    engine.write_back()

    assert is_cut_confirmed(disks) == expected
    engine.time += 60
    assert disks.has_lost_unsynced("rmq1") == expected


@pytest.mark.parametrize("age", [2, 600])
def test_cut_whose_helper_writes_the_cache_back_is_never_confirmed(engine, disks, age):
    disks.sync()
    engine.time += age
    engine.on_helper_start = engine.write_back

    assert not is_cut_confirmed(disks)


@pytest.mark.parametrize("fault", ["restart", "stall", "fill"])
def test_earlier_fault_may_write_the_load_back(engine, disks, fault):
    disks.sync()
    if fault == "restart":
        engine.container("rmq1").attrs["State"]["StartedAt"] = "second"
    else:
        getattr(disks, fault)("rmq1", 0)
    engine.write_back()

    assert is_cut_confirmed(disks)


def list_helper_actions(engine):
    return [helper.command[0] for helper in engine.helpers]


def test_brokers_sync_their_own_disks_without_a_helper(engine, disks):
    engine.brokers_with_sync = ("rmq1", "rmq2")

    disks.sync()

    assert list_helper_actions(engine) == []
    assert is_cut_confirmed(disks)


def test_load_marker_from_the_brokers_own_sync_must_be_lost(engine, disks):
    engine.brokers_with_sync = ("rmq1", "rmq2")
    disks.sync()

    engine.write_back()

    assert not is_cut_confirmed(disks)


def test_helper_syncs_if_one_broker_cannot(engine, disks):
    engine.brokers_with_sync = ("rmq2",)

    disks.sync()

    assert list_helper_actions(engine) == ["sync"]
    assert is_cut_confirmed(disks)


def test_helper_syncs_if_one_broker_is_frozen(engine, disks):
    engine.brokers_with_sync = ("rmq1", "rmq2")
    engine.state.side_effect = {"rmq1": "running", "rmq2": "paused"}.get

    disks.sync()

    assert list_helper_actions(engine) == ["sync"]


def test_helper_adds_the_ballast_even_if_the_brokers_can_sync(engine, disks):
    engine.brokers_with_sync = ("rmq1", "rmq2")

    disks.sync(ROOM)

    assert [helper.command for helper in engine.helpers] == [["sync", str(ROOM), *NAMES]]


def test_root_writes_the_markers_if_the_containers_user_cannot(engine, disks):
    engine.writers = ("0",)

    disks.sync()

    assert engine.stored.keys() == {f"/data/{UNSYNCED}", f"/data/{LOAD}"}


def test_marker_that_was_not_written_fails_the_cut_and_not_the_sync(engine, disks):
    engine.writers = ()
    disks.sync()
    engine.writers = ("",)

    with pytest.raises(ToolFailed, match="Permission denied"):
        disks.cut(["rmq1"], Mock())
    disks.sync()
    assert is_cut_confirmed(disks)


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


def test_engine_that_does_not_see_new_loop_devices_is_told_how_to(engine, disks):
    refusal = "failed to mount local volume: mount /dev/loop12:/a/_data, data: discard: no such file or directory"
    engine.on_helper_start.side_effect = [None, docker.errors.APIError(refusal)]

    with pytest.raises(ToolFailed, match=r"^the new loop device /dev/loop12 does not appear .* Docker-in-Docker"):
        disks.create(ROOM)
