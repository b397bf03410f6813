"""The steps of an upgrade reach the manifest, Allure and JUnit as masked text, also from a worker."""

from __future__ import annotations

import json
from xml.etree import ElementTree

import pytest

from tests.plugin.conftest import CONFTEST
from tests.support.allure_results import read_test_results
from tests.support.manifests import validate
from tests.support.session_scenarios import WITHOUT_ENGINE

STEPS = """
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.plugin.runtest.notes import UPGRADE_STEP
from pytest_rmqha.results.upgrade_findings import UpgradeImpact, UpgradeFinding, UpgradeStepReport

@pytest.mark.rmq_scenario("R9")
@pytest.mark.parametrize("number", [1, 2])
def test_step(number, request):
    learn(["hunter-2f9c41d7"])
    location = Location("a.conf", number, "x = 1", fix="Rename hunter-2f9c41d7 now.")
    findings = (UpgradeFinding(UpgradeImpact.CHANGES_BEHAVIOUR, "<blink> changes", location),)
    request.node.stash[UPGRADE_STEP] = UpgradeStepReport(number, 2, f"t{number}", "4.2", "4.3", True, 61, 1.5, findings)
    holds()
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-n2",)], ids=["serial", "parallel"])
def test_each_step_has_its_own_result(session, pytester, options):
    pytester.makeconftest(CONFTEST + WITHOUT_ENGINE)

    result = session(STEPS, "--junitxml=junit.xml", "--alluredir=allure", *options)

    result.stdout.fnmatch_lines(["step 2 (t2) * passed * 61.0 s * 1.5 s", "changes behaviour (2):"])
    (manifest,) = pytester.path.glob("reports/2*/manifest.json")
    validate(json.loads(manifest.read_text()))

    junit = pytester.path / "junit.xml"
    rows = ElementTree.parse(junit).findall(".//testcase[@name='test_step[2]']//property")
    properties = {row.get("name"): row.get("value") for row in rows}
    assert properties["rmq.upgrade.title"] == "t2"
    assert properties["rmq.upgrade.outage.seconds"] == "1.5"
    assert "a.conf:2" in properties["rmq.upgrade.changes_behaviour"]

    results = read_test_results(pytester.path / "allure")
    assert sorted(test["name"] for test in results) == ["R9: step 1 of 2: t1", "R9: step 2 of 2: t2"]
    assert len({test["historyId"] for test in results}) == 2
    pages = [results[0]["descriptionHtml"], manifest.with_name("verdict.html").read_text()]
    for page in pages:
        assert "&lt;blink&gt; changes" in page
        assert "61.0 s" in page
    for text in (*pages, junit.read_text(), manifest.read_text(), result.stdout.str()):
        assert "2f9c41d7" not in text
