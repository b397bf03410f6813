"""The answer to a pull request lists what its rollout leaves behind."""

from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.report.ci.markdown import format_markdown
from pytest_rmqha.report.html.document import build_document
from pytest_rmqha.report.terminal.summary import format_summary
from pytest_rmqha.results.model import Setting
from pytest_rmqha.results.runbook import RETIRED_REMAINS
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.known_runs import check, record, run

QUEUE = "queue scans in vhost shop"
NOTES = (Note(CONDITION, RETIRED_REMAINS, (QUEUE,)), Note(CONDITION, "drops messages", ("queue other",)))


def test_passing_answer_names_the_objects_to_delete(tmp_path):
    settings = {"fail_on_new": Setting(True), "agreement": Setting("agreement.yaml")}
    manifest = run(record("R10", check("the_change_is_applied", "passed"), notes=NOTES), settings=settings)

    terminal = "\n".join(format_summary(assess(manifest), None, 100))
    markdown = format_markdown(build_document(manifest, tmp_path, "en"))

    assert assess(manifest).exit_code == 0
    assert f"to delete:\n  {QUEUE}\nAn import deletes nothing" in terminal
    assert f"to delete\n\n- `{QUEUE}`\n\nAn import deletes nothing" in markdown
