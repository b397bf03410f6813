"""Applies the agreement's confirmations to the losses of a change."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import date, timedelta

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.model.findings.loss import ON_BROKER, Loss

CONFIRMATION_LIFETIME = timedelta(days=30)
"""A confirmation is meant for one pull request. One that was forgotten must not cover the same mistake next year."""


def confirm_losses(losses: Iterable[Loss], terms: AgreementTerms, day: date) -> tuple[Loss, ...]:
    """Return each loss with the last day of its confirmation, or else with the one to propose."""
    dated = []
    for loss in losses:
        expires = terms.confirmed_losses.get(loss.subject)
        if expires is not None and day <= expires:
            dated.append(replace(loss, is_confirmed=True, expires=expires.isoformat()))
        else:
            dated.append(replace(loss, expires=(day + CONFIRMATION_LIFETIME).isoformat()))
    return tuple(dated)


def list_unused_confirmations(losses: Sequence[Loss], terms: AgreementTerms) -> tuple[str, ...]:
    """Return the subjects that the agreement confirms, although the change has no such loss.

    The files cannot tell that of a loss that only the broker shows.
    """
    subjects = {loss.subject for loss in losses}
    unused = [subject for subject in terms.confirmed_losses if subject not in subjects]
    return tuple(subject for subject in unused if not subject.startswith(ON_BROKER))
