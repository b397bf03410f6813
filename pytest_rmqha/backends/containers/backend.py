"""Builds a stack from the settings: its topology, configuration and images. This is the ``Backend`` for containers."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.adapters.commit import read_commit
from pytest_rmqha.agreement.reader import read_load
from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.common.running import RunningStack
from pytest_rmqha.backends.containers import application, bring_up, broker_image, kept, next_version
from pytest_rmqha.backends.containers.adapters import engine_check, leftovers
from pytest_rmqha.backends.containers.adapters.engine import Engine
from pytest_rmqha.backends.containers.addresses import DISTRIBUTION_PORTS, allocate
from pytest_rmqha.backends.containers.building import build_images
from pytest_rmqha.backends.containers.disks import measure_room
from pytest_rmqha.backends.containers.images import store as image_store
from pytest_rmqha.backends.containers.images.spec import official_image
from pytest_rmqha.backends.containers.preflight import preflight
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.versions import check_running_version, image_tags, read_versions
from pytest_rmqha.config.compose import reader
from pytest_rmqha.config.deployment.application import read_application
from pytest_rmqha.config.deployment.compose.files import read_project
from pytest_rmqha.config.deployment.loader import load_deployment
from pytest_rmqha.config.deployment.overrides import read_overrides
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.deployment.servers.importer import ImportRefused
from pytest_rmqha.config.lint.consistency import require_distribution_port
from pytest_rmqha.config.lint.definitions import check_importable
from pytest_rmqha.config.lint.logins import require_password_login
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.folder import check_folder, compute_digests
from pytest_rmqha.config.loading.passwords import extract_secrets
from pytest_rmqha.config.rabbitmq.broker_environment import reject_duplicate_node_names
from pytest_rmqha.config.rabbitmq.plugins import require_management_plugin
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.config.source.findings import refuse
from pytest_rmqha.errors import HarnessError, ToolFailed, UserInputError
from pytest_rmqha.expectations.line import SERIES, Line, find_series
from pytest_rmqha.masking.known import learn
from pytest_rmqha.queues.limit import refuse_too_many_queues
from pytest_rmqha.runs.folder import refuse_unwritable
from pytest_rmqha.runs.records import Facts
from pytest_rmqha.runs.settings import (
    DEFAULT,
    OF_IMAGE,
    Settings,
    configuration_folders,
    image_overrides,
    list_image_specs,
)
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import Topology

CAPABILITIES = frozenset({"disposable", "links", "disks"})


@functools.cache
def read_deployment(path: Path) -> Deployment:
    """Import a deployment once, so that later edits affect only the next run."""
    return load_deployment(path)


def configuration(settings: Settings, topology: Topology) -> Configuration:
    """Check and load the run's configuration. Raise UserInputError if the user's folder does not fit the topology."""
    if settings.config is not None:
        check_folder(settings.config, topology)
    return unchecked_configuration(settings, topology)


def unchecked_configuration(settings: Settings, topology: Topology) -> Configuration:
    """Load the run's configuration without checking it, and register its secrets for masking."""
    if settings.deployment is not None:
        found = Configuration.of_deployment(read_deployment(settings.deployment))
    else:
        found = Configuration.read(topology, configuration_folders(settings), settings.config)
    read = [file for files in found.members.values() for file in files]
    learn(extract_secrets(read if found.imported is None else [*read, found.imported]))
    return found


def resolve_series(settings: Settings, topology: Topology) -> Settings:
    """Return the settings with the release series of the broker image and of the upgrade target resolved.

    Raise UserInputError if they conflict with the selected version, metadata store or upgrade path.
    """
    image = image_overrides(settings, topology).get("broker")
    version = image_store.detect_version(image) if image else ""
    is_stated = settings.sources["version"] != DEFAULT
    detected, source = version, image
    if image and version:
        if is_stated or find_series(version) is None:
            image_store.require_series(image, version, settings.broker_series)
    elif settings.deployment is not None and not is_stated:
        # The default series is never assumed for a deployment: behaviour differs too much.
        deployment = read_deployment(settings.deployment)
        detected, source = deployment.version, "the deployment"
        if find_series(detected) is None:
            _report_all(Problems(), deployment, needs_version=True)
    if find_series(detected) is not None:
        sources = settings.sources if is_stated else {**settings.sources, "version": f"{OF_IMAGE}{source}"}
        settings = replace(settings.with_version(detected), sources=sources)
    if not image and settings.servers is None:
        settings.refuse_unknown_series()
    if settings.deployment is not None and not settings.store and len(Line(settings.version).stores) > 1:
        settings = replace(settings, store=read_deployment(settings.deployment).store or None)
    settings.refuse_other_store()
    bring_up.refuse_ram_nodes(topology, settings.line)
    if _prefers_official_image(settings, topology):
        settings = replace(settings, uses_official_image=image_store.is_present(official_image(settings.version)))
    return next_version.resolve_upgrade(settings, version or settings.broker_series)


