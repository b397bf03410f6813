"""``rmqha report compare``: what changed between two runs, and what is only noise."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha import cli
from pytest_rmqha.results.compare.times import RULE, Time
from pytest_rmqha.results.migrations.chain import parse_manifest
from tests.support.manifests import left_out, merge, scenario
from tests.support.run_folders import EXPERIMENT, LOST, STACK_FACTS, STALL, measured, old_manifest, write_run

NO_MIRRORS = "line 4.0 has no mirrored queues, lines 3.8 to 3.13 have"


def stalled(seconds: float, outcome: str = "HELD") -> str:
    return STALL.replace("HELD", outcome).replace("measured 6.312", f"measured {seconds}")


def compare(capsys: pytest.CaptureFixture[str], *folders: Path) -> tuple[int, list[str]]:
    code = cli.main(["report", "compare", *map(str, folders)])
    return code, capsys.readouterr().out.splitlines()


@pytest.mark.parametrize(
    ("before", "now", "limit", "counts"),
    [
        (2.0, 9.0, 15, True),
        (9.0, 2.0, 15, True),
        (1.0, 7.4, 15, False),  # far from the limit
        (12.0, 14.9, 15, False),  # near, but a fifth of the limit is 3 s
        (14.9, 15.1, 15, False),  # even where it crosses: the verdict says that
        (0.5, 1.4, 2, False),  # not a second
        (0.5, 1.6, 2, True),
    ],
)
def test_small_changes_count_as_noise(before: float, now: float, limit: float, counts: bool) -> None:
    assert Time((), "recovery", before, now, limit, limit).is_change is counts


def test_manual_quotes_the_noise_rule_exactly() -> None:
    manual = Path(__file__).resolve().parents[4] / "docs" / "results.md"
    assert RULE.removeprefix("a ") in " ".join(manual.read_text(encoding="utf-8").split())


def test_identical_runs_have_no_differences(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first, second = (
        write_run(tmp_path, old_manifest("one")),
        write_run(tmp_path, old_manifest("two", settings={"seed": 6})),
    )

    code, output = compare(capsys, first, second)

    assert code == 0
    assert output[0] == "before: one, topology 3node, version 3.10, profile gate: SAFE"
    assert "nothing has changed beyond noise" in output
    assert output[-2].startswith(
        "1 measured time within noise: a time counts as changed when it moved by more than 1 s"
    )
    assert output[-1] == "no scenario is worse than before"


def test_newly_failed_promise_comes_first_and_fails_the_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    mirrors = scenario("t::s2", ids=("S2",))
    before = write_run(tmp_path, old_manifest("before", measured(), mirrors))
    failing = measured(outcome="failed", verdicts=[stalled(22.0, "BROKEN"), LOST])
    new = scenario("t::v1", ids=("V1",))
    now = write_run(tmp_path, old_manifest("now", failing, new, left_out=[left_out("t::s2", NO_MIRRORS, ("S2",))]))

    code, output = compare(capsys, before, now)

    assert code == 1
    head = output.index("scenarios and demonstrations:")
    assert output[head + 1].startswith("  FAILED (before: passed): N1 ")
    assert output[head + 2].startswith("      nothing was confirmed for 6.3 s, budget 15 s")
    assert output[head + 3].startswith("  not run (before: passed): S2 ")
    assert output[head + 4] == f"      {NO_MIRRORS}"
    assert output[head + 5].startswith("  passed (before: not run): V1 ")
    assert "  longest outage of a publisher: 6.3 s, now 22.0 s, limit 15 s (N1)" in output
    assert output[-1] == "WORSE: N1 passed before and failed now"
    assert compare(capsys, now, before)[0] == 0, "what is kept again is no trouble"


def failing_with_loss(lost: int, unverified: int = 0) -> dict[str, Any]:
    record = measured(outcome="failed", verdicts=[stalled(22.0, "BROKEN")])
    record["measured"] |= {"lost": lost, "undecided": unverified}
    return record


@pytest.mark.parametrize(
    ("before", "now", "code"), [(0, 25_000, 1), (0, 1, 1), (100, 1000, 1), (3, 200, 0), (8000, 9000, 0), (200, 3, 0)]
)
def test_change_of_a_loss_is_listed_and_fails_the_command_if_chance_does_not_explain_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], before: int, now: int, code: int
) -> None:
    earlier = write_run(tmp_path, old_manifest("before", failing_with_loss(before)))
    later = write_run(tmp_path, old_manifest("now", failing_with_loss(now)))

    exit_code, output = compare(capsys, earlier, later)

    assert exit_code == code
    assert f"  queue leader killed: {before:,} lost, now {now:,} (N1)" in output
    assert "nothing has changed beyond noise" not in output
    assert (output[-1] == "WORSE: more confirmed messages were lost in N1") == bool(code)


def test_unverified_messages_leave_the_comparison_open(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    earlier = write_run(tmp_path, old_manifest("before", failing_with_loss(0)))
    later = write_run(tmp_path, old_manifest("now", failing_with_loss(0, unverified=500)))

    code, output = compare(capsys, earlier, later)

    assert code == 3
    assert "  queue leader killed: 0 unverified, now 500 (N1)" in output


def test_failure_of_a_promise_that_was_undecided_is_worse(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    earlier = write_run(tmp_path, old_manifest("before", measured(outcome="undecided")))
    later = write_run(tmp_path, old_manifest("now", failing_with_loss(0)))

    code, output = compare(capsys, earlier, later)

    assert (code, output[-1]) == (1, "WORSE: N1 failed now, and had not failed before")


def test_an_outage_says_which_phase_has_grown(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The earlier run is of format 1 and has ledgers, the later one notes its outages."""
    before = write_run(tmp_path, old_manifest("before"))
    phases = [{"label": "new leader", "seconds": 12.0}, {"label": "first confirm", "seconds": 0.7}]
    outages = {EXPERIMENT: [{"fault": "rmq1 killed", "at": "", "lasted": 1.0, "seconds": 12.7, "phases": phases}]}
    slow = measured(verdicts=[stalled(12.7), LOST])
    now = write_run(tmp_path, old_manifest("now", slow, format=2, outages=outages))

    _, output = compare(capsys, before, now)

    place = output.index("  longest outage of a publisher: 6.3 s, now 12.7 s, limit 15 s (N1)")
    assert output[place + 1 : place + 3] == ["      rmq1 killed: new leader 5.5 s, now 12.0 s", ""]


