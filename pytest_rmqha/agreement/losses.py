"""Applies the agreement's confirmations to the losses of a change."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import date, timedelta

from pytest_rmqha.agreement.former_masking import restore_subject
from pytest_rmqha.agreement.stack_size import BALANCERS_WITH_PORT, SERVERS_BEHIND_PORT
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.base.masking.words import mask_digests
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import ON_BROKER, Loss, ReplacedSecret

CONFIRMATION_LIFETIME = timedelta(days=30)
"""A confirmation is meant for one pull request. One that was forgotten must not cover the same mistake next year."""


def confirm_losses(losses: Iterable[Loss], terms: AgreementTerms, day: date) -> tuple[Loss, ...]:
    """Return each loss with the last day of its confirmation, or else with the one to propose."""
    dated = []
    for loss in losses:
        if isinstance(loss, ReplacedSecret):
            dated.append(_confirm(loss.without_digest(), [loss.subject, loss.former_subject], terms, day))
        else:
            dated.append(_confirm(loss, [loss.subject], terms, day))
    return tuple(dated)


def _confirm(loss: Loss, subjects: Sequence[str], terms: AgreementTerms, day: date) -> Loss:
    """Look for an entry with one of the subjects. A confirmed loss is named as its entry is."""
    for stored, expires in terms.confirmed_losses.items():
        subject = restore_subject(stored, subjects)
        if subject in subjects and day <= expires:
            return replace(loss, subject=mask_digests(subject), is_confirmed=True, expires=expires.isoformat())
    return replace(loss, expires=(day + CONFIRMATION_LIFETIME).isoformat())


def list_unused_confirmations(losses: Sequence[Loss], terms: AgreementTerms) -> tuple[str, ...]:
    """Return the subjects that the agreement confirms, although the change has no such loss.

    The files cannot tell that of a loss that only the broker shows. One that closes a port is needed for as long as
    ``made_for`` counts that port.
    """
    needed = {loss.subject for loss in losses}
    for subject, port in terms.closed_ports.items():
        if BALANCERS_WITH_PORT.format(port) in terms.made_for:
            needed.add(subject)
    subjects = [restore_subject(mask_digests(stored), needed) for stored in terms.confirmed_losses]
    unused = [subject for subject in subjects if subject not in needed]
    return tuple(subject for subject in unused if not subject.startswith(ON_BROKER))


def omit_closed_ports(baseline: Baseline, losses: Sequence[Loss], terms: AgreementTerms) -> dict[str, int]:
    """Return ``made_for`` without the ports that are gone, if a loss reports or confirms that."""
    ports = {*terms.closed_ports.values(), *(loss.closed_port for loss in losses if loss.closed_port)}
    omitted = set()
    for port in ports:
        if BALANCERS_WITH_PORT.format(port) not in baseline.size:
            omitted |= {BALANCERS_WITH_PORT.format(port), SERVERS_BEHIND_PORT.format(port)}
    return {name: count for name, count in baseline.made_for.items() if name not in omitted}
