"""A check counts as harmless only if every command that a shell would run is."""

from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.keepalived.parser import parse_statements
from pytest_rmqha.rules.keepalived.scripts.script_commands import only_observe


@pytest.mark.parametrize(
    "script",
    [
        "pidof haproxy || echo 'down; see the log (-> syslog)'",
        "bash -e -c 'pidof haproxy'",
        "killall \\\n -0 haproxy",
        "exec >>/var/log/check.log 2>&1\n{ pidof haproxy; } &>/dev/null",
    ],
)
def test_script_only_observes(script):
    assert only_observe(script.splitlines())


@pytest.mark.parametrize(
    "script",
    [
        "echo 1>/run/state",
        ">/run/state",
        "sh -c 'echo 1' >/run/state",
        "sh -c 'echo `restart`'",
        'echo "$(restart $(echo $(date)))"',
        "echo ${A:-$(restart)}",
        "grep a <(restart)",
        "grep a <<END\n$(restart)\nEND",
        "echo don't\nrestart",
    ],
)
def test_script_may_change_something(script):
    assert not only_observe(script.splitlines())


@pytest.mark.parametrize(
    "template",
    ["script '/bin/sh -c \"{}\"'", "script \"/bin/sh -c '{}'\"", r'script "/bin/sh -c \"{}\""', 'script "{}"'],
)
@pytest.mark.parametrize(("command", "is_harmless"), [("killall -0 haproxy", True), ("curl -X POST localhost", False)])
def test_inline_check_keeps_its_arguments_in_any_quotes(template, command, is_harmless):
    text = template.format(command)
    file = ConfigFile("keepalived.conf", Path("keepalived.conf"), "", text.encode(), 0o644)

    [statement] = parse_statements([SourceLine(file, 1, text)])

    assert only_observe([statement.command]) is is_harmless
