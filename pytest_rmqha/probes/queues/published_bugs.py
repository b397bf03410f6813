"""Relates an observed failure to the published bug of RabbitMQ that causes it."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.releases import parse_release


def advise_upgrade(verdict: Verdict, version: str, *, fixed_in: str, issue: int) -> Verdict:
    """Return the verdict with the release that fixes the bug as its remedy, if ``version`` has that bug."""
    if parse_release(version) >= parse_release(fixed_in):
        return verdict
    return replace(verdict, fix=f"Upgrade to {fixed_in} or later (rabbitmq-server {issue})")
