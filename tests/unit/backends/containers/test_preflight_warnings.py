"""A run reports each warning of its preflight once, and its summary names the files relative to their folder."""

from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.backends.containers import stack
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.findings.finding import WARNING, Finding, format_each_once
from tests.support.summaries import make_record, summarise

FINDINGS = [
    Finding("/srv/mq/gw1/keepalived.conf", 0, WARNING, "scripts run as root"),
    Finding("/srv/mq/gw2/keepalived.conf", 0, WARNING, "scripts run as root"),
    Finding("/srv/mq/haproxy.cfg", 10, WARNING, "a short timeout"),
]
DEPLOYMENT = {"deployment": Description(folder="/srv/mq", rows=(), entry_point="", joined_by="")}
CONFIG_FOLDER = {"settings": {"config": {"value": "/srv/mq", "source": "option"}}}


@pytest.mark.parametrize("subject", [DEPLOYMENT, CONFIG_FOLDER])
def test_warning_of_several_hosts_is_shown_once_with_relative_paths(monkeypatch, subject):
    monkeypatch.setattr(stack, "preflight", lambda *_, **__: FINDINGS)
    warnings = stack.Stack.run_preflight(MagicMock(imported=None), Mock(reuse=None, new_config=None))

    lines = summarise(make_record("G3"), preflight=format_each_once(warnings), **subject)

    assert [line for line in lines if line.startswith("preflight")] == [
        "preflight: gw1/keepalived.conf: warning: scripts run as root (also in gw2/keepalived.conf)",
        "preflight: haproxy.cfg:10: warning: a short timeout",
    ]
