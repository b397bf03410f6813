"""Asks the brokers' logs what a step has broken.

Restarts and a killed leader fill the logs with errors on any stack. So a new kind of error blocks the upgrade only if
it is logged while the cluster is steady, and then again after a pause.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain

from pytest_rmqha.base import clock
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import poll_until, seconds, watch_for
from pytest_rmqha.errors import UnsupportedSetting
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.upgrade.inspection.log_errors import LoggedError, read_errors
from pytest_rmqha.upgrade.inspection.suspects import Suspect, Suspects
from pytest_rmqha.upgrade.sources import Sources

STEADY_SECONDS = 20
PAUSE_SECONDS = 5
"""One event can be logged several times and by several brokers, but not this far apart."""
RECURS_WITHIN = seconds(60)
MARK_WITHIN = seconds(15)
MARK = "rmqha marks this log, number {number}."
# Erlang that logs an error on every node. error_logger reaches the log on every series.
WRITE_MARK = (
    '[spawn(Node, fun() -> group_leader(whereis(init), self()), error_logger:error_msg("{mark}") end) '
    "|| Node <- [node() | nodes()]], ok."
)
READ_LOGS = "Read these errors in the brokers' logs, which --dump always saves in the run's evidence folder."
NO_LINE = Location("evidence", text="no line is known", fix=READ_LOGS)

Kind = tuple[str, ...]
Logs = Mapping[str, Sequence[LoggedError]]
"""The errors of each broker, in order."""


class BrokerErrors:
    """Creating it reads the errors from before the upgrade. ``hosts`` lead to the cluster."""

    def __init__(self, stage: Stage, sources: Sources, hosts: Collection[str]) -> None:
        self._stage = stage
        self._suspects = Suspects(sources, hosts)
        self._mark_count = 0
        self._steady_mark = ""
        self._steady_since = 0.0

        self._settled = _list_kinds(self._read_to_new_mark())
        """The kinds that cannot block a step: those from before the upgrade, and those that have blocked one."""
        self._seen = set(self._settled)

    def begin_step(self) -> None:
        """Take note of what was logged between two steps, such as the refusals of the run's own declarations."""
        self._seen |= _list_kinds(self._read_to_new_mark())

    def begin_steady_state(self) -> None:
        self._read_to_new_mark()
        self._steady_mark = self._last_mark
        self._steady_since = clock.now()

    def find_new(self) -> list[UpgradeFinding]:
        """Watch the steady cluster, and return the findings for the new kinds of error since ``begin_step``."""
        with self._stage.timeline.waiting("errors in the logs of the steady cluster"):
            watch_for(max(0, self._steady_since + STEADY_SECONDS - clock.now()), "the logs of the steady cluster")
            recurring = self._await_recurrence()
        findings = list(self._report_recurring(recurring)) if recurring else []
        self._settled |= recurring

        logs = self._read_to_new_mark()
        passing = _list_kinds(logs) - self._seen - recurring
        self._seen |= passing | recurring
        if passing:
            findings.append(self._report_passing(logs, passing))
        return findings

    def _await_recurrence(self) -> set[Kind]:
        """Return the kinds that the steady cluster has logged, and logs again after a pause."""
        candidates = {error.kind for error, _ in self._read_unexplained(self._steady_mark)}
        if not candidates:
            return set()
        watch_for(PAUSE_SECONDS, "the end of an event")
        self._read_to_new_mark()
        mark = self._last_mark

        def list_recurring() -> set[Kind]:
            return candidates & {error.kind for error, _ in self._read_unexplained(mark)}

        return poll_until(list_recurring, bool, what="an error to recur", within=RECURS_WITHIN, every=PAUSE_SECONDS)

    def _read_unexplained(self, mark: str) -> list[tuple[LoggedError, Suspect | None]]:
        """Return the errors after the mark that may block the step, each with its suspect."""
        unexplained = []
        for error, suspect in self._blame(_select_after(self._read_to_new_mark(), mark)):
            # The copy cannot reach a broker outside the stack, and each version words that failure differently.
            is_external = suspect is not None and suspect.is_external
            if error.kind not in self._settled and not is_external:
                unexplained.append((error, suspect))
        return unexplained

    def _blame(self, logs: Logs) -> Iterator[tuple[LoggedError, Suspect | None]]:
        return chain.from_iterable(self._suspects.blame(errors) for errors in logs.values())

    def _report_recurring(self, kinds: Collection[Kind]) -> Iterator[UpgradeFinding]:
        """Yield one finding for each line to blame, because one crash is logged as several kinds of error."""
        errors_by_location: dict[Location, list[LoggedError]] = defaultdict(list)
        for error, suspect in self._read_unexplained(self._steady_mark):
            if error.kind in kinds:
                errors_by_location[suspect.location if suspect else NO_LINE].append(error)

        for location, errors in errors_by_location.items():
            text = f"the steady cluster keeps logging an error that is new: {_quote(errors)}"
            yield UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, text, location)

    def _report_passing(self, logs: Logs, kinds: Collection[Kind]) -> UpgradeFinding:
        errors = [error for error in chain.from_iterable(logs.values()) if error.kind in kinds]
        count = format_count(len(kinds), "new kind")
        text = (
            f"the brokers logged {count} of error, which restarts can cause, and which do not block: {_quote(errors)}"
        )
        return UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, text, NO_LINE)

    @property
    def _last_mark(self) -> str:
        return MARK.format(number=self._mark_count)

    def _read_to_new_mark(self) -> Logs:
        """Log an error on each broker, and return the logs once they show it. That proves that they can be read."""
        self._mark_count += 1
        mark = self._last_mark
        nodes = self._stage.cluster.nodes

        def write_and_read() -> Logs:
            nodes[0].evaluate(WRITE_MARK.format(mark=mark))  # each time, because a busy logger drops entries
            return {str(node): read_errors(node.read_whole_log()) for node in nodes}

        def list_unmarked(logs: Logs) -> list[str]:
            return [broker for broker, errors in logs.items() if _find_mark(errors, mark) is None]

        logs = poll_until(
            write_and_read, lambda logs: not list_unmarked(logs), what="a mark in each log", within=MARK_WITHIN, every=1
        )
        if unmarked := list_unmarked(logs):
            raise UnsupportedSetting(
                f"an error that was logged on {format_list(unmarked)} could not be found in the log, so the errors of "
                "the upgrade cannot be read either. Log errors to the console, in the default format of text or JSON"
            )
        return logs


def _find_mark(errors: Sequence[LoggedError], mark: str) -> int | None:
    return next((index for index, error in enumerate(errors) if mark in error.text), None)


def _select_after(logs: Logs, mark: str) -> Logs:
    """Return the errors that follow the mark. Raise NoVerdict if a log has lost it, as by rotation."""
    later_errors = {}
    for broker, errors in logs.items():
        index = _find_mark(errors, mark)
        require(index is not None, f"a part of the log of {broker} was lost while it was watched for errors")
        later_errors[broker] = errors[index:]
    return later_errors


def _list_kinds(logs: Logs) -> set[Kind]:
    return {error.kind for error in chain.from_iterable(logs.values())}


def _quote(errors: Iterable[LoggedError]) -> str:
    """Quote the first error of each kind."""
    first_of_kind: dict[Kind, LoggedError] = {}
    for error in errors:
        first_of_kind.setdefault(error.kind, error)
    return format_list([f"“{error.summary}”" for error in first_of_kind.values()], separator="; ")
