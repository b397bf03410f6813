"""Former names of shipped tests, checks and experiments are translated when a stored run or a schedule is read."""

import json
import re
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.results.migrations.former_names import CHECK, EXPERIMENT, KINDS, read_table, to_present_nodeid
from pytest_rmqha.results.model import UNIVERSAL_CHECKS
from pytest_rmqha.results.runs.manifest import read_manifest, write

ROOT = Path(__file__).parents[4]
STORED = ROOT / "tests/unit/results/runs/old_runs/format-3"
FORMER = "suites/test_0_promises.py::test_the_remaining_brokers_carry_everybody"
SOURCE_FILES = [*ROOT.glob("suites/**/*.py")]
for package in ("probes", "application", "rollout", "servers/probes", "upgrade"):
    SOURCE_FILES += ROOT.glob(f"pytest_rmqha/{package}/**/*.py")
SOURCE = "\n".join(path.read_text() for path in SOURCE_FILES)
SOURCE += "\n".join(UNIVERSAL_CHECKS)


def test_user_test_of_the_same_name_is_left_alone():
    user_test = FORMER.replace("suites/test_0_promises", "tests/test_mine")

    assert to_present_nodeid(FORMER) != FORMER
    assert to_present_nodeid(user_test) == user_test


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_every_successor_exists_and_no_former_name_is_reused(kind):
    table = read_table(kind)

    assert table and not table.keys() & set(table.values())
    assert [name for name in table.values() if not re.search(rf"\b{name.partition('[')[0]}\b", SOURCE)] == []


def test_only_universal_checks_are_renamed_in_a_users_stored_test(tmp_path):
    stored = json.loads((STORED / "manifest.json").read_text())
    record = next(scenario for scenario in stored["scenarios"] if scenario["checks"])
    checks = [record["checks"][0] | {"checker": name} for name in ("repeats_say_so", "it_boots_alone")]
    write(tmp_path, stored | {"scenarios": [record | {"nodeid": "test_mine.py::test_it", "checks": checks}]})

    [user_record] = read_manifest(tmp_path, asked_by="a test").scenarios

    assert [check.name for check in user_record.checks] == ["redeliveries_are_flagged", "it_boots_alone"]


def test_stored_run_opens_with_the_present_names():
    stored = json.loads((STORED / "manifest.json").read_text())
    run = read_manifest(STORED, asked_by="a test")

    pairs = [(old["nodeid"], new) for old, new in zip(stored["scenarios"], run.scenarios, strict=True)]
    former, renamed = next((nodeid, record) for nodeid, record in pairs if record.nodeid != nodeid)
    assert renamed.former_nodeid == former
    assert run.outages.keys() == {record.measured.play for record in run.scenarios} != stored["outages"].keys()
    assert not run.outages.keys() & read_table(EXPERIMENT).keys()
    assert not {check.name for record in run.scenarios for check in record.checks} & read_table(CHECK).keys()


def test_stored_failure_links_to_its_files_under_their_former_name(tmp_path):
    stored, run = json.loads((STORED / "manifest.json").read_text()), tmp_path / "run"
    record = next(
        scenario for scenario in stored["scenarios"] if scenario["measured"]["play"] in read_table(EXPERIMENT)
    )
    record["outcome"], name = "failed", record["measured"]["play"]
    for file in (run / "scenarios" / f"{name}.svg", run / "evidence" / name / "error.txt"):
        file.parent.mkdir(parents=True)
        file.write_text("content")
    write(run, stored)

    cli.main(["report", "verdict", str(run)])

    page = (run / "verdict.html").read_text()
    assert f'href="scenarios/{name}.svg"' in page and f'href="evidence/{name}"' in page
