"""Adopts the gate without a session: builds the baseline of a folder, and appends drafts to an agreement."""

from datetime import date

from pytest_rmqha.agreement.baseline import build_baseline
from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.model.findings.known_failures import PLACEHOLDER
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from tests.support.inputs.read_folders import read_stack

DAY = date(2030, 1, 10)


def read_baseline(folder, terms=None, *, is_deployed=False):
    stack = read_stack(folder)
    series = stack.settings.series
    terms = terms or AgreementTerms()
    findings = list_findings(stack.files, series, lossy=terms.lossy_queues, formerly_bound=terms.bound_routes)
    deployed = stack.files if is_deployed else None
    return build_baseline(stack.files, series, findings, terms, DAY, terms.bound_routes, deployed)


def append_draft(agreement, draft):
    """Fill in a draft, append it to the agreement, and return the terms."""
    with agreement.open("a", encoding="utf-8") as file:
        file.write(draft.replace(PLACEHOLDER, "ops"))
    return read_agreement(agreement, CATALOGUE)
