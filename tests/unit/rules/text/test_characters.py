"""Lines that look right but contain wrong characters, such as those copied from a web page, are reported."""

from __future__ import annotations

import pytest

from tests.support.rewritten import file
from tests.support.static_checks import check_members


@pytest.mark.parametrize(
    ("name", "line", "character"),
    [
        ("keepalived.conf", "script \u201ckillall -0 haproxy\u201d", "left double quotation mark (U+201C)"),
        ("keepalived.conf", 'script "killall -0 haproxy\u2033', "double prime (U+2033)"),
        ("keepalived.conf", "weight \u201320", "en dash (U+2013)"),
        ("haproxy.cfg", "listen mq\n\u00a0 bind :5672", "no-break space (U+00A0)"),
        ("haproxy.cfg", "listen mq\n\u3000bind :5672", "ideographic space (U+3000)"),
        ("check.sh", "killall \u20130 haproxy", "en dash (U+2013)"),
        ("keepalived.conf", "advert_int 1 # \u201cone\u201d \u2013 second", ""),
        ("haproxy.cfg", "listen K\u00f6ln\n  description R\u00e9seau d\u2019Albi 1\u20132", ""),
        ("definitions.json", '{"users": [], "note": "\u201ca\u201d"}', ""),
    ],
)
def test_typographic_quotes_spaces_and_dashes_are_reported(name: str, line: str, character: str) -> None:
    findings = [
        (finding.line, finding.text.partition(" is read")[0])
        for finding in check_members({}, {"lb1": [file(name, line)]}, {}, "3.10")
        if finding.rule != "haproxy.misspelt-keyword"
    ]
    assert findings == ([(line.count("\n") + 1, character)] if character else [])


@pytest.mark.parametrize(
    ("name", "line", "is_reported"),
    [
        ("haproxy.cfg", "server {{ host }} {{ ip }}:5672 check", True),
        ("keepalived.conf", "{% if inventory_hostname == 'lb1' %}", True),
        ("rabbitmq.conf", "default_pass = <%= @password %>", True),
        ("definitions.json", '{"users": [{"name": "ops", "password": "{{ password }}"}]}', True),
        ("haproxy.cfg", 'log-format "%{+Q}r %[src] {%ci}" # {{ was }}', False),
        ("advanced.config", "[{rabbit, [{a, {{b, {c, 1}}, 2}}]}].", False),
        ("check.sh", "docker inspect -f '{{.State.Running}}' haproxy", False),
    ],
)
def test_unrendered_template_is_reported(name: str, line: str, is_reported: bool) -> None:
    findings = [
        finding.line
        for finding in check_members({}, {"lb1": [file(name, f"\n{line}\n")]}, {}, "3.10")
        if "template" in finding.text
    ]
    assert findings == [2] * is_reported


@pytest.mark.parametrize(
    ("name", "text", "line", "expected"),
    [
        ("rabbitmq.conf", "default_pass = 'a#b'", "3.10", "before RabbitMQ 3.13.7, single quotes"),
        ("rabbitmq.conf", "default_pass = 'a#b'", "4.0", ""),
        ("rabbitmq.conf", 'default_pass = "ab" # c', "4.0", "the double quotes"),
        ("rabbitmq.conf", "default_pass = a'b", "3.10", ""),
        ("conf.d/10-a.conf", "cluster_name = 'a b'", "3.10", "before RabbitMQ 3.13.7, single quotes"),
        ("rabbitmq-env.conf", "NODENAME=rabbit@mq\r", "3.10", "the line ends with a carriage return"),
        ("rabbitmq-env.conf", 'NODENAME="rabbit@mq"', "3.10", ""),
        ("rabbitmq.conf", "heartbeat = 20\r", "3.10", ""),
    ],
)
def test_text_that_unexpectedly_belongs_to_a_value_is_reported(name: str, text: str, line: str, expected: str) -> None:
    broker = [file(name, f"\n{text}\n", f"/etc/rabbitmq/{name}")]
    findings = [
        (finding.line, finding.text)
        for finding in check_members({"rmq1": broker}, {}, {}, line)
        if "part of the value" in finding.text
    ]
    assert [(number, message.startswith(expected)) for number, message in findings] == ([(2, True)] if expected else [])
