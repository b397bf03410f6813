"""Prepares the machine for a run: checks its requirements, installs Docker on request and fetches the images."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Sequence

from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers import doctor
from pytest_rmqha.backends.containers.adapters import endpoint
from pytest_rmqha.backends.containers.application import list_images
from pytest_rmqha.backends.containers.doctor import MachineRequirement
from pytest_rmqha.backends.containers.images.store import ensure, find_missing
from pytest_rmqha.backends.containers.next_version import list_broker_images, list_named_images, list_preferred_images
from pytest_rmqha.config.source import shipped
from pytest_rmqha.deployment.application import read_application
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.model.expectations.support import describe_assumed_series
from pytest_rmqha.settings.image_spec import ImageSpec
from pytest_rmqha.settings.inputs import import_deployment
from pytest_rmqha.settings.settings import Settings, list_image_specs

Say = Callable[[str], None]
STDERR = 2
"""A file descriptor. The standard output is reserved for the result."""


def install_engine() -> None:
    """Install Docker and Compose if they are missing. This requires root on Debian; a failure raises ToolFailed."""
    try:
        code = subprocess.run(["bash", str(shipped.engine_script())], stdout=STDERR).returncode
    except OSError as error:
        raise ToolFailed(f"could not install Docker: bash cannot be run ({error.strerror})") from error
    if code != 0:
        raise ToolFailed("could not install Docker; see the output above")


def make_ready(settings: Settings, *, registry: str | None, say: Say) -> None:
    """Check the machine and fetch the images. Raise ToolFailed if it is unfit, UserInputError for a bad setting."""
    try:
        endpoint.resolve().validate()
    except UserInputError as error:
        raise ToolFailed(str(error)) from None
    say(endpoint.describe())
    unknown = check_requirements(doctor.CHECKS, say)
    from_settings.warn_if_busy(settings, say)
    get_images(settings, registry=registry, say=say)
    check_requirements(unknown, say)


def check_requirements(checks: Sequence[MachineRequirement], say: Say) -> list[MachineRequirement]:
    """Raise one ToolFailed for all unmet requirements. Return the undecided checks, which may need an image."""
    unknown = []
    unmet: dict[str, str] = {}  # by detail, because several checks can fail for the same reason
    for check in checks:
        passed, detail = doctor.run(check)
        detail = detail.removeprefix(f"{check.name}: ")
        if passed is None:
            unknown.append(check)
        elif not passed and check.stops:
            unmet.setdefault(detail, f"  {check.name}: {detail}. To do: {check.remedy}.")
        elif not passed:
            say(f"{check.name}: {detail}. Continuing anyway. If it fails: {check.remedy}")
    if unmet:
        heading = "this machine does not meet the requirements, so nothing was started:"
        raise ToolFailed("\n".join([heading, *unmet.values()]))
    return unknown


def get_images(settings: Settings, *, registry: str | None, say: Say) -> None:
    """Pull or build the images that the run lacks. Only a missing image that the user named is the user's error."""
    topology = from_settings.declared_topology(settings, with_docker=True)
    resolved = from_settings.resolve_series(settings, topology)  # refuses what it can before anything is pulled
    if settings.upgrade_to and not resolved.upgrade_steps:
        _fetch(list_named_images(settings), registry, say)
        resolved = from_settings.resolve_series(settings, topology)
    settings = resolved
    if settings.is_series_assumed:
        say(f"ASSUMED: {describe_assumed_series(settings.version)}")
    settings = from_settings.pull_official_image(settings, topology, registry=registry, say=say)
    software = import_deployment(settings, topology).software
    for spec in find_missing(list_preferred_images(settings, software)):
        try:
            ensure([spec], registry=registry, say=say)
        except (UserInputError, ToolFailed):  # the puller has reported the reason
            say(f"broker: using Debian's build in place of {spec.tag}")

    specs = [*list_image_specs(settings, topology), *list_broker_images(settings, software)]
    if settings.app:
        specs += list_images(read_application(settings.app))
    _fetch(specs, registry, say)


def _fetch(specs: Sequence[ImageSpec], registry: str | None, say: Say) -> None:
    for spec in find_missing(specs):
        try:
            ensure([spec], registry=registry, say=say)
        except UserInputError as error:
            if spec.override is not None:
                raise
            raise ToolFailed(str(error)) from error
