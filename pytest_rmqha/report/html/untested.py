"""Separates the tests that were left out although they concern the stack from those that do not apply to it."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.report.document import Document
from pytest_rmqha.results.experiments import list_ids
from pytest_rmqha.results.model import Deselected, Manifest
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION, PROMISE


def list_untested(manifest: Manifest) -> list[Deselected]:
    """Return the deselected tests that concern this stack.

    A further test of a scenario that has a result is not among them if it only belongs to a larger profile.
    """
    tested_ids = set(list_ids(record for record in manifest.scenarios if record.kind == PROMISE))
    untested = []
    for test in manifest.left_out:
        is_further_test = test.code == "profile" and tested_ids.issuperset(test.ids)
        if _concerns_stack(test) and not is_further_test:
            untested.append(test)
    return untested


def list_inapplicable(manifest: Manifest) -> list[Deselected]:
    """Return the tests of promises that need another stack, back end or option."""
    return [test for test in manifest.left_out if test.code == "not_applicable" and test.kind == PROMISE]


def _concerns_stack(test: Deselected) -> bool:
    """A demonstration tests the harness, so it matters only if it has failed."""
    if test.kind == DEMONSTRATION:
        return test.has_failed
    return test.code != "not_applicable" and test.suits_stack


def list_untested_areas(doc: Document) -> Iterator[str]:
    """Yield a few words for each whole area that the run says nothing about."""
    manifest = doc.manifest
    words = doc.words
    yield words("area_disposable" if manifest.cluster else "area_servers")
    if not doc.has_power_cuts:
        yield words("area_power_cuts")
    if not manifest.setting("app"):
        yield words("area_application")
    if manifest.setting("rollout") and not any(record.runbook for record in manifest.scenarios):
        yield words("area_rollout")
    if ids := list_ids(test for test in list_untested(manifest) if test.code == "profile"):
        yield words("area_profiles", n=len(ids))
