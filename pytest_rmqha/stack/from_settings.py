"""A stack as the settings ask for it: its images, its folders of configuration, its own place on the engine."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.adapters import engine_check, leftovers
from pytest_rmqha.adapters.commit import commit_of
from pytest_rmqha.adapters.engine import Engine
from pytest_rmqha.config.compose import reader
from pytest_rmqha.config.compose.env_files import PROJECT, known_variables, project_name
from pytest_rmqha.config.compose.interpolation import interpolated
from pytest_rmqha.config.compose.secrets import learn_project
from pytest_rmqha.config.compose.services import as_composed
from pytest_rmqha.config.lint.consistency import refuse_another_port
from pytest_rmqha.config.lint.definitions import importable
from pytest_rmqha.config.lint.logins import refuse_without_passwords
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.folder import check_folder, digests
from pytest_rmqha.config.loading.passwords import passwords_of
from pytest_rmqha.config.rabbitmq.broker_environment import refuse_same_node
from pytest_rmqha.config.rabbitmq.plugins import refuse_without_management
from pytest_rmqha.config.source.findings import refuse
from pytest_rmqha.config.source.yaml_loader import TabTolerantLoader
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import line_for
from pytest_rmqha.images import store as image_store
from pytest_rmqha.images.spec import wanted
from pytest_rmqha.masking.known import learn
from pytest_rmqha.masking.words import stated_under
from pytest_rmqha.runs.folder import refuse_unwritable
from pytest_rmqha.runs.settings import DEFAULT, OF_IMAGE, Settings, configuration_folders, image_overrides
from pytest_rmqha.stack import bring_up, joining, kept, next_version
from pytest_rmqha.stack.accounts import Secrets
from pytest_rmqha.stack.definitions import refuse_too_many_queues
from pytest_rmqha.stack.override import DISTRIBUTION_PORTS, refuse_without_room
from pytest_rmqha.stack.preflight import preflight
from pytest_rmqha.stack.stack import Stack
from pytest_rmqha.stack.versions import check_running_version, image_tags
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import Topology


def configuration(settings: Settings, topology: Topology) -> Configuration:
    """The files that a run stands on. UserInputError where the folder of somebody's own is not one for these members."""
    if settings.config is not None:
        check_folder(settings.config, topology)
    return unchecked_configuration(settings, topology)


def unchecked_configuration(settings: Settings, topology: Topology) -> Configuration:
    """What the files state as a secret is masked from now on."""
    found = Configuration.read(topology, configuration_folders(settings), settings.config)
    read = [file for files in found.members.values() for file in files]
    learn(passwords_of(read if found.imported is None else [*read, found.imported]))
    return found


def on_its_line(settings: Settings, topology: Topology) -> Settings:
    """With the line of the brokers' image where somebody brought one that says it, and with that of the image to upgrade to.

    UserInputError if another was stated, if the line can't run on the metadata store that was asked for, or can't be upgraded so.
    """
    image = image_overrides(settings, topology).get("broker")
    version = image_store.version_in(image) if image else ""
    if image and version:
        fitting = line_for(version)
        is_stated = settings.sources["version"] != DEFAULT
        if is_stated or fitting is None:
            image_store.refuse_another_line(image, version, settings.version)
        sources = settings.sources if is_stated else {**settings.sources, "version": f"{OF_IMAGE}{image}"}
        settings = replace(settings, version=fitting or settings.version, sources=sources)
    settings.refuse_other_store()
    joining.refuse_ram_nodes(topology, settings.line)
    return next_version.settled(settings, version or settings.version)


def make_stack(
    settings: Settings, files: Configuration, run: str, reports: Path, say: Callable[[str], None] = lambda _: None
) -> Stack:
    """The stack, not yet up: images are there or UserInputError; what dead runs left is swept.

    With ``--rmq-reuse`` it is the kept run's stack, with the secrets that stand in its containers.
    """
    topology = files.topology
    images = image_store.present(wanted(settings.version, image_overrides(settings, topology)))
    image_store.check_line(images["broker"], settings.version)
    leftovers.sweep(say)
    name, secrets = run, Secrets()
    if settings.reuse:
        name = settings.reuse
        if name in kept.kept_runs():
            secrets = kept.secrets_of(Engine(name), topology)
    learn(secrets.own)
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
        next_version=next_version.next_version(settings, topology),
    )


