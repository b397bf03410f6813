"""Merging runs: which results count, which are missing, and which runs are incompatible."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.cli.commands import report
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.runs.manifest import newest_first, read_manifest
from tests.support.manifests import CODE, NOT_CHOSEN, left_out, manifest, merge, parse, scenario


def shard(index: int, *scenarios: dict[str, Any], count: int = 2, **fields: Any) -> dict[str, Any]:
    part = {"index": index, "count": count, "of": "x"}
    return manifest(f"run-{index}", *scenarios, shard=part, **fields)


def in_other_shard(nodeid: str, part: int) -> dict[str, Any]:
    return left_out(nodeid, f"belongs to shard {part}/2")


def test_two_shards_merge_into_a_complete_run() -> None:
    profile = left_out("z", "profile gate has it not, nightly has", ("L8",))
    first = shard(
        1, scenario("a"), left_out=[in_other_shard("b", 2), profile], finished="2025-01-01T05:00:00.000+00:00"
    )
    second = shard(
        2, scenario("b"), left_out=[in_other_shard("a", 1), profile], started="2024-12-31T23:00:00.000+00:00"
    )

    whole = merge([first, second], "nightly")

    assert (whole["run"], whole["merged"], whole["exit_status"], whole["lacking"]) == (
        "nightly",
        ["run-1", "run-2"],
        0,
        [],
    )
    assert [record["nodeid"] for record in whole["scenarios"]] == ["a", "b"]
    assert [test["nodeid"] for test in whole["left_out"]] == ["z"]
    assert whole["started"].startswith("2024-12-31") and whole["finished"].startswith("2025-01-01T05")
    assert whole["again"] == "pytest suites/ # run-1; pytest suites/ # run-2"
    assert "shard" not in whole


def test_missing_shard_fails_the_merge() -> None:
    whole = merge([shard(1, scenario("a"), left_out=[in_other_shard("b", 2)])], "x")
    assert whole["exit_status"] == 1
    assert whole["lacking"] == ["shard 2/2 is not among the runs", "b: belongs to shard 2/2, and no run has it"]


def test_run_merges_with_its_resumption() -> None:
    killed = manifest(
        "one", scenario("a"), scenario("b", "harness"), not_reached=["c"], exit_status=None, unfinished=True
    )
    resumed = manifest("two", scenario("b"), scenario("c"), left_out=[left_out("a", "passed already in one")])

    whole = merge([killed, resumed], "x")

    assert (whole["exit_status"], whole["lacking"], whole["left_out"], whole["not_reached"]) == (0, [], [], [])
    assert {record["nodeid"]: record["outcome"] for record in whole["scenarios"]} == dict.fromkeys("abc", "passed")
    assert "unfinished" not in whole


@pytest.mark.parametrize("order", [1, -1])
def test_later_pass_does_not_replace_a_failure(order: int) -> None:
    runs = [manifest("one", scenario("a", "failed")), manifest("two", scenario("a"))][::order]
    whole = merge(runs, "x")
    assert (whole["exit_status"], [record["outcome"] for record in whole["scenarios"]]) == (1, ["failed"])


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("outcome", "worse"),
    [("failed", {"lost": 3, "outage": 1.0}), ("failed", {"outage": 9.0}), ("passed", {"outage": 9.0})],
)
def test_of_equal_verdicts_the_greater_harm_stands(outcome: str, worse: dict[str, float], order: int) -> None:
    harmful = scenario("a", outcome)
    harmful["measured"].update(worse)
    runs = [manifest("one", scenario("a", outcome)), manifest("two", harmful)]

    [record] = merge(runs[::order], "x")["scenarios"]

    assert {name: record["measured"][name] for name in worse} == worse


@pytest.mark.parametrize("order", [1, -1])
def test_accepted_result_passes_and_stays_conditional_after_a_later_pass(order: int) -> None:
    runs = [manifest("one", scenario("a", "accepted"), exit_status=0), manifest("two", scenario("a"))]

    whole = merge(runs[::order], "x")

    assert [record["outcome"] for record in whole["scenarios"]] == ["accepted"]
    assert whole["exit_status"] == 0


def test_pass_from_a_run_outside_the_merge_counts_as_missing() -> None:
    whole = merge([manifest("two", scenario("b"), left_out=[left_out("a", "passed already in one")])], "x")
    assert whole["lacking"] == ["a: passed already in one, which is not among the runs"]
    assert whole["exit_status"] == 1
    assert [test["nodeid"] for test in whole["left_out"]] == ["a"]


def test_test_that_no_run_reached_is_missing() -> None:
    whole = merge([manifest("one", scenario("a"), not_reached=["b"], exit_status=2)], "x")
    assert (whole["lacking"], whole["exit_status"]) == (["no run reached b"], 1)


@pytest.mark.parametrize(
    ("status", "message"),
    [(1, "one ended with exit status 1, and all its scenarios passed"), (3, "one ended with exit status 3")],
)
def test_run_failure_that_no_scenario_explains_is_kept(status: int, message: str) -> None:
    whole = merge([manifest("one", scenario("a"), exit_status=status), manifest("two", scenario("b"))], "x")
    assert (whole["lacking"], whole["exit_status"]) == ([message], 1)


def test_run_failure_inherited_from_a_resumed_run_is_explained() -> None:
    first = manifest("one", scenario("a", "failed"))
    message = "FAILED already in one: a verdict is never retried"
    second = manifest("two", scenario("b"), left_out=[left_out("a", message)], exit_status=1)
    whole = merge([first, second], "x")
    assert (whole["lacking"], whole["exit_status"]) == ([], 1)


def test_merges_can_be_merged() -> None:
    inner = merge([shard(1, scenario("a")), shard(2, scenario("b"))], "inner")
    assert merge([inner, manifest("three", scenario("c"))], "outer")["exit_status"] == 0


def test_empty_merge_does_not_pass() -> None:
    assert merge([manifest("one", exit_status=5)], "x")["exit_status"] == 1


@pytest.mark.parametrize(
    ("other", "message"),
    [
        ({"settings": {"seed": 6}}, "seed is 5 in one and 6 in two"),
        ({"settings": {"version": "4.3"}}, "version is 3.10 in one and 4.3 in two"),
        ({"code_sha256": {**CODE, "suites/test_a.py": "4"}}, "the code differs in one and two: suites/test_a.py;"),
        ({"config_digest": "d"}, "the digest of the configuration is abc in one and d in two"),
        ({"versions": {"pytest-rmqha": "0.2"}}, "pytest-rmqha is 0.1.0 in one and 0.2 in two"),
    ],
)
def test_incompatible_runs_are_refused(other: dict[str, Any], message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        merge([manifest("one", scenario("a")), manifest("two", scenario("b"), **other)], "x")


SHIPPED_IMAGE = "rmqha/broker:3.10-0123456789ab"
BUILT = {"rmq1": "sha256:a", "rmq2": "sha256:a", "lb1": "sha256:c"}
TAGS = {"rmq1": SHIPPED_IMAGE, "rmq2": SHIPPED_IMAGE, "lb1": "rmqha/balancer:bookworm-0123456789ab"}
PROGRAMS = {"rabbitmq": "3.10.8", "erlang": "25.2.3", "haproxy": "2.6.12", "keepalived": "2.2.7", "toxiproxy": "2.9.0"}


def make_started_run(
    run: str, tags: dict[str, str] = TAGS, ids: dict[str, str] = BUILT, stack: dict[str, str] = PROGRAMS
) -> dict[str, Any]:
    """Return a run whose stack started."""
    return manifest(run, scenario(run), images=ids, image_tags=tags, stack={**stack, "run": run})


def test_shards_with_identical_builds_on_different_machines_merge() -> None:
    built_elsewhere = {**BUILT, "rmq1": "sha256:b", "rmq2": "sha256:b"}
    whole = merge([make_started_run("one"), make_started_run("two", ids=built_elsewhere)], "x")
    assert (whole["exit_status"], whole["lacking"]) == (0, [])
    assert (whole["image_tags"], whole["images"], whole["stack"]) == (TAGS, {"lb1": "sha256:c"}, PROGRAMS)
    assert merge([whole, make_started_run("three", ids=built_elsewhere)], "y")["exit_status"] == 0


def test_runs_with_different_images_are_refused() -> None:
    newer = "rmqha/broker:3.10-ba9876543210"
    with pytest.raises(UserInputError, match="rmqha report merge: got the image of") as caught:
        merge([make_started_run("one"), make_started_run("two", {**TAGS, "rmq1": newer, "rmq2": newer})], "x")
    assert f"got the image of rmq1, rmq2 is {SHIPPED_IMAGE} in one and {newer} in two; expected" in str(caught.value)
    assert "the same image tags (build a custom image once" in str(caught.value)


@pytest.mark.parametrize("program", PROGRAMS)
def test_runs_with_different_program_versions_are_refused(program: str) -> None:
    with pytest.raises(UserInputError, match=f"{program} is {PROGRAMS[program]} in one and 9 in two"):
        merge([make_started_run("one"), make_started_run("two", stack={**PROGRAMS, program: "9"})], "x")


@pytest.mark.parametrize("own", ["mine/rabbit:latest", "rmqha/broker:latest", "rabbitmq:3.10-management"])
def test_mutable_tag_matches_only_with_the_same_image_id(own: str) -> None:
    tags = {**TAGS, "rmq1": own, "rmq2": own}
    assert merge([make_started_run("one", tags), make_started_run("two", tags)], "x")["exit_status"] == 0
    with pytest.raises(UserInputError, match="got the image id of rmq1, rmq2 is sha256:a in one and sha256:b in two;"):
        merge(
            [
                make_started_run("one", tags),
                make_started_run("two", tags, {**BUILT, "rmq1": "sha256:b", "rmq2": "sha256:b"}),
            ],
            "x",
        )


def test_runs_with_and_without_image_tags_are_not_merged() -> None:
    with pytest.raises(UserInputError, match="the list of image tags is recorded in one and not recorded in two"):
        merge([make_started_run("one"), make_started_run("two", {})], "x")


def test_images_are_compared_only_among_runs_whose_stack_started() -> None:
    not_started = manifest("never", scenario("n", "harness"))
    whole = merge([not_started, make_started_run("one"), make_started_run("two")], "x")
    assert (whole["images"], whole["image_tags"], whole["stack"]) == (BUILT, TAGS, PROGRAMS)
    other = {**TAGS, "lb1": "rmqha/balancer:bookworm-ba9876543210"}
    with pytest.raises(UserInputError, match="the image of lb1 is"):
        merge([not_started, make_started_run("one"), make_started_run("two", other)], "x")


def test_runs_with_and_without_a_code_digest_are_not_merged() -> None:
    old = manifest("old", scenario("a"))
    del old["code_sha256"]
    with pytest.raises(UserInputError, match="the digest of the code is not recorded in old and recorded in new"):
        merge([old, manifest("new", scenario("b"))], "x")


def test_merge_has_the_code_digests_of_all_runs(tmp_path: Path) -> None:
    first = manifest("one", scenario("a"), code_sha256={"pytest-rmqha": "1", "a/test_a.py": "2"})
    second = manifest("two", scenario("b"), code_sha256={"pytest-rmqha": "1", "b/test_b.py": "3"})
    assert merge([first, second], "x")["code_sha256"] == {"pytest-rmqha": "1", "a/test_a.py": "2", "b/test_b.py": "3"}


# what -k and the like left out


def not_chosen(*nodeids: str) -> list[dict[str, Any]]:
    return [left_out(nodeid, NOT_CHOSEN) for nodeid in nodeids]


def test_test_deselected_in_one_run_is_supplied_by_another() -> None:
    first = manifest("one", scenario("a"), left_out=not_chosen("b"))
    second = manifest("two", scenario("b"), left_out=not_chosen("a"))
    whole = merge([first, second], "x")
    assert (whole["exit_status"], whole["lacking"], whole["left_out"]) == (0, [], [])


def test_test_deselected_by_every_differing_selection_is_missing() -> None:
    first = manifest("one", scenario("a"), left_out=not_chosen("b", "c"))
    second = manifest("two", scenario("b"), left_out=not_chosen("a", "c"))
    whole = merge([first, second], "x")
    assert (whole["exit_status"], whole["lacking"]) == (1, [f"c: {NOT_CHOSEN}, and no run has it"])
    assert [test["nodeid"] for test in whole["left_out"]] == ["c"]


def test_runs_with_the_same_selection_need_only_that_selection() -> None:
    """Like a single run with that -k, the merge passes and lists the deselected tests."""
    first = shard(1, scenario("a"), left_out=[in_other_shard("b", 2), *not_chosen("c")])
    second = shard(2, scenario("b"), left_out=[in_other_shard("a", 1), *not_chosen("c")])
    alone = manifest("alone", scenario("a"), left_out=not_chosen("c"))
    for whole in (merge([first, second], "x"), merge([alone], "x")):
        assert (whole["exit_status"], whole["lacking"]) == (0, [])
        assert [(test["nodeid"], test["reason"]) for test in whole["left_out"]] == [("c", NOT_CHOSEN)]


def test_run_merges_with_its_resumption_under_the_same_selection() -> None:
    stopped = manifest("one", scenario("a"), left_out=not_chosen("c"), not_reached=["b"], exit_status=2)
    resumed = manifest("two", scenario("b"), left_out=[left_out("a", "passed already in one"), *not_chosen("c")])
    assert merge([stopped, resumed], "x")["lacking"] == []


@pytest.mark.parametrize(
    "other",
    [
        manifest("two", scenario("a")),
        manifest("two", scenario("a"), left_out=not_chosen("c", "d")),
        manifest("two", scenario("a"), left_out=[left_out("c", "belongs to shard 2/2")]),
        manifest("two", scenario("a"), scenario("e"), left_out=not_chosen("c")),
    ],
    ids=["other-paths", "another-k", "a-shard-without-k", "more-paths"],
)
@pytest.mark.parametrize("order", [1, -1])
def test_different_selection_does_not_excuse_a_missing_test(other: dict[str, Any], order: int) -> None:
    runs = [manifest("one", scenario("a"), left_out=not_chosen("c")), other]
    gaps = merge(runs[::order], "x")["lacking"]
    assert any(sentence.startswith("c: ") and sentence.endswith("and no run has it") for sentence in gaps)


def test_inapplicable_test_is_not_missing_when_deselected() -> None:
    profile = left_out("c", "profile gate has it not, nightly has")
    whole = merge([manifest("one", scenario("a"), left_out=not_chosen("c")), manifest("two", left_out=[profile])], "x")
    assert whole["lacking"] == []
    assert [test["reason"] for test in whole["left_out"]] == ["requires --rmq-profile=nightly"]


def test_a_run_is_named_once() -> None:
    with pytest.raises(UserInputError, match="one twice"):
        merge([manifest("one"), manifest("one")], "x")


# the command


def save_manifest(reports: Path, document: dict[str, Any]) -> Path:
    folder = reports / str(document["run"])
    folder.mkdir(parents=True)
    (folder / "manifest.json").write_text(json.dumps(document))
    return folder


def command(*arguments: str) -> int:
    import argparse

    parser = argparse.ArgumentParser()
    report.add(parser.add_subparsers(required=True))
    parsed = parser.parse_args(["report", "merge", *arguments])
    return int(parsed.run(parsed))


def test_command_writes_and_prints_the_merged_result(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first = save_manifest(tmp_path / "reports", shard(1, scenario("a"), left_out=[in_other_shard("b", 2)]))
    save_manifest(tmp_path / "reports", shard(2, scenario("b", "failed", ids=("N2",))))
    destination = tmp_path / "whole"

    code = command(str(first), "run-2", "--reports", str(tmp_path / "reports"), "--into", str(destination))

    assert code == 1
    output = capsys.readouterr().out
    assert "queue leader killed (N1) 0 1.5 s passed" in " ".join(output.split())
    assert "Scenario failed: a stopped queue leader" in output
    assert "merged: 2 runs\n" in output
    assert output.splitlines()[-1].startswith("NOT SAFE: 1 scenario failed (N2)")
    assert json.loads((destination / "manifest.json").read_text())["merged"] == ["run-1", "run-2"]
    assert "manifest.json" in (destination / "SHA256SUMS").read_text()
    with pytest.raises(UserInputError, match="a new or empty folder"):
        command(str(first), "--into", str(destination))


def test_a_folder_without_a_manifest_is_named(tmp_path: Path) -> None:
    with pytest.raises(UserInputError, match=r"rmqha report merge: got nothing; .*manifest.json"):
        command("nothing", "--reports", str(tmp_path), "--into", str(tmp_path / "x"))


# manifests of earlier runs


def test_manifests_are_listed_newest_first_and_invalid_ones_skipped(tmp_path: Path) -> None:
    for n in (1, 3, 2):
        save_manifest(tmp_path, manifest(f"run-{n}", started=f"2025-01-0{n}T00:00:00.000+00:00"))
    for name, text in (("broken", "{"), ("other", "[]"), ("foreign", "{}")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "manifest.json").write_text(text)
        with pytest.raises(UserInputError):
            read_manifest(tmp_path / name, asked_by="x")
    assert [stored.run for stored in newest_first(tmp_path)] == ["run-3", "run-2", "run-1"]
    assert newest_first(tmp_path / "none") == []


def test_records_with_fields_of_another_version_are_read() -> None:
    stored = scenario("a")
    stored["new"], stored["measured"]["newer"] = 1, 2
    (record,) = parse(manifest("x", stored)).scenarios
    assert (record.ids, record.verdicts, record.measured.outage) == (("N1",), ("HELD x: y",), 1.5)


@pytest.mark.parametrize(
    ("first", "second", "status"),
    [("passed", "passed", 0), ("passed", "harness", 1), ("undecided", "passed", 1), ("passed", "failed", 1)],
)
def test_check_on_every_shard_must_pass_on_each(first: str, second: str, status: int) -> None:
    whole = merge([shard(1, scenario("end", first)), shard(2, scenario("end", second))], "x")

    assert whole["exit_status"] == status
    assert [record["outcome"] for record in whole["scenarios"]] == [second if first == "passed" else first]


def test_resumed_shard_settles_its_own_tests() -> None:
    resumed = {**shard(2, scenario("end")), "run": "again"}

    assert merge([shard(1, scenario("end")), shard(2, scenario("end", "harness")), resumed], "x")["exit_status"] == 0


def test_test_that_one_shard_missed_is_not_supplied_by_another() -> None:
    stopped = shard(2, scenario("a"), not_reached=["end"], exit_status=2)

    whole = merge([shard(1, scenario("end")), stopped], "x")

    assert (whole["exit_status"], whole["not_reached"]) == (1, ["end"])


def test_merge_with_a_gap_is_not_safe(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first = save_manifest(
        tmp_path / "reports", shard(1, scenario("a"), left_out=[in_other_shard("b", 2)], promises=["N1", "N2"])
    )
    assert command(str(first), "--into", str(tmp_path / "whole")) == 3
    assert capsys.readouterr().out.splitlines()[-1] == (
        "INCOMPLETE: nothing failed, but 1 scenario was left to other shards (N2); the merged runs leave gaps. "
        f"Report: {tmp_path}/whole/verdict.html"
    )


def test_files_count_as_skipped_unless_one_run_collected_all() -> None:
    first, other = manifest("one", scenario("a"), narrowed=["only a.py was asked"]), manifest("two", scenario("b"))
    assert merge([first], "x")["narrowed"] == ["only a.py was asked"]
    assert merge([first, other], "x")["narrowed"] == []
