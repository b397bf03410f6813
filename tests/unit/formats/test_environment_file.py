"""An environment file is read as systemd 252 reads it, and not as a shell would."""

import pytest

from pytest_rmqha.formats.environment_file import read_environment_file

CASES = [
    ("A=1\n  B = 2 \n\nC=\nD", {"A": "1", "B": "2", "C": ""}),
    ("A=1\r\nB=2\r\n", {"A": "1", "B": "2"}),
    ("# A=1\n ; B=2\nC=3m # idle\n", {"C": "3m # idle"}),
    ("export A=1\n1B=2\nC-D=3\n", {}),
    ("A=1\nB=$A ${A} $(id) `id`\nA=2", {"A": "2", "B": "$A ${A} $(id) `id`"}),
    ("A='a \\b' \"c\" d 'e'\n", {"A": "a \\bcd 'e'"}),
    ('A="3m" # idle\n', {"A": "3m# idle"}),
    ('A="a\\"\\$\\n\\\nb\nc"\n', {"A": 'a"$\\nb\nc'}),
    ("A=a\\\nb\\ \\  \nB=a=b", {"A": "ab  ", "B": "a=b"}),
    ("A='open\nB=2\n", {"A": "open\nB=2\n"}),
]


@pytest.mark.parametrize(("text", "variables"), CASES)
def test_variables_are_those_that_systemd_sets(text, variables):
    assert read_environment_file(text).variables == variables


def test_exported_names_are_kept_for_the_advice():
    assert read_environment_file("export A=1\nexport B\nC=2\n").exported == {"A"}
