"""Runs an instance of the user's application inside the stack's network, each service on a host of its own."""

from __future__ import annotations

import contextlib
import functools
import secrets
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import quote

from pytest_rmqha.application.compose_file import read_application
from pytest_rmqha.application.log_follower import LogFollower
from pytest_rmqha.application.preparation import PREFIX, choose_vhost, require_application_images
from pytest_rmqha.backends.containers.docker.compose import ComposeProject
from pytest_rmqha.backends.containers.docker.engine import as_tool_failure
from pytest_rmqha.backends.containers.images.compose_builds import build_images
from pytest_rmqha.backends.containers.members import project
from pytest_rmqha.backends.containers.members.member_setup import list_copies, read_owner
from pytest_rmqha.backends.containers.network.addresses import allocate, render_hosts_file
from pytest_rmqha.backends.containers.network.hosts import Host
from pytest_rmqha.backends.containers.network.netfilter import sum_packets
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.startup.definitions import copy_vhost
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.topology import HostSpec
from pytest_rmqha.stack.applications.activity import USER_PREFIX
from pytest_rmqha.stack.applications.output import OutputLedger

KEPT_LINES = 1000
ENTRY_NAME = "rabbitmq.rmqha.test"
"""This name resolves to every address of an entry point that has several."""


@functools.cache
def _build(file: Path) -> Mapping[str, str]:
    services = read_application(file).services
    return build_images({name: service.build for name, service in services.items() if service.build}, {})


