"""An export beside Kubernetes resources is imported, unless something else may be the cluster's definitions."""

import json

import pytest

from pytest_rmqha.rules.engine.deployment_examples import stateful_set
from tests.support.inputs.server_folders import write_and_load

BY_HAND = {"vhosts": [{"name": "/"}], "queues": [{"name": "orders", "vhost": "/", "durable": True}]}
EXPORT = json.dumps({"rabbit_version": "3.13.7", **BY_HAND})


def test_only_export_is_imported_as_a_guess(tmp_path):
    deployment = write_and_load(tmp_path, stateful_set() | {"export.json": EXPORT})

    assert deployment.imported.origin.name == "export.json"
    assert any("export.json" in text for text in deployment.assumptions)


@pytest.mark.parametrize(
    "files", [{"definitions.json": json.dumps(BY_HAND)}, {"staging.json": EXPORT, "production.json": EXPORT}]
)
def test_other_definitions_are_imported_once_they_are_named(tmp_path, files):
    name = next(iter(files))

    unnamed = write_and_load(tmp_path / "unnamed", stateful_set() | files)
    named = write_and_load(tmp_path / "named", stateful_set() | files | {"rmqha.yaml": f"definitions: {name}\n"})

    assert unnamed.imported is None
    assert any(name in text and "rmqha.yaml" in text for text in unnamed.assumptions)
    assert named.imported.origin.name == name
