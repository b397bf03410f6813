"""The advice for a Compose project that mounts a file from its parent folder is followed to the letter."""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_rmqha.cli import main
from pytest_rmqha.results.verdict.exit_code import WRONG_USE

BROKERS = ("mq1", "mq2", "mq3")
ADVICE = re.compile(r"put '(?P<setting>.+?)' into (?P<file>\S+), and run 'rmqha (?P<words>.+?)'")


@pytest.fixture(autouse=True)
def projects(tmp_path, monkeypatch):
    """Write two projects, so that it is not enough to name their parent."""
    settings = ["cluster_partition_handling = ignore", "cluster_formation.peer_discovery_backend = classic_config"]
    settings += [f"cluster_formation.classic_config.nodes.{name[-1]} = rabbit@{name}" for name in BROKERS]
    (tmp_path / "rabbitmq.conf").write_text("\n".join(settings))
    broker = {
        "image": "rabbitmq:3.10-management",
        "environment": {"RABBITMQ_ERLANG_COOKIE": "madeupcookie"},
        "volumes": ["../rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"],
    }
    services = {name: {**broker, "hostname": name} for name in BROKERS}
    for name in ("east", "west"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "compose.yml").write_text(json.dumps({"services": services}, indent=1))
    monkeypatch.chdir(tmp_path / "west")


def follow_advice(output):
    advice = ADVICE.search(" ".join(output.split()))
    Path(advice["file"]).write_text(advice["setting"])
    return main([*shlex.split(advice["words"]), "--plan"])


def test_refusal_leads_to_an_edit_of_the_outside_file(capsys):
    assert main(["fix", ".", "--plan"]) == WRONG_USE
    refusal = capsys.readouterr().err

    assert "rmqha-fix-" not in refusal
    assert follow_advice(refusal) == 0
    assert "Pause the minority" in " ".join(capsys.readouterr().out.split())


@pytest.mark.slow
def test_plan_advises_a_fix_that_is_not_refused():
    plan = subprocess.check_output([sys.executable, "-m", "pytest_rmqha.cli", "verify", ".", "--plan"], text=True)

    assert follow_advice(plan) == 0
