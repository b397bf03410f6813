"""A declared stream is a risk that names G20, until the agreement has the entry that is printed for it."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.agreement.reader import read_agreement
from pytest_rmqha.agreement.stream_loss import (
    format_stream_decision,
    list_unaccepted_streams,
    omit_accepted_streams,
)
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.queues.queue import RecoveryPoint
from pytest_rmqha.rules.definitions.streams import UNSYNCED_STREAM
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.mutation.mutant import Harmless
from tests.mutation.run_mutants import CASES
from tests.support.inputs.read_folders import read_stack

NAMES = ("audit.log", "it's #1, [b]")


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    """Return the files and the series of a sound stack with two streams."""
    case = next(case for case in CASES.values() if isinstance(case, Harmless) and case.series == "4.3")
    folder = case.write(tmp_path_factory.mktemp("streams") / "config")
    file = Path(folder) / "topology.json"
    definitions = json.loads(file.read_text()) if file.exists() else {}
    arguments = {"x-queue-type": "stream"}
    streams = [{"vhost": "/", "name": name, "durable": True, "arguments": arguments} for name in NAMES]
    definitions["queues"] = [*definitions.get("queues", []), *streams]
    file.write_text(json.dumps(definitions, indent=1))
    stack = read_stack(f"--config={folder}", "--version=4.3")
    return stack.files, stack.settings.series


def list_stated(stack, terms):
    findings = omit_accepted_streams(list_findings(*stack), list_unaccepted_streams(*stack, terms))
    return [(finding.kind, finding.promise) for finding in findings if finding.rule == UNSYNCED_STREAM]


def test_stream_is_a_risk_that_is_expected_to_fail_g20(stack):
    assert list_stated(stack, AgreementTerms()) == [(FindingKind.RISK, "G20")] * 2


def test_printed_entries_are_accepted_and_end_the_finding(stack, tmp_path):
    lines = format_stream_decision(list_unaccepted_streams(*stack, AgreementTerms()), width=60)
    agreement = tmp_path / "agreement.yaml"
    agreement.write_text("\n".join(lines[lines.index("recovery_points:") :]))

    terms = read_agreement(agreement, ())

    assert list_stated(stack, terms) == []
    assert not any(point.matches("/", "audit-log") for point in terms.recovery_points)


def test_recovery_point_shorter_than_the_write_back_does_not_end_it(stack):
    terms = AgreementTerms(recovery_points=(RecoveryPoint(".", "replayed", seconds=10),))

    assert len(list_stated(stack, terms)) == 2
