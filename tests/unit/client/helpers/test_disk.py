"""The disks' helper, on ordinary folders. No ioctl, program or signal call reaches the machine."""

import errno
import json
import os
import signal
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.client.helpers import disk

ACTIONS = {"sync": "", "cut": "token", "stall": "1", "thaw": "", "fill": "0", "probe": ""}


@pytest.fixture(autouse=True)
def machine(tmp_path, monkeypatch):
    """The folders ``ours`` and ``other``, of which ``backing`` says what file their device is on."""
    device = tmp_path.stat().st_dev
    backing = tmp_path / f"devices/{os.major(device)}:{os.minor(device)}/loop/backing_file"
    for folder in (backing.parent, tmp_path / "disks/ours", tmp_path / "disks/other"):
        folder.mkdir(parents=True)
    backing.write_text("/disks/ours\n")
    calls = Mock()
    for name in ("fcntl", "subprocess", "signal"):
        monkeypatch.setattr(disk, name, getattr(calls, name))
    calls.signal.SIGTERM, calls.signal.SIGUSR1 = signal.SIGTERM, signal.SIGUSR1
    monkeypatch.setattr(os, "posix_fallocate", calls.fallocate)
    monkeypatch.setattr(disk, "_measure_free", lambda _: 0)
    monkeypatch.setattr(disk, "FOLDER", tmp_path / "disks")
    monkeypatch.setattr(disk, "DEVICES", tmp_path / "devices")
    return SimpleNamespace(backing=backing, calls=calls, ioctl=calls.fcntl.ioctl, ours=tmp_path / "disks/ours")


def list_requests(machine):
    return [call.args[1] for call in machine.ioctl.call_args_list]


@pytest.mark.parametrize("action", ACTIONS)
@pytest.mark.parametrize("backing", [None, "", "/disks/theirs", "/disks/not-ours", "/disks/ours-2", "/ours/image"])
def test_every_action_refuses_a_folder_that_is_not_on_the_named_loop_device(machine, action, backing):
    machine.backing.unlink()
    if backing is not None:
        machine.backing.write_text(backing)

    with pytest.raises(SystemExit, match="ours is not on this run's loop device"):
        disk.main(action, ACTIONS[action], "ours")

    assert (list_requests(machine), machine.calls.subprocess.mock_calls, [*machine.ours.iterdir()]) == ([], [], [])


@pytest.mark.parametrize("action", ACTIONS)
def test_all_disks_are_verified_before_the_first_is_touched(machine, action):
    with pytest.raises(SystemExit, match="other is not on"):
        disk.main(action, ACTIONS[action], "ours", "other")

    assert (list_requests(machine), [*machine.ours.iterdir()]) == ([], [])


def test_cut_syncs_only_one_marker_and_drops_the_journal(machine, monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fdatasync", lambda file: synced.append(os.fstat(file.fileno()).st_ino))

    disk.main("cut", "token", "ours")

    assert synced == [(machine.ours / disk.SYNCED).stat().st_ino]
    assert (machine.ours / disk.SYNCED).read_text() == "token"
    [call] = machine.ioctl.call_args_list
    assert call.args[1:] == (disk.SHUTDOWN, b"\2\0\0\0")


@pytest.mark.parametrize(
    ("release", "expected"),
    [("5.15.0-91-generic", True), ("6.8.0", True), ("6.12.48+deb13-amd64", True), ("6.14.0", False), ("7.0", False)],
)
def test_only_older_kernels_need_a_share_of_the_cache(release, expected):
    assert disk.needs_share(release) == expected


@pytest.mark.parametrize(
    ("is_fine", "before", "others", "expected"),
    [
        pytest.param(True, "0", "48", ["2", "0"], id="unset"),
        pytest.param(False, "0", "0", ["5", "0"], id="whole-percents"),
        pytest.param(True, "2", "0", ["2", "2"], id="already-set-to-the-same-value"),
        pytest.param(True, "10", "0", ["10", "10"], id="set-by-the-administrator"),
        pytest.param(True, "0", "49", ["0", "0"], id="half-is-reserved"),
    ],
)
def test_share_is_reserved_until_the_helper_stops(machine, monkeypatch, is_fine, before, others, expected):
    monkeypatch.setattr(disk, "WRITEBACK_SETTINGS", disk.FOLDER)
    setting = machine.ours / "min_ratio"
    setting.write_text(before)
    (disk.FOLDER / "other/min_ratio").write_text(others)
    if is_fine:
        (machine.ours / "min_ratio_fine").touch()
    during = []
    machine.calls.signal.sigwait = lambda _: during.append(setting.read_text())

    disk.main("reserve", machine.backing.parents[1].name, "ours")

    assert [*during, setting.read_text()] == expected


def test_share_is_not_reserved_for_another_device(machine):
    with pytest.raises(SystemExit, match="other is not on this run's loop device"):
        disk.main("reserve", machine.backing.parents[1].name, "other")


def test_cut_that_is_not_triggered_leaves_the_disk_alone(machine):
    machine.calls.signal.sigtimedwait.return_value = None

    with pytest.raises(SystemExit, match="not triggered"):
        disk.main("cut", "token", "ours")

    assert list_requests(machine) == []


def test_stall_ends_by_itself_and_is_not_confirmed_if_a_write_returns(machine, monkeypatch, capsys):
    monkeypatch.setattr(disk, "_write", Mock())

    disk.main("stall", "90", "ours")

    assert json.loads(capsys.readouterr().out) == {"is_stalled": False}
    assert machine.calls.signal.sigtimedwait.call_args.args == ({signal.SIGTERM}, 90.0)
    assert list_requests(machine) == [disk.FREEZE, disk.THAW]


def test_stall_that_fails_thaws_the_disk(machine):
    with pytest.raises(ValueError, match="soon"):
        disk.main("stall", "soon", "ours")

    assert list_requests(machine) == [disk.FREEZE, disk.THAW]


def test_thaw_ignores_only_a_disk_that_is_not_frozen(machine):
    machine.ioctl.side_effect = [OSError(errno.EINVAL, "not frozen"), OSError(errno.EPERM, "no SYS_ADMIN")]

    disk.main("thaw", "", "ours")
    with pytest.raises(PermissionError):
        disk.main("thaw", "", "ours")


def test_fill_takes_smaller_steps_until_only_the_wanted_space_is_left(machine, monkeypatch):
    free = [100 * disk.BLOCK]

    def allocate(_file, _offset, size):
        if size > 30 * disk.BLOCK:
            raise OSError(errno.ENOSPC, "full")
        free[0] -= size

    machine.calls.fallocate.side_effect = allocate
    monkeypatch.setattr(disk, "_measure_free", lambda _: free[0])

    disk.main("fill", str(10 * disk.BLOCK), "ours")
    assert (free[0] // disk.BLOCK, (machine.ours / disk.FILLER).exists()) == (10, True)
    disk.main("fill", "", "ours")
    assert not (machine.ours / disk.FILLER).exists()


def test_probe_reports_a_full_disk_only_for_enospc(monkeypatch, capsys):
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", Mock(side_effect=[OSError(errno.ENOSPC, "full"), OSError(errno.EIO, "shut down")]))
        disk.probe([-1])
        with pytest.raises(OSError, match="shut down"):
            disk.probe([-1])

    assert json.loads(capsys.readouterr().out) == {"free": 0}
