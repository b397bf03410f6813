"""Writes the verdict of a run into Allure's results, so that every version of Allure shows it.

Allure knows only the results of tests. The verdict is therefore one more result, which passes only if the run is SAFE,
and the first rows of the environment. Its files have fixed names, so a folder never has two verdicts.
"""

from __future__ import annotations

import json
import time
import uuid
from pathlib import Path
from typing import Any

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.allure.files import ENVIRONMENT_FILE, KINDS, VERDICT
from pytest_rmqha.report.html import content, page
from pytest_rmqha.report.html.cover import Cover, CoverList, build_cover
from pytest_rmqha.report.html.document import Document, build_document
from pytest_rmqha.report.html.rendering import render
from pytest_rmqha.report.terminal.final_line import name_result
from pytest_rmqha.report.wording.ordinary import list_client_rows
from pytest_rmqha.report.wording.overview import describe_row
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.results.runs.merge_gaps import list_merged_runs
from pytest_rmqha.results.verdict.assessment import RunVerdict

RESULT_FILE = f"{VERDICT}-result.json"
GLOBALS_FILE = f"{VERDICT}-globals.json"
DOCUMENT_FILE = f"{VERDICT}-attachment.html"
RUN_LABEL = "run"
FURTHER_RESULTS = "Allure also counts the verdict, any skipped tests, and those that each shard or worker repeats."
STATUSES = {
    RunVerdict.SAFE: "passed",
    RunVerdict.CONDITIONS: "passed",
    RunVerdict.NOT_SAFE: "failed",
    RunVerdict.UNDECIDED: "broken",
    RunVerdict.INCOMPLETE: "broken",
}


def write_verdict(results: Path, manifest: Manifest, run_folder: Path) -> None:
    """Replace the verdict in ``results``. The sign-off document is attached if ``run_folder`` has one."""
    doc = build_document(manifest, run_folder, "en")
    cover = build_cover(doc)
    if _read_runs(results) and not has_results_of(results, manifest):
        KINDS[ENVIRONMENT_FILE].remove(results / ENVIRONMENT_FILE)  # it describes the stack of another run

    attachments = _copy_document(run_folder / DOCUMENT, results)
    result = _build_result(doc, cover, attachments)
    errors = [] if result["status"] == "passed" else [result["statusDetails"]]
    allure.write_file(results, RESULT_FILE, json.dumps(result))
    allure.write_file(results, GLOBALS_FILE, json.dumps({"attachments": attachments, "errors": errors}))
    allure.write_verdict_rows(results, _build_environment(doc, cover))
    allure.write_categories(str(results), _group_tests_by_cause(doc))


def _group_tests_by_cause(doc: Document) -> dict[str, list[str]]:
    """Return the failed tests by category. Allure gives a test only one, so its name has all of the test's causes."""
    titles_by_test: dict[str, list[str]] = {}
    for number, (cause, text) in enumerate(zip(doc.assessment.causes, doc.describe_causes(), strict=True), 1):
        if cause.breaks_promise:
            for nodeid in dict.fromkeys(problem.nodeid for problem in cause.problems if problem.nodeid):
                titles_by_test.setdefault(nodeid, []).append(f"{number}. {text.title}")

    tests_by_category: dict[str, list[str]] = {}
    for nodeid, titles in titles_by_test.items():
        tests_by_category.setdefault(sanitise("; ".join(titles)), []).append(nodeid)
    return tests_by_category


def has_results_of(results: Path, manifest: Manifest) -> bool:
    """Return whether the verdict in ``results`` is that of this run, or of runs that were merged into it."""
    runs = _read_runs(results)
    return bool(runs) and runs.issubset(_list_runs(manifest))


def _list_runs(manifest: Manifest) -> list[str]:
    return list_merged_runs(manifest) or [manifest.run]


def _read_runs(results: Path) -> set[str]:
    """Return the runs on which the verdict in ``results`` is based. There are none if it is missing or unreadable."""
    try:
        labels = json.loads((results / RESULT_FILE).read_bytes())["labels"]
        return {label["value"] for label in labels if label["name"] == RUN_LABEL}
    except (OSError, ValueError, KeyError, TypeError):
        return set()


def _copy_document(document: Path, results: Path) -> list[dict[str, str]]:
    """Return the attachments of the verdict. A run that has not ended has no document."""
    if not document.is_file():
        page.KIND.remove(results / DOCUMENT_FILE)
        return []
    allure.write_file(results, DOCUMENT_FILE, document.read_text(encoding="utf-8"))
    return [{"name": DOCUMENT, "source": DOCUMENT_FILE, "type": "text/html"}]


def _build_result(doc: Document, cover: Cover, attachments: list[dict[str, str]]) -> dict[str, Any]:
    title = f"{allure.VERDICT_PREFIX}{name_result(doc.verdict)}"
    now_ms = round(time.time() * 1000)  # given several folders, Allure shows the latest verdict
    labels = [
        {"name": "suite", "value": title},
        {"name": "epic", "value": title},
        {"name": "severity", "value": "blocker"},
    ]
    labels += [{"name": RUN_LABEL, "value": run} for run in _list_runs(doc.manifest)]
    return {
        "uuid": str(uuid.uuid4()),
        "historyId": VERDICT,
        "testCaseId": VERDICT,
        "fullName": VERDICT,
        "name": title,
        "status": STATUSES[doc.verdict],
        "statusDetails": {"message": f"{title}. {sanitise(cover.sentences[0])}"},
        "descriptionHtml": render("allure_verdict.html", words=doc.words, cover=cover, causes=doc.describe_causes()),
        "attachments": attachments,
        "labels": labels,
        "start": now_ms,
        "stop": now_ms,
    }


def _build_environment(doc: Document, cover: Cover) -> dict[str, str]:
    """Return the rows of the first page. Allure shows the first five at once, and the others after a click."""
    outage, loss, *longer_outages = cover.figures
    outages = [f"{figure.value} ({figure.label})" for figure in (outage, *longer_outages)]
    lost = f"{loss.value} ({loss.detail})" if loss.detail else loss.value
    details = list_client_rows(doc.words, doc.manifest)
    rows = {
        "verdict": name_result(doc.verdict),
        "next": cover.next_step,
        "messages lost": ". ".join([lost, *cover.warnings]),
        "longest outage": "; ".join(outages),
        "faults": " ".join(describe_row(doc.words, row) for row in cover.faults),
        "tested stack": f"{content.describe_stack(doc)}; {content.describe_configuration(doc)}",
        **{heading.lower(): text for heading, text in details},
        "tests": f"{doc.describe_counts()}. {FURTHER_RESULTS}",
        "run": f"{doc.manifest.run}, {content.describe_period(doc)}",
        "summary": " | ".join(cover.sentences),
    }
    causes = doc.describe_causes()
    for number, cause in enumerate(causes, 1):
        evidence, *_ = [*cause.seen, *cause.computed]
        rows[f"cause {number}/{len(causes)}"] = " | ".join(filter(None, [cause.title, evidence, cause.fix]))
    for cover_list in cover.lists:
        if not cover_list.is_routine:
            rows |= _build_list_rows(cover_list)
    return {name: sanitise(text) for name, text in rows.items()}


def _build_list_rows(cover_list: CoverList) -> dict[str, str]:
    """Return a row for each entry, with a name such as "known risks 1/3"."""
    rows = {}
    for number, text in enumerate(cover_list.texts, start=1):
        rows[f"{cover_list.label.lower()} {number}/{len(cover_list.texts)}"] = text
    return rows
