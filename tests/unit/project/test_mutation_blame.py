"""Which configuration line a failure blames first, and when a stored result expires."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.base.location import Location
from tests.mutation import judging
from tests.mutation.blame import ELSEWHERE, ITS_FILE, NOTHING, THE_LINE, classify_first_suspect
from tests.mutation.expiry import fingerprint, is_current
from tests.mutation.judging import Result
from tests.mutation.mutant import LINES, REFERENCE
from tests.mutation.mutants import BY_ID
from tests.mutation.scenarios import collect_sources
from tests.support.inputs.read_folders import locate_suspects


def find_line_number(text: str, file: str = "rabbitmq.conf") -> int:
    return next(n for n, line in enumerate((REFERENCE / file).read_text().splitlines(), 1) if line.startswith(text))


@pytest.mark.parametrize(
    ("mutant", "locations", "expected"),
    [
        ("R08", [Location("config/rabbitmq.conf", find_line_number("heartbeat"))], THE_LINE),
        (
            "R08",
            [Location("rabbitmq.conf", 1), Location("config/rabbitmq.conf", find_line_number("heartbeat"))],
            ITS_FILE,
        ),
        (
            "R08",
            [Location("config/haproxy.cfg", 9), Location("config/rabbitmq.conf", find_line_number("heartbeat"))],
            ELSEWHERE,
        ),
        ("R08", [], NOTHING),
        ("K09", [Location("lb1/keepalived.conf", None, "track_script is not set")], THE_LINE),
        ("K09", [Location("lb1/keepalived.conf", None, "nopreempt is not set")], ITS_FILE),
    ],
)
def test_blame_distinguishes_the_changed_line_from_others(
    mutant: str, locations: list[Location], expected: str
) -> None:
    assert classify_first_suspect(BY_ID[mutant], locations) == expected


def test_file_of_one_member_is_compared_with_its_original() -> None:
    changed = find_line_number("cluster_formation.classic_config.nodes.1")

    assert classify_first_suspect(BY_ID["R13"], [Location("rmq3/rabbitmq.conf", changed)]) == THE_LINE
    assert classify_first_suspect(BY_ID["R13"], [Location("rmq3/rabbitmq.conf", changed + 5)]) == ITS_FILE


def test_mutant_is_based_on_the_reference_of_its_series(tmp_path: Path) -> None:
    folder = BY_ID["R25"].write(tmp_path / "config")

    assert (folder / "definitions.json").read_bytes() == (LINES / "4.3" / "definitions.json").read_bytes()
    assert "classic_queue.default_version = 1" in (folder / "rabbitmq.conf").read_text()


def test_result_expires_when_its_inputs_change() -> None:
    mutant = BY_ID["R08"]
    kept = Result("R08", judging.CAUGHT, asked_of=fingerprint(mutant))

    assert is_current(mutant, kept)
    assert not is_current(mutant, None)
    assert not is_current(mutant, replace(kept, asked_of=""))
    assert not is_current(replace(mutant, because="another"), kept)
    assert not is_current(replace(mutant, scenarios=("G1",)), kept)
    assert not is_current(replace(mutant, line="4.3"), kept)


def test_experiments_of_a_test_count_as_its_inputs(tmp_path: Path) -> None:
    (tmp_path / "plays").mkdir()
    experiment = tmp_path / "plays" / "one.py"
    experiment.write_text("def act(): ...\n")
    (tmp_path / "test_x.py").write_text(
        "from plays.one import act\n@pytest.mark.rmq_scenario('G1')\ndef test_a(observe):\n    observe(act)\n"
        "@pytest.mark.rmq_scenario('G2')\ndef test_b():\n    pass\n"
    )
    before = [collect_sources([name], tmp_path) for name in ("G1", "G2")]

    experiment.write_text("def act(): return 1\n")

    assert collect_sources(["G1"], tmp_path) != before[0]
    assert collect_sources(["G2"], tmp_path) == before[1]


@pytest.mark.parametrize(
    ("before", "after", "expires"),
    [("LONG = 5", "LONG = 6", True), ("return 1", "return 2", True), ("return 7", "return 8", False)],
    ids=["what a play uses", "what a fixture uses", "another play of the same file"],
)
def test_result_expires_only_when_code_that_its_tests_use_changes(tmp_path, before, after, expires):
    (tmp_path / "plays").mkdir()
    (tmp_path / "plays" / "one.py").write_text("from plays.two import wait\ndef act(): wait()\n")
    second_file = tmp_path / "plays" / "two.py"
    second_file.write_text("LONG = 5\ndef wait(): return LONG\ndef look(): return 1\ndef other(): return 7\n")
    (tmp_path / "test_x.py").write_text(
        "from plays import two\nfrom plays.one import act\n@pytest.fixture\ndef whole(): return two.look()\n"
        "@pytest.mark.rmq_scenario('G1')\ndef test_a(observe, whole):\n    observe(act)\n"
    )
    sources = collect_sources(["G1"], tmp_path)

    second_file.write_text(second_file.read_text().replace(before, after))

    assert (collect_sources(["G1"], tmp_path) != sources) is expires


@pytest.mark.parametrize(
    ("mutant", "measure"),
    [
        ("P01", "replicas"),
        ("P19", "replicas"),
        ("P05", "policy"),
        ("P08", "policy"),
        ("P09", "policy"),
        ("P23", "declared things"),
        ("P25a", "logins"),
        ("R12", "cold start"),
        ("H20", "connections served"),
        ("K12", "take-over"),
    ],
)
def test_failed_measure_blames_the_mutated_line_first(mutant, measure, tmp_path):
    locations = locate_suspects(BY_ID[mutant].write(tmp_path / "config"), [measure])

    assert classify_first_suspect(BY_ID[mutant], locations) == THE_LINE, locations
