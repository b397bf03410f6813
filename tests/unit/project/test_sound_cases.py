"""The plan states no defect for a sound stack of the benchmark."""

import pytest

from pytest_rmqha.agreement.harms import DECISIONS
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.mutation.mutant import Harmless
from tests.mutation.run_mutants import CASES
from tests.mutation.shapes import SHAPES
from tests.support.inputs.read_folders import read_stack

SOUND_CASES = [case for case in CASES.values() if isinstance(case, Harmless)]


def list_rules(kind, *words):
    stack = read_stack(*words)
    findings = list_findings(stack.files, stack.settings.series)
    return [finding.rule for finding in findings if finding.kind is kind]


def list_defects(*words):
    """Leave out the losses that RabbitMQ is known for, which the benchmark's agreement accepts."""
    return [rule for rule in list_rules(FindingKind.DEFECT, *words) if rule not in DECISIONS]


def list_defects_of_case(case, folder):
    return list_defects(f"--config={case.write(folder / 'config')}", f"--version={case.series}")


@pytest.mark.slow
@pytest.mark.parametrize("case", SOUND_CASES, ids=lambda case: case.id)
def test_sound_case_has_no_defect(case, tmp_path):
    assert list_defects_of_case(case, tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.id)
def test_sound_shape_has_no_defect(shape, tmp_path):
    assert list_defects(str(shape.write(tmp_path))) == []


@pytest.mark.parametrize(
    ("case_id", "rule"),
    [
        ("R04", "rabbitmq.unknown-pause-node"),
        ("R22", "rabbitmq.expects-proxy-protocol"),
        ("R23", "rabbitmq.remote-guest"),
        ("O10", "rabbitmq.force-boot"),
    ],
)
def test_mistake_in_the_same_files_is_a_defect(case_id, rule, tmp_path):
    assert rule in list_defects_of_case(CASES[case_id], tmp_path)


@pytest.mark.parametrize(("case_id", "kinds"), [("R13", [FindingKind.RISK]), ("R13a", [FindingKind.DEFECT])])
def test_misspelt_peers_are_only_a_risk_if_the_others_can_join_that_broker(case_id, kinds, tmp_path):
    words = [f"--config={CASES[case_id].write(tmp_path / 'config')}", "--version=3.10"]

    assert [kind for kind in FindingKind if "rabbitmq.unknown-peer" in list_rules(kind, *words)] == kinds
