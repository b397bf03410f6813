"""The answer to a pull request lists what its rollout leaves behind."""

from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.results.model import Setting
from pytest_rmqha.results.runbook import RETIRED_REMAINS
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.known_runs import check, record, run
from tests.support.reports import (
    list_missing,
    render_markdown_text,
    render_terminal,
)

QUEUE = "queue scans in vhost shop"
NOTES = (Note(CONDITION, RETIRED_REMAINS, (QUEUE,)), Note(CONDITION, "drops messages", ("queue other",)))


def test_passing_answer_names_the_objects_to_delete():
    settings = {"fail_on_new": Setting(True), "agreement": Setting("agreement.yaml")}
    manifest = run(record("R10", check("the_change_is_applied", "passed"), notes=NOTES), settings=settings)

    assert assess(manifest).exit_code == 0
    for report in (render_terminal(manifest), render_markdown_text(manifest)):
        assert list_missing(report, QUEUE, RETIRED_REMAINS) == []
