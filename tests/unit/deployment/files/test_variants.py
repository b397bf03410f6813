"""Each variant differs from the reference only in the settings listed here."""

from __future__ import annotations

import difflib
import filecmp
from pathlib import Path
from typing import NamedTuple

import pytest

from pytest_rmqha.deployment import shipped
from tests.mutation.mutant import REFERENCE


class Difference(NamedTuple):
    """The only file of a variant, and the lines in which it differs from the reference."""

    file: str
    removed: list[str]
    added: list[str]


PAUSE_MINORITY = "cluster_partition_handling = pause_minority"
VARIANTS = {
    "autoheal": Difference("rabbitmq.conf", removed=[PAUSE_MINORITY], added=["cluster_partition_handling = autoheal"]),
    "ignore": Difference("rabbitmq.conf", removed=[PAUSE_MINORITY], added=["cluster_partition_handling = ignore"]),
    "pause-if-all-down": Difference(
        "rabbitmq.conf",
        removed=[PAUSE_MINORITY],
        added=[
            "cluster_partition_handling = pause_if_all_down",
            "cluster_partition_handling.pause_if_all_down.recover = ignore",
            "cluster_partition_handling.pause_if_all_down.nodes.1 = rabbit@rmq3",
        ],
    ),
    "killall-check": Difference(
        "check_haproxy.sh",
        removed=["exec curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/alive"],
        added=["exec killall -0 haproxy"],
    ),
    "kept-sessions": Difference(
        "notify.sh",
        removed=['if [ "$3" != MASTER ]; then', "ss --kill --tcp src 198.18.40.46 >/dev/null 2>&1", "fi"],
        added=[],
    ),
    "short-wait": Difference(
        "rmq1/advanced.config",
        removed=["{rabbit, [{collect_statistics_interval, 2000}, {classic_queue_shutdown_timeout, 5000}]}]."],
        added=[
            "{rabbit, [{mnesia_table_loading_retry_limit, 2}, {mnesia_table_loading_retry_timeout, 5000},",
            "{collect_statistics_interval, 2000}, {classic_queue_shutdown_timeout, 5000}]}].",
        ],
    ),
    "preempt": Difference("lb1/keepalived.conf", removed=["nopreempt"], added=[]),
    "preempt-delay": Difference("lb1/keepalived.conf", removed=["nopreempt"], added=["preempt_delay 10"]),
}


def list_files(folder: Path) -> list[str]:
    return sorted(path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())


def read_settings(file: Path) -> list[str]:
    """Return the lines without their indentation, omitting blank lines and comments. A shebang is not a comment."""
    comment_mark = "%" if file.suffix == ".config" else "#"
    settings = []
    for line in file.read_text(encoding="utf-8").splitlines():
        text = line.strip()
        is_comment = text.startswith(comment_mark) and not line.startswith("#!")
        if text and not is_comment:
            settings.append(text)
    return settings


def find_in_reference(file: str) -> Path:
    """Return the member's own file in the reference, or else the shared one."""
    member_file = REFERENCE / file
    return member_file if member_file.is_file() else REFERENCE / member_file.name


def test_every_variant_is_in_the_table() -> None:
    assert set(shipped.variants()) == set(VARIANTS)


@pytest.mark.parametrize("name", VARIANTS)
def test_variant_differs_from_the_reference_only_in_the_listed_settings(name: str) -> None:
    file, removed, added = VARIANTS[name]
    folder = shipped.variant_folder(name)

    diff = list(difflib.ndiff(read_settings(find_in_reference(file)), read_settings(folder / file)))

    assert list_files(folder) == [file]
    assert [line.removeprefix("- ") for line in diff if line.startswith("- ")] == removed
    assert [line.removeprefix("+ ") for line in diff if line.startswith("+ ")] == added


@pytest.mark.parametrize("name", VARIANTS)
def test_variant_file_has_the_mode_of_the_file_that_it_replaces(name: str) -> None:
    """keepalived's script security drops a check that is not executable: another fault than the variant's."""
    file = VARIANTS[name].file

    assert (shipped.variant_folder(name) / file).stat().st_mode == find_in_reference(file).stat().st_mode
    assert not filecmp.cmp(shipped.variant_folder(name) / file, find_in_reference(file), shallow=False)
