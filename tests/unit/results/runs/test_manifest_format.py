"""The current manifest format has a generated schema, older formats stay readable, and anything else is refused."""

from __future__ import annotations

import json
import math
import shutil
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from pytest_rmqha import cli
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.migrations.legacy import parse_check
from pytest_rmqha.results.model import Check, Manifest, Measured, ScenarioRecord
from pytest_rmqha.results.runs import manifest as manifests
from pytest_rmqha.results.verdict.assessment import assess
from tests.support.manifests import merge, parse, scenario, validate
from tests.support.run_folders import old_manifest, write_run

OLD_RUNS = Path(__file__).with_name("old_runs")


def read(folder: Path) -> Manifest:
    return manifests.read_manifest(folder, asked_by="a test")


def without_descriptions(schema: str) -> Any:
    return json.loads(schema, object_hook=lambda members: {k: v for k, v in members.items() if k != "description"})


@pytest.mark.slow
def test_the_shipped_schema_is_that_of_the_model(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["report", "schema"]) == 0
    shipped = without_descriptions(manifests.SCHEMA.read_text(encoding="utf-8"))
    assert shipped == without_descriptions(capsys.readouterr().out), f"run: rmqha report schema > {manifests.SCHEMA}"


@pytest.mark.parametrize("wrong", [{"format": 1}, {"seed": "5"}, {"scenarios": [scenario("a", "green")]}])
def test_the_schema_rejects_wrong_values(wrong: dict[str, Any]) -> None:
    merged = json.loads(json.dumps(merge([old_manifest("one"), old_manifest("two")], "merged")))
    validate(merged)
    with pytest.raises(jsonschema.ValidationError):
        validate(merged | wrong)


@pytest.mark.parametrize("name", ["format-1", "format-2", "format-3"])
def test_an_old_run_opens_in_every_command_and_is_not_rewritten(tmp_path: Path, name: str) -> None:
    run, other = (shutil.copytree(OLD_RUNS / name, tmp_path / copy) for copy in ("run", "other"))
    for command in (["verdict"], ["summary"], ["annotations"], ["compare", other]):
        assert cli.main(["report", *map(str, command), str(run)]) == 0
    for command in (["matrix", "--reports", tmp_path], ["merge", "--into", tmp_path / "merged"]):
        assert cli.main(["report", *map(str, command), str(run)]) == assess(read(run)).exit_code

    old, merged = read(run), read(tmp_path / "merged")
    assert (run / "manifest.json").read_bytes() == (OLD_RUNS / name / "manifest.json").read_bytes()
    validate(json.loads((tmp_path / "merged" / "manifest.json").read_text()))
    assert (merged.scenarios, merged.left_out, merged.outages) == (old.scenarios, old.left_out, old.outages)
    stall = next(check for check in old.scenarios[0].checks if check.name == "publishing_stalls_for_at_most")
    assert (stall.value is not None, stall.unit, stall.limit) == (True, "s", 15)
    assert old.outages["kill_leader_node"]
    assert ("profile", "nightly") in {(test.code, test.profile) for test in old.left_out}


def test_old_suspect_lines_in_a_folder_with_a_space_are_kept_apart() -> None:
    check = parse_check("BROKEN x: no; see my stack/a.conf:2: b = 0 (why, too), my stack/c.cfg: nothing says d")
    expected = Location("my stack/a.conf", 2, "b = 0", "why, too"), Location("my stack/c.cfg", None, "nothing says d")
    assert check.locations == expected


def test_the_gaps_of_an_old_merge_are_closed_by_a_later_run() -> None:
    left_out = [{"nodeid": "b[x: y]", "ids": ["N2"], "reason": "belongs to shard 2/2"}]
    gaps = ["no run reached a", "b[x: y]: belongs to shard 2/2, and no run has it"]
    old = old_manifest("old", merged=["one"], left_out=left_out, not_reached=["a"], lacking=gaps, exit_status=1)
    assert merge([old], "again")["lacking"] == gaps
    assert merge([old, old_manifest("new", scenario("a"), scenario("b[x: y]"))], "again")["lacking"] == []


def test_non_finite_numbers_are_stored_as_valid_json(tmp_path: Path) -> None:
    checks = (Check("x", "failed", "never", math.inf, "s", math.nan),)
    record = ScenarioRecord(("N1",), "a", "promise", "failed", 1.0, Measured(-math.inf), checks=checks)
    manifests.write(tmp_path, parse(old_manifest()).model_copy(update={"scenarios": [record]}).as_dict())

    validate(json.loads((tmp_path / "manifest.json").read_text(), parse_constant=pytest.fail))
    assert repr(read(tmp_path).scenarios) == repr([record])


def test_a_byte_order_mark_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "manifest.json").write_text(json.dumps(old_manifest()), encoding="utf-8-sig")
    assert len(read(tmp_path).scenarios) == 12


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "is not valid JSON"),
        (b'{"run": "\xff', "is not valid JSON"),
        (b"[]", "is not a pytest-rmqha manifest"),
        (b'{"format": 4}', "has format 4.*upgrade pytest-rmqha"),
        (json.dumps(old_manifest(format="x")).encode(), "is invalid at format"),
        (json.dumps(old_manifest("old", scenario("a", "green"))).encode(), r"is invalid at scenarios\.11\.outcome"),
        (json.dumps(old_manifest(format=3, left_out=[1])).encode(), r"is invalid at left_out\.0"),
        (json.dumps(old_manifest("old", scenario("a", ids=()))).encode(), r"is invalid at scenarios\.11\.ids"),
        (json.dumps(old_manifest("old", scenario("a", "failed") | {"kind": "x"})).encode(), r"at scenarios\.11\.kind"),
    ],
    ids=range(9),
)
def test_an_unusable_manifest_is_refused_with_the_reason(tmp_path: Path, content: bytes, message: str) -> None:
    folder = write_run(tmp_path, old_manifest())
    (folder / "manifest.json").write_bytes(content)
    with pytest.raises(UserInputError, match=message):
        read(folder)
    assert manifests.newest_first(tmp_path) == []
