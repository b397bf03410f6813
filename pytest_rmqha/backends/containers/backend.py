"""The ``Backend`` for containers: derives the topology, release series and images from the settings.

What only a running stack needs is imported where it is used, so that a plan does not wait for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_rmqha import features
from pytest_rmqha.agreement.reader import read_load
from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.common.files import (
    adopt_deployment_series,
    adopt_series,
    collect_problems,
    is_series_stated,
    read_deployment_topology,
    refuse_old_image,
    resolve_store,
)
from pytest_rmqha.backends.containers.differences import substitutions
from pytest_rmqha.backends.containers.docker import endpoint, engine_check, leftovers
from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS, Engine
from pytest_rmqha.backends.containers.images import broker_image, next_version
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.backends.containers.network.addresses import allocate
from pytest_rmqha.backends.protocol import MachineSize
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import HarnessError, ToolFailed, UserInputError
from pytest_rmqha.importers.common.cluster_state import has_stock_brokers, refuse_unknown_flags
from pytest_rmqha.importers.compose.images.broker_image import is_official, read_version
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.releases.series import find_series, is_patch_release, remove_patch
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.results.runs.folder import refuse_unwritable
from pytest_rmqha.settings.folder_kinds import mentioning_config_option
from pytest_rmqha.settings.image_spec import official_image
from pytest_rmqha.settings.inputs import import_deployment
from pytest_rmqha.settings.settings import ASSUMED, Settings, image_overrides, list_image_specs

if TYPE_CHECKING:
    from pytest_rmqha.backends.containers.stack import Stack

CAPABILITIES = frozenset({"disposable", "links", "disks"})
HAS_PREFLIGHT = True
INFO_TIMEOUT = 10


def read_topology(settings: Settings) -> Topology:
    return declared_topology(settings, with_docker=True)


def preview_topology(settings: Settings) -> Topology:
    return declared_topology(settings, with_docker=False)


def declared_topology(settings: Settings, *, with_docker: bool = True) -> Topology:
    """Return the deployment's topology. ``with_docker`` lets Compose validate a file that runs as it is written."""
    read_with_compose = None
    if with_docker:
        from pytest_rmqha.backends.containers.docker import compose

        read_with_compose = compose.read_config
    with mentioning_config_option(settings):
        return read_deployment_topology(settings, validate_files, read_with_compose)


def resolve_series(settings: Settings, topology: Topology) -> Settings:
    """Return the settings with the release series of the broker image and of the upgrade target resolved.

    Raise UserInputError if they conflict with the selected version, metadata store or upgrade path.
    """
    image = image_overrides(settings, topology).get("broker")
    version = image_store.detect_version(image) if image else ""
    if image and version:
        if not settings.image:
            refuse_old_image(import_deployment(settings, topology))
        if is_series_stated(settings) or find_series(version) is None:
            image_store.require_series(image, version, settings.version)
        settings = adopt_series(settings, version, image)
    else:
        with mentioning_config_option(settings):
            settings = adopt_deployment_series(settings, topology, validate_files)

    settings = resolve_store(settings, topology)
    deployment = import_deployment(settings, topology)
    if settings.is_series_detected and deployment.is_version_guessed and not settings.image:
        settings = replace(settings, sources={**settings.sources, "version": ASSUMED})
    # What a floating tag means on this machine says nothing about the user's brokers.
    image_release = read_version(image) if image and is_official(image) else version
    settings = settings.with_release(settings.asked_patch, deployment.stated_version, image_release, deployment.version)
    settings = _settle_asked_patch(settings, deployment.stated_version, version)
    if not settings.image and has_stock_brokers(deployment):  # otherwise an upgrade asks the brokers for their flags
        refuse_unknown_flags(deployment)
    if broker_image.prefers_official_image(settings, topology, deployment):
        settings = replace(settings, uses_official_image=image_store.is_present(official_image(settings.version)))
    return next_version.resolve_upgrade(settings, version or settings.version, image)


def _settle_asked_patch(settings: Settings, stated: str, image_version: str) -> Settings:
    """Return the settings with the patch release of an option or ``rmqha.yaml``, unless the image is known to be it."""
    asked = settings.asked_patch
    if settings.is_series_detected and is_patch_release(stated) and remove_patch(stated) == settings.version:
        asked = stated
    return replace(settings, asked_patch="" if asked == image_version else asked)


