"""Readings of another machine's clock."""

EPOCH = 1_800_000_000


def add_reading(remote, at, offset, *, wall=EPOCH, delay=0.002):
    """Add a reading that the other machine takes at the local time ``at``."""
    remote.add(at - delay, (at + offset, at + wall, at + offset + 70), at + delay)
