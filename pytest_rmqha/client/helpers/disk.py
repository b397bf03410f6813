"""Creates the brokers' disks and injects their faults, in containers of its own: ``disk ACTION ARGUMENT NAME...``.

    ACTION   ARGUMENT                  effect
    hold     (empty)                   creates the disks, and keeps them until SIGTERM
    reserve  device numbers            reserves write cache for them until SIGTERM
    sync     bytes to leave, or empty  writes out all cached data
    cut      the text of a marker      on SIGUSR1, drops every unsynced write, as a power cut does
    stall    seconds                   blocks all writes
    thaw     (empty)                   ends a stall
    fill     bytes to leave, or empty  fills the disk, or frees it again
    probe    (empty)                   reports the free space

Every action but ``hold`` and ``reserve`` finds the disk NAME mounted at /disks/NAME, and first verifies that it is that
disk. On any other file system, the same calls would stop or freeze a disk of the machine.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import re
import signal
import stat
import struct
import subprocess
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

FOLDER = Path("/disks")
DEVICES = Path("/sys/dev/block")
SIZE = 256 << 30
"""The apparent size, which must exceed any ``disk_free_limit``.

The file is sparse, and the ballast takes up what is spare.
"""
BLOCK = 4096
MEGABYTE = 1 << 20

# The files that this program keeps on a disk
SYNCED = ".rmqha-synced"  # a marker that must survive a power cut
BALLAST = ".rmqha-ballast"  # reduces the free space from the start
FILLER = ".rmqha-filler"  # fills the disk during a fault
EMPTY_MARKER = bytes(64)

# No reserved blocks, and little metadata, which is written lazily, so that the image stays sparse.
MKFS = (
    "mkfs.ext4",
    "-q",
    "-m0",  # percent reserved for root
    f"-b{BLOCK}",
    "-N500000",  # inodes
    "-Jsize=64",  # megabytes of journal
    "-O^resize_inode,sparse_super2",  # no room to grow, and only two backup superblocks
    "-Elazy_itable_init=1,lazy_journal_init=1,nodiscard",
)
ATTACH_ATTEMPTS = 100
ARMED_FOR = 30  # seconds for which ``cut`` waits for its signal

WRITEBACK_SETTINGS = Path("/sys/class/bdi")
SHARE = 2
"""Percent of the kernel's write cache that is reserved for a disk."""
COARSE_SHARE = 5
"""The same before Linux 6.2, which divides it among the cgroups in whole percents."""
MOST_RESERVED = 50  # percent, for all devices of the machine
KERNEL_RELEASE = re.compile(r"(\d+)\.(\d+)")  # 6.12.48+deb13-amd64

# From linux/loop.h, linux/fs.h and linux/ext4.h
LOOP_MAJOR = 7
LOOP_CTL_GET_FREE = 0x4C82
LOOP_CONFIGURE = 0x4C0A
AUTOCLEAR = 4
LOOP_CONFIG = struct.Struct("I56xI240x")  # the fields fd and info.lo_flags of struct loop_config
FREEZE = 0xC0045877
THAW = 0xC0045878
SHUTDOWN = 0x8004587D
NOLOGFLUSH = 2


def report(**facts: object) -> None:
    """Send one line of JSON to the caller."""
    print(json.dumps(facts), flush=True)


def hold(names: Sequence[str]) -> None:
    """Create the disks, and keep their devices open.

    The kernel releases a device once it is neither open nor mounted.
    """
    space = os.statvfs(FOLDER)
    devices = {}
    for name in names:
        with (FOLDER / name).open("xb+") as image:
            image.truncate(SIZE)
            subprocess.run([*MKFS, image.name], check=True)
            # The engine copies an image's files only into an empty volume.
            subprocess.run(["debugfs", "-w", "-R", "rmdir lost+found", image.name], check=True, capture_output=True)
            devices[name] = _attach(image.fileno())
    report(devices=devices, free=space.f_bavail * space.f_frsize, needs_share=needs_share(os.uname().release))
    signal.sigwait({signal.SIGTERM})


