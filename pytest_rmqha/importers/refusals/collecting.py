"""The advice for an input whose files exist only on its servers."""

from __future__ import annotations

from pytest_rmqha.base.text.advice import Advice, Command, advise

COLLECTED_FOLDER = "collected"


def advise_collecting(*, when: str, has_inventory: bool = False) -> Advice:
    """Return how to copy the files from the servers, and to test that copy. An inventory is that of Ansible."""
    hosts = "--inventory INVENTORY GROUP..." if has_inventory else "HOST..."
    command = Command(f"rmqha collect {hosts} --into {COLLECTED_FOLDER}\nrmqha verify {COLLECTED_FOLDER}")
    return advise(command, when=when)
