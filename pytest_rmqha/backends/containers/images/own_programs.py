"""Looks for a program in the image of a Compose service, which the copy has replaced with the shipped one."""

from __future__ import annotations

from pathlib import PurePosixPath

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS, run_once
from pytest_rmqha.backends.containers.images.compose_builds import build_images
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.errors import UserInputError

LOOKUP_LIMIT = 20  # seconds
NOT_FOUND = "not found"


def lacks_program(service: Service, program: str) -> bool:
    """Return whether the user's own image is seen to lack the program. An image that cannot be had shows nothing."""
    if PurePosixPath(program).name == "systemctl":  # without systemd, it could not work even if it were there
        return True
    replaced = service.replaced
    if replaced is None:
        return False
    try:
        image = build_images({"keepalived": replaced.build}, {})["keepalived"] if replaced.build else replaced.image
        command = ["sh", "-c", f'command -v "$1" || test -e "$1" || echo {NOT_FOUND}', "sh", program]
        _, output = run_once(endpoint.connect(LOOKUP_LIMIT), image, within=LOOKUP_LIMIT, entrypoint=command)
    except (UserInputError, *ENGINE_ERRORS):
        return False
    return output.strip() == NOT_FOUND
