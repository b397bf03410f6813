"""The command line of ``rmqha fix``: a folder is a deployment, and a refusal says when ``--config`` would accept it."""

import os
from pathlib import Path

import pytest

from pytest_rmqha import cli
from pytest_rmqha.settings.exported import MARKER


@pytest.fixture(autouse=True)
def _isolate(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_ADDOPTS"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.chdir(tmp_path)


@pytest.mark.slow
def test_refusal_of_an_unmarked_export_mentions_config(capsys):
    assert cli.main(["config", "export", "mine", "--version=4.1", "--store=khepri"]) == 0
    Path("mine", MARKER).unlink()

    assert cli.main(["fix", "mine", "--plan"]) == 4
    assert capsys.readouterr().err.endswith("name the folder with --config instead.\n")
    assert cli.main(["fix", "--config", "mine", "--plan"]) == 0


@pytest.mark.parametrize(("name", "is_mentioned"), [("haproxy.cfg", True), ("notes.txt", False)])
def test_refusal_mentions_config_only_if_that_would_accept_the_folder(name, is_mentioned, capsys):
    Path("partial").mkdir()
    Path("partial", name).write_text("global\n")

    assert cli.main(["fix", "partial", "--plan"]) == 4
    assert ("with --config instead" in capsys.readouterr().err) == is_mentioned


def test_completion_offers_an_option_that_the_short_help_omits(capsys):
    assert cli.main(["completion", "bash"]) == 0

    assert "--rounds" in capsys.readouterr().out
