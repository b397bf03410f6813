"""Loads and checks the user's files, and finds their release series, as far as every back end does it alike."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import chain
from pathlib import Path

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import (
    Draft,
    Untestable,
    advise,
)
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.deployment.files.passwords import register_secrets
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.haproxy.variables import expand_haproxy_config
from pytest_rmqha.formats.rabbitmq.broker_environment import read_compose_arguments, reject_duplicate_node_names
from pytest_rmqha.formats.rabbitmq.plugins import require_management_plugin
from pytest_rmqha.importers.common.cluster_state import refuse_impossible_store
from pytest_rmqha.importers.common.versions import advise_unknown_version, choose_step_to_series, choose_testable_series
from pytest_rmqha.importers.compose.images.broker_image import read_version
from pytest_rmqha.importers.importer import ImportRefused
from pytest_rmqha.importers.kubernetes.search import explain_other_cluster
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.importers.refusals.damaged_files import reject_damaged_members
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.limit import refuse_too_many_queues
from pytest_rmqha.model.releases import SERIES, parse_version
from pytest_rmqha.model.releases.series import Series, find_series, format_series
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.rules.preflight.logins import require_password_login
from pytest_rmqha.settings.inputs import ComposeReader, import_deployment, import_for_series, read_topology
from pytest_rmqha.settings.settings import DEFAULT, OF_IMAGE, Settings

SUPPORTED_SERIES = f"one of the release series {', '.join(SERIES)}"

FileValidator = Callable[[Configuration, Problems], None]
"""A back end's check of the files. It raises what it finds together with the problems that it is given."""


def read_deployment_topology(
    settings: Settings, validate: FileValidator, read_compose: ComposeReader | None = None
) -> Topology:
    """Return the deployment's topology. If the import is refused, raise all that is wrong with the files at once."""
    try:
        return read_topology(settings, read_compose)
    except ImportRefused as refusal:
        if not is_series_stated(settings) and not settings.image:
            _check_version(refusal.draft, refusal.problems)
        _raise_with_later_problems(refusal.draft, refusal.problems, validate)
        raise


def load_configuration(settings: Settings, topology: Topology, *, checks_layout: bool = True) -> Configuration:
    """Load the files, and register their secrets. Raise UserInputError if they do not fit the topology, or a run."""
    configuration = Configuration.of_deployment(import_for_series(settings, topology, checks_layout=checks_layout))
    reject_damaged_members(configuration)
    if not settings.plan:
        refuse_too_many_queues(configuration.queue_count)
    files = list(chain.from_iterable(configuration.members.values()))
    if configuration.imported is not None:
        files.append(configuration.imported)
    for balancer_files in configuration.balancers.values():
        files += expand_haproxy_config(balancer_files)  # a variable may hold a password
    for broker_files in configuration.brokers.values():
        if arguments := read_compose_arguments(broker_files):  # findings quote them like the lines of a file
            files.append(arguments)
    register_secrets(files, names=[topology.format_fields(), *(file.target for file in files)])
    return configuration


def collect_problems(files: Configuration, problems: Problems) -> None:
    """Add to ``problems`` the reasons why no back end can test these files."""
    with problems.collecting():
        reject_duplicate_node_names(files.node_names)
    for broker_files in files.brokers.values():
        with problems.collecting():
            require_password_login(broker_files)
        with problems.collecting():
            require_management_plugin(broker_files)
    with problems.collecting():
        _ = files.services  # reading the endpoints raises if they are unusable


def is_series_stated(settings: Settings) -> bool:
    return settings.sources["version"] != DEFAULT


def adopt_series(settings: Settings, version: str, source: str) -> Settings:
    """Return the settings with the series of a version that was found in ``source``, if that series is supported."""
    if find_series(version) is None:
        return settings
    if not is_series_stated(settings):
        sources = {**settings.sources, "version": f"{OF_IMAGE}{source}"}
        settings = replace(settings, sources=sources, is_series_detected=True)
    return settings.with_version(version)


def adopt_deployment_series(settings: Settings, topology: Topology, validate: FileValidator) -> Settings:
    """Return the settings with the deployment's series, unless they state one. Raise UserInputError if it has none.

    The default series is assumed only with reference files, because the series behave too differently.
    """
    deployment = import_deployment(settings, topology)
    if deployment.uses_reference_files:
        return settings
    if not settings.image:
        refuse_old_image(deployment)
    if is_series_stated(settings):
        return settings
    if find_series(deployment.version) is None:
        problems = Problems()
        _check_version(deployment, problems)
        _raise_with_later_problems(deployment, problems, validate)
    return adopt_series(settings, deployment.version, "the deployment")