def needs_share(release: str) -> bool:
    """Return whether this kernel leaves an idle disk without a share of the write cache. Linux 6.14 added a minimum."""
    version = KERNEL_RELEASE.match(release)
    if version is None:
        return True
    major, minor = version.groups()
    return (int(major), int(minor)) < (6, 14)


def reserve(names: Sequence[str], numbers: str) -> None:
    """Reserve a share of the write cache for each disk until SIGTERM. ``numbers`` lists their devices, as in "7:0,7:1".

    The kernel shares the cache out by recent writes. A new disk has made none, so one cached page exceeds its share,
    and is written back within 5 s instead of 30 s. /disks/NAME is the device's folder of writeback settings.
    """
    for name, number in zip(names, numbers.split(","), strict=True):
        _verify_device(name, number)
    with contextlib.ExitStack() as reservations:
        for name in names:
            setting = FOLDER / name / "min_ratio"
            share = SHARE if setting.with_name("min_ratio_fine").exists() else COARSE_SHARE
            if int(setting.read_text()) != 0:  # it may be the administrator's value
                continue
            if _measure_reserved() + share <= MOST_RESERVED:
                setting.write_text(str(share))
                reservations.callback(setting.write_text, "0")
        report(ready=True)
        signal.sigwait({signal.SIGTERM})


def _measure_reserved() -> int:
    total = 0
    for setting in WRITEBACK_SETTINGS.glob("*/min_ratio"):
        with contextlib.suppress(OSError):  # the device has just been removed
            total += int(setting.read_text())
    return total


def _attach(image: int) -> str:
    """Attach the open image to a free loop device, which stays open, and return the path of the device."""
    control = os.open("/dev/loop-control", os.O_RDWR)
    for _ in range(ATTACH_ATTEMPTS):
        number = fcntl.ioctl(control, LOOP_CTL_GET_FREE)
        device = f"/dev/loop{number}"
        with contextlib.suppress(FileExistsError):
            os.mknod(device, stat.S_IFBLK | 0o600, os.makedev(LOOP_MAJOR, number))
        descriptor = os.open(device, os.O_RDWR)
        try:
            fcntl.ioctl(descriptor, LOOP_CONFIGURE, LOOP_CONFIG.pack(image, AUTOCLEAR))
        except OSError as error:
            os.close(descriptor)
            was_taken_by_another_run = error.errno == errno.EBUSY
            if not was_taken_by_another_run:
                raise
        else:
            return device
    raise SystemExit("no loop device stayed free")


def open_disk(name: str) -> int:
    """Return a descriptor of the mounted disk. Exit unless its device is a loop device on the file of this name."""
    disk = os.open(FOLDER / name, os.O_RDONLY | os.O_DIRECTORY)
    device = os.fstat(disk).st_dev
    _verify_device(name, f"{os.major(device)}:{os.minor(device)}")
    return disk


def _verify_device(name: str, number: str) -> None:
    backing = DEVICES / number / "loop/backing_file"
    if not backing.exists() or Path(backing.read_text().strip()).name != name:
        raise SystemExit(f"{FOLDER / name} is not on this run's loop device, so it was left alone")


def _write(disk: int, name: str, content: bytes) -> None:
    """Overwrite in place. Syncing a new or longer file would commit the journal, and with it the broker's changes."""
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=disk), "wb", buffering=0) as file:
        file.write(content)
        os.fdatasync(file)


def _measure_free(disk: int) -> int:
    space = os.fstatvfs(disk)
    return space.f_bavail * space.f_frsize


def _occupy_space(disk: int, name: str, leave: int) -> None:
    """Grow a file until ``leave`` bytes are free.

    Its blocks are reserved but not written, so the machine loses no space.
    """
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT, 0o600, dir_fd=disk), "wb") as file:
        step = SIZE
        while True:
            step = min(step, _measure_free(disk) - leave)
            if step < BLOCK:
                return
            try:
                current_size = os.fstat(file.fileno()).st_size
                os.posix_fallocate(file.fileno(), current_size, step)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step //= 2  # the file system needs some of the free blocks for itself


