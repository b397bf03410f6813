"""``python -m tests.mutation.count_links DIR [ID ...]`` counts the right links and leads, with no rule.

It finds the link again from each run's timeline and checks, and the leads from that link. A case that has no folder
in DIR is run first, so a later count needs no engine, and two counts can share the runs. To repeat a case, or to finish
an interrupted one, delete its folder.
"""

from __future__ import annotations

import argparse
import json
import re
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode
from pytest_rmqha.results.links.finding import add_broken_links
from pytest_rmqha.results.links.states import Observations
from pytest_rmqha.results.model import FAILED, Check, ScenarioRecord
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.ranking import rate_problems, sort_problems
from pytest_rmqha.rules.leads.ranking import StackFiles, find_leads
from tests.mutation.blame import changes
from tests.mutation.links import EXPECTED_MODES, UNKNOWN_TO_RULES
from tests.mutation.mutant import Mutant
from tests.mutation.mutants import BY_ID
from tests.mutation.run_mutants import report, run
from tests.support.inputs.read_folders import read_stack

FIRST_LEADS = 3
_SETTING = re.compile(r"[\w.-]+(?: expect| check| redispatch)?")  # "ha-mode" in '"ha-mode": "all" in the policy ha'


def read_events(run: Path) -> list[Event]:
    events = []
    for line in (run / "timeline.jsonl").read_text(encoding="utf-8").splitlines():
        stored = json.loads(line)
        events.append(Event(stored["at"], stored["kind"], stored["subject"], stored["text"], stored["data"]))
    return sorted(events, key=lambda event: event.at)


def select_observations(events: Sequence[Event], experiment: str) -> Observations | None:
    """Return the timeline of the experiment's last attempt, or None if it never began."""
    own = [event for event in events if event.subject == experiment]
    began = max((event.at for event in own if event.kind == EventKind.SCENARIO_BEGIN), default=None)
    if began is None:
        return None
    ends = [event.at for event in own if event.kind == EventKind.SCENARIO_END and event.at > began]
    ended = min(ends, default=events[-1].at)
    return Observations([event for event in events if event.at <= ended], experiment, began)


def find_links(run: Path, events: Sequence[Event]) -> list[ScenarioRecord]:
    """Return the failed tests of a stored run, with the links that today's code finds."""
    records: list[ScenarioRecord] = []
    for record in read_manifest(run, asked_by="--evidence").scenarios:
        if record.outcome == FAILED:
            observations = select_observations(events, record.measured.experiment)
            records.append(add_broken_links(record, observations, records))
    return records


def observe(folder: Path) -> tuple[BrokenLink, str] | None:
    """Return the link and the message of the worst failure in a mutant's evidence, or None if there is none."""
    for timeline in sorted(folder.glob("reports*/*/timeline.jsonl"), reverse=True):
        records = find_links(timeline.parent, read_events(timeline.parent))
        for rated in sort_problems(rate_problems(records)):
            problem = rated.problem
            if not isinstance(problem, Check) or problem.outcome == FAILED:
                return problem.broken_link or BrokenLink(FailureMode.UNKNOWN), "; ".join(
                    (problem.message, *problem.findings)
                )
    return None


def list_leads(mutant: Mutant, broken: BrokenLink, text: str) -> list[Lead]:
    with tempfile.TemporaryDirectory() as scratch:
        words = [f"--config={mutant.write(Path(scratch) / 'config')}", f"--version={mutant.series}"]
        files = read_stack(*words).files
        return find_leads(broken, text, StackFiles.of(files))


def names_mistake(mutant: Mutant, leads: Sequence[Lead]) -> bool:
    """Return whether a lead is a changed line. For an absence or an entry of JSON, it must name the changed setting."""
    diffs = changes(mutant)
    for lead in leads:
        diff = diffs.get(lead.file)
        setting = _SETTING.search(lead.text)
        if diff is None or setting is None:
            continue
        if lead.line in diff.numbers:
            return True
        if lead.line is None and any(setting[0] in line for line in diff.gone):
            return True
        if lead.file.endswith(".json") and f'"{setting[0]}"' in _read_new_text(mutant, lead.file):
            return True
    return False


def _read_new_text(mutant: Mutant, file: str) -> str:
    """Return the lines that the mutant has put into a file."""
    with tempfile.TemporaryDirectory() as scratch:
        lines = (mutant.write(Path(scratch) / "config") / file).read_text(encoding="utf-8").splitlines()
    return "\n".join(lines[number - 1] for number in changes(mutant)[file].numbers)


def run_missing(evidence: Path, mutants: Sequence[Mutant]) -> None:
    for mutant in mutants:
        try:
            (evidence / mutant.id).mkdir(parents=True)
        except FileExistsError:
            continue
        result = run(mutant, whole=False, budget_scale="1", evidence=evidence, fixes=False)
        report(f"{mutant.id:<16} {result.outcome:<16} {result.seconds:>6.1f} s  {result.line[:160]}")


def count(title: str, evidence: Path, cases: Mapping[Mutant, FailureMode]) -> None:
    without_failure = []
    wrong_links = []
    missed = []
    for mutant, mode in cases.items():
        observed = observe(evidence / mutant.id)
        if observed is None:
            without_failure.append(mutant.id)
            continue
        broken, text = observed
        if broken.link is not mode.link:
            wrong_links.append(f"{mutant.id} ({broken.mode})")
        if not names_mistake(mutant, list_leads(mutant, broken, text)[:FIRST_LEADS]):
            missed.append(mutant.id)

    failures = len(cases) - len(without_failure)
    _report(f"{title} that failed a scenario", len(cases), without_failure)
    _report("  with the right link", failures, wrong_links)
    _report("  with the mistake among the first three leads", failures, missed)


def _report(title: str, total: int, missed: Sequence[str]) -> None:
    report(f"{title}: {total - len(missed)} of {total}; not: {', '.join(missed) or 'none'}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("evidence", type=Path, metavar="DIR", help="keeps each case's files and reports")
    parser.add_argument("ids", nargs="*", metavar="ID", help="the cases (default: all)")
    arguments = parser.parse_args()

    groups = {
        "mutants": {BY_ID[name]: mode for name, mode in EXPECTED_MODES.items()},
        "mistakes that no rule knows": UNKNOWN_TO_RULES,
    }
    for title, group in groups.items():
        cases = {mutant: mode for mutant, mode in group.items() if not arguments.ids or mutant.id in arguments.ids}
        run_missing(arguments.evidence, list(cases))
        count(title, arguments.evidence, cases)


if __name__ == "__main__":
    main()
