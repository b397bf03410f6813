"""Every input becomes a deployment, and later code does not ask where it came from."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest_rmqha
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.containers import backend
from pytest_rmqha.backends.containers.images import store
from pytest_rmqha.deployment.deployment import BrokerSoftware, Deployment, Service
from pytest_rmqha.execution.lifecycle import read_settings
from pytest_rmqha.importers import loader
from pytest_rmqha.importers.describe import describe
from pytest_rmqha.settings.inputs import import_deployment, read_topology

PACKAGE = Path(pytest_rmqha.__file__).parent
ASKS_FOR_ORIGIN = re.compile(
    r"\b(settings|SETTINGS\])\.(deployment|config|topology_is_own)\b"
    r"|from pytest_rmqha\.deployment\.(declared|compose\.project|servers\.importer) "
)
"""Matches ``settings.deployment``, and the import of one particular importer."""


def import_with(**options):
    settings = read_settings(**options)
    return import_deployment(settings, read_topology(settings))


def test_each_importer_states_the_source_of_the_broker_software(tmp_path):
    (tmp_path / "rabbitmq.conf").write_text("cluster_formation.classic_config.nodes.1 = rabbit@mq1\n")
    assert import_with().software is BrokerSoftware.SHIPPED_IMAGE
    assert import_with(config=tmp_path).software is BrokerSoftware.UNKNOWN
    assert import_with(deployment=tmp_path).software is BrokerSoftware.UPSTREAM_PACKAGE

    (tmp_path / "compose.yaml").write_text("services: {mq1: {image: 'rabbitmq:4.2-management'}}\n")
    assert import_with(deployment=tmp_path / "compose.yaml").software is BrokerSoftware.IMAGE


def test_importer_that_is_added_to_the_list_is_used(tmp_path, monkeypatch):
    topology = replace(import_with().topology, balancers=(), vip=None, declared_hosts=())

    def import_resources(source):
        services = {broker.service: Service() for broker in topology.brokers}
        return Deployment(folder=source.folder, topology=topology, services=services, version="4.2")

    monkeypatch.setattr(loader, "IMPORTERS", (import_resources, *loader.IMPORTERS))
    monkeypatch.setattr(store, "is_present", lambda _: False)
    settings = read_settings(deployment=tmp_path)

    settings = backend.resolve_series(settings, backend.preview_topology(settings))
    files = load_configuration(settings, topology)

    assert settings.version == "4.2"
    assert len(describe(backend.apply_settings(files.deployment, settings)).rows) == 3


def test_later_code_does_not_depend_on_the_importer():
    paths = [path.relative_to(PACKAGE) for path in PACKAGE.rglob("*.py")]
    later_paths = [path for path in paths if path.parts[0] not in ("deployment", "settings")]

    assert [path for path in later_paths if ASKS_FOR_ORIGIN.search((PACKAGE / path).read_text())] == []
