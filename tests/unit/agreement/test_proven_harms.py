"""What counts as a proven loss or outage, wherever the files state it and whatever the agreement allows."""

import json
from datetime import date

import pytest

from pytest_rmqha.agreement.harms import list_conditions, select_harms
from pytest_rmqha.agreement.terms import AgreementTerms, Deviation
from pytest_rmqha.model.findings.finding import FindingKind
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.stack_findings import list_findings
from tests.support.inputs.balancer_copies import load_servers
from tests.support.inputs.balancer_pair import on_both

SET_POLICY = """rabbitmqctl set_policy ha '.*' '{"ha-mode": "all"}'\n"""
AGREEMENT = """known_failures:\n  - {cause: definitions.mirrored-queues, value: '"ha-mode": "all"'}\n"""
TODAY = date(2030, 1, 1)


def with_export(version):
    return ("export.json", "", json.dumps({"rabbit_version": version, "users": [{"name": "shop"}], "vhosts": []}))


@pytest.mark.parametrize(
    ("changes", "kinds"),
    [
        ([("setup.sh", "", SET_POLICY)], [FindingKind.DEFECT]),
        ([("setup.sh", "", SET_POLICY), with_export("3.13.7")], [FindingKind.RISK]),
        ([("check.sh", "", "rabbitmqctl list_policies | grep ha-mode && exit 1\n")], []),
        ([("agreement.yaml", "", AGREEMENT)], []),
    ],
)
def test_only_a_command_that_sets_mirrors_is_blamed(tmp_path, changes, kinds):
    findings = list_findings(load_servers(tmp_path, *changes), Series("3.13"))

    assert [finding.kind for finding in findings if finding.rule == "deployment.mirrors-queues"] == kinds


@pytest.mark.parametrize(("stated", "version"), [("4.0", "4.0.5"), ("4.0.9", "4.0.9"), ("4.1", "4.1")])
def test_export_adds_the_patch_release_to_a_stated_series(tmp_path, stated, version):
    files = load_servers(tmp_path, with_export("4.0.5"), ("rmqha.yaml", "3.13", stated))

    assert files.deployment.version == version


@pytest.mark.parametrize(("expires", "is_harm"), [(TODAY, False), (date(2029, 12, 31), True)])
def test_outage_that_a_run_can_miss_is_a_condition_until_its_deviation_expires(tmp_path, expires, is_harm):
    files = load_servers(tmp_path, *on_both("garp_master_refresh 5", ""))
    findings = [each for each in list_findings(files, Series("4.3")) if each.rule == "keepalived.no-garp-refresh"]
    deviation = Deviation(scenario="V6", measure="publishing", seconds=60, owner="a", reason="b", expires=expires)
    terms = AgreementTerms(deviations=(deviation,))

    assert bool(select_harms(findings, terms, TODAY)) is is_harm
    assert bool(list(list_conditions(findings, files, terms, TODAY))) is not is_harm
