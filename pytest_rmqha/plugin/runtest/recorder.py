"""Builds the ScenarioRecord of a test from its phases, and requires every scenario to record a verdict."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

import pytest

from pytest_rmqha import features
from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.base.text.location import format_locations
from pytest_rmqha.checkers.deferral import defer_failures
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.deployment.shipped import suites_folder
from pytest_rmqha.errors import (
    UNCHECKED_REST,
    DiagnosedError,
    InvariantNotUpheld,
    NoVerdict,
    add_further_error,
)
from pytest_rmqha.execution.experiments.divergence import Divergence
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.plan.inputs import runs_profile_on_copy
from pytest_rmqha.plugin.inputs import accept_deviation, compares_failures
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest import inapplicable
from pytest_rmqha.plugin.runtest.error_record import (
    classify,
    to_error,
)
from pytest_rmqha.plugin.runtest.notes import CAMPAIGN, LOSSES, RUNBOOK, UPGRADE_STEP, collect_notes
from pytest_rmqha.plugin.runtest.observations import OBSERVED
from pytest_rmqha.plugin.stash import MEASURED, RUN, SETTINGS, list_scenario_tests
from pytest_rmqha.report.allure.verdict import write_verdict
from pytest_rmqha.results.checks import OUTCOMES, to_check
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    PASSED,
    SKIPPED,
    SUCCESSFUL,
    UNDECIDED,
    Error,
    Manifest,
    Measured,
    ScenarioRecord,
    worst,
)
from pytest_rmqha.results.runs import manifest, resume
from pytest_rmqha.results.verdict.repairs import mark_faults, mark_test
from pytest_rmqha.scenarios.catalogue import PROFILES, PROMISE

SESSION_ENDED = "the session ended during the test"


@dataclass
class Phases:
    """What the setup, call and teardown of one test have produced so far."""

    outcomes: list[str] = field(default_factory=list)
    """One for each phase and each verdict. The worst is the outcome of the test."""
    seconds: float = 0.0
    error: Error | None = None
    """The first error."""
    verdicts: tuple[Verdict, ...] = ()
    was_called: bool = False
    watched: bool = False
    """Whether the test function ran within ``require_verdict``."""
    reported_verdict: Verdict | None = None
    """The verdict for which ``error`` was raised, if it says nothing else."""
    divergence: Divergence | None = None
    """It is found after the verdicts were recorded, when the logs of a failed test are searched."""

    def keep_first_error(self, error: BaseException) -> None:
        if self.error is not None:
            return
        self.error = to_error(error)
        if isinstance(error, DiagnosedError) and error.verdicts and not error.known_defects:
            self.reported_verdict = error.verdicts[0]

    def describe_error(self) -> Error | None:
        """Return the error. A shared experiment may have raised it for a verdict that this test has not recorded."""
        if self.error is None:
            return None
        return replace(self.error, repeats_check=self.reported_verdict in self.verdicts)


PHASES: pytest.StashKey[Phases] = pytest.StashKey()
SAVED_FAILURES: pytest.StashKey[list[Verdict]] = pytest.StashKey()


def format_verdict(verdict: Verdict) -> str:
    """Return the line that ``ScenarioRecord.verdicts`` and the JUnit property ``rmq.verdict`` hold."""
    check = to_check(verdict)
    numbers = ""
    if check.value is not None and check.limit:
        numbers = f" (measured {check.value:g}, budget {check.limit:g})"
    return f"{verdict.word} {check.checker}: {check.summary}{format_locations(check.locations)}{numbers}"


@contextmanager
def require_verdict(item: pytest.Item) -> Iterator[None]:
    """Record the verdicts of a test function. Raise NoVerdict if it records none, or ends with a skip or an xfail."""
    phases = item.stash.setdefault(PHASES, Phases())
    phases.watched = True
    with recording(accept=partial(accept_deviation, item)) as verdicts:
        try:
            with _make_every_check(item):
                yield
        except (pytest.skip.Exception, pytest.xfail.Exception) as skip:
            if inapplicable.REASON in item.stash:
                raise
            raise to_no_verdict(skip) from None
        finally:
            phases.verdicts = tuple(verdicts)
            # A failed verdict counts even if the test caught its exception.
            phases.outcomes += [ACCEPTED if verdict.is_accepted else OUTCOMES[verdict.outcome] for verdict in verdicts]
    if not phases.verdicts:
        raise NoVerdict(
            "the scenario recorded no result, and a plain assert records none. End it with "
            "verify(history, <checkers>) or judge(<verdicts>)"
        )


def _make_every_check(item: pytest.Item) -> contextlib.AbstractContextManager[None]:
    """Let a promise of the gate go on after a failure on a copy, so that one subject cannot hide another.

    Any other promise does so only if failures are compared. A user's own may rely on ``judge`` to raise.
    """
    if item.stash[MARKS].kind == PROMISE and (compares_failures(item.config) or _is_gate_on_copy(item)):
        return defer_failures(lambda verdicts: save_failures(item, verdicts))
    return contextlib.nullcontext()


def _is_gate_on_copy(item: pytest.Item) -> bool:
    is_shipped = item.path.resolve().is_relative_to(suites_folder().resolve())
    return is_shipped and item.stash[MARKS].profile == PROFILES[0] and runs_profile_on_copy(item.config.stash[SETTINGS])


def add_verdicts(item: pytest.Item, verdicts: Sequence[Verdict]) -> None:
    """Record verdicts that were reached outside the test function."""
    phases = item.stash.setdefault(PHASES, Phases())
    phases.verdicts += tuple(verdicts)
    phases.outcomes += [OUTCOMES[verdict.outcome] for verdict in verdicts]


def add_divergence(item: pytest.Item, divergence: Divergence | None) -> None:
    """Let the record name a diverged quorum queue in the checks that it explains."""
    item.stash.setdefault(PHASES, Phases()).divergence = divergence


def to_no_verdict(skip: BaseException) -> NoVerdict:
    """Return the error for a scenario that ended with a skip or an xfail."""
    return NoVerdict(
        f"the scenario ended as {type(skip).__name__.lower()} ({skip}). Use rmq_requires or rmq_profile to deselect "
        "a scenario that does not apply"
    )


def refuse_unwatched(item: pytest.Item) -> None:
    """Raise NoVerdict for a test whose call did not go through ``require_verdict``."""
    if not item.stash.setdefault(PHASES, Phases()).watched:
        raise NoVerdict("the verdicts of this test could not be recorded: write it as a plain function")


def is_unsuccessful(item: pytest.Item) -> bool:
    return worst(item.stash[PHASES].outcomes) not in SUCCESSFUL


def record_phase(item: pytest.Item, call: pytest.CallInfo[None]) -> ScenarioRecord | None:
    """Record one phase, and return the record after the last. JUnit reads the properties of the teardown report."""
    phases = item.stash.setdefault(PHASES, Phases())
    error = call.excinfo.value if call.excinfo else None
    outcome = classify(error)
    phases.outcomes.append(outcome)
    phases.seconds += call.duration

    # A test that turns out not to apply ends with a skip, which is not an error.
    is_deselection = outcome == SKIPPED and inapplicable.REASON in item.stash
    if error is not None and not is_deselection:
        phases.keep_first_error(error)
    if call.when == "call":
        phases.was_called = True
    if call.when != "teardown":
        return None

    if not phases.was_called and worst(phases.outcomes) == PASSED:
        phases.outcomes.append(UNDECIDED)
        phases.keep_first_error(NoVerdict("pytest did not call the test: omit --setup-only and --setup-plan"))
    record = build_record(item)
    if inapplicable.list_as_deselected(item, record):
        return None
    item.user_properties += properties(record)
    return record


def save_record(item: pytest.Item, record: ScenarioRecord) -> None:
    """Replace the test's record, and write the manifest so far."""
    records = item.config.stash[RUN].records
    records[:] = [known for known in records if known.nodeid != item.nodeid]
    if not inapplicable.list_as_deselected(item, record):
        records.append(record)
    write_progress(item.config, [test.nodeid for test in list_scenario_tests(item.config)])


