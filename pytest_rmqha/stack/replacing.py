"""Replaces a stopped broker's container with one of the next version, as a package upgrade would.

The name, host, variables and volumes stay the same.
"""

from __future__ import annotations

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.stack import bring_up
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.stack.project import DATA


def put_next_version(stack: Parts, service: str) -> None:
    """Create the new container with its files and data, without starting it. Raise ToolFailed or StackNotUp."""
    if stack.next_version is None:
        raise HarnessError("--rmq-upgrade-to is not set; mark the scenario with rmq_requires('upgrade')")
    before = bring_up.read_broker_ids(stack, service)
    stack.logs.keep(service)
    stack.composition.service_images[service] = stack.next_version.image
    stack.project.replace(service)
    stack.engine.forget()
    bring_up.copy_broker_files(stack, service, stack.next_version.members[service])
    owner = bring_up.read_broker_ids(stack, service)
    if owner != before:  # UIDs differ between images
        stack.engine.on_host_of(service, "chown", "-R", f"{owner[0]}:{owner[1]}", DATA)