def checked(stack: Stack, settings: Settings) -> list[str]:
    """What the programs' own checkers say of somebody's files, a line a finding; UserInputError where one refuses its file.

    Nothing of the stack is started yet; the checkers run in containers of their own (about 3 s).
    """
    if settings.config is None or settings.reuse:
        return []
    bring_up.refuse_clash(stack)
    labels = stack.engine.helper_labels
    found = preflight(
        stack.topology, stack.images, stack.config_files, labels, settings.version, imported=stack.imported
    )
    found += importable(stack.imported, settings.version) if stack.imported is not None else []
    refuse(found)
    return [str(finding) for finding in found]


def facts_of_files(stack: Stack) -> dict[str, object]:
    """For the manifest, whether the stack comes up or not: SHA-256s of its files, and the commit of somebody's own folder."""
    facts: dict[str, object] = {
        "config_sha256": {member: digests(files) for member, files in stack.config_files.items()}
    }
    if stack.imported is not None:
        facts["imported_sha256"] = {stack.imported.name: stack.imported.sha256}
    own = stack.configuration.own
    if own is not None and (commit := commit_of(own)) is not None:
        facts["config_commit"] = commit
    return facts


def facts_of(stack: Stack) -> dict[str, object]:
    """For the manifest, once the stack stands: where the bring-up's time went, and its images."""
    return {
        "bring_up": {label: round(took, 1) for label, took in stack.took.items()},
        "images": dict(stack.engine.image_digests()),
        "image_tags": dict(image_tags(stack.engine)),
        "made_of": {"compose": stack.compose_digest},
    }


def stand_up(stack: Stack, settings: Settings) -> None:
    """Steady state, of a new stack or of the kept one. Its files are in the run's folder even if it never gets there."""
    stack.keep_files()
    if settings.reuse:
        kept.attach(stack)
    else:
        stack.up()
    check_running_version(stack, settings)


def refuse_files(files: Configuration) -> None:
    """What files alone tell, without an engine: the subnet's room, the port of the links, and ways in that the run can't go."""
    refuse_without_room(files.topology)
    refuse_too_many_queues(files.queue_count)
    refuse_same_node(files.node_names)
    for of_broker in files.brokers.values():
        refuse_without_passwords(of_broker)
        refuse_without_management(of_broker)
    _ = files.services
    if files.topology.links:
        for of_broker in files.brokers.values():
            refuse_another_port(of_broker, DISTRIBUTION_PORTS["dist"])


def refuse_machine(settings: Settings, topology: Topology) -> None:
    """What a real stack needs: room for its evidence, an engine that can be worked with, its images. Only looks."""
    refuse_unwritable(settings.reports)
    engine_check.require_engine()
    found = image_store.present(wanted(settings.version, image_overrides(settings, topology)))
    image_store.check_line(found["broker"], settings.version)
    next_version.refuse_without_image(settings)


def declared_topology(settings: Settings, *, with_docker: bool) -> Topology:
    """The shape that the compose file declares; without docker a file that includes or extends others can't be read."""
    file = settings.topology_file
    if with_docker:
        from pytest_rmqha.adapters.compose import read_config

        return reader.from_compose(read_config(file, {}), settings.topology_name)
    learn_project(file)
    try:
        config = yaml.load(file.read_bytes(), TabTolerantLoader)  # noqa: S506 - a SafeLoader
    except (OSError, ValueError, yaml.YAMLError) as error:
        raise UserInputError("compose file", str(file), "a readable compose file", f"correct it: {error}") from None
    if not isinstance(config, dict):
        raise UserInputError("compose file", str(file), "a mapping with services and networks", "name a compose file")
    config = _filled_in(config, file)
    learn(stated_under(config))
    services = config.get("services")
    bodies = services.values() if isinstance(services, dict) else ()
    if "include" in config or any(isinstance(body, dict) and "extends" in body for body in bodies):
        raise UserInputError(
            "compose file",
            f"{file} includes or extends other files",
            "a file that can be read without docker",
            f"give the plan the merged file: docker compose -f {file} config > merged.yaml",
        )
    return reader.from_compose(config, settings.topology_name)


def _filled_in(config: dict[str, Any], file: Path) -> dict[str, Any]:
    """With its variables, as compose knows them, and its services as compose would start them."""
    known = known_variables(file, os.environ, Path.cwd())
    name = interpolated(config.get("name"), known, file, "name")
    known.setdefault(PROJECT, project_name(file, name))
    filled = {key: interpolated(value, known, file, str(key)) for key, value in config.items()}
    return as_composed(filled, file, known)
