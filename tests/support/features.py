"""Marks what needs a feature among the core's tests, so that it is skipped in a copy without that feature.

A test that is only about a feature belongs in that feature's folder.
"""

import pytest

from pytest_rmqha.features import FEATURES

FEATURE_OF_COMMAND = {
    "fix": "fix",
    "upgrade": "upgrade",
    "accept": "servers",
    "collect": "servers",
    "shrink": "campaign",
}


def needs_feature(name):
    return pytest.mark.skipif(name not in FEATURES, reason=f"needs the feature {name}")


def of_feature(name, *values):
    """Return a case of a parametrised test that needs this feature."""
    return pytest.param(*values, marks=needs_feature(name))


def has_command(command_line):
    """Return whether the command with which the line begins is the core's, or its feature is present."""
    feature = FEATURE_OF_COMMAND.get(command_line.split()[0])
    return feature is None or feature in FEATURES


def of_commands(cases):
    """Return the cases of a parametrised test, each of which is a command line or a tuple that begins with one."""
    marked = []
    for case in cases:
        values = case if isinstance(case, tuple) else (case,)
        is_missing = not has_command(values[0])
        marked.append(pytest.param(*values, marks=pytest.mark.skipif(is_missing, reason="needs a feature's command")))
    return marked
