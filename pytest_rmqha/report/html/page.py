"""Writes ``verdict.html``, the sign-off document: one page without scripts or external resources.

What bears on the verdict is open. The evidence behind it is folded, most of it in an appendix.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from pytest_rmqha import features
from pytest_rmqha.base.outputs import OutputKind
from pytest_rmqha.report.charts.outage_chart import build_outage_chart
from pytest_rmqha.report.charts.stack_diagram import build_stack_diagram
from pytest_rmqha.report.html import content
from pytest_rmqha.report.html.contents import Contents
from pytest_rmqha.report.html.cover import build_cover
from pytest_rmqha.report.html.document import Document, build_document
from pytest_rmqha.report.html.rendering import quote_path, render
from pytest_rmqha.report.wording import known_failures
from pytest_rmqha.report.wording.answer import answer_run, describe_other_defects
from pytest_rmqha.report.wording.assumptions import describe_assumptions
from pytest_rmqha.report.wording.at_risk import explain_at_risk, list_risk_rows
from pytest_rmqha.report.wording.caveats import list_assumptions, list_substitutions
from pytest_rmqha.report.wording.differences import describe_differences
from pytest_rmqha.report.wording.losses import describe_run_losses
from pytest_rmqha.report.wording.ordinary import list_client_rows
from pytest_rmqha.report.wording.repeated_advice import omit_repeated_advice
from pytest_rmqha.report.wording.selection import describe_selection
from pytest_rmqha.report.wording.untested import translate_untested
from pytest_rmqha.results.model import Manifest, StackLayout
from pytest_rmqha.results.runs.manifest import DOCUMENT

KIND = OutputKind("sign-off document", rb"\A<!DOCTYPE html>.*>rmqha report verdict ")
OPTION = "the sign-off document"


def write(manifest: Manifest, folder: Path, *, lang: str | None = None, into: Path | None = None) -> Document:
    """Write the document of the run in ``folder``, by default into that folder and in the language of the run."""
    doc = build_document(manifest, folder, lang)
    file = into or folder / DOCUMENT
    way_to_folder = Path(os.path.relpath(folder, file.parent))
    causes = [*doc.describe_causes(), *describe_other_defects(doc.words, doc.assessment)]
    html = render(
        "verdict.html",
        doc=doc,
        words=doc.words,
        cover=build_cover(doc),
        causes=omit_repeated_advice(doc.words, causes),
        diagram=build_stack_diagram(doc.words, manifest.layout or StackLayout()),
        contents=Contents(),
        assumptions=list_assumptions(manifest),
        substitutions=list_substitutions(manifest),
        translate_untested=partial(translate_untested, doc.words),
        chart=build_outage_chart(doc),
        client_rows=list_client_rows(doc.words, manifest),
        risk_rows=list_risk_rows(doc.words, manifest),
        risk_explanation=explain_at_risk(doc.words, manifest),
        coverage=features.load("sum_coverage")(manifest) if manifest.has_campaign else None,
        content=content,
        known_failures=known_failures,
        answer_run=answer_run,
        describe_selection=describe_selection,
        differences=describe_differences(doc.words, manifest.differences),
        new_assumptions=describe_assumptions(doc.words, known_failures.list_new_assumptions(manifest)),
        losses=describe_run_losses(doc.words, manifest),
        link=lambda name: quote_path((way_to_folder / name).as_posix()),
    )
    KIND.write(file, html, OPTION)
    return doc
