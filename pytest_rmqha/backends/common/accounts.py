"""The secrets generated for each run. They are masked in everything that is printed or saved."""

from __future__ import annotations

import base64
import secrets
from collections.abc import Collection
from dataclasses import dataclass, field

from pytest_rmqha.base.masking.values import Values
from pytest_rmqha.base.masking.words import MASKED

ADMIN = "rmqha-admin"
CHECK_USER = "balancer-check"
SECRETS_FILE = "/run/rmqha/secrets.json"
"""The switch keeps the secrets here, for a run that reuses the stack."""


@dataclass(frozen=True)
class Secrets:
    """The Erlang cookie and the passwords of one run."""

    cookie: str = field(default_factory=lambda: secrets.token_hex(16), repr=False)
    admin: str = field(default_factory=lambda: secrets.token_urlsafe(16), repr=False)
    statistics: str = field(default_factory=lambda: secrets.token_urlsafe(12), repr=False)  # for HAProxy's page
    vrrp: str = field(default_factory=lambda: secrets.token_hex(4), repr=False)  # keepalived's auth_pass
    load: str = field(default_factory=lambda: secrets.token_urlsafe(16), repr=False)  # of the load client's user
    check: str = field(default_factory=lambda: secrets.token_urlsafe(16), repr=False)  # of CHECK_USER

    @property
    def basic_check(self) -> str:
        """Return the credentials of the balancers' health check, encoded for ``Authorization: Basic``."""
        return base64.b64encode(f"{CHECK_USER}:{self.check}".encode()).decode()

    @property
    def own(self) -> tuple[str, ...]:
        """Return every secret in each form in which it can appear in a text."""
        return (self.cookie, self.admin, self.statistics, self.vrrp, self.load, self.check, self.basic_check)

    def mask(self, text: str, stated: Collection[str] = ()) -> str:
        """Mask these secrets and the user's ``stated`` passwords, except short or common ones (see ``Values``)."""
        for value in self.own:
            text = text.replace(value, MASKED)
        return Values(stated).masked(text)
