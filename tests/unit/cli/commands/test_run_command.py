"""``rmqha run`` starts pytest locally."""

import subprocess
import sys

import pytest

from pytest_rmqha import cli


def run(folder, *words):
    command = [sys.executable, "-m", "pytest_rmqha.cli", "run", *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True)


@pytest.mark.slow
def test_exit_code_and_arguments_are_those_of_pytest(tmp_path):
    (tmp_path / "test_a.py").write_text("def test_good(): assert 1\ndef test_bad(): assert 0\n")

    selected, unfiltered = run(tmp_path, "--", "-k", "good"), run(tmp_path, "test_a.py")

    assert (selected.returncode, selected.stderr, unfiltered.returncode) == (0, "", 1)


def test_options_before_the_separator_become_those_of_the_plugin(monkeypatch):
    started = []
    monkeypatch.setattr("os.execv", lambda _, words: started.append(words[3:]) or sys.exit(0))

    with pytest.raises(SystemExit):
        cli.main(["run", "--plan", "--", "a", "--", "b"])

    assert started == [["--rmq-plan", "a", "--", "b"]]
