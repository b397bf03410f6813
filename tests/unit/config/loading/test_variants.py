"""Each variant differs from the reference only in the lines listed here."""

from __future__ import annotations

import difflib
import filecmp
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from pytest_rmqha.config.source import shipped
from tests.mutation.mutant import REFERENCE

STRATEGY = (
    (
        "-# A broker that no longer sees most of the others stops serving. By default "
        "(ignore) a cut cluster goes on as two."
    ),
    "-cluster_partition_handling = pause_minority",
)
HOLDER = (
    "-    # BACKUP on both, with nopreempt: a balancer that returns leaves the VIP where it is, "
    "and clients are not cut again."
)

VARIANTS: Mapping[str, tuple[str, Sequence[str]]] = {
    "autoheal": (
        "rabbitmq.conf",
        (
            *STRATEGY,
            (
                "+# Unsafe on purpose, for a demonstration: "
                "after a cut the losing side restarts and takes over what the winner has."
            ),
            "+cluster_partition_handling = autoheal",
        ),
    ),
    "ignore": (
        "rabbitmq.conf",
        (
            *STRATEGY,
            "+# Unsafe on purpose, for a demonstration: both sides of a cut go on as if the other were dead.",
            "+cluster_partition_handling = ignore",
        ),
    ),
    "pause-if-all-down": (
        "rabbitmq.conf",
        (
            *STRATEGY,
            (
                "+# Unsafe on purpose, for a demonstration: whoever does not see rmq3 stops serving, "
                "a healthy majority as well."
            ),
            "+cluster_partition_handling = pause_if_all_down",
            "+cluster_partition_handling.pause_if_all_down.recover = ignore",
            "+cluster_partition_handling.pause_if_all_down.nodes.1 = rabbit@rmq3",
        ),
    ),
    "killall-check": (
        "check_haproxy.sh",
        (
            "-# Asks haproxy itself. 'killall -0 haproxy' only looks for a process, and passes when haproxy is frozen.",
            "-exec curl -fsS -o /dev/null --max-time 1 http://127.0.0.1:8405/alive",
            (
                "+# Unsafe on purpose, for a demonstration: a frozen haproxy still has a process, "
                "so it keeps the VIP and serves nobody."
            ),
            "+exec killall -0 haproxy",
        ),
    ),
    "short-wait": (
        "rmq1/advanced.config",
        (
            "- {rabbit, [{collect_statistics_interval, 2000}, {classic_queue_shutdown_timeout, 5000}]}].",
            (
                "+%% Unsafe on purpose, for a demonstration: "
                "rmq1 waits twice 5 s for the tables of its stopped peers and gives up (default 10 × 30 s)."
            ),
            "+ {rabbit, [{mnesia_table_loading_retry_limit, 2}, {mnesia_table_loading_retry_timeout, 5000},",
            "+           {collect_statistics_interval, 2000}, {classic_queue_shutdown_timeout, 5000}]}].",
        ),
    ),
    "preempt": (
        "lb1/keepalived.conf",
        (
            HOLDER,
            "-    nopreempt",
            (
                "+    # Unsafe on purpose: without nopreempt the balancer takes the VIP back on its return, "
                "and clients are cut a second time."
            ),
        ),
    ),
    "preempt-delay": (
        "lb1/keepalived.conf",
        (
            HOLDER,
            "-    nopreempt",
            (
                "+    # Unsafe on purpose: the balancer takes the VIP back 10 s after its return, "
                "and clients are cut a second time."
            ),
            "+    preempt_delay 10",
        ),
    ),
}
"""Variant -> (the one file that it has, its lines gone and its lines new)."""


def files_of(folder: Path) -> list[str]:
    return sorted(path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())


def lines_of(file: Path) -> list[str]:
    return file.read_text(encoding="utf-8").splitlines()


def of_reference(file: str) -> Path:
    """Return the member's own file in the reference, or else the shared one."""
    own = REFERENCE / file
    return own if own.is_file() else REFERENCE / own.name


def test_every_variant_is_in_the_table() -> None:
    assert set(shipped.variants()) == set(VARIANTS)


@pytest.mark.parametrize("name", VARIANTS)
def test_a_variant_differs_from_the_reference_in_these_lines_only(name: str) -> None:
    file, expected = VARIANTS[name]
    folder = shipped.variant_folder(name)

    assert files_of(folder) == [file]
    diff = difflib.unified_diff(lines_of(of_reference(file)), lines_of(folder / file), lineterm="", n=0)
    changed = [line for line in diff if not line.startswith(("---", "+++", "@@"))]
    assert sorted(changed) == sorted(expected)


@pytest.mark.parametrize("name", VARIANTS)
def test_variant_file_has_the_mode_of_the_file_that_it_replaces(name: str) -> None:
    """keepalived's script security drops a check that is not executable: another fault than the variant's."""
    file, _ = VARIANTS[name]

    assert (shipped.variant_folder(name) / file).stat().st_mode == of_reference(file).stat().st_mode
    assert not filecmp.cmp(shipped.variant_folder(name) / file, of_reference(file), shallow=False)