def test_versions_images_and_settings_are_compared(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    other: dict[str, Any] = {
        "stack": {**STACK_FACTS["stack"], "rabbitmq": "4.0.5"},
        "images": {**STACK_FACTS["images"], "lb1": "sha256:cc"},
        "settings": {"version": "4.0", "budget_scale": 2.0},
    }
    _, output = compare(
        capsys, write_run(tmp_path, old_manifest("one")), write_run(tmp_path, old_manifest("two", **other))
    )

    head = output.index("versions, images and settings:")
    assert output[head + 1 : output.index("", head)] == [
        "  the setting version: 3.10, now 4.0",
        "  the setting budget_scale: 1.0, now 2.0",
        "  the image id of lb1: sha256:bb, now sha256:cc",
        "  rabbitmq: 3.10.8, now 4.0.5",
    ]


def with_conf(place: Path, name: str, digest: str, text: str | None) -> Path:
    sums = {member: {"rabbitmq.conf": digest * 64} for member in ("rmq1", "rmq2")}
    folder = write_run(place, old_manifest(name, config_sha256=sums))
    if text is not None:
        (folder / "configuration" / "rmq1").mkdir(parents=True)
        (folder / "configuration" / "rmq1" / "rabbitmq.conf").write_text(text)
    return folder


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "default_pass = 0ldS3cret\nnet_ticktime = 60\n",
            ["rabbitmq.conf of rmq1, rmq2: changed", "    -net_ticktime = 10", "    +net_ticktime = 60"],
        ),
        (
            "default_pass = n3wS3cret\nnet_ticktime = 10\n",
            [
                (
                    "rabbitmq.conf of rmq1, rmq2: only in passwords or other masked text, comments, "
                    "blanks or the order of keys"
                )
            ],
        ),
        (None, ["rabbitmq.conf of rmq1, rmq2: its text is not in both runs' folders"]),
    ],
    ids=["a line", "a password", "an older run"],
)
def test_a_changed_file_shows_its_lines_and_never_a_password(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str | None, expected: list[str]
) -> None:
    """Files are masked again, because something else may have written the folder."""
    before = with_conf(tmp_path, "before", "a", "default_pass = 0ldS3cret\nnet_ticktime = 10\n")

    _, output = compare(capsys, before, with_conf(tmp_path, "now", "b", text))

    head = output.index("configuration:")
    assert output[head + 1 : output.index("", head)] == [f"  {line}" for line in expected]
    assert not any("S3cret" in line for line in output)