def sync(disks: Sequence[int], leave: int | None) -> None:
    """Create the synced marker and write out all cached data.

    If ``leave`` is given, first add ballast until only that many bytes are free.
    """

    def sync_disk(disk: int) -> None:
        if leave is not None:
            _occupy_space(disk, BALLAST, leave)
        _write(disk, SYNCED, EMPTY_MARKER)
        subprocess.run(["sync", "--file-system", f"/proc/self/fd/{disk}"], check=True, pass_fds=[disk])

    with ThreadPoolExecutor() as pool:
        list(pool.map(sync_disk, disks))  # reading the results raises any error


def cut(disks: Sequence[int], token: str) -> None:
    """On SIGUSR1, stop the file systems without writing their journals or their cached data."""
    for disk in disks:
        _write(disk, SYNCED, token.encode())
    report(armed=True)
    if signal.sigtimedwait({signal.SIGUSR1}, ARMED_FOR) is None:
        raise SystemExit("the cut was not triggered")
    for disk in disks:
        fcntl.ioctl(disk, SHUTDOWN, struct.pack("I", NOLOGFLUSH))


def stall(disks: Sequence[int], seconds: str) -> None:
    """Block every write until SIGTERM or the time limit, and report that a write of its own does not return."""
    (disk,) = disks
    fcntl.ioctl(disk, FREEZE)
    try:
        writer = threading.Thread(target=_write, args=(disk, SYNCED, EMPTY_MARKER))
        writer.start()
        writer.join(timeout=0.5)
        report(is_stalled=writer.is_alive())
        signal.sigtimedwait({signal.SIGTERM}, float(seconds))
    finally:
        thaw(disks)


def thaw(disks: Sequence[int]) -> None:
    """End a stall, if there is one."""
    for disk in disks:
        try:
            fcntl.ioctl(disk, THAW)
        except OSError as error:
            if error.errno != errno.EINVAL:  # EINVAL means that it was not frozen
                raise


def fill(disks: Sequence[int], leave: int) -> None:
    """Fill the disks until ``leave`` bytes are free."""
    for disk in disks:
        _occupy_space(disk, FILLER, leave)


def remove_filler(disks: Sequence[int]) -> None:
    for disk in disks:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(FILLER, dir_fd=disk)
        os.fsync(disk)  # the blocks are free only after a commit


def probe(disks: Sequence[int]) -> None:
    """Report the free bytes, or 0 if a write of one megabyte fails with ENOSPC."""
    (disk,) = disks
    try:
        with os.fdopen(os.open(".", os.O_WRONLY | os.O_TMPFILE, dir_fd=disk), "wb") as file:
            file.write(bytes(MEGABYTE))
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        report(free=0)
    else:
        report(free=_measure_free(disk))


def _run_on_mounted(action: str, argument: str, disks: Sequence[int]) -> None:
    if action == "sync":
        sync(disks, leave=int(argument) if argument else None)
    elif action == "cut":
        cut(disks, token=argument)
    elif action == "stall":
        stall(disks, seconds=argument)
    elif action == "thaw":
        thaw(disks)
    elif action == "fill" and argument:
        fill(disks, leave=int(argument))
    elif action == "fill":
        remove_filler(disks)
    elif action == "probe":
        probe(disks)
    else:
        raise KeyError(action)


def main(action: str, argument: str, *names: str) -> None:
    # Blocked signals stay pending until an action waits for them, so none interrupts it midway.
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGUSR1})
    if action == "hold":
        hold(names)
    elif action == "reserve":
        reserve(names, argument)
    else:
        disks = [open_disk(name) for name in names]
        _run_on_mounted(action, argument, disks)


if __name__ == "__main__":
    main(*sys.argv[1:])