def _prefers_official_image(settings: Settings, topology: Topology) -> bool:
    deployment = read_deployment(settings.deployment) if settings.deployment is not None else None
    return broker_image.prefers_official_image(settings, topology, deployment)


def pull_official_image(
    settings: Settings, topology: Topology, *, registry: str | None, say: Callable[[str], None]
) -> Settings:
    """Try to pull the official broker image if the stack prefers it. Return the settings with the image to use."""
    if settings.uses_official_image or settings.reuse or not _prefers_official_image(settings, topology):
        return settings
    with_official = replace(settings, uses_official_image=True)
    specs = [spec for spec in list_image_specs(with_official, topology) if spec.role == "broker"]
    try:
        image_store.ensure(specs, registry=registry, say=say)
    except (UserInputError, ToolFailed):  # the puller has reported the reason
        say(f"broker: using Debian's build of RabbitMQ {settings.version} in place of the official image")
        return settings
    return with_official


def _report_all(problems: Problems, deployment: Deployment, *, needs_version: bool) -> None:
    """Raise the problems together with those of the later checks, so that one round of corrections is enough."""
    if needs_version and not (deployment.version and find_series(deployment.version)):
        stated = read_overrides(deployment.folder)
        what = f"RabbitMQ version of {deployment.folder}" + f" in {stated.locate('version')}" * bool(stated.version)
        got = deployment.version or "no version in any of its files"
        remedy = (
            "add --rmq-version=SERIES, write 'version: SERIES' in rmqha.yaml, or add a definitions export to the folder"
        )
        problems.add(UserInputError(what, got, f"one of the release series {', '.join(SERIES)}", remedy))
    files = Configuration.of_deployment(deployment)
    learn(extract_secrets([file for own in files.members.values() for file in own]))
    validate_files(files, problems)


def require_images(settings: Settings, topology: Topology) -> Mapping[str, str]:
    """Return the image of each role. Raise UserInputError if one is missing, or the broker's is of another series."""
    images = image_store.require_present(list_image_specs(settings, topology))
    image_store.check_series(images["broker"], settings.version)
    return images


def build_members(files: Configuration, images: Mapping[str, str]) -> dict[str, str]:
    """Build the members that have a Dockerfile on the image of their role, and return their tags by service."""
    services = files.deployment.services if files.deployment is not None else {}
    builds = {name: service.build for name, service in services.items() if service.build is not None}
    return build_images(builds, {name: images["broker" if name in files.brokers else "balancer"] for name in builds})


def make_stack(
    settings: Settings, files: Configuration, run: str, reports: Path, say: Callable[[str], None] = lambda _: None
) -> Stack:
    """Create the stack without starting it, after checking the images and removing the leftovers of dead runs.

    With ``--rmq-reuse``, return the kept stack, with the secrets read from its containers.
    """
    topology = files.topology
    images = require_images(settings, topology)
    leftovers.sweep(say)
    name, secrets = run, Secrets()
    if settings.reuse:
        name = settings.reuse
        if name in kept.kept_runs():
            secrets = kept.read_secrets(Engine(name))
    learn(secrets.own)
    load = read_load(settings.agreement) if settings.agreement else None
    return Stack(
        run=name,
        topology=topology,
        images=images,
        configuration=files,
        compose_file=settings.topology_file,
        reports=reports,
        timeline=Timeline(),
        line=settings.line,
        secrets=secrets,
        dump_policy=settings.dump,
        next_version=next_version.next_version(settings, files),
        built_images=build_members(files, images),
        rolls_out=settings.rollout,
        disk_room=0 if settings.disks == "off" else measure_room(load),
        hides_image_settings=broker_image.hides_image_settings(settings, topology, files.deployment),
    )


