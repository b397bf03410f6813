"""Warnings about queue settings. The messages were logged by RabbitMQ 4.2.5."""

from __future__ import annotations

import json

import pytest

from pytest_rmqha.checkers.audit.ignored_settings import find_ignored_settings, shows_warnings

QUEUE = "queue 'jobs' in vhost 'shop'"
OVERFLOW = f'Invalid overflow strategy <<"reject-publish-dlx">> for quorum queue: {QUEUE}'
FALLBACK = f"Falling back to dead-letter-strategy at-most-once for {QUEUE} because configured dead-letter-strategy"
DISABLED = f"Disabling dead-lettering for {QUEUE} despite configured dead-letter-strategy 'at-least-once' because"


def as_text(message, level="warning"):
    return f"\x1b[38;5;214m2026-01-01 10:31:30.814332+00:00 [{level}] <0.430.0> {message}\x1b[0m\n"


def as_json(message):
    return json.dumps({"level": "warning", "msg": message, "pid": "<0.430.0>"}, separators=(",", ":")) + "\n"


@pytest.mark.parametrize("render", [as_text, as_json])
@pytest.mark.parametrize("message", [OVERFLOW, FALLBACK, DISABLED])
def test_each_warning_is_found_once(render, message):
    (warning,) = find_ignored_settings(render(message) * 3)

    assert (warning.vhost, warning.queue, warning.replaces_overflow) == ("shop", "jobs", message == OVERFLOW)
    assert warning.text.replace("\\", "") == message.replace(QUEUE, "the queue")


def test_other_lines_about_a_queue_are_not_reported():
    log = as_text("queue 'invalid.ttl' in vhost 'shop': failed to add member (replica)") + as_text(OVERFLOW, "debug")

    assert find_ignored_settings(log) == []


def test_log_with_errors_only_may_hide_warnings():
    assert not shows_warnings(as_text("closing AMQP connection", "error"))
    assert shows_warnings(as_text("Server startup complete", "info"))
