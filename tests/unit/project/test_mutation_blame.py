"""Which configuration line a failure blames first."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.base.text.location import Location
from tests.mutation.blame import ELSEWHERE, ITS_FILE, NOTHING, THE_LINE, classify_first_suspect
from tests.mutation.mutant import LINES, REFERENCE
from tests.mutation.mutants import BY_ID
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


@pytest.mark.slow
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
