"""What governs who gets in: the part of ``measures`` about users and passwords. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.diagnosis.rule import Rule
from pytest_rmqha.config.diagnosis.rules import harm

_PERMISSIONS = r'.*"permissions"'

OF_LOGINS: Mapping[str, tuple[Rule, ...]] = {
    "open doors": (
        Rule(
            "rabbitmq.conf",
            r"\s*(loopback_users|default_user|default_pass)\b",
            "lets the default user in from afar",
            harms=harm.lets_guest_in,
        ),
        Rule("haproxy.cfg", r"\s*stats\s+(uri|auth)\b", "asks nobody for a password", harms=harm.is_open_to_all),
        Rule("definitions.json", r'.*"name":\s*"guest"', "the default user"),
    ),
    "logins": (
        Rule(
            "definitions.json",
            _PERMISSIONS,
            "none for a user of yours, and a broker that loads definitions makes no default user",
            _PERMISSIONS,
            harms=harm.lets_nobody_in,
        ),
    ),
}
