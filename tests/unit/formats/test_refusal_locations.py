"""An error of a program is attributed to the rule that has warned of the same line."""

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.finding import ERROR, WARNING, Finding, refuse


def test_only_the_error_on_the_same_line_gets_the_rule():
    findings = [
        Finding("haproxy.cfg", 35, ERROR, "please use the 'bind' keyword"),
        Finding("haproxy.cfg", 36, ERROR, "'listen' or 'defaults' expected"),
        Finding("haproxy.cfg", 35, WARNING, "an address needs a bind line", rule="haproxy.address-in-heading"),
    ]

    with pytest.raises(UserInputError) as raised:
        refuse(findings)

    assert [location.rule for location in raised.value.locations] == ["haproxy.address-in-heading", ""]
