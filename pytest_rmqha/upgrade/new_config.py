"""Reads and checks the files of ``--rmq-new-config``."""

from __future__ import annotations

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.common.upgrade_files import derive_settings, load_files_for
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.common.cluster_state import has_stock_brokers, refuse_unknown_flags
from pytest_rmqha.model.findings.finding import refuse
from pytest_rmqha.plan.inputs import NewConfig, check_files
from pytest_rmqha.settings.settings import Settings


def read_new_config(settings: Settings, current: Configuration) -> NewConfig:
    """Raise UserInputError if a run of the new files alone would be refused."""
    # The target is unknown until its image is on the engine.
    series = settings.upgrade_steps[-1].after if settings.upgrade_steps else settings.series
    files = load_files_for(settings, current, series)
    get_backend(settings).validate_files(files)
    if not settings.image and has_stock_brokers(files.deployment):
        refuse_unknown_flags(files.deployment)
    findings = check_files(files, derive_settings(settings, series))
    refuse(findings)
    return NewConfig(files, findings)