def resolve_store(settings: Settings, topology: Topology) -> Settings:
    """Return the settings with their metadata store. Raise UserInputError if the series or node types rule it out."""
    deployment = import_deployment(settings, topology)
    if deployment.store and not settings.store:
        if not deployment.version:  # the import could not check it
            refuse_impossible_store(read_overrides(deployment.folder), settings.version)
        if len(Series(settings.version).stores) > 1:
            settings = replace(settings, store=deployment.store)
    settings.refuse_other_store()
    refuse_ram_nodes(topology, settings.series)
    return settings


def refuse_ram_nodes(topology: Topology, series: Series) -> None:
    """Raise UserInputError if the topology has RAM nodes and the release series does not support them."""
    ram = [broker.service for broker in topology.brokers if broker.node_type == "ram"]
    if not ram or series.has_ram_nodes:
        return
    supported = format_series([name for name in SERIES if Series(name).has_ram_nodes])
    raise UserInputError(
        f"node types of topology {topology.name}",
        f"RAM nodes ({', '.join(ram)}) with RabbitMQ {series}",
        f"disc nodes only, or one of the release series {supported}",
        "select another series with --rmq-version, or use a topology without RAM nodes",
    )


def _check_version(deployment: Deployment, problems: Problems) -> None:
    if deployment.version and find_series(deployment.version):
        return
    overrides = read_overrides(deployment.folder)
    what = f"RabbitMQ version of {deployment.folder}"
    if overrides.version:
        what += f" in {overrides.locate('version')}"
    if not deployment.version:
        advice = advise_unknown_version(deployment, _find_named_path(deployment))
        note = "You can also add --rmq-version=SERIES, or add a definitions export to the folder"
        got = "no version in the files that the brokers use"
        alternatives = [advice]
        # A stated version would select the other files, although the resources are more likely to be deployed.
        other = None if deployment.orchestration else explain_other_cluster(deployment.folder)
        if other is not None and other.advice and not isinstance(other.advice[0].steps[0], Untestable):
            got = f"brokers without a version, and {other.got}"
            brokers = format_list([broker.service for broker in deployment.topology.brokers])
            alternatives = [*other.advice, replace(advice, when=f"to test {brokers} instead, {advice.when}")]
        problems.add(UserInputError(what, got, SUPPORTED_SERIES, alternatives, note=note))
        return
    problems.add(_explain_unsupported_version(deployment, what, deployment.version))


def refuse_old_image(deployment: Deployment) -> None:
    """Raise UserInputError if the tag names a series that is too old. Stating another would not change the image."""
    image = dict(deployment.topology.images).get("broker", "")
    version = read_version(image) if image else ""
    if version and parse_version(version) < parse_version(SERIES[0]):
        raise _explain_unsupported_version(deployment, f"RabbitMQ version of {image}", version)


def _explain_unsupported_version(deployment: Deployment, what: str, version: str) -> UserInputError:
    """Return the error with the way to test the same files on the nearest supported series."""
    series = choose_testable_series(version)
    step = choose_step_to_series(deployment, series, _find_named_path(deployment))

    when = "" if isinstance(step, Untestable) else f"to test the same files on RabbitMQ {series}"
    is_own_image = not isinstance(step, Draft)
    note = "If the tag is not RabbitMQ's version, pull the image, so that the run can ask it" if is_own_image else ""
    got = f"{version}, which is not supported"
    return UserInputError(what, got, SUPPORTED_SERIES, [advise(step, when=when)], note=note)


def _find_named_path(deployment: Deployment) -> Path:
    """Return the folder or the file that a command must name to select this deployment."""
    lists_files = bool(read_overrides(deployment.folder).compose)
    return deployment.folder if lists_files else deployment.main_file or deployment.folder


def _raise_with_later_problems(deployment: Deployment, problems: Problems, validate: FileValidator) -> None:
    """Raise the problems together with those of the later checks, so that one round of corrections is enough."""
    files = Configuration.of_deployment(deployment)
    register_secrets(list(chain.from_iterable(files.members.values())), names=[deployment.topology.format_fields()])
    validate(files, problems)