class RunningContainers:
    """The containers of one instance. Creating this starts nothing."""

    def __init__(self, stack: Parts, file: Path, vhost: str) -> None:
        self._stack = stack
        self._engine = stack.engine
        self._path = file
        self._vhost = vhost
        self._password = secrets.token_urlsafe(16)
        learn([self._password])
        self._entry_addresses = stack.front.split(",")
        self._file = read_application(file, self._list_variables)
        require_application_images(self._file)
        self.judged = self._file.judged
        self.notes = self._file.notes
        self.ledger = OutputLedger(self._file.patterns)
        self._ports = sorted({stack.services.front.port, stack.services.amqp.port})
        self._hosts = self._plan_hosts()
        self._project = ComposeProject(f"{stack.project.name}-app", stack.reports, self._render)
        self._followers: list[LogFollower] = []

    def copy_definitions(self) -> None:
        source = choose_vhost(self._file, self._stack.configuration) or self._find_scripted_vhost()
        if source:
            copy_vhost(self._stack.cluster.any_answering().api, source, self._vhost, self._stack.timeline)

    def create(self) -> None:
        """Create the users, the hosts and the containers. This needs running brokers; ``start`` does not."""
        api = self._stack.cluster.any_answering().api
        hosts = self._stack.composition.hosts
        self._remove_containers()  # a run that was killed may have left some on a kept stack
        for name in self._file.services:
            api.put_user(USER_PREFIX + name, self._password)
            api.put_permissions(self._vhost, USER_PREFIX + name)

        hosts.add(self._hosts)
        self._project.create()
        misplaced = hosts.list_misplaced([PREFIX + name for name in self._file.services])
        if misplaced:
            raise ToolFailed(f"Compose created {', '.join(misplaced)} outside the run's network, so it was not started")
        for name, service in self._file.services.items():
            files = list_copies(service.files, read_owner(self._engine, PREFIX + name), service.volumes)
            if files:
                self._engine.put(PREFIX + name, files)

    def start(self) -> None:
        for name in self._file.services:
            record = functools.partial(self._record, name)
            self._followers.append(LogFollower(self._engine.container(PREFIX + name), record))
        self._project.start()

    def find_exit_code(self, service: str) -> int | None:
        """Return the exit code of a service that has ended, or else None."""
        for follower in self._followers:
            if follower.error:
                raise RuntimeError(f"the application's output could not be read: {follower.error}")
        state = self._engine.container(PREFIX + service).attrs["State"]
        return int(state["ExitCode"]) if state["Status"] in (ServiceState.STOPPED, ServiceState.DEAD) else None

    def count_restarts(self, service: str) -> int:
        return int(self._engine.container(PREFIX + service).attrs["RestartCount"])

    def count_attempts(self, service: str) -> int:
        """Return how often the service has tried to connect to an AMQP port."""
        return sum_packets(self._run_on_host(service, "nft list table ip rmqha_attempts"))

    def count_sockets(self, service: str) -> int:
        ports = " or ".join(f"dport = {port}" for port in self._ports)
        return len(self._run_on_host(service, f"ss -Htn state established '( {ports} )'").splitlines())

    def remove(self) -> None:
        """Remove the containers. ``delete_users`` must wait until the brokers are back."""
        for follower in self._followers:
            follower.stop()
        if self._followers:
            self._keep_logs()
        self._followers.clear()
        self._remove_containers()

    def _keep_logs(self) -> None:
        """Hand the logs to the stack, because the evidence of a failure is saved after the instance has gone."""
        for name in self._file.services:
            with contextlib.suppress(ToolFailed):
                self._stack.logs.earlier[PREFIX + name] = self._engine.logs(PREFIX + name, tail=KEPT_LINES)

    def delete_users(self) -> None:
        api = self._stack.cluster.any_answering().api
        for user in api.get("users", 15):
            if user["name"].startswith(USER_PREFIX):
                api.ask("DELETE", f"users/{quote(user['name'], safe='')}", timeout=15)

    def _remove_containers(self) -> None:
        client = self._engine.client
        label: dict[str, Any] = {"label": f"com.docker.compose.project={self._project.name}"}
        with as_tool_failure("could not remove the application"), ThreadPoolExecutor() as pool:
            containers = client.containers.list(all=True, filters=label)
            list(pool.map(lambda container: container.remove(force=True, v=True), containers))
            volumes = client.volumes.list(filters=label)
            list(pool.map(lambda volume: volume.remove(), volumes))
        self._stack.composition.hosts.remove_added()

    def _record(self, service: str, line: str) -> None:
        self.ledger.add(service, line, now())

    def _run_on_host(self, service: str, script: str) -> str:
        return self._engine.run_on_host(PREFIX + service, script).require(f"a query on the host of {service}")

    def _list_variables(self, service: str) -> dict[str, str]:
        endpoint = self._stack.services.front
        user = USER_PREFIX + service
        host = self._entry_addresses[0] if len(self._entry_addresses) == 1 else ENTRY_NAME
        login = f"{quote(user, safe='')}:{self._password}"
        scheme = "amqps" if endpoint.tls else "amqp"
        path = quote(self._vhost, safe="")
        return {
            "AMQP_URL": f"{scheme}://{login}@{host}:{endpoint.port}/{path}",
            "AMQP_HOST": host,
            "AMQP_HOSTS": ",".join(self._entry_addresses),
            "AMQP_PORT": str(endpoint.port),
            "AMQP_USER": user,
            "AMQP_PASSWORD": self._password,
            "AMQP_VHOST": self._vhost,
        }

    def _find_scripted_vhost(self) -> str:
        """Return "/" if a deployment's start script has set policies there, which no file shows."""
        if not self._stack.configuration.deployment.allows_start_scripts:
            return ""
        policies = self._stack.nodes[0].api.get("policies")
        return "/" if any(policy["vhost"] == "/" for policy in policies) else ""

    def _plan_hosts(self) -> list[Host]:
        composition = self._stack.composition
        file = self._file
        taken = [*composition.all_addresses, *composition.on_uplink.values()]
        addresses = allocate(composition.topology, taken, file.services).others
        hosts_file = self._render_hosts_file(addresses)
        return [
            Host(
                spec=HostSpec(file.names[name][0], address),
                services=(PREFIX + name,),
                hosts_file=hosts_file,
                counted_ports=tuple(self._ports),
            )
            for name, address in addresses.items()
        ]

    def _render_hosts_file(self, addresses: Mapping[str, str]) -> str:
        """Return the application's ``/etc/hosts``, in which its own names take precedence over the stack's."""
        own_names = []
        for service, aliases in self._file.names.items():
            own_names += [(alias, addresses[service]) for alias in aliases]
        for alias in (ENTRY_NAME, *self._file.broker_names):
            own_names += [(alias, address) for address in self._entry_addresses]
        own_entries = render_hosts_file("", tuple(own_names))
        return render_hosts_file(own_entries, self._stack.composition.names)

    def _render(self) -> project.Document:
        built_images = _build(self._path)
        document = project.render_services({PREFIX + name: service for name, service in self._file.services.items()})
        project.place_on_hosts(document, list(document["services"]), self._stack.composition.hosts.network_mode)
        for name, service in self._file.services.items():
            body = document["services"][PREFIX + name]
            body["depends_on"] = {PREFIX + other: condition for other, condition in body["depends_on"].items()}
            body |= {
                "image": built_images.get(name, service.image),
                "restart": service.restart,
                "logging": {"driver": "json-file"},
            }
        project.limit_processes(document)
        project.label(document, self._engine.helper_labels)
        return document
