"""A stopped broker's container makes way for one of the next version, as on a host whose packages are upgraded.

Compose makes it of the same project: name, address, networks, variables, names in ``/etc/hosts`` and volumes stay.
"""

from __future__ import annotations

import json

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.stack import bring_up, restart_loop
from pytest_rmqha.stack.override import DATA
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.stack.versions import image_tags


def put_next_version(stack: Parts, service: str) -> None:
    """The new container has its files and the data, and is not started. ToolFailed or StackNotUp where it can't be made."""
    if stack.next_version is None:
        raise HarnessError("nobody said what to upgrade to; mark the scenario with rmq_requires('upgrade')")
    image = stack.next_version.image
    before = bring_up.owner_of_data(stack, service)
    stack.logs.keep(service)
    upgraded = {name for name, tag in image_tags(stack.engine).items() if tag == image} | {service}
    file = stack.reports / "compose.upgrade.json"
    file.write_text(json.dumps({"services": {name: {"image": image} for name in sorted(upgraded)}}, indent=2))
    restart_loop.install(stack, dict.fromkeys(upgraded, image))
    stack.project.replace(service, file)
    stack.engine.forget()
    bring_up.fill_broker(stack, service, stack.next_version.members[service])
    owner = bring_up.owner_of_data(stack, service)
    if owner != before:  # images number their users as they like
        stack.engine.on_host_of(service, "chown", "-R", f"{owner[0]}:{owner[1]}", DATA)
