"""Plans of large exports."""

import re
import subprocess
import sys
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.backends.containers.docker import machine
from pytest_rmqha.base.user_patterns import select_names
from pytest_rmqha.cli import main
from pytest_rmqha.cli.commands.verify import parse_settings
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution import lifecycle
from pytest_rmqha.model.queues import limit
from tests.support.inputs.large_exports import write_export


@pytest.mark.slow
def test_plan_briefly_lists_the_findings_of_more_queues_than_a_run_accepts(tmp_path):
    folder = write_export(tmp_path, limit.MAX_QUEUES + 1)
    command = [sys.executable, "-m", "pytest_rmqha.cli", "verify", folder, "--plan", "--fail-on-new"]

    plan = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    assert plan.returncode == 1
    assert "queue q0 in vhost shop" in plan.stdout
    assert "A run needs fewer than these 2001 queues: at most 2000" in plan.stdout
    assert "run the same command without" not in plan.stdout
    assert len(plan.stdout.splitlines()) < 120


def test_up_refuses_too_many_queues_even_if_the_environment_asks_for_plans(tmp_path, monkeypatch, capsys):
    backend = Mock(
        read_topology=lambda settings: declared_topology(settings, with_docker=False),
        resolve_series=lambda settings, _topology: settings,
        validate_files=lambda _files: pytest.fail("the stack would be started"),
    )
    monkeypatch.setattr(limit, "MAX_QUEUES", 2)
    monkeypatch.setattr(lifecycle, "get_backend", lambda _settings: backend)
    monkeypatch.setenv("RMQ_PLAN", "1")

    assert main(["up", write_export(tmp_path, 3)]) == 2
    assert "queues in the definitions: got 3" in capsys.readouterr().err


def test_too_many_queues_are_refused_before_any_image_is_fetched(tmp_path, monkeypatch):
    monkeypatch.setattr(limit, "MAX_QUEUES", 2)
    monkeypatch.delattr(machine, "_get_images")
    settings = parse_settings([f"--rmq-deployment={write_export(tmp_path, 3)}"])

    with pytest.raises(UserInputError, match="queues in the definitions: got 3"):
        machine.get_images(settings, registry=None, say=print)


@pytest.mark.parametrize(
    "pattern",
    [
        r"^(a\.b|c-d|e\ f)$",
        "^(a.b)$",
        r"^(a\|b)$",
        r"^(\d|a)$",
        "^(a)|(b)$",
        "^(a|c)",
        r"^a\.?b",
        "^ac{0}",
        "^a|b",
        "^a+x",
        r"^a\.b",
    ],
)
def test_list_of_names_selects_what_its_regular_expression_matches(pattern):
    names = {"a", "b", "d", "1", "a.b", "axb", "a|b", "c-d", "e f"}

    assert select_names(pattern, names) == set(filter(re.compile(pattern).search, names))
