"""Builds the matrix of results, with a row for each promise and a column for each RabbitMQ release series.

The shards of one run are merged into one column, as by ``rmqha report merge``. Every other run has its own column.
A column has the verdict and the exit code that the merge of its runs would have.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.model.releases import SERIES, parse_version
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.results.compare.comparison import RunFolder
from pytest_rmqha.results.compare.outcomes import NOT_COLLECTED, Ids, Result, collect_ids, collect_results
from pytest_rmqha.results.model import UNDECIDED, Manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import Assessment, RunVerdict, assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from pytest_rmqha.scenarios import catalogue


@dataclass(frozen=True)
class Column:
    """The results on one release series."""

    name: str
    """The series, with the metadata store if there is a choice."""
    runs: tuple[RunFolder, ...] = ()
    """One run, or its shards."""
    results: Mapping[str, Result] = field(default_factory=dict)
    results_per_run: tuple[Mapping[str, Result], ...] = ()
    assessment: Assessment | None = None
    """That of the merge of its runs, if it has any."""
    version: str = ""
    """The version as RabbitMQ reported it."""
    missing: str = ""
    """Why there is no run, if ``runs`` is empty."""

    @property
    def exit_code(self) -> int:
        """A matrix shows verdicts, which known failures do not change."""
        return self.assessment.exit_code_of_verdict if self.assessment else NO_VERDICT

    def result(self, name: str) -> Result:
        if not self.runs:
            return Result(UNDECIDED, self.missing)
        return self.results.get(name, NOT_COLLECTED)

    def run_of(self, name: str) -> RunFolder | None:
        """Return the run to link to for a scenario: the one whose result is the column's, or else the first."""
        for run, results in zip(self.runs, self.results_per_run, strict=True):
            if results.get(name) == self.result(name):
                return run
        return self.runs[0] if self.runs else None


@dataclass(frozen=True)
class Matrix:
    """The results of several runs, side by side.

    ``ids`` are the promises that at least one run tested, and ``never_run`` lists the others by reason. ``titles`` are
    those of user-defined scenarios.
    """

    columns: tuple[Column, ...]
    ids: tuple[str, ...]
    never_run: Mapping[str, tuple[str, ...]]
    titles: Mapping[str, str]

    @property
    def failed(self) -> tuple[str, ...]:
        """The columns that are NOT SAFE or UNDECIDED, or have no run."""
        failing = (RunVerdict.NOT_SAFE, RunVerdict.UNDECIDED)
        failed = [column for column in self.columns if not column.assessment or column.assessment.verdict in failing]
        return tuple(column.name for column in failed)

    @property
    def exit_code(self) -> int:
        codes = {column.exit_code for column in self.columns}
        if UNSAFE in codes:
            return UNSAFE
        return SAFE if codes == {SAFE} else NO_VERDICT


def matrix(runs: Sequence[RunFolder], missing: Mapping[str, str] | None = None) -> Matrix:
    """Return the matrix of these runs. ``missing`` says, for each series without a run, why it has none.

    Raise UserInputError for shards that do not belong together.
    """
    known_ids = collect_ids(run.manifest for run in runs)
    columns = [_build_column(group, known_ids) for group in _group_shards(runs)]
    if missing:
        columns += [Column(name, missing=reason) for name, reason in missing.items()]
    columns.sort(key=_order_by_series)

    results_by_id = _group_results(columns)
    tested = tuple(name for name, results in results_by_id.items() if _was_tested(results))
    never_run = _group_untested(results_by_id)
    titles: dict[str, str] = {}
    for run in runs:
        titles.update(run.manifest.own_scenarios)
    return Matrix(columns=_disambiguate(columns), ids=tested, never_run=never_run, titles=titles)


def _order_by_series(column: Column) -> tuple[tuple[int, ...], str]:
    series, _, _store = column.name.partition(" ")
    return parse_version(series), column.name


def _group_results(columns: Sequence[Column]) -> dict[str, list[Result]]:
    """Return the results of each promise in all columns that know it, in catalogue order."""
    results_by_id: dict[str, list[Result]] = {}
    for column in columns:
        for name, result in column.results.items():
            results_by_id.setdefault(name, []).append(result)
    return {name: results_by_id[name] for name in sorted(results_by_id, key=catalogue.place)}


def _was_tested(results: Sequence[Result]) -> bool:
    return any(result.was_run for result in results)


def _group_untested(results_by_id: Mapping[str, Sequence[Result]]) -> dict[str, tuple[str, ...]]:
    """Return the promises that no column tested, by the reasons why."""
    ids_by_reasons: dict[str, list[str]] = {}
    for name, results in results_by_id.items():
        if not _was_tested(results):
            reasons = "; ".join(dict.fromkeys(result.reason for result in results))
            ids_by_reasons.setdefault(reasons, []).append(name)
    return {reasons: tuple(ids) for reasons, ids in ids_by_reasons.items()}


def format_column_name(manifest: Manifest) -> str:
    """Return the name of the column, such as ``4.0 khepri`` or ``3.10``."""
    version = str(manifest.setting("version"))
    if version not in SERIES:
        return version
    store = str(manifest.setting("store") or "")
    return name_series(Series(version, store))


def name_series(series: Series) -> str:
    return f"{series.name} {series.store}" if len(series.stores) > 1 else series.name


def _group_shards(runs: Iterable[RunFolder]) -> list[list[RunFolder]]:
    """Return the runs of each column."""
    groups: dict[object, list[RunFolder]] = {}
    for run in runs:
        key = (format_column_name(run.manifest), _identify_whole_run(run))
        groups.setdefault(key, []).append(run)
    return list(groups.values())


def _identify_whole_run(run: RunFolder) -> object:
    """Return a value that only the shards of one run have in common."""
    manifest = run.manifest
    if manifest.shard is None:
        return run.folder
    # Shards may have checked a deployment out under different paths.
    stack = manifest.config_digest if manifest.deployment else manifest.subject
    return manifest.shard.of, manifest.shard.count, stack


def _build_column(runs: Sequence[RunFolder], known_ids: Ids) -> Column:
    manifests = [run.manifest for run in runs]
    merged = merge(manifests, name=" ".join(run.name for run in runs))
    return Column(
        name=format_column_name(manifests[0]),
        runs=tuple(runs),
        results=collect_results(merged, known_ids),
        results_per_run=tuple(collect_results(manifest, known_ids) for manifest in manifests),
        assessment=assess(merged),
        version=str(merged.stack.get("rabbitmq", "")),
    )


def _disambiguate(columns: Sequence[Column]) -> tuple[Column, ...]:
    """Add the name of the run to columns that would have the same name."""
    counts = Counter(column.name for column in columns)
    distinct = []
    for column in columns:
        if counts[column.name] > 1 and column.runs:
            column = replace(column, name=f"{column.name} {column.runs[0].name}")
        distinct.append(column)
    return tuple(distinct)
