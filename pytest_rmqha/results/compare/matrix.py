"""Promises by RabbitMQ lines: a row a question, a column a line. Pure: runs in, a table of answers out.

The shards of one run are one column: they are merged as ``rmqha report merge`` does it, and refused where they don't belong
together. Every other run has a column of its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha import catalogue
from pytest_rmqha.expectations.line import LINES, Line, numbered
from pytest_rmqha.results.compare.comparison import RunFolder
from pytest_rmqha.results.compare.outcomes import NOT_JUDGED, UNKNOWN, Answer, Ids, answers_of, ids_of
from pytest_rmqha.results.overall import BROKEN as FAILED
from pytest_rmqha.results.overall import Standing, standing
from pytest_rmqha.runs.identity import noted
from pytest_rmqha.runs.manifest import Manifest, setting
from pytest_rmqha.runs.merge import merge

NO_RUN = "no run"


@dataclass(frozen=True)
class Column:
    """``name``: the line, with its metadata store where it has a choice. ``version``: what RabbitMQ said of itself.

    ``runs``: several where they are shards; none where the line left no run, and then ``missing`` says why.
    ``of_runs``: what each of them answers by itself, in the same order.
    """

    name: str
    runs: tuple[RunFolder, ...] = ()
    answers: Mapping[str, Answer] = field(default_factory=dict)
    of_runs: tuple[Mapping[str, Answer], ...] = ()
    standing: Standing | None = None
    version: str = ""
    is_red: bool = True
    missing: str = ""

    @property
    def state(self) -> str:
        return self.standing.state if self.standing else NO_RUN

    def answer(self, name: str) -> Answer:
        return self.answers.get(name, UNKNOWN) if self.runs else Answer(NOT_JUDGED, self.missing)

    def run_of(self, name: str) -> RunFolder | None:
        """The run whose document tells of a question: the one that answers as the whole does."""
        answer = self.answer(name)
        pairs = zip(self.runs, self.of_runs, strict=True)
        return next((run for run, own in pairs if own.get(name) == answer), self.runs[0] if self.runs else None)


@dataclass(frozen=True)
class Matrix:
    """``questions``: ids that at least one line was asked. ``nowhere``: reason -> those that none was."""

    columns: tuple[Column, ...]
    questions: tuple[str, ...]
    nowhere: Mapping[str, tuple[str, ...]]
    titles: Mapping[str, str]

    @property
    def red(self) -> tuple[str, ...]:
        return tuple(column.name for column in self.columns if column.is_red)


def matrix(runs: Sequence[RunFolder], missing: Mapping[str, str] | None = None) -> Matrix:
    """``missing``: line -> why it has no run. UserInputError for shards that are not parts of one run."""
    manifests = [run.manifest for run in runs]
    known = ids_of(manifests)
    columns = [_column(group, known) for group in _grouped(runs)]
    columns += [Column(name, missing=why) for name, why in (missing or {}).items()]
    columns.sort(key=lambda column: (numbered(column.name.partition(" ")[0]), column.name))
    ids = sorted({name for column in columns for name in column.answers}, key=catalogue.place)
    of_runs = [column for column in columns if column.runs]
    asked = tuple(name for name in ids if any(column.answer(name).is_asked for column in of_runs))
    nowhere: dict[str, tuple[str, ...]] = {}
    for name in ids:
        if name not in asked:
            reason = "; ".join(
                dict.fromkeys(column.answers[name].reason for column in of_runs if name in column.answers)
            )
            nowhere[reason] = (*nowhere.get(reason, ()), name)
    titles = {name: title for manifest in manifests for name, title in noted(manifest, "own_scenarios").items()}
    return Matrix(_told_apart(columns), asked, nowhere, titles)


def line_of(manifest: Manifest) -> str:
    """``4.0 khepri``, or ``3.10``: a store is named where the line has a choice."""
    version, store = str(setting(manifest, "version")), str(setting(manifest, "store") or "")
    return line_name(Line(version, store)) if version in LINES else version


def line_name(line: Line) -> str:
    return f"{line.name} {line.store}" if len(line.stores) > 1 else line.name


def _grouped(runs: Iterable[RunFolder]) -> list[list[RunFolder]]:
    found: dict[object, list[RunFolder]] = {}
    for run in runs:
        shard = run.manifest.get("shard")
        whole = (shard.get("of"), shard.get("count"), setting(run.manifest, "topology")) if shard else run.folder
        found.setdefault((line_of(run.manifest), whole), []).append(run)
    return list(found.values())


def _column(runs: Sequence[RunFolder], known: Ids) -> Column:
    first = runs[0].manifest
    is_whole = len(runs) == 1 and not first.get("shard")
    whole = first if is_whole else merge([run.manifest for run in runs], " ".join(run.name for run in runs))
    stands = standing(whole)
    return Column(
        line_of(first),
        tuple(runs),
        answers_of(whole, known),
        tuple(answers_of(run.manifest, known) for run in runs),
        stands,
        str(noted(whole, "stack").get("rabbitmq", "")),
        whole.get("exit_status") != 0 or stands.state == FAILED,
    )


def _told_apart(columns: Sequence[Column]) -> tuple[Column, ...]:
    """Two runs of one line are told apart by their names."""
    often = Counter(column.name for column in columns)
    return tuple(
        replace(column, name=f"{column.name} {column.runs[0].name}")
        if often[column.name] > 1 and column.runs
        else column
        for column in columns
    )
