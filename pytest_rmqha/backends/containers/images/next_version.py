"""Resolves ``--rmq-upgrade-to`` and ``--rmq-upgrade-via`` to steps, each with an image and configuration files."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from pytest_rmqha.backends.common.upgrade_files import find_software_at, load_files_for
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import BrokerSoftware
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.images.broker_image import is_official, name_management_image
from pytest_rmqha.importers.kubernetes.pod.workload import is_private_build
from pytest_rmqha.model.releases import PACKAGED, SERIES, upgrades
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.releases.upgrade_steps import StepKind, UpgradeStep, Waypoint, plan_upgrade, select_broker_steps
from pytest_rmqha.settings.image_spec import ImageSpec, image_specs, official_image
from pytest_rmqha.settings.settings import Settings

OPTION = "--rmq-upgrade-to"
VIA_OPTION = "--rmq-upgrade-via"


@dataclass(frozen=True)
class BrokerVersion:
    """A version of RabbitMQ, with the files and built images of the stack that runs it."""

    image: str
    series: Series
    release: Release

    @property
    def files(self) -> Configuration:
        return self.release.configuration

    def with_files(self, files: Configuration) -> BrokerVersion:
        return replace(self, release=replace(self.release, configuration=files))


@dataclass(frozen=True)
class UpgradePath:
    """The steps of an upgrade, and the version that each rolling upgrade among them installs."""

    steps: tuple[UpgradeStep, ...]
    versions: Mapping[UpgradeStep, BrokerVersion]

    @property
    def target(self) -> BrokerVersion:
        return list(self.versions.values())[-1]


def resolve_upgrade(settings: Settings, running: str, image: str | None = None) -> Settings:
    """Return the settings with the steps from the version ``running``. Raise UserInputError if there is no path.

    ``image`` is the one that the brokers start on, if the deployment or an option names it.
    There are no steps yet if the version of an image is unknown, as it may be before the image is pulled.
    """
    target = settings.upgrade_to
    if target is None:
        return settings
    if settings.reuse is not None:
        raise UserInputError(
            OPTION,
            f"{target} with --rmq-reuse={settings.reuse}",
            "a new stack, which is removed after the upgrade",
            "omit one of the two options",
        )

    waypoints: list[Waypoint] = []
    previous = Waypoint(running, settings.image)
    for option, name in _list_requests(settings):
        if name in (previous.image, upgrades.series(previous.version)):
            expected = "a version other than the previous one" if waypoints else "a version other than the initial one"
            raise UserInputError(option, name, expected, "specify a later version")
        waypoint = Waypoint(name) if _is_series(name) else Waypoint(image_store.detect_version(name), name)
        if not waypoint.version:
            _refuse_stray_word(option, name)
            return settings
        upgrades.refuse_upgrade(previous.version, waypoint.version, option)
        waypoints.append(waypoint)
        previous = waypoint

    steps = plan_upgrade(settings.series, waypoints)
    if image and _has_official_tags(image):
        steps = tuple(_keep_registry_and_variant(step, image) for step in steps)
    return replace(settings, upgrade_line=steps[-1].after.name, upgrade_steps=steps)


def _is_series(series_or_image: str) -> bool:
    return upgrades.series(series_or_image) == series_or_image


def _has_official_tags(image: str) -> bool:
    """Return whether this is the official image or a mirror, unlike ``registry.example/rabbitmq:latest``."""
    return is_official(image) and ("management" in image or not is_private_build(image))


def _keep_registry_and_variant(step: UpgradeStep, initial_image: str) -> UpgradeStep:
    """Return the step with an image like the initial one. A Dockerfile for Alpine cannot be built on another."""
    if step.kind is not StepKind.BROKERS or step.image:
        return step
    image = name_management_image(initial_image, step.after.name)
    if image == official_image(step.after.name):
        return step
    return replace(step, image=image)


def _refuse_stray_word(option: str, name: str) -> None:
    """Raise UserInputError for a word such as ``newest``, which would be pulled as one of Docker's official images."""
    has_tag_or_owner = ":" in name or "/" in name
    if not has_tag_or_owner:
        expected = f"one of the series {', '.join(SERIES)}, or an image that declares its RABBITMQ_VERSION"
        raise UserInputError(option, name, expected, "name one of them, or an image such as rabbitmq:4.2-management")