def run_preflight(stack: Stack, settings: Settings) -> list[str]:
    """Run the preflight on the user's files (about 3 s). Return its warnings, or raise UserInputError on errors."""
    if settings.own_files is None or settings.reuse:
        return []
    labels = stack.engine.helper_labels
    found = preflight(
        stack.topology,
        {**stack.images, **stack.built_images},
        stack.config_files,
        labels,
        settings.version,
        imported=stack.imported,
    )
    found += check_importable(stack.imported, settings.version) if stack.imported is not None else []
    refuse(found)
    return [str(finding) for finding in found]


def describe_files(stack: RunningStack) -> Facts:
    """Return the manifest entries that need no running stack: file digests and the commit of the user's folder."""
    files = stack.config_files
    facts: Facts = {"config_sha256": {member: compute_digests(files[member]) for member in files}}
    if stack.imported is not None:
        facts["imported_sha256"] = {stack.imported.name: stack.imported.sha256}
    own = stack.configuration.own
    if own is not None and (commit := read_commit(own)) is not None:
        facts["config_commit"] = commit
    return facts


def describe_stack(stack: Stack, app: Path | None = None) -> Facts:
    """Return the manifest entries of a running stack: bring-up times, versions, and its images with those of the application."""
    services = read_application(app).services if app else {}
    tags = {application.PREFIX + name: one.image for name, one in services.items() if one.build is None}
    return {
        "bring_up": {label: round(took, 1) for label, took in stack.took.items()},
        "images": {**stack.engine.image_digests(), **{name: stack.engine.image_id(tag) for name, tag in tags.items()}},
        "image_tags": {**image_tags(stack.engine), **tags},
        "made_of": {"compose": stack.compose_digest},
        "stack": read_versions(stack),
    }


def start_stack(stack: Stack, settings: Settings) -> None:
    """Start the stack, or attach to the kept one. Its files are saved first, in case it never becomes healthy."""
    stack.keep_files()
    if settings.reuse:
        kept.attach(stack)
    else:
        stack.up()
    check_running_version(stack, settings)


def keep_stack(stack: Stack) -> list[str]:
    """Leave the stack running, and return the instructions for using and removing it."""
    # If the original files cannot be restored, the stack is kept as it is: attaching checks its files.
    with contextlib.suppress(HarnessError):
        stack.enter_variant(None)
    return list(kept.keep(stack))


def validate_files(files: Configuration, problems: Problems | None = None, *, is_copy: bool = True) -> None:
    """Raise UserInputError for a configuration that cannot be tested, as far as the files alone show."""
    problems = problems or Problems()
    checks: list[Callable[[], object]] = [
        lambda: allocate(files.topology),
        lambda: refuse_too_many_queues(files.queue_count),
        lambda: reject_duplicate_node_names(files.node_names),
    ]
    for broker_files in files.brokers.values():
        required = (require_password_login, require_management_plugin)
        checks += [functools.partial(check, broker_files) for check in required]
    checks.append(lambda: files.services)
    for broker_files in files.brokers.values() if files.topology.links and is_copy else ():
        checks.append(functools.partial(require_distribution_port, broker_files, DISTRIBUTION_PORTS["dist"]))
    for check in checks:
        with problems.collecting():
            check()
    problems.raise_if_any()


def validate_application(file: Path, files: Configuration) -> None:
    """Raise UserInputError unless the application's file is usable, and it is clear which vhost it belongs to."""
    application.choose_vhost(read_application(file), files)


def validate_machine(settings: Settings, topology: Topology) -> None:
    """Raise UserInputError unless the reports folder, the engine and the images are usable. Nothing is changed."""
    refuse_unwritable(settings.reports)
    engine_check.require_engine()
    require_images(settings, topology)
    next_version.require_upgrade_image(settings)
    if settings.app is not None:
        application.require_images(read_application(settings.app))


def declared_topology(settings: Settings, *, with_docker: bool = True) -> Topology:
    """Return the topology of the deployment or the Compose file. ``with_docker``, Compose itself reads and validates it."""
    if settings.deployment is not None:
        try:
            return read_deployment(settings.deployment).topology
        except ImportRefused as refusal:
            needs_version = settings.sources["version"] == DEFAULT and not settings.image
            _report_all(refusal.problems, refusal.draft, needs_version=needs_version)
            raise
    file = settings.topology_file
    if with_docker:
        from pytest_rmqha.backends.containers.adapters.compose import read_config

        return reader.from_compose(read_config(file, {}), settings.topology_name)
    return reader.from_compose(read_project([file]), settings.topology_name)
