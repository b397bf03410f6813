"""Whether a broker's limit on memory or disk raises its alarm on a machine that is fit for a run. Pure, and as ``harm``."""

from __future__ import annotations

import re

from pytest_rmqha.config.diagnosis.context import Context

FREE_DISK = 4 * 2**30
"""Bytes. A run needs 5 GiB of free disk (``stack.doctor``) and takes less than one."""
NEEDED = 256 * 2**20
"""Bytes of memory that a broker may take before it has done anything."""
LEAST_SHARE = 0.1
"""Of the memory of the smallest machine, 4 GiB, that is more."""
UNITS = ("", "k", "m", "g", "t", "p")
_SIZE = re.compile(r"(\d+)\s*(?:([kmgtp])(i?b)?)?", re.IGNORECASE)


def bytes_of(text: str) -> int | None:
    """As RabbitMQ reads a size: ``1GB`` is 1000 MB, ``1GiB`` and ``1G`` are 1024 MiB; None where it is none."""
    found = _SIZE.fullmatch(text.strip())
    if found is None:
        return None
    base = 1000 if (found[3] or "").lower() == "b" else 1024
    return int(found[1]) * int(base ** UNITS.index((found[2] or "").lower()))


def wants_much_disk(line: str, _: Context) -> bool:
    """A ``disk_free_limit``; a relative one is of a memory that nobody knows here."""
    key, value = line.split("=", 1)
    size = bytes_of(value)
    return key.strip().endswith("relative") or size is None or size > FREE_DISK


def allows_little_memory(line: str, _: Context) -> bool:
    """A ``vm_memory_high_watermark``."""
    key, value = line.split("=", 1)
    if key.strip().endswith("relative"):
        return not re.fullmatch(r"\d*\.?\d+", value.strip()) or float(value) < LEAST_SHARE
    size = bytes_of(value)
    return size is None or size < NEEDED
