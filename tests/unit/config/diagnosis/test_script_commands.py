"""A check counts as harmless only if every command that a shell would run is."""

import pytest

from pytest_rmqha.config.diagnosis.script_commands import only_observe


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
