"""Real shells complete a command line, after the set-up that ``rmqha completion --help`` advises."""

import contextlib
import io
import os
import select
import shutil
import subprocess

import pytest

from pytest_rmqha import cli
from pytest_rmqha.cli.commands.completion import SETUP_COMMANDS, SHELLS
from tests.support.advice import write_files
from tests.support.features import has_command

ALL_COMPLETIONS = {
    "ver": "verify",
    "report comp": "compare",
    "verify --prof": "--profile",
    "verify --toxi": "--toxiproxy-image",
    "verify --profile n": "nightly",
    "verify my-": "my-stack",
    "verify my-stack --pla": "--plan",
    "verify --plan my-": "my-stack",
    "verify --agreement lev": "levels.yaml",
    "verify --topology lev": "levels.yaml",
    "verify --resume my-": "my-stack",
    "fix my-stack --wr": "--write",
    "upgrade my-": "my-stack",
    "accept my-": "my-stack",
    "init my-": "my-stack",
    "config check my-": "my-stack",
    "collect mq1 --into my-": "my-stack",
    "report summary my-": "my-stack",
    "report compare my-stack my-": "my-stack",
    "report merge my-stack lev": "levels.yaml",
    "report merge my-stack --int": "--into",
    "report allure my-": "my-stack",
    "run lev": "levels.yaml",
    "completion z": "zsh",
}
"""What the user types before Tab, and the last word after it."""
COMPLETIONS = {typed: word for typed, word in ALL_COMPLETIONS.items() if has_command(typed)}
RMQHA = """#!/bin/sh
if [ $# = 2 ] && [ -f "$HOME/script.$2" ]; then
    cat "$HOME/script.$2"
fi
for word; do :; done
echo "$word" >> "$HOME/last-words"
"""
TIMEOUT = 120


def capture_output(*words):
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.suppress(SystemExit):
        cli.main(words)
    return output.getvalue()


def type_in_terminal(shell, home, environment):
    """Type each line, Tab and Enter. Return the last word that ``rmqha`` got each time."""
    (home / "last-words").unlink()
    keyboard, terminal = os.openpty()
    # Until the line editor starts, the terminal keeps the keys in its buffer.
    keys = "".join(f"rmqha {typed}\t\n" for typed in COMPLETIONS) + "exit\n"
    os.write(keyboard, keys.encode())
    streams = {"stdin": terminal, "stdout": terminal, "stderr": terminal}
    with subprocess.Popen([shell, "-i"], cwd=home / "work", env=environment, start_new_session=True, **streams) as run:
        os.close(terminal)
        try:
            with contextlib.suppress(OSError):  # Linux reports the end of a terminal as an error
                while select.select([keyboard], [], [], TIMEOUT)[0] and os.read(keyboard, 4096):
                    pass
        finally:
            run.kill()
            os.close(keyboard)
    return (home / "last-words").read_text().splitlines()


def ask_fish(home, environment):
    """Return the candidates for each line, without their descriptions."""
    script = 'for typed in $argv; echo (complete -C "rmqha $typed" | string split -f1 \\t); end'
    command = ["fish", "-c", script, *COMPLETIONS]
    return subprocess.check_output(command, cwd=home / "work", env=environment, text=True, timeout=TIMEOUT).splitlines()


@pytest.mark.parametrize("shell", SHELLS)
def test_saved_script_completes_commands_options_and_paths(shell, tmp_path):
    if not shutil.which(shell):
        pytest.skip(f"needs {shell}")
    write_files(tmp_path, {"work/my-stack/compose.yaml": "", "work/levels.yaml": "", "bin/rmqha": RMQHA})
    (tmp_path / "bin" / "rmqha").chmod(0o755)
    (tmp_path / f"script.{shell}").write_text(capture_output("completion", shell))
    environment = {"HOME": str(tmp_path), "PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "TERM": "xterm"}
    for command in SETUP_COMMANDS[shell]:
        assert command in capture_output("completion", "--help")
        subprocess.run([shell, "-c", command], env=environment, check=True, timeout=TIMEOUT)

    words = ask_fish(tmp_path, environment) if shell == "fish" else type_in_terminal(shell, tmp_path, environment)

    assert {typed: word.rstrip("/") for typed, word in zip(COMPLETIONS, words, strict=True)} == COMPLETIONS
