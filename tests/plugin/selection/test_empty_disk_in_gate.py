"""C17 joins the gate of a user's stack if its files predict a second cluster, and then runs after G11."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from tests.plugin.bad_input import machine
from tests.support.features import of_feature

ROOT = Path(__file__).parents[3]
PLANNED_PROMISE = re.compile(r"^ +\d+ ((?:[A-Z]\d+ )+) *scenario;", re.MULTILINE)
FIVE_HOSTS = "--rmq-deployment=examples/five-hosts"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "joins"),
    [
        ([FIVE_HOSTS, "--rmq-version=4.0"], True),
        ([FIVE_HOSTS, "--rmq-version=4.3"], False),
        of_feature("upgrade", [FIVE_HOSTS, "--rmq-version=3.13", "--rmq-upgrade-first", "--rmq-upgrade-to=4.0"], False),
        (["--rmq-topology=3node", "--rmq-version=4.0"], False),
    ],
)
def test_gate_has_c17_only_where_a_copy_can_show_the_second_cluster(options: list[str], joins: bool) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("RMQ_", "PYTEST_"))}
    arguments = ["suites/", "-p", "no:cacheprovider", "--rmq-plan", "-v", *options]

    result = machine.run("session", arguments, ROOT, environment)

    planned = [name for names in PLANNED_PROMISE.findall(result.out) for name in names.split()]
    assert planned[-3:] == ["G11", "C17", "C17"] if joins else planned[-1] == "G11", result.text
