"""Keeps a stack running after its run, and lets a later run attach to it.

A labelled empty volume marks the stack as kept, because container labels cannot be changed. Its secrets are read back
from its containers and stored nowhere else.
"""

from __future__ import annotations

import contextlib
import json
import shlex
from typing import Any

import docker.errors

from pytest_rmqha.backends.clients.haproxy import STATS_PORT, STATS_URI
from pytest_rmqha.backends.clients.run_owner import RUN_LABEL
from pytest_rmqha.backends.common.accounts import SECRETS_FILE, Secrets
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.members import member_files
from pytest_rmqha.backends.containers.members.disks import find_stray_data
from pytest_rmqha.backends.containers.members.loop_disks import SYNCED
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.backends.containers.parts import DIGEST, Parts, digest
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.backends.containers.startup.balancer_control import restore_gaps
from pytest_rmqha.base.timeline import STEADY_STATE
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import HarnessError, StackNotUp, ToolFailed, UserInputError
from pytest_rmqha.model.releases import REFERENCE
from pytest_rmqha.settings.options import DEFAULT_TOPOLOGY
from pytest_rmqha.stack.member import CLIENT
from pytest_rmqha.stack.steady import VHOST_PREFIX

DIRTY = "worn"
"""This label value marks a stack that is kept for inspection only, because it has not recovered from a fault."""


def keep(stack: Parts) -> list[str]:
    """Mark the stack as kept and return access instructions. The load client stops until ``attach`` restarts it."""
    name = f"{stack.project.name}-kept"
    state = DIRTY if stack.needs_rebuild else "1"
    with contextlib.suppress(docker.errors.NotFound):  # labels are immutable, so replace an earlier marker
        stack.engine.client.volumes.get(name).remove()
    stack.engine.client.volumes.create(name=name, labels={**stack.engine.helper_labels, leftovers.KEPT: state})
    stack.disconnect()
    return format_access_instructions(stack)


def format_access_instructions(stack: Parts) -> list[str]:
    """Return the addresses of the stack and the commands to log in, reuse it and remove it, one per line."""
    project = stack.project.name
    management_urls = ", ".join(stack.services.management.url(node.address) for node in stack.nodes)
    lines = [
        f"AMQP {stack.front}:{stack.services.front}, user rmqha-admin, management {management_urls}",
        f"  its password: docker exec {project}-{stack.nodes[0].service}-1 cat /run/rmqha/admin",
    ]
    for balancer in stack.balancers:
        lines.append(
            f"HAProxy on {balancer.service}: http://{balancer.address}:{STATS_PORT}{STATS_URI}, user and password: "
            f"docker exec {project}-{balancer.service}-1 cat /etc/default/haproxy"
        )
    for member in stack.topology.members:
        lines.append(f"shell: docker exec -it {project}-{member.service}-1 bash")
    if not stack.composition.hosts.has_uplink():
        lines.append("this machine has no route to these addresses: connect from a shell")
    return [*lines, _format_reuse(stack), f"remove it: rmqha down {stack.run}"]


def _format_reuse(stack: Parts) -> str:
    if stack.upgrade_path is not None and stack.series != stack.upgrade_path.steps[0].before:
        return "it cannot be reused: it has been upgraded"
    if stack.configuration is not stack.tested.configuration:
        return "it cannot be reused: it runs the deployed files, to which the change was rolled back"
    if stack.needs_rebuild:
        return "it cannot be reused: a scenario left it unhealthy"

    command = f"rmqha verify --reuse={stack.run}"
    if stack.series.name != REFERENCE:
        command += f" --version={stack.series.name}"
    if not stack.series.store_is_by_default:
        command += f" --store={stack.series.store}"
    for option, value in _list_input_options(stack.configuration.deployment).items():
        command += f" {option}={shlex.quote(value)}"
    return f"reuse it: {command}"


