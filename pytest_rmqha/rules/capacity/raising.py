"""Lets ``rmqha fix`` raise HAProxy's limits to the connections of an agreement, which the declared rules do not know.

RabbitMQ's limits protect a broker's memory or its other tenants, so they are left to the user.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.editing.changes import Change
from pytest_rmqha.rules.capacity.judging import OPEN_FILES, plan_raises
from pytest_rmqha.rules.capacity.stack import read_client_limits
from pytest_rmqha.rules.engine.rule import Edit, Match, Rule
from pytest_rmqha.rules.haproxy.edits import raise_maxconn, set_connection_limit

_ANY_LIMIT = r"(.*\s)?(max|min)conn\s"  # "maxconn 500", also among the options of a bind or a server


def adapt_rule(rule: Rule, connections: int) -> Rule:
    """Return the rule about ``maxconn`` with an edit for this many connections, and any other rule as it is."""
    if rule.edit is not raise_maxconn or not connections:
        return rule

    def raise_limit(match: Match, files: Configuration) -> Iterator[Change]:
        for line, value in plan_raises(read_client_limits(files).overall, connections).items():
            if (line.file, line.line) == (match.file, match.number):
                keyword = line.text.partition(" ")[0]
                yield from set_connection_limit(match, keyword, value)
                return
        amqp_line = dict(match.context.haproxy_amqp_lines).get(match.number, "")
        if re.match(rule.pattern, amqp_line):  # enough for the agreement, but not for the scenarios' own clients
            yield from raise_maxconn.make(match, files)

    edit = Edit(
        purpose=f"Accept the agreement's {connections} connections while one broker is down.",
        make=raise_limit,
        caution=f"Check the limits on open files first: {OPEN_FILES}.",
    )
    return replace(rule, pattern=_ANY_LIMIT, all_sections=True, edit=edit)