def save_failures(
    item: pytest.Item, verdicts: Sequence[Verdict], error: BaseException | None = None
) -> ScenarioRecord | None:
    """Record the failures of a test that has not ended, so that they count if the process is killed.

    They are added to those of earlier calls. ``error`` is what its experiment has raised, and counts only if it is a
    failure of the stack. Return the record, or None if there is no failure.
    """
    failures = item.stash.setdefault(SAVED_FAILURES, [])
    for verdict in verdicts:
        if verdict.outcome is Outcome.BROKEN and not verdict.is_accepted and verdict not in failures:
            failures.append(verdict)
    if failures:
        error = InvariantNotUpheld(str(failures[0]))
        error.verdicts = tuple(failures)
        if compares_failures(item.config):  # even if these failures are known, a merge must not pass
            add_further_error(error, UNCHECKED_REST, NoVerdict(SESSION_ENDED))
    if error is None or classify(error) != FAILED:
        return None
    phases = Phases([FAILED], verdicts=tuple(failures))
    phases.keep_first_error(error)
    record = build_record(item, phases)
    save_record(item, record)
    return record


def build_record(item: pytest.Item, phases: Phases | None = None) -> ScenarioRecord:
    """Return the record so far. A failure is recorded at once, because the session can end before teardown does."""
    phases = phases or item.stash[PHASES]
    marks = item.stash[MARKS]
    verdicts = phases.divergence.annotate(phases.verdicts) if phases.divergence else phases.verdicts
    record = ScenarioRecord(
        ids=marks.ids,
        nodeid=item.nodeid,
        kind=marks.kind,
        outcome=worst(phases.outcomes),
        seconds=phases.seconds,
        measured=item.stash.get(MEASURED, Measured()),
        verdicts=tuple(map(format_verdict, verdicts)),
        error=str(phases.error or ""),
        accepted=tuple(format_verdict(verdict) for verdict in phases.verdicts if verdict.is_accepted),
        costs=tuple(dict.fromkeys(verdict.cost for verdict in phases.verdicts if verdict.cost)),
        checks=tuple(map(to_check, verdicts)),
        exception=phases.describe_error(),
        notes=collect_notes(item),
        losses=item.stash.get(LOSSES, ()),
        runbook=item.stash.get(RUNBOOK, ()),
        upgrade=item.stash.get(UPGRADE_STEP, None),
        campaign=item.stash.get(CAMPAIGN, None),
    )
    if record.outcome == FAILED and OBSERVED in item.stash:
        record = replace(record, observed=item.stash[OBSERVED].abnormal_state)
    if record.outcome == FAILED and record.kind == PROMISE:
        from pytest_rmqha.plugin.runtest.leads import add_links_and_leads  # slow to import, and seldom needed

        record = add_links_and_leads(item, record)
    faults = item.config.stash[RUN].facts.get("outages", {}).get(record.measured.experiment, ())
    return mark_test(record, mark_faults(faults, [record]))


