"""The probe that refuses an unfit Podman passes on Docker, and notices a file that is not inherited."""

import secrets

import pytest

from pytest_rmqha.backends.clients import run_owner
from pytest_rmqha.backends.containers.docker import endpoint, leftovers, podman
from pytest_rmqha.backends.containers.images.store import require_present
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.settings.image_spec import image_specs


@pytest.mark.slow
def test_probe_names_only_files_that_are_not_inherited_and_cleans_up(monkeypatch):
    monkeypatch.setitem(podman.SHARED_FILES, "/etc/passwd", "users")
    run = f"contract-{secrets.token_hex(3)}"
    image = require_present(image_specs("3.10", {}))["client"]

    with pytest.raises(ToolFailed, match="does not get its users, so"):
        podman.require_shared_identity(endpoint.connect(60), image, run_owner.build_owner_labels(run))

    assert not leftovers.find_runs(run)
