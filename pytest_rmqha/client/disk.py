"""Creates and strikes the brokers' disks. It runs in containers of its own: ``disk ACTION ARGUMENT NAME...``.

Every action but ``hold`` finds the disk NAME mounted at /disks/NAME, and first verifies that it is that disk. On any other
file system, the same calls would stop or freeze a disk of the machine.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import signal
import stat
import struct
import subprocess
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

FOLDER, DEVICES = Path("/disks"), Path("/sys/dev/block")
SIZE = 256 << 30
"""The apparent size, which must exceed any ``disk_free_limit``. The file is sparse, and the ballast takes up what is spare."""
SYNCED, UNSYNCED, BALLAST, FILLER = (f".rmqha-{name}" for name in ("synced", "unsynced", "ballast", "filler"))
MKFS = ("mkfs.ext4", "-q", "-m0", "-b4096", "-N500000", "-Jsize=64", "-O^resize_inode,sparse_super2")
LAZILY = "-Elazy_itable_init=1,lazy_journal_init=1,nodiscard"
BLOCK, ARMED_FOR = 4096, 30
# From linux/loop.h, linux/fs.h and linux/ext4.h
LOOP_MAJOR, LOOP_CTL_GET_FREE, LOOP_CONFIGURE, AUTOCLEAR = 7, 0x4C82, 0x4C0A, 4
FREEZE, THAW, SHUTDOWN, NOLOGFLUSH = 0xC0045877, 0xC0045878, 0x8004587D, 2


def report(**facts: object) -> None:
    print(json.dumps(facts), flush=True)


def hold(names: Sequence[str]) -> None:
    """Create the disks, and keep their devices open. The kernel releases a device once it is neither open nor mounted."""
    space, devices = os.statvfs(FOLDER), {}
    for name in names:
        with (FOLDER / name).open("xb+") as image:
            image.truncate(SIZE)
            subprocess.run([*MKFS, LAZILY, image.name], check=True)
            # The engine copies an image's files only into an empty volume.
            subprocess.run(["debugfs", "-w", "-R", "rmdir lost+found", image.name], check=True, capture_output=True)
            devices[name] = _attach(image.fileno())
    report(devices=devices, free=space.f_bavail * space.f_frsize)
    signal.sigwait({signal.SIGTERM})


def _attach(image: int) -> str:
    control = os.open("/dev/loop-control", os.O_RDWR)
    for _ in range(100):
        device = f"/dev/loop{(number := fcntl.ioctl(control, LOOP_CTL_GET_FREE))}"
        with contextlib.suppress(FileExistsError):
            os.mknod(device, stat.S_IFBLK | 0o600, os.makedev(LOOP_MAJOR, number))
        opened = os.open(device, os.O_RDWR)
        try:
            fcntl.ioctl(opened, LOOP_CONFIGURE, struct.pack("I56xI240x", image, AUTOCLEAR))
        except OSError as error:
            os.close(opened)
            if error.errno != errno.EBUSY:  # another run has just taken this device
                raise
        else:
            return device
    raise SystemExit("no loop device stayed free")


def open_disk(name: str) -> int:
    """Return a descriptor of the mounted disk. Exit unless its device is a loop device on the file of this name."""
    disk = os.open(FOLDER / name, os.O_RDONLY | os.O_DIRECTORY)
    device = os.fstat(disk).st_dev
    backing = DEVICES / f"{os.major(device)}:{os.minor(device)}/loop/backing_file"
    if not backing.exists() or Path(backing.read_text().strip()).name != name:
        raise SystemExit(f"{FOLDER / name} is not on this run's loop device, so it was left alone")
    return disk


def _write(disk: int, name: str, content: bytes, *, synced: bool = True) -> None:
    """Overwrite in place. Syncing a new or longer file would commit the journal, and with it the broker's changes."""
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=disk), "wb", buffering=0) as file:
        file.write(content)
        if synced:
            os.fdatasync(file)


def _measure_free(disk: int) -> int:
    space = os.fstatvfs(disk)
    return space.f_bavail * space.f_frsize


def _take_up(disk: int, name: str, leave: int) -> None:
    """Grow a file until ``leave`` bytes are free. Its blocks are reserved but not written, so the machine loses no space."""
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT, 0o600, dir_fd=disk), "wb") as file:
        step = SIZE
        while (step := min(step, _measure_free(disk) - leave)) >= BLOCK:
            try:
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step //= 2


def _remove(disk: int, name: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(name, dir_fd=disk)
    os.fsync(disk)  # the blocks are free only after a commit


def sync(disks: Sequence[int], leave: str) -> None:
    """Create the markers and write out all cached data. With a number, first add ballast until that many bytes are free."""

    def sync_one(disk: int) -> None:
        if leave:
            _take_up(disk, BALLAST, int(leave))
        for marker in (SYNCED, UNSYNCED):
            _write(disk, marker, bytes(64))
        subprocess.run(["sync", "--file-system", f"/proc/self/fd/{disk}"], check=True, pass_fds=[disk])

    with ThreadPoolExecutor() as pool:
        list(pool.map(sync_one, disks))


def cut(disks: Sequence[int], token: str) -> None:
    """On SIGUSR1, stop the file systems without writing their journals or their cached data."""
    for disk in disks:
        _write(disk, SYNCED, token.encode())
    report(armed=True)
    if signal.sigtimedwait({signal.SIGUSR1}, ARMED_FOR) is None:
        raise SystemExit("the cut was not triggered")
    for disk in disks:
        _write(disk, UNSYNCED, token.encode(), synced=False)
        fcntl.ioctl(disk, SHUTDOWN, struct.pack("I", NOLOGFLUSH))


def stall(disks: Sequence[int], seconds: str) -> None:
    """Block every write until SIGTERM or the time limit, and report that a write of its own does not return."""
    (disk,) = disks
    fcntl.ioctl(disk, FREEZE)
    try:
        writer = threading.Thread(target=_write, args=(disk, SYNCED, bytes(64)))
        writer.start()
        writer.join(0.5)
        report(is_stalled=writer.is_alive())
        signal.sigtimedwait({signal.SIGTERM}, float(seconds))
    finally:
        thaw(disks, "")


def thaw(disks: Sequence[int], _: str) -> None:
    for disk in disks:
        try:
            fcntl.ioctl(disk, THAW)
        except OSError as error:
            if error.errno != errno.EINVAL:  # it was not frozen
                raise


def fill(disks: Sequence[int], leave: str) -> None:
    """Leave this many bytes free, or without a number remove the filler."""
    for disk in disks:
        if leave:
            _take_up(disk, FILLER, int(leave))
        else:
            _remove(disk, FILLER)


def probe(disks: Sequence[int], _: str) -> None:
    """Report the free bytes, or 0 if a write of one megabyte fails with ENOSPC."""
    (disk,) = disks
    try:
        with os.fdopen(os.open(".", os.O_WRONLY | os.O_TMPFILE, dir_fd=disk), "wb") as file:
            file.write(bytes(1 << 20))
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        report(free=0)
    else:
        report(free=_measure_free(disk))


def main(action: str, argument: str, *names: str) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGUSR1})
    if action == "hold":
        hold(names)
    else:
        actions = {one.__name__: one for one in (sync, cut, stall, thaw, fill, probe)}
        actions[action]([open_disk(name) for name in names], argument)


if __name__ == "__main__":
    main(*sys.argv[1:])