def properties(record: ScenarioRecord) -> list[tuple[str, object]]:
    """Return the record as JUnit properties."""
    rows: list[tuple[str, object]] = [("rmq.scenario", name) for name in record.ids]
    rows += [("rmq.kind", record.kind), ("rmq.outcome", record.outcome)]
    if record.measured.outage is not None:
        rows.append(("rmq.outage.seconds", round(record.measured.outage, 3)))
    if record.measured.needed_repair:
        rows.append(("rmq.outage.needed_repair", "true"))
    if record.measured.at_risk is not None:
        rows.append(("rmq.at_risk", record.measured.at_risk))
    waits = {"ordinary_outage": record.measured.ordinary_outage, "longest_delay": record.measured.longest_delay}
    for name, wait in waits.items():
        if wait is not None:
            rows += [(f"rmq.{name}.seconds", wait.seconds), (f"rmq.{name}.precision", wait.precision)]
    rows += [(f"rmq.{name}", getattr(record.measured, name)) for name in ("lost", "undecided", "duplicated", "unknown")]
    if record.upgrade:
        rows += features.load("list_step_properties")(record.upgrade)
    return rows + [("rmq.verdict", line) for line in record.verdicts]


def build_manifest(config: pytest.Config, selected: Sequence[str], exit_status: int | None) -> Manifest:
    records = config.stash[RUN].records
    deselected_tests = config.stash[RUN].deselected
    deselected = {test.nodeid for test in deselected_tests}
    selected = [nodeid for nodeid in selected if nodeid not in deselected]
    own_results = manifest.build(
        config.stash[RUN], config.stash[SETTINGS], records, deselected_tests, selected, exit_status=exit_status
    )
    earlier = config.stash[RUN].earlier
    return own_results if earlier is None else resume.take_over(own_results, earlier)


def write_progress(config: pytest.Config, selected: Sequence[str], exit_status: int | None = None) -> None:
    """Write the manifest and Allure's verdict so far, which are what a killed run leaves.

    An error in writing either does not stop the run, and is reported at the end of the session.
    """
    with contextlib.suppress(OSError):
        data = manifest.serialise(build_manifest(config, selected, exit_status))
        manifest.write_running(config.stash[RUN].folder, data)
    with warn_on_error("write the verdict so far for Allure"):
        write_allure_verdict(config)


def write_allure_verdict(config: pytest.Config) -> None:
    """Write the verdict into ``--alluredir``, if that is set. A worker knows only its part of the run."""
    results = config.getoption("allure_report_dir", None)
    if results and not hasattr(config, "workerinput"):
        folder = config.stash[RUN].folder
        stored = manifest.read_manifest(folder, asked_by="--alluredir")  # only the stored manifest is masked
        write_verdict(config.invocation_params.dir / results, stored, folder)