def _list_requests(settings: Settings) -> list[tuple[str, str]]:
    """Return each series or image that the user has named, in order, after the option that names it."""
    requests = []
    if settings.upgrade_via:
        requests += [(VIA_OPTION, name) for name in settings.upgrade_via.split(",")]
    if settings.upgrade_to:
        requests.append((OPTION, settings.upgrade_to))
    return requests


def list_named_images(settings: Settings) -> list[ImageSpec]:
    """Return the images of the upgrade that the user has named. The steps depend on their versions."""
    names = [name for _, name in _list_requests(settings) if not _is_series(name)]
    return [_specify_broker(settings.version, name) for name in names]


def list_preferred_images(settings: Settings, software: BrokerSoftware) -> list[ImageSpec]:
    """Return the official images that replace Debian's builds if they are available."""
    return [_specify_broker(step.after.name, official=True) for step in _list_preferring_steps(settings, software)]


def list_broker_images(settings: Settings, software: BrokerSoftware) -> list[ImageSpec]:
    """Return the image of each step that upgrades the brokers."""
    preferring_steps = _list_preferring_steps(settings, software)
    specs = []
    for step in select_broker_steps(settings.upgrade_steps):
        is_preferred = step in preferring_steps and image_store.is_present(official_image(step.after.name))
        official = is_preferred or software is BrokerSoftware.IMAGE
        specs.append(_specify_broker(step.after.name, step.image, official=official))
    return specs


def _list_preferring_steps(settings: Settings, initial: BrokerSoftware) -> list[UpgradeStep]:
    """Return the steps that could run Debian's build, but take the official image if it is available."""
    steps = []
    for step in select_broker_steps(settings.upgrade_steps):
        software = find_software_at(step.after, settings.upgrade_steps, initial)
        has_choice = not step.image and software is not BrokerSoftware.IMAGE and step.after.name in PACKAGED
        if has_choice and software.prefers_official_image:
            steps.append(step)
    return steps


def _specify_broker(series: str, image: str | None = None, *, official: bool = False) -> ImageSpec:
    overrides = {"broker": image} if image else {}
    return next(spec for spec in image_specs(series, overrides, official=official) if spec.role == "broker")


def require_upgrade_images(settings: Settings, software: BrokerSoftware) -> None:
    """Raise UserInputError if an image of the upgrade is missing, of another series, or does not declare one."""
    step_images = list_broker_images(settings, software)
    for spec in [*list_named_images(settings), *step_images]:
        image_store.require_present([spec])
    for spec in step_images:
        _refuse_other_series(spec)
    for option, name in _list_requests(settings):
        if not _is_series(name) and not image_store.detect_version(name):
            raise UserInputError(
                option,
                f"{name}, which does not declare its RabbitMQ version",
                "an image that sets RABBITMQ_VERSION, as the official images do",
                "build it with ENV RABBITMQ_VERSION=<version>, or specify an official image or a release series",
            )


def _refuse_other_series(spec: ImageSpec) -> None:
    """Raise UserInputError if the image is not what its tag says. The script would name a release that did not run."""
    version = image_store.detect_version(spec.tag)
    if version and upgrades.series(version) != spec.series:
        raise UserInputError(
            f"image of RabbitMQ {spec.series}",
            f"{spec.tag}, which contains {version}",
            f"RabbitMQ {spec.series}.x",
            f"remove it with 'docker image rm {spec.tag}', so that the run pulls the real one",
        )


def prepare_path(settings: Settings, files: Configuration, images: Mapping[str, str]) -> UpgradePath | None:
    """Return the path of the upgrade, if there is one. A deployment's Dockerfiles are built on each version's image."""
    if not settings.upgrade_steps:
        return None
    from pytest_rmqha.backends.containers.images.member_images import build_members  # a plan does not need it

    versions = {}
    steps = select_broker_steps(settings.upgrade_steps)
    for step, spec in zip(steps, list_broker_images(settings, files.deployment.software), strict=True):
        series = settings.upgrade_steps[-1].after if step is steps[-1] else step.after
        # If a migration to Khepri ends the upgrade, the gate after it needs the reference files for Khepri.
        new_files = load_files_for(settings, files, series if settings.upgrade_first else step.after)
        built_images = build_members(new_files, {**images, "broker": spec.tag})
        versions[step] = BrokerVersion(spec.tag, series, Release(new_files, built_images))
    return UpgradePath(settings.upgrade_steps, versions)
