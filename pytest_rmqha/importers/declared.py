"""Imports the stacks whose topology is declared: the reference, and ``--rmq-config`` with ``--rmq-topology``."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.deployment import BrokerSoftware, Deployment, Service
from pytest_rmqha.importers.importer import Source


def import_reference(source: Source) -> Deployment | None:
    deployment = import_config_folder(source)
    if deployment is None or not source.is_reference:
        return None
    return replace(deployment, software=BrokerSoftware.SHIPPED_IMAGE)


def import_config_folder(source: Source) -> Deployment | None:
    if source.topology is None:
        return None
    return Deployment(
        folder=source.folder,
        topology=source.topology,
        services={member.service: Service() for member in source.topology.members},
        software=BrokerSoftware.UNKNOWN,
        compose_file=source.file,
        is_inferred=False,
        allows_start_scripts=False,
        has_own_files=source.folder != shipped.compose_folder(),
        uses_reference_files=True,
    )
