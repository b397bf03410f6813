"""A shipped scenario runs in an empty project that has only the installed package."""

from __future__ import annotations

import json

from tests.support.installed import COPIED_SCENARIOS, copy_scenarios, install_wheel, run_installed


def test_copied_scenario_passes_with_its_safety_checks(tmp_path, tmp_path_factory):
    programs = install_wheel(tmp_path_factory.mktemp("wheel"))
    copy_scenarios(tmp_path)

    run_installed(programs / "python", "-m", "pytest", COPIED_SCENARIOS["N19"], "--rmq-profile=weekly", cwd=tmp_path)

    (manifest,) = tmp_path.glob("reports/*/manifest.json")
    (record,) = json.loads(manifest.read_text())["scenarios"]
    assert record["outcome"] == "passed"
    assert "nothing_confirmed_is_lost" in {check["checker"] for check in record["checks"]}
