"""Prepares the machine for a run: checks its requirements, installs Docker on request and fetches the images."""

from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
from collections.abc import Callable, Iterator, Sequence

from pytest_rmqha import features
from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers.docker import doctor, endpoint
from pytest_rmqha.backends.containers.docker.doctor import MachineRequirement
from pytest_rmqha.backends.containers.images.next_version import (
    list_broker_images,
    list_named_images,
    list_preferred_images,
)
from pytest_rmqha.backends.containers.images.store import ensure, find_missing, read_registry
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import MissingImages, ToolFailed, UserInputError
from pytest_rmqha.model.queues.limit import refuse_too_many_queues
from pytest_rmqha.model.releases.support import describe_assumed_series
from pytest_rmqha.model.topology import Topology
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
    if not settings.no_fetch:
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
    """Pull or build the images that a command's run lacks. As root, this may install a build tool."""
    topology = from_settings.declared_topology(settings, with_docker=True)
    refuse_too_many_queues(Configuration.of_deployment(import_deployment(settings, topology)).queue_count)
    _get_images(settings, topology, registry=registry, say=say, may_install=True)


def get_images_once(settings: Settings, topology: Topology, say: Say) -> None:
    """Pull or build the images that a pytest session lacks, unless another process does so first. Install nothing."""
    registry = read_registry()
    with _lock_images(say):
        if _lacks_images(settings, topology):
            say("pulling or building those that the engine lacks, which can take a few minutes")
            _get_images(settings, topology, registry=registry, say=say, may_install=False)


def _lacks_images(settings: Settings, topology: Topology) -> bool:
    try:
        from_settings.validate_machine(from_settings.resolve_series(settings, topology), topology)
    except MissingImages:
        return True
    return False


@contextlib.contextmanager
def _lock_images(say: Say) -> Iterator[None]:
    """Make the processes of this installation take turns. The lock is on its Dockerfiles, so no file is created."""
    descriptor = os.open(shipped.compose_folder() / "images", os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("waiting for another process that is pulling or building images")
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        except OSError as error:  # as on some network file systems; building an image twice only takes longer
            say(f"other processes may build the same images, because locking failed ({error.strerror})")
        yield
    finally:
        os.close(descriptor)


def _get_images(settings: Settings, topology: Topology, *, registry: str | None, say: Say, may_install: bool) -> None:
    """Pull or build the images that the run lacks. Only a missing image that the user named is the user's error."""
    resolved = from_settings.resolve_series(settings, topology)  # refuses what it can before anything is pulled
    # The versions in the user's own images decide which other images are needed.
    named = [spec for spec in list_image_specs(resolved, topology) if spec.override is not None]
    if missing := find_missing([*named, *list_named_images(settings)]):
        ensure(missing, registry=registry, say=say)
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
        application = features.load("read_application")(settings.app)
        specs += features.load("list_application_images")(application)
    _fetch(find_missing(specs), registry, say, may_install=may_install)


def _fetch(specs: Sequence[ImageSpec], registry: str | None, say: Say, *, may_install: bool) -> None:
    """Pull the user's images first, so that a mistyped name is reported before the builds begin."""
    if named := [spec for spec in specs if spec.override is not None]:
        ensure(named, registry=registry, say=say)
    if shipped_specs := [spec for spec in specs if spec.override is None]:
        try:
            ensure(shipped_specs, registry=registry, say=say, may_install=may_install)
        except UserInputError as error:
            raise ToolFailed(str(error)) from error
