"""What the campaigns of a run covered, added up over its workers or shards."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass

from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import Manifest, Reduction


@dataclass(frozen=True)
class Coverage:
    """``pairs`` maps two faults, in either order, to the number of episodes that combined them."""

    episodes: int
    faults: int
    per_minute: float
    offered: tuple[str, ...]
    pairs: Counter[frozenset[str]]
    unsuccessful: tuple[str, ...]
    reduction: Reduction | None

    @property
    def possible(self) -> int:
        return len(self.offered) * (len(self.offered) + 1) // 2

    def count(self, first: str, second: str) -> int:
        return self.pairs[frozenset((first, second))]

    def describe(self, words: Words) -> Iterator[str]:
        counts = {"episodes": self.episodes, "faults": self.faults, "pairs": len(self.pairs), "possible": self.possible}
        yield words("campaign_counts", rate=f"{self.per_minute:.1f}", **counts)
        if self.unsuccessful:
            yield words("campaign_saved", files=", ".join(self.unsuccessful))
        if self.reduction:
            yield words("shrunk" if self.reduction.file else "not_shrunk", **asdict(self.reduction))
        if self.reduction and self.reduction.file and not self.reduction.is_minimal:
            yield words("shrunk_partly")


def sum_coverage(manifest: Manifest) -> Coverage | None:
    """Return None for a run without a campaign or replay. The rate is per stack."""
    results = [record.campaign for record in manifest.scenarios if record.campaign]
    if not results:
        return None
    pairs: Counter[frozenset[str]] = Counter()
    for pair in (pair for result in results for pair in result.pairs):
        pairs[frozenset((pair.first, pair.second))] += pair.episodes
    faults, seconds = sum(result.faults for result in results), sum(result.seconds for result in results)
    return Coverage(
        episodes=sum(result.episodes for result in results),
        faults=faults,
        per_minute=60 * faults / seconds if seconds else 0.0,
        offered=results[0].offered,
        pairs=pairs,
        unsuccessful=tuple(file for result in results for file in result.unsuccessful),
        reduction=next((result.reduction for result in results if result.reduction), None),
    )