def test_a_long_diff_is_cut_and_says_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lines = [f"channel_max.{n} = 1" for n in range(50)]
    before = with_conf(tmp_path, "before", "a", "\n".join(lines))
    _, output = compare(capsys, before, with_conf(tmp_path, "now", "b", ""))
    assert sum(line.startswith("      -channel_max") for line in output) == 20
    assert "      and 30 more" in output


def test_interrupted_run_has_no_result_for_unreached_scenarios(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its manifest lists the test without ids, so they come from the complete run."""
    shown = {**scenario("t::s1", ids=("S4",)), "kind": "demonstration"}
    whole = old_manifest("whole", measured(), scenario("t::v1", ids=("V1",)), scenario("t::v2", ids=("V2",)), shown)
    ended = old_manifest("ended", measured(), not_reached=["t::v1", "t::v2", "t::s1"], exit_status=2, config_sha256={})

    code, output = compare(capsys, write_run(tmp_path, whole), write_run(tmp_path, ended))

    assert output[output.index("scenarios and demonstrations:") + 1 : -2] == [
        "  undecided (before: passed): V1 V2",
        "      the run ended early",
        (
            "  demonstration undecided "
            "(before: passed): S4 ha-promote-on-failure: always promotes an empty mirror and loses all messages"
        ),
        "      the run ended early",
        "",
    ], "and nothing of files that nobody knows"
    assert (code, output[-1]) == (3, "OPEN: V1 V2 passed before, but there is no result now")


def test_a_merged_run_is_compared_like_any_other(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    parts = [old_manifest("a"), old_manifest("b", scenario("t::v1", ids=("V1",)))]
    merged = merge([parse_manifest(part, write_run(tmp_path, part)).as_dict() for part in parts], "merged")

    _, output = compare(capsys, write_run(tmp_path, old_manifest("one")), write_run(tmp_path, merged))

    head = output.index("scenarios and demonstrations:")
    assert output[head + 1].startswith("  passed (before: not run): V1 ")
    assert output[head + 2] == ""


def test_bad_input_is_reported_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first = write_run(tmp_path, old_manifest("one"))
    for others, expected in (
        ([str(first), str(first)], f"rmqha: rmqha report compare: got {first} twice; expected two runs. To do: "),
        ([str(first), str(tmp_path / "none")], "rmqha: rmqha report compare: got none; expected the name of a run"),
    ):
        assert cli.main(["report", "compare", *others]) == 2
        output = capsys.readouterr()
        assert output.err.startswith(expected)
        assert (output.out, output.err.count("\n")) == ("", 1)


def test_tests_are_paired_although_their_file_has_moved(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def compare_with(file: str) -> tuple[int, list[str]]:
        record = failing_with_loss(3)
        record["verdicts"] = [*record["verdicts"], stalled(6.3)]
        before = record | {"nodeid": f"{file}::test_kill"}
        now = record | {"nodeid": "suites/node_failure/test_one_broker_lost.py::test_kill"}
        reports = tmp_path / Path(file).stem
        runs = [write_run(reports, old_manifest("before", before)), write_run(reports, old_manifest("now", now))]
        code, lines = compare(capsys, *runs)
        return code, [line.replace(str(reports), "") for line in lines]

    in_place = compare_with("suites/node_failure/test_one_broker_lost.py")

    assert compare_with("suites/test_1_node_failure.py") == in_place
