"""The options with which ``rmqha shrink`` starts pytest."""

import os
import shlex

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli.commands import verify


@pytest.mark.parametrize(("options", "variable", "minutes"), [("", "", 15), ("--shrink 5", "", 5), ("", "7", 7)])
def test_default_minutes_of_shrink_give_way(options, variable, minutes, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_ADDOPTS"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.chdir(tmp_path)
    started = []
    monkeypatch.setattr(verify, "_become_pytest", lambda words: started.extend(words) or 0)
    (tmp_path / "schedule.yaml").touch()
    monkeypatch.setenv("RMQ_SHRINK", variable)

    assert cli.main(["shrink", "schedule.yaml", "--plan", *shlex.split(options)]) == 0
    assert verify.parse_settings(started).shrink == minutes
