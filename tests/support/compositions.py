"""The run's Compose project, built for a fake engine."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pytest_rmqha.backends.containers.members import restart_loop
from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.model.topology import Topology
from tests.support.inputs.configurations import make_configuration

IMAGES = {"broker": "b:1", "balancer": "l:1", "toxiproxy": "t:1", "client": "c:1"}
LABELS = {"rmqha.run": "r1"}
OFFICIAL = {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["rabbitmq-server"]}
ENGINE: Any = SimpleNamespace(
    run="r1",
    helper_labels=LABELS,
    image_config=lambda tag: OFFICIAL if tag == "official" else {"Entrypoint": [restart_loop.OWN_ENTRYPOINT]},
)


def make_composition(topology: Topology, services: dict[str, Any] | None = None, **sections: Any) -> Composition:
    members = {member.service: {"networks": {"stack": None}} for member in topology.members}
    source = {"networks": {"stack": {}}, **sections, "services": {**members, **(services or {})}}
    own = {member.service: MemberFiles(environment=dict(member.environment)) for member in topology.members}
    files = make_configuration(topology, own)
    return Composition(ENGINE, files, source, IMAGES, {})