def pull_official_image(
    settings: Settings, topology: Topology, *, registry: str | None, say: Callable[[str], None]
) -> Settings:
    """Try to pull the official broker image if the stack prefers it. Return the settings with the image to use."""
    is_preferred = broker_image.prefers_official_image(settings, topology, import_deployment(settings, topology))
    if settings.uses_official_image or settings.reuse or not is_preferred:
        return settings
    with_official = replace(settings, uses_official_image=True)
    specs = list_image_specs(with_official, topology, roles=["broker"])
    try:
        image_store.ensure(specs, registry=registry, say=say)
    except (UserInputError, ToolFailed):  # the puller has reported the reason
        say(f"broker: using Debian's build of RabbitMQ {settings.version} in place of the official image")
        return settings
    return with_official


def require_images(settings: Settings, topology: Topology) -> Mapping[str, str]:
    """Return the image of each role. Raise UserInputError if one is missing, or the broker's is of another series."""
    images = image_store.require_present(list_image_specs(settings, topology))
    image_store.check_series(images["broker"], settings.version)
    return images


def make_stack(
    settings: Settings, files: Configuration, run: str, reports: Path, say: Callable[[str], None] = lambda _: None
) -> Stack:
    """Create the stack without starting it, after checking the images and removing the leftovers of dead runs.

    With ``--rmq-reuse``, return the kept stack, with the secrets read from its containers.
    """
    from pytest_rmqha.backends.containers import kept
    from pytest_rmqha.backends.containers.images import haproxy_image
    from pytest_rmqha.backends.containers.images.member_images import build_members
    from pytest_rmqha.backends.containers.members.disks import measure_room
    from pytest_rmqha.backends.containers.stack import Stack

    topology = files.topology
    images = require_images(settings, topology)
    leftovers.sweep(say)
    balancer_image = haproxy_image.choose_image(settings, files, images, say)
    notes = haproxy_image.describe_choice(images["balancer"], balancer_image)
    images = {**images, "balancer": balancer_image}

    name = settings.reuse or run
    secrets = Secrets()
    if settings.reuse and name in kept.kept_runs():
        secrets = kept.read_secrets(Engine(name))
    learn(secrets.own)

    load = read_load(settings.agreement) if settings.agreement else None
    return Stack(
        run=name,
        topology=topology,
        images=images,
        configuration=files,
        reports=reports,
        timeline=Timeline(),
        series=settings.series,
        secrets=secrets,
        dump_policy=settings.dump,
        upgrade_path=next_version.prepare_path(settings, files, images),
        built_images=build_members(files, images),
        notes=notes,
        rolls_out=settings.rollout,
        disk_room=0 if settings.disks == "off" else measure_room(load),
        hides_image_settings=broker_image.hides_image_settings(settings, topology, files.deployment),
    )


def validate_files(files: Configuration, problems: Problems | None = None) -> None:
    """Raise UserInputError for a configuration that cannot be tested, as far as the files alone show."""
    problems = problems or Problems()
    with problems.collecting():
        allocate(files.topology)
    collect_problems(files, problems)
    problems.raise_if_any()


def validate_machine(settings: Settings, topology: Topology) -> None:
    """Raise UserInputError unless the reports folder, the engine and the images are usable. Nothing is changed."""
    refuse_unwritable(settings.reports)
    engine_check.require_engine()
    require_images(settings, topology)
    next_version.require_upgrade_images(settings, import_deployment(settings, topology).software)
    if settings.app is not None:
        application = features.load("read_application")(settings.app)
        features.load("require_application_images")(application)


def measure_machine() -> MachineSize | None:
    """Return the size of the engine's machine, or None if the engine does not tell it."""
    try:
        info = endpoint.connect(INFO_TIMEOUT).info()
    except (UserInputError, HarnessError, *ENGINE_ERRORS):  # the start of the stack reports it
        return None
    if not info.get("NCPU") or not info.get("MemTotal"):
        return None
    return MachineSize(cores=info["NCPU"], memory=info["MemTotal"], kernel=info.get("KernelVersion", ""))


def describe_machine() -> str:
    return endpoint.describe()


def warn_if_busy(settings: Settings, say: Callable[[str], None]) -> None:
    from pytest_rmqha.backends.containers.docker import doctor

    if settings.reuse:  # a kept stack would count as other work
        return
    passed, detail = doctor.run(doctor.IDLE_CPU)
    if passed is False:
        say(f"WARNING: {detail}, so time limits may be undecided. To do: {doctor.IDLE_CPU.remedy}.")


def apply_settings(deployment: Deployment, settings: Settings) -> Deployment:
    return substitutions.apply_settings(deployment, settings)


def list_assumptions(files: Configuration, settings: Settings) -> list[Difference]:
    return substitutions.list_assumptions_as_run(files, settings)


def describe_brokers(settings: Settings, topology: Topology) -> Iterable[str]:
    differences = broker_image.describe_broker_image(settings, topology, import_deployment(settings, topology))
    return [difference.text for difference in differences]
