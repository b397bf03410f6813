"""Adopts the gate without a session: builds the baseline of a folder, and appends drafts to an agreement."""

from datetime import date

from pytest_rmqha.agreement.baseline import build_baseline
from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.cli.commands.fix import request as fix_request
from pytest_rmqha.model.findings.known_failures import PLACEHOLDER
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.catalogue import CATALOGUE

DAY = date(2030, 1, 10)


def read_baseline(folder, terms=None, *, is_deployed=False):
    request = fix_request.read_request(fix_request.build_parser().parse_args([str(folder)]))
    series = request.settings.series
    terms = terms or AgreementTerms()
    findings = list_findings(request.files, series, lossy=terms.lossy_queues, formerly_bound=terms.bound_routes)
    deployed = request.files if is_deployed else None
    return build_baseline(request.files, series, findings, terms, DAY, terms.bound_routes, deployed)


def append_draft(agreement, draft):
    """Fill in a draft, append it to the agreement, and return the terms."""
    with agreement.open("a", encoding="utf-8") as file:
        file.write(draft.replace(PLACEHOLDER, "ops"))
    return read_agreement(agreement, CATALOGUE)
