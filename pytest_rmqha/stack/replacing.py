"""Replaces a stopped broker's container with one of the next version, as a package upgrade would.

The name, address, networks, variables, ``/etc/hosts`` entries and volumes stay the same.
"""

from __future__ import annotations

import json

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.stack import bring_up, restart_loop
from pytest_rmqha.stack.override import DATA
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.stack.versions import image_tags


def put_next_version(stack: Parts, service: str) -> None:
    """Create the new container with its files and data, without starting it. Raise ToolFailed or StackNotUp."""
    if stack.next_version is None:
        raise HarnessError("--rmq-upgrade-to is not set; mark the scenario with rmq_requires('upgrade')")
    image = stack.next_version.image
    before = bring_up.read_broker_ids(stack, service)
    stack.logs.keep(service)
    upgraded = {name for name, tag in image_tags(stack.engine).items() if tag == image} | {service}
    file = stack.reports / "compose.upgrade.json"
    file.write_text(json.dumps({"services": {name: {"image": image} for name in sorted(upgraded)}}, indent=2))
    restart_loop.install(stack, dict.fromkeys(upgraded, image))
    stack.project.replace(service, file)
    stack.engine.forget()
    bring_up.copy_broker_files(stack, service, stack.next_version.members[service])
    owner = bring_up.read_broker_ids(stack, service)
    if owner != before:  # UIDs differ between images
        stack.engine.on_host_of(service, "chown", "-R", f"{owner[0]}:{owner[1]}", DATA)
