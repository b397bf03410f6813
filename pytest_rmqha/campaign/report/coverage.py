"""Adds up what the campaigns of a run covered, over its workers or shards, and describes it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import wrap_all
from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.results.model import Manifest, Reduction


@dataclass(frozen=True)
class Coverage:
    """The sum of several ``CampaignResult`` records.

    ``per_minute`` is the rate of faults on one stack. ``pairs`` maps two faults, in either order, to the number of
    episodes that combined them.
    """

    episodes: int
    faults: int
    per_minute: float
    offered: tuple[str, ...]
    pairs: Counter[frozenset[str]]
    unsuccessful: tuple[str, ...]
    reduction: Reduction | None

    @property
    def possible(self) -> int:
        """The number of possible pairs. A fault can be paired with itself."""
        return len(self.offered) * (len(self.offered) + 1) // 2

    def count(self, first: str, second: str) -> int:
        return self.pairs[frozenset((first, second))]

    def describe(self, words: Words) -> Iterator[str]:
        """Yield the sentences about the counts, the saved schedules and the shrinking."""
        yield words(
            "campaign_counts",
            episodes=self.episodes,
            faults=self.faults,
            rate=f"{self.per_minute:.1f}",
            pairs=len(self.pairs),
            possible=self.possible,
        )
        if self.unsuccessful:
            yield words("campaign_saved", files=", ".join(self.unsuccessful))
        if self.reduction:
            yield from _describe_reduction(words, self.reduction)


def _describe_reduction(words: Words, reduction: Reduction) -> Iterator[str]:
    if not reduction.file:
        yield words("not_shrunk", **asdict(reduction))
        return
    yield words("shrunk", **asdict(reduction))
    if not reduction.is_minimal:
        yield words("shrunk_partly")


def sum_coverage(manifest: Manifest) -> Coverage:
    """Return the coverage of a run that had a campaign or a replay."""
    results = [record.campaign for record in manifest.scenarios if record.campaign]
    pairs: Counter[frozenset[str]] = Counter()
    unsuccessful: list[str] = []
    for result in results:
        unsuccessful.extend(result.unsuccessful)
        for pair in result.pairs:
            pairs[frozenset((pair.first, pair.second))] += pair.episodes

    faults = sum(result.faults for result in results)
    seconds = sum(result.seconds for result in results)
    reductions = [result.reduction for result in results if result.reduction]
    return Coverage(
        episodes=sum(result.episodes for result in results),
        faults=faults,
        per_minute=60 * faults / seconds if seconds else 0.0,
        offered=results[0].offered,
        pairs=pairs,
        unsuccessful=tuple(unsuccessful),
        reduction=reductions[0] if reductions else None,
    )


def format_campaign_block(manifest: Manifest, width: int) -> list[str]:
    """Return the coverage for the terminal."""
    coverage = sum_coverage(manifest)
    lines = wrap_all(coverage.describe(ENGLISH), width)
    if coverage.reduction:
        lines += [sanitise(f"  - {step}") for step in coverage.reduction.steps]
    return lines
