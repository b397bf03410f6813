"""Copies of the Kubernetes examples, for the tests of their importer."""

import shutil

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers.loader import load_deployment
from tests.support.inputs.fix_folders import EXAMPLES, replace_text


def copy_resources(tmp_path, example, *replacements):
    """Copy an example, and make each replacement in the first file that has its old text."""
    folder = tmp_path / "stack"
    shutil.copytree(EXAMPLES / "kubernetes" / example, folder)
    for old, new in replacements:
        path = next(path for path in sorted(folder.iterdir()) if old in path.read_text())
        replace_text(path, old, new)
    return folder


def load(path):
    return Configuration.of_deployment(load_deployment(path))


def refuse(path):
    with pytest.raises(UserInputError) as refusal:
        load_deployment(path)
    return refusal.value


def read_first_broker(path):
    return read_settings(next(iter(load(path).brokers.values()))).values


def quote(folder, location):
    """Return the line that a location names."""
    return (folder / location.file).read_text().splitlines()[location.line - 1].strip()
