"""Stands in for the runs of ``rmqha fix``."""

from pathlib import Path

from pytest_rmqha.edits.check_power import read_powers
from pytest_rmqha.fix.trials import Failure, OpenTest, Trial
from pytest_rmqha.model.findings.finding import START

GATE = ("G3", "G8", "V12")
UNDECIDED = "undecided"


class ScriptedStack:
    """Runs nothing. ``behave`` gets the text of all files, and returns the tests that do not pass.

    For each it gives the rules that its failure names, or ``UNDECIDED``. The key ``START`` fails the start.
    ``keepalived_checks`` is what each run records. By default, every check passes.
    """

    def __init__(self, workspace, behave, keepalived_checks=None):
        self.workspace = workspace
        self.behave = behave
        self.keepalived_checks = keepalived_checks
        self.selections = []
        self.texts = []

    def read_checks(self):
        if self.keepalived_checks is not None:
            return self.keepalived_checks
        results = {}
        for check in read_powers(self.workspace.files):
            results.setdefault(check.balancer, {})[check.name] = True
        return results

    def __call__(self, ids, _subject):
        self.selections.append(tuple(ids))
        text = "".join(file.text for files in self.workspace.files.members.values() for file in files)
        self.texts.append(text)
        problems = self.behave(text)
        folder = Path(str(len(self.selections)))
        if START in problems:
            return Trial(
                folder,
                failures=(Failure("G3", ("G3",), START, problems[START]),),
                is_finished=False,
                keepalived_checks=self.read_checks(),
            )

        tests = ids or GATE
        failing = [test for test in tests if problems.get(test, UNDECIDED) != UNDECIDED]
        return Trial(
            folder,
            failures=tuple(Failure(test, (test,), "check", problems[test]) for test in failing),
            undecided=tuple(OpenTest(test, (test,)) for test in tests if problems.get(test) == UNDECIDED),
            passed_tests=frozenset(tests) - problems.keys(),
            decided_ids=frozenset(test for test in tests if problems.get(test) != UNDECIDED),
            has_started=True,
            keepalived_checks=self.read_checks(),
        )
