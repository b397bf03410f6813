"""Starts a container that mounts a real loop disk."""

from __future__ import annotations

import docker.types

from pytest_rmqha.backends.clients import run_owner
from pytest_rmqha.backends.containers.docker.engine import SERVICE, Engine
from pytest_rmqha.backends.containers.images.store import require_present
from pytest_rmqha.backends.containers.members.loop_disks import LoopDisks
from pytest_rmqha.settings.image_spec import image_specs

MEGABYTE = 1 << 20


def start_disk(run):
    image, engine = require_present(image_specs("3.10", {}))["client"], Engine(run)
    engine.helper_labels = run_owner.build_owner_labels(run)
    disks = LoopDisks(engine, image, {"writer": "/data"})
    disks.create(100 * MEGABYTE)
    mounts, labels = [docker.types.Mount("/data", disks.name("writer"))], {**engine.helper_labels, SERVICE: "writer"}
    engine.client.containers.run(
        image, entrypoint=["sleep", "300"], mounts=mounts, labels=labels, network_mode="none", detach=True
    )
    disks.sync(500 * MEGABYTE)
    return engine, disks
