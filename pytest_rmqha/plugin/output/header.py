"""The part of the session's header that is known only after collection."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from pytest_rmqha import features
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.describe import describe, format_description
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.releases.support import describe_asked_patch
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.output.changes import format_deployed_changes
from pytest_rmqha.plugin.inputs import wants_only_answer
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest.notes import describe_series_assumptions, greets_ports
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    ENGINE,
    INPUTS,
    RUN,
    SETTINGS,
    get_verbosity,
    is_command_output,
)
from pytest_rmqha.results.verdict.requests import list_requested_ids, list_unmet_requests
from pytest_rmqha.rules.preflight.peers import describe_two_node_cluster
from pytest_rmqha.settings.settings import Settings, list_compose_images


def describe_tested_stack(config: pytest.Config, selected: Sequence[pytest.Item] = ()) -> list[str]:
    """Return the lines about the engine, the images and the configuration, or none if no test needs them."""
    settings = config.stash[SETTINGS]
    if INPUTS not in config.stash:
        return []
    inputs = config.stash[INPUTS]
    files = inputs.files
    selection = config.stash[RUN].facts.get("selection")
    deployed_changes = format_deployed_changes(inputs, selection) if ACCEPTED in config.stash else []
    unmet_requests = _describe_unmet_requests(config, selected)
    if files.own and is_command_output(config) and wants_only_answer(config):
        lines = [*deployed_changes, *unmet_requests]
        return _describe_engine(config) + [escape(line) for line in lines]
    lines = _describe_images(settings, files)
    lines += _describe_files(config, inputs, selected)
    if settings.upgrade_to:
        lines += features.load("format_upgrade_header")(inputs, verbose=get_verbosity(config) > 0)
    lines += describe_two_node_cluster(files.brokers, settings.series)
    if settings.own_files is not None:
        lines += deployed_changes
    return _describe_engine(config) + [escape(line) for line in [*lines, *unmet_requests]]


def _describe_unmet_requests(config: pytest.Config, selected: Sequence[pytest.Item]) -> list[str]:
    """Return a line for each scenario that was asked for, but will not run."""
    if ACCEPTED not in config.stash:  # no scenario was collected, or the selection was refused
        return []
    settings = config.stash[SETTINGS]
    requested_ids = list_requested_ids(scenario=settings.scenario, upgrade_to=settings.upgrade_to)
    selected_ids = {name for item in selected for name in item.stash[MARKS].ids}
    deselected = config.stash[RUN].deselected
    requests = list_unmet_requests(requested_ids, selected_ids, deselected)
    return [f"{request.id} was asked for, but will not run: {request.reason}" for request in requests]


def _describe_engine(config: pytest.Config) -> list[str]:
    if ENGINE not in config.stash:
        return []
    lines = [config.stash[ENGINE]]
    is_worker = hasattr(config, "workerinput")  # it would measure the other workers
    if ACCEPTED in config.stash and not is_worker:
        settings = config.stash[SETTINGS]
        get_backend(settings).warn_if_busy(settings, lines.append)
    return lines


def _describe_images(settings: Settings, files: Configuration) -> list[str]:
    origin = "from the Compose file" if files.deployment.compose_file else "from the deployment"
    if files.deployment.is_image_assumed and not settings.image:
        origin = "assumed"
    lines = [f"{role} image: {tag} ({origin})" for role, tag in list_compose_images(settings, files.topology)]
    if settings.is_series_detected:
        series = settings.version if settings.is_store_assumed else settings.series
        lines.append(f"RabbitMQ series: {series}, {settings.sources['version']}")
    lines += [f"ASSUMED: {text}" for text in describe_series_assumptions(settings)]
    for patch in (settings.asked_patch, *settings.asked_upgrade_patches):
        if patch and settings.servers is None:
            lines.append(f"ASSUMED: {describe_asked_patch(patch)}")
    return lines


def _describe_files(config: pytest.Config, inputs: Inputs, selected: Sequence[pytest.Item]) -> list[str]:
    settings = inputs.settings
    files = inputs.files
    lines = []
    if files.deployment.is_inferred:
        as_run = inputs.deployment_as_run
        if is_command_output(config) and get_verbosity(config) <= 0:
            unusual = [difference for difference in as_run.differences if difference.effect is not Effect.ROUTINE]
            as_run = replace(as_run, differences=tuple(unusual))
        lines = format_description(describe(as_run))
    elif is_command_output(config):  # pytest's header, which names the topology, is not printed
        lines = _describe_topology(settings, files)

    if settings.own_files is not None:
        marks = [item.stash[MARKS] for item in selected if MARKS in item.stash]
        origin = files.origin(greets_ports=greets_ports(config, marks))
        lines += [shorten_paths(line, files.own) for line in origin]
    elif not settings.is_reference:
        lines.append("configuration: reference files only; use --rmq-deployment to test yours")
    return [clean(line) for line in lines]


def _describe_topology(settings: Settings, files: Configuration) -> list[str]:
    title = "the reference stack" if settings.is_reference else "the topology"
    description = replace(describe(files.deployment), version=str(settings.series))
    _, *details = format_description(description)
    return [f"{title} {settings.subject}", *details]