def _list_input_options(deployment: Deployment) -> dict[str, str]:
    """Return the options that select this deployment, with their values."""
    if deployment.is_inferred:
        return {"--deployment": str(deployment.folder)}

    options = {}
    file = deployment.compose_file
    if file and file != shipped.topology_file(DEFAULT_TOPOLOGY):
        is_shipped = file == shipped.topology_file(file.stem)
        options["--topology"] = file.stem if is_shipped else str(file)
    if deployment.own_folder:
        options["--config"] = str(deployment.own_folder)
    return options


def kept_runs() -> tuple[str, ...]:
    return tuple(run.name for run in leftovers.find_runs() if run.kept and run.has_containers)


def is_dirty(stack: Parts) -> bool:
    filters: dict[str, Any] = {"label": [f"{RUN_LABEL}={stack.run}", f"{leftovers.KEPT}={DIRTY}"]}
    return bool(stack.engine.client.volumes.list(filters=filters))


def read_secrets(engine: Engine) -> Secrets:
    return Secrets(**json.loads(engine.read(SWITCH, SECRETS_FILE)))


def attach(stack: Parts) -> None:
    """Attach to the kept stack ``stack.run``. Raise UserInputError if it is missing, unhealthy or different."""
    _require_kept_and_healthy(stack)
    _require_same_digest(stack)
    bring_up.settle_limits(stack)
    restore_gaps(stack)
    if not stack.configuration.deployment.allows_start_scripts:
        _require_same_files(stack)

    with stack.timeline.waiting(f"{STEADY_STATE} of the kept stack"):
        stack.enter_network()
        # Any existing scenario vhost was left by a run that was killed.
        with contextlib.suppress(HarnessError):  # the wait below reports unresponsive brokers
            stack.cluster.delete_vhosts(VHOST_PREFIX)
        _start_client(stack)
        stack.steady.wait(within=seconds(60), error=StackNotUp, what=f"the kept stack {stack.run} in steady state")
    _adopt_disks(stack)
    stack.connect()


def _require_kept_and_healthy(stack: Parts) -> None:
    kept = kept_runs()
    if stack.run not in kept:
        raise UserInputError(
            "--rmq-reuse",
            stack.run,
            ", ".join(kept) or "a kept stack, but this engine has none",
            "keep one with --rmq-keep=always or rmqha up",
        )
    if is_dirty(stack):
        raise UserInputError(
            "--rmq-reuse",
            f"{stack.run}, which a scenario left unhealthy",
            "a healthy stack",
            f"remove it with 'rmqha down {stack.run}' and start a new one",
        )


def _require_same_digest(stack: Parts) -> None:
    kept_digest = stack.engine.container(stack.nodes[0].service).labels.get(DIGEST, "")
    if kept_digest != digest(stack):
        raise UserInputError(
            "--rmq-reuse",
            f"{stack.run}, whose topology, images or configuration differ",
            "a stack with those of this run",
            "use the same --rmq-topology, --rmq-version, --rmq-store, images and --rmq-config, or start a new stack",
        )


def _require_same_files(stack: Parts) -> None:
    for member in stack.config_files:
        changed = member_files.find_changed_files(stack, member)
        if changed:
            raise UserInputError(
                "--rmq-reuse",
                f"{stack.run}, whose {member} has different files at {', '.join(changed)}",
                "a stack with the files of this run",
                "remove it (rmqha down) and start a new one; an earlier run left it in a configuration variant",
            )


def _adopt_disks(stack: Parts) -> None:
    """Use the kept stack's disks, if a marker shows that it has any."""
    disks = stack.disks
    broker = stack.nodes[0].service
    if stack.engine.holds(broker, f"{disks.folders[broker]}/{SYNCED}"):
        stack.composition.disks = disks
        if not disks.obstacle:
            disks.obstacle = find_stray_data(stack.nodes, disks)
    elif not disks.obstacle:
        disks.obstacle = "the kept stack was started without disks"


def _start_client(stack: Parts) -> None:
    """Restart the load client, which ended with the previous run."""
    try:
        stack.engine.stop(CLIENT, grace=2)
        stack.engine.start(CLIENT)
    except ToolFailed as error:
        raise StackNotUp(f"could not start the load client of the kept stack: {error}") from error
