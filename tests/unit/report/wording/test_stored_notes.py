"""A manifest stores only the text of a note, so the reports recognise these notes by their text.

``stored_notes.json`` has each as runs have stored it, under a stable code. It is no snapshot, and never changes: after
a rewording, the old text must still be recognised, for example through a migration.
"""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.model.findings.notes import CONDITION, KNOWN_RISK, Note
from pytest_rmqha.report.locales.translator import CHINESE, ENGLISH
from pytest_rmqha.results.migrations.chain import parse_manifest
from tests.support.reports import render_first_page, render_last_line, render_later_pages, render_terminal
from tests.support.sample_runs import KILL, make_pull_request, make_run

TEXTS = json.loads(Path(__file__).with_name("stored_notes.json").read_text(encoding="utf-8"))
RISKS = [code for code in TEXTS if code != "retired_remains"]


def read_back(make, kind, code):
    """Return a run with the note, as it is read from its folder."""
    manifest = make(replace(KILL, notes=(Note(kind, TEXTS[code], ("queue scans",)),)))
    return parse_manifest(manifest.as_dict())


@pytest.mark.parametrize("code", RISKS)
def test_stored_risk_is_summed_up_and_translated(code):
    run = read_back(make_run, KNOWN_RISK, code)

    assert ENGLISH(f"risk_{code}") in render_first_page(run)
    assert TEXTS[code] not in render_later_pages(run, "zh")
    assert CHINESE(f"risk_{code}") in render_first_page(run, "zh")


@pytest.mark.parametrize("code", ["mirrored_race", "cold_start_race"])
def test_stored_race_of_mirrors_qualifies_a_safe_verdict(code):
    assert ENGLISH("mirrors_can_lose") in render_last_line(read_back(make_run, KNOWN_RISK, code))


def test_stored_change_still_names_what_it_leaves_behind():
    assert "queue scans" in render_terminal(read_back(make_pull_request, CONDITION, "retired_remains"))
