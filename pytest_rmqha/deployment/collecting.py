"""The advice for an input whose files exist only on its servers."""

from __future__ import annotations

from pytest_rmqha.base.advice import Advice, Command, advise

COLLECTED_FOLDER = "collected"


def advise_collecting(*, when: str) -> Advice:
    """Return how to copy the files from the servers, and to test that copy."""
    command = Command(f"rmqha collect HOST... --into {COLLECTED_FOLDER}\nrmqha verify {COLLECTED_FOLDER}")
    return advise(command, when=when)
