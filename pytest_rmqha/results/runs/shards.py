"""Splits a run into shards of similar duration.

Each shard computes the split independently, possibly on another machine. The split therefore depends only on the
selected experiments and their declared durations, never on local measurements.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence

from pytest_rmqha.results.model import Reason, Shard
from pytest_rmqha.scenarios.catalogue import rank_subject

IDLE_SECONDS = 90.0
"""How long the clients of a scenario with ``Trait.IDLE_CLIENTS`` must stay connected."""
DIGEST_LENGTH = 16


def assign_shards(costs: Mapping[str, float], count: int, in_first: Collection[str] = ()) -> dict[str, int]:
    """Map each name to a shard (from 1), assigning the longest first to the least loaded shard.

    The names ``in_first`` are in the first shard. Without any, the longest shard is at most a third longer than the
    optimum (Graham's bound). The result does not depend on the order of ``costs``.
    """
    shard_by_name = dict.fromkeys(in_first, 1)
    loads = dict.fromkeys(range(1, count + 1), 0.0)
    loads[1] = sum(costs[name] for name in sorted(in_first))

    longest_first = sorted(costs.keys() - in_first, key=lambda name: (-costs[name], rank_subject(name), name))
    for name in longest_first:
        least_loaded = min(loads, key=lambda shard: (loads[shard], shard))
        loads[least_loaded] += costs[name]
        shard_by_name[name] = least_loaded
    return shard_by_name


def find_shards_for_check(count: int, with_faults: Iterable[int], *, after_faults: bool) -> frozenset[int]:
    """Return the shards that run a test with ``Trait.EVERY_SHARD``. Those ``with_faults`` inject a fault before it.

    A test that checks the state after faults proves nothing in a shard without faults. If no shard has any, it runs in
    all of them and reports that itself.
    """
    if after_faults:
        shards = frozenset(with_faults)
        if shards:
            return shards
    return frozenset(range(1, count + 1))


def digest(nodeids: Iterable[str]) -> str:
    """Return a digest of the sharded tests, with which a merge checks that its shards belong together."""
    listing = "\n".join(sorted(nodeids))
    return hashlib.sha256(listing.encode()).hexdigest()[:DIGEST_LENGTH]


def why_elsewhere(part: int, count: int) -> Reason:
    """Return the reason to deselect a test that belongs to shard ``part`` of ``count``."""
    return Reason(f"belongs to shard {part}/{count}", "shard", shard=f"{part}/{count}")


def describe_missing(shards: Sequence[Shard]) -> list[str]:
    """Return a message for each missing shard, or one if the shards do not belong together."""
    if not shards:
        return []
    if len({(shard.count, shard.of) for shard in shards}) > 1:
        return ["the shards do not belong together: their tests or shard counts differ"]

    count = shards[0].count
    present = {shard.index for shard in shards}
    return [f"shard {index}/{count} is not among the runs" for index in range(1, count + 1) if index not in present]
