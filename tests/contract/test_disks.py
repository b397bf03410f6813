"""Real disks without a broker: a container that only mounts one stands in for it."""

import os
import secrets
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.base.waiting import await_match, seconds, watch_for
from pytest_rmqha.errors import ToolFailed
from tests.support.loop_disks import start_disk


def list_devices(run):
    files = Path("/sys/block").glob("loop*/loop/backing_file")
    return [file for file in files if file.exists() and run in file.read_text()]


@pytest.fixture
def run():
    name = f"contract-{secrets.token_hex(3)}"
    yield name
    leftovers.take_down(name)
    await_match(
        lambda: list_devices(name), lambda devices: not devices, what="the devices to be released", within=seconds(10)
    )


@pytest.fixture
def disk(run):
    try:
        return start_disk(run)
    except ToolFailed as error:
        if "does not allow loop devices" not in str(error):
            raise
        pytest.skip(str(error))


def cut_power(engine, disks):
    disks.cut(["writer"], lambda: engine.pause("writer"))
    engine.kill("writer")
    engine.container("writer").wait()


@pytest.mark.slow
def test_cut_keeps_only_what_was_synced_and_a_kill_keeps_everything(disk):
    engine, disks = disk
    script = "echo kept >/data/synced; sync /data/synced; echo cached >/data/{}"

    engine.must("writer", "sh", "-c", script.format("killed"))
    engine.stop("writer", grace=0)
    assert not disks.has_lost_unsynced("writer")
    engine.start("writer")
    engine.must("writer", "sh", "-c", script.format("cut"))
    cut_power(engine, disks)

    assert disks.has_lost_unsynced("writer")
    engine.start("writer")
    assert engine.exec("writer", "cat", "/data/synced", "/data/killed", "/data/cut").out == "kept\ncached\n"


@pytest.mark.slow
def test_cut_loses_a_write_that_is_older_than_a_round_of_writeback_and_a_commit(disk):
    engine, disks = disk

    engine.must("writer", "sh", "-c", "echo cached >/data/cut; echo kept >/data/synced; sync /data/synced")
    watch_for(7, "the kernel's writeback, which wakes every 5 s")
    cut_power(engine, disks)

    assert disks.has_lost_unsynced("writer")
    assert engine.read("writer", "/data/cut") == b""


@pytest.mark.slow
@pytest.mark.parametrize("has_sync_command", [True, False])
def test_cut_keeps_what_was_cached_before_the_disks_were_synced(disk, monkeypatch, has_sync_command):
    engine, disks = disk
    start_helper = Mock(wraps=disks._start_helper)
    monkeypatch.setattr(disks, "_start_helper", start_helper)
    if not has_sync_command:
        engine.must("writer", "sh", "-c", 'rm "$(command -v sync)"')
    engine.must("writer", "sh", "-c", "echo kept >/data/before")

    disks.sync()

    assert start_helper.called != has_sync_command
    engine.must("writer", "sh", "-c", "echo cached >/data/after")
    cut_power(engine, disks)
    assert disks.has_lost_unsynced("writer")
    engine.start("writer")
    assert engine.exec("writer", "cat", "/data/before", "/data/after").out == "kept\n"


@pytest.mark.slow
def test_cut_after_the_load_was_written_back_is_not_confirmed(disk):
    engine, disks = disk

    engine.must("writer", "sync", "--file-system", "/data")
    cut_power(engine, disks)

    assert not disks.has_lost_unsynced("writer")


@pytest.mark.slow
def test_full_disk_refuses_writes_until_it_is_freed(disk):
    engine, disks = disk
    write = ("dd", "if=/dev/zero", "of=/data/file", "bs=1M", "count=2", "conv=fsync")

    disks.fill("writer", 0)
    assert engine.exec("writer", *write).code != 0
    assert disks.measure_free("writer") == 0
    disks.fill("writer", None)
    assert engine.exec("writer", *write).code == 0


@pytest.mark.slow
def test_stall_blocks_a_write_and_ends_by_itself(disk):
    engine, disks = disk

    disks.stall("writer", 4)
    assert disks.is_stalled("writer")
    engine.must("writer", "touch", "/data/file", within=20)

    await_match(
        lambda: disks.is_stalled("writer"),
        lambda is_stalled: not is_stalled,
        what="the stall to end",
        within=seconds(2),
    )


@pytest.mark.slow
def test_helper_leaves_an_ordinary_volume_alone(disk):
    engine, disks = disk
    engine.client.volumes.create(disks.name("other"), labels=dict(engine.helper_labels))

    with pytest.raises(ToolFailed, match="not on this run's loop device"):
        disks.measure_free("other")


@pytest.mark.slow
@pytest.mark.usefixtures("disk")
def test_clean_releases_the_stalled_disk_of_a_killed_run():
    run = f"contract-{secrets.token_hex(3)}"
    program = (
        "import os, signal; from tests.support.loop_disks import start_disk;"
        f"engine, disks = start_disk({run!r}); disks.stall('writer', 120);"
        "disks.is_stalled('writer'); engine.container('writer').exec_run(['touch', '/data/file'], detach=True);"
        "os.kill(os.getpid(), signal.SIGKILL)"
    )
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    assert subprocess.run([sys.executable, "-c", program], env=environment).returncode == -signal.SIGKILL
    assert list_devices(run) or not Path("/sys/block/loop0").exists()  # a remote engine's devices are not visible

    subprocess.run([sys.executable, "-m", "pytest_rmqha.cli", "clean", "--run", run], check=True)

    assert not leftovers.find_runs(run)
    await_match(
        lambda: list_devices(run), lambda devices: not devices, what="the device to be released", within=seconds(10)
    )
