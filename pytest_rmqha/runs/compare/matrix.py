"""Builds the matrix of results, with a row for each promise and a column for each RabbitMQ release series.

The shards of one run are merged into one column, as by ``rmqha report merge``. Every other run has its own column.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha import catalogue
from pytest_rmqha.expectations.line import SERIES, Line, parse_version
from pytest_rmqha.results.model import FAILED, UNDECIDED, Manifest
from pytest_rmqha.results.overall import OverallResult, overall_result
from pytest_rmqha.runs.compare.comparison import RunFolder
from pytest_rmqha.runs.compare.outcomes import NOT_COLLECTED, Ids, Result, collect_ids, collect_results
from pytest_rmqha.runs.merge import merge


@dataclass(frozen=True)
class Column:
    """``name`` is the release series, with the metadata store if there is a choice. ``version`` is as RabbitMQ reported it.

    ``runs`` has several entries for shards, and ``of_runs`` the results of each. If it is empty, ``missing`` says why.
    ``has_failed`` is also set if pytest exited with an error.
    """

    name: str
    runs: tuple[RunFolder, ...] = ()
    results: Mapping[str, Result] = field(default_factory=dict)
    of_runs: tuple[Mapping[str, Result], ...] = ()
    overall: OverallResult | None = None
    version: str = ""
    has_failed: bool = True
    missing: str = ""

    def result(self, name: str) -> Result:
        return self.results.get(name, NOT_COLLECTED) if self.runs else Result(UNDECIDED, self.missing)

    def run_of(self, name: str) -> RunFolder | None:
        """Return the run to link to for a scenario: the one whose result is the column's."""
        result = self.result(name)
        pairs = zip(self.runs, self.of_runs, strict=True)
        return next((run for run, own in pairs if own.get(name) == result), self.runs[0] if self.runs else None)


@dataclass(frozen=True)
class Matrix:
    """``ids`` are the promises that at least one run tested. ``never_run`` lists the others by reason."""

    columns: tuple[Column, ...]
    ids: tuple[str, ...]
    never_run: Mapping[str, tuple[str, ...]]
    titles: Mapping[str, str]

    @property
    def failed(self) -> tuple[str, ...]:
        return tuple(column.name for column in self.columns if column.has_failed)


def matrix(runs: Sequence[RunFolder], missing: Mapping[str, str] | None = None) -> Matrix:
    """``missing`` says why a series has no run. Raise UserInputError for shards that do not belong together."""
    manifests = [run.manifest for run in runs]
    known = collect_ids(manifests)
    columns = [_build_column(group, known) for group in _group_shards(runs)]
    columns += [Column(name, missing=why) for name, why in (missing or {}).items()]
    columns.sort(key=lambda column: (parse_version(column.name.partition(" ")[0]), column.name))
    ids = sorted({name for column in columns for name in column.results}, key=catalogue.place)
    of_runs = [column for column in columns if column.runs]
    tested = tuple(name for name in ids if any(column.result(name).was_run for column in of_runs))
    never_run: dict[str, tuple[str, ...]] = {}
    for name in ids:
        if name not in tested:
            reason = "; ".join(
                dict.fromkeys(column.results[name].reason for column in of_runs if name in column.results)
            )
            never_run[reason] = (*never_run.get(reason, ()), name)
    titles = {name: title for manifest in manifests for name, title in manifest.own_scenarios.items()}
    return Matrix(_disambiguate(columns), tested, never_run, titles)


def format_column_name(manifest: Manifest) -> str:
    """Return the name of the column, such as ``4.0 khepri`` or ``3.10``."""
    version, store = str(manifest.setting("version")), str(manifest.setting("store") or "")
    return name_series(Line(version, store)) if version in SERIES else version


def name_series(line: Line) -> str:
    return f"{line.name} {line.store}" if len(line.stores) > 1 else line.name


def _group_shards(runs: Iterable[RunFolder]) -> list[list[RunFolder]]:
    found: dict[object, list[RunFolder]] = {}
    for run in runs:
        shard = run.manifest.shard
        # Shards may have checked a deployment out under different paths.
        stack = run.manifest.config_digest if run.manifest.deployment else run.manifest.subject
        key = (shard.of, shard.count, stack) if shard else run.folder
        found.setdefault((format_column_name(run.manifest), key), []).append(run)
    return list(found.values())


def _build_column(runs: Sequence[RunFolder], known: Ids) -> Column:
    first = runs[0].manifest
    is_single = len(runs) == 1 and not first.shard
    merged = first if is_single else merge([run.manifest for run in runs], " ".join(run.name for run in runs))
    overall = overall_result(merged)
    return Column(
        format_column_name(first),
        tuple(runs),
        collect_results(merged, known),
        tuple(collect_results(run.manifest, known) for run in runs),
        overall,
        str(merged.stack.get("rabbitmq", "")),
        merged.exit_status != 0 or overall.state == FAILED,
    )


def _disambiguate(columns: Sequence[Column]) -> tuple[Column, ...]:
    """Add the name of the run to columns that would have the same name."""
    counts = Counter(column.name for column in columns)
    return tuple(
        replace(column, name=f"{column.name} {column.runs[0].name}")
        if counts[column.name] > 1 and column.runs
        else column
        for column in columns
    )
