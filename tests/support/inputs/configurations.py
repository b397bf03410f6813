"""Builds the configuration of a declared topology without going through the options."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration, Files, read_layers
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.importer import Source
from pytest_rmqha.importers.loader import import_source
from pytest_rmqha.model.topology import Topology


def declare(topology: Topology, own: Path | None = None) -> Deployment:
    return import_source(Source(own or shipped.compose_folder(), shipped.topology_file(topology.name), topology))


def make_configuration(topology: Topology, members: Files) -> Configuration:
    return Configuration(declare(topology), topology, members)


def read_configuration(topology: Topology, folders: Sequence[Path], own: Path) -> Configuration:
    return Configuration.of_deployment(read_layers(declare(topology, own), folders))
