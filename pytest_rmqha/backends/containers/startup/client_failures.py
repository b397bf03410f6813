"""Explains why the control's client could not pass a message through a broker, and finds the line that causes it."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.copy.site_settings import find_settings, locate_line
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.errors import UnsupportedSetting

RELAX = "Remove or relax this setting for this run."

# These keys of rabbitmq.conf can silence a client without an error, as auth_backends.1.authz or ssl_options.verify_fun.
_AUTHORISATION_KEYS = r"auth_backends\.\d+\.authz"
_TLS_KEYS = r"ssl_options\.(cacerts|verify_fun|partial_chain|signature_algs).*"
# If an error is not in KNOWN_CAUSES, any setting that restricts clients is suspect, such as channel_max_per_node.
_CLIENT_KEYS = r"auth_.*|(initial_)?frame_max|(channel|connection|consumer)_max.*|max_message_size|handshake_timeout"
_ALL_TLS_KEYS = r"ssl_options\..*|ssl_handshake_timeout"


@dataclass(frozen=True)
class ClientFailure:
    """A failed attempt on one broker. ``is_refusal`` means that ``reason`` is an error, and not just a time-out."""

    broker: str
    reason: str
    is_refusal: bool


@dataclass(frozen=True)
class KnownCause:
    """An error that matches ``pattern`` comes from a setting that matches ``keys``."""

    pattern: str
    keys: str
    fix: str
    remark: str = ""
    is_client_limit: bool = False
    """Whether other clients may work. The stack is then not to blame, even if its brokers differ."""


KNOWN_CAUSES = (
    KnownCause(
        pattern=r"frame.size|frame.max|frame.too.large",  # Min AMQP 0.9.1 Frame Size is 8192, but got 4096
        keys=r"(initial_)?frame_max",
        fix="Remove the setting, or raise it to at least 8192.",
        remark="They need a frame_max of at least 8192. From RabbitMQ 4.1 on, the broker refuses every client below it",
        is_client_limit=True,
    ),
    KnownCause(
        pattern=r"message size \d+ is larger",  # message size 256 is larger than configured max size 100
        keys=r"max_message_size",
        fix="Raise the limit for this run.",
    ),
    KnownCause(
        pattern=r"AuthenticationError|ACCESS_REFUSED",
        keys=r"auth_(mechanisms|backends)\..*",
        fix="Allow the mechanism PLAIN and the back end internal for this run.",
    ),
)


def find_logged_refusal(log: str, vhost: str) -> str:
    """Return the broker's last reason for closing a channel or connection in this vhost, or "".

    A publisher only tries again, so the reason is in no error of the client.
    """
    # Channel error on connection <0.1.0> (..., vhost: 'v', user: 'u'), channel 1:
    # operation basic.publish caused a channel exception precondition_failed: message size 256 is larger ...
    refusal = re.compile(rf"vhost: '{re.escape(vhost)}'.*\n.*caused a (?:channel|connection) exception (.*)")
    reasons = refusal.findall(log)
    return reasons[-1].strip() if reasons else ""


def explain_failures(
    failures: Sequence[ClientFailure], brokers: Mapping[str, Files], *, tls: bool
) -> UnsupportedSetting | None:
    """Return the error that stops the run, or None if the failures may be the stack's fault or the machine's."""
    fails_everywhere = len(failures) == len(brokers)
    for failure in failures:
        cause = _find_known_cause(failure)
        if cause and (fails_everywhere or cause.is_client_limit):
            suspects = _locate({failure.broker: brokers[failure.broker]}, cause.keys, cause.fix)
            return _build_error(failure, suspects, cause.remark, fails_everywhere=fails_everywhere)
    if not fails_everywhere:
        return None

    if all(failure.is_refusal for failure in failures):
        suspects = _locate(brokers, f"{_CLIENT_KEYS}|{_ALL_TLS_KEYS}" if tls else _CLIENT_KEYS, RELAX)
        return _build_error(failures[0], suspects)
    suspects = _locate(brokers, f"{_AUTHORISATION_KEYS}|{_TLS_KEYS}" if tls else _AUTHORISATION_KEYS, RELAX)
    return _build_error(failures[0], suspects) if suspects else None


def _find_known_cause(failure: ClientFailure) -> KnownCause | None:
    for cause in KNOWN_CAUSES:
        if re.search(cause.pattern, failure.reason, re.IGNORECASE):
            return cause
    return None


def _locate(brokers: Mapping[str, Files], keys: str, fix: str) -> list[Location]:
    return [locate_line(setting.file, setting.line, fix=fix) for setting in find_settings(brokers, keys)]


def _build_error(
    failure: ClientFailure, suspects: Sequence[Location], remark: str = "", *, fails_everywhere: bool = True
) -> UnsupportedSetting:
    where = "any broker" if fails_everywhere else "every broker"
    message = f"the test clients cannot pass a message through {where} ({failure.broker}: {failure.reason})"
    if remark:
        message += f". {remark}"
    return UnsupportedSetting(message, suspects)
