"""Completes the description of a deployment with what the options and the stack itself put in place of its parts."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.common.replaced_releases import is_broker_replaced, list_replaced_releases
from pytest_rmqha.backends.containers.differences.assumptions import list_assumptions
from pytest_rmqha.backends.containers.differences.balancer_notes import (
    describe_changes,
    describe_hosts,
    describe_reporters,
)
from pytest_rmqha.backends.containers.images.balancer_versions import describe_programs
from pytest_rmqha.backends.containers.images.broker_image import describe_broker_image
from pytest_rmqha.backends.containers.members.project import reads_log_file
from pytest_rmqha.backends.containers.members.restart_loop import MAX_RESTARTS, is_start_script
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.variable_gaps import describe_variable_gaps, list_variable_gaps
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.importers.compose.images.broker_image import is_official
from pytest_rmqha.importers.describe import Description, describe
from pytest_rmqha.model.findings.difference import (
    BALANCER_IMAGE,
    BROKER_IMAGE,
    FEATURE_FLAGS,
    Difference,
    DifferenceKind,
    Effect,
    list_locations,
    make_guess,
    make_substitution,
)
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import BY_SCRIPT, HAPROXY
from pytest_rmqha.settings.image_spec import ImageSpec, find_haproxy_series
from pytest_rmqha.settings.settings import Settings, list_image_specs

MAX_LEFTOVERS = 10
OPTIONS = {"broker": "--rmq-image", "balancer": "--rmq-balancer-image"}
IMAGE_SUBJECTS = {"broker": BROKER_IMAGE, "balancer": BALANCER_IMAGE}


def describe_as_run(deployment: Deployment, settings: Settings) -> Description:
    return describe(apply_settings(deployment, settings))


def apply_settings(deployment: Deployment, settings: Settings) -> Deployment:
    """Return the deployment with the differences of a copy that runs with these settings.

    Their release series must be resolved. The result has no ``version`` if they replace that of the files.
    """
    obsolete = _list_obsolete_subjects(deployment, settings)
    differences = [difference for difference in deployment.differences if difference.subject not in obsolete]

    series = settings.version
    stated_images = dict(deployment.topology.images)
    is_other_series = parse_version(deployment.version) != parse_version(series)
    if is_other_series and "broker" in stated_images and not settings.image:
        differences = [difference for difference in differences if not _is_guess_about_brokers(difference)]
        differences.append(make_guess(f"{stated_images['broker']} is RabbitMQ {series}. The run stops if it is not."))
    elif is_other_series and deployment.version and not is_broker_replaced(deployment, settings):
        text = f"RabbitMQ {series} replaces the deployment's version, {deployment.version}."
        differences.append(make_substitution(text))

    files = Configuration.of_deployment(deployment)
    balancer = _specify_balancer(deployment, settings)
    for gap in list_locations(list_replaced_releases(deployment, settings, find_haproxy_series(balancer.tag))):
        differences.append(make_substitution(f"{gap.why}. {gap.fix}"))
    differences += map(make_guess, describe_hosts(files, balancer.tag))
    differences += map(make_substitution, _describe_leftovers(files, series))
    differences += _describe_images(deployment, settings)
    if deployment.topology.balancers and balancer.override is None:
        differences.append(make_substitution(describe_programs(deployment.topology, balancer.tag)))
    differences += map(make_substitution, describe_changes(files, balancer.tag))
    differences += [make_substitution(text, effect=Effect.UNTESTED) for text in describe_reporters(files)]
    differences += [make_substitution(text, effect=Effect.ROUTINE) for text in _list_additions(deployment)]
    differences += map(make_guess, describe_variable_gaps(list_variable_gaps(files)))

    version = "" if settings.image or is_other_series else deployment.version
    return replace(deployment, version=version, differences=tuple(differences))


def _is_guess_about_brokers(difference: Difference) -> bool:
    return difference.kind is DifferenceKind.GUESS and difference.subject == BROKER_IMAGE


def list_assumptions_as_run(files: Configuration, settings: Settings) -> list[Difference]:
    return list_assumptions(files, _specify_balancer(files.deployment, settings).tag)


def _specify_balancer(deployment: Deployment, settings: Settings) -> ImageSpec:
    [spec] = list_image_specs(settings, deployment.topology, roles=["balancer"])
    return spec


def _describe_leftovers(files: Configuration, series: str) -> Iterator[str]:
    for file in files.definitions:
        if keys := list(files.find_leftovers(file, series).describe(read_definitions(file))):
            listed = format_list(keys, MAX_LEFTOVERS, "; ")
            yield f"The copy lacks what RabbitMQ {series} cannot import from {file.origin.name}: {listed}."


def _list_obsolete_subjects(deployment: Deployment, settings: Settings) -> list[str]:
    """Return the subjects of the importer's differences that do not hold with these settings."""
    subjects = [IMAGE_SUBJECTS[role] for role in _get_option_images(deployment, settings)]
    if settings.upgrade_first:  # the rehearsal starts with the deployment's own flags
        subjects.append(FEATURE_FLAGS)
    return subjects


def _get_option_images(deployment: Deployment, settings: Settings) -> dict[str, str]:
    """Return the images that options name, for the roles that the deployment has."""
    images = {}
    if settings.image:
        images["broker"] = settings.image
    if settings.balancer_image and deployment.topology.balancers:
        images["balancer"] = settings.balancer_image
    return images


def _describe_images(deployment: Deployment, settings: Settings) -> Iterator[Difference]:
    """Yield a substitution for each image that the deployment does not name itself."""
    topology = deployment.topology
    stated_images = dict(topology.images)
    for role, image in _get_option_images(deployment, settings).items():
        if role not in stated_images:
            yield make_substitution(f"{image} is the image of the {role}s ({OPTIONS[role]}).")
        elif image != stated_images[role]:
            yield make_substitution(f"{image} replaces {stated_images[role]} ({OPTIONS[role]}).")

    own_image = stated_images.get("broker")
    if own_image and settings.image not in (None, own_image) and not is_official(own_image):
        text = f"The settings, plugins and scripts that are built into {own_image} are NOT TESTED."
        yield make_substitution(text, effect=Effect.UNTESTED)

    yield from describe_broker_image(settings, topology, deployment)


def _list_additions(deployment: Deployment) -> Iterator[str]:
    """Yield a sentence for each thing that the run adds to the deployment, or does differently."""
    topology = deployment.topology
    brokers = [deployment.services[broker.service] for broker in topology.brokers]
    if deployment.needs_cookie:
        yield "The brokers share an Erlang cookie that is generated for the run."
    yield f"The run adds the administrator {ADMIN}, and users and virtual hosts for its load."
    if not all(map(reads_log_file, brokers)):
        yield "The brokers log to the console (RABBITMQ_LOGS=-), where the run reads their logs."
    yield "The brokers' schedulers are not bound to cores, because the brokers share a machine."
    if any(proxy.program == HAPROXY for proxy in topology.balancers):
        yield "HAProxy loads one more file, with the statistics page from which the run reads its state."
    if topology.links:
        yield "Connections between the brokers pass through Toxiproxy."
    if any(broker.restart != "no" for broker in brokers):
        yield (
            f"A broker that fails by itself is restarted after 10 s, at most {MAX_RESTARTS} times. A killed one is not."
        )
    may_have_script = any(broker.build or is_start_script(broker.settings, {}) for broker in brokers)
    if topology.joined_by == BY_SCRIPT or may_have_script:
        yield "Where a script starts a broker, a clean stop sends SIGTERM to the broker itself, not to the script."
        yield "Brokers that join by a script are first started one after another, and later all at once."
