"""Brings a stack up step by step, timing each step, and takes it down again."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha.backends import machine
from pytest_rmqha.backends.containers import adaptation, bring_up, control, listening, project, variants
from pytest_rmqha.backends.containers.adapters import leftovers
from pytest_rmqha.backends.containers.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.adapters.hosts import SWITCH
from pytest_rmqha.backends.containers.application import RunningContainers
from pytest_rmqha.backends.containers.exits import ExitMonitor
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.protocol import Release
from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.errors import HarnessError, StackNotUp, ToolFailed
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.rollout.state import State
from pytest_rmqha.waiting import seconds


@dataclass
class Stack(Parts):
    """A run's stack. ``up`` brings it to steady state or raises StackNotUp; ``down`` removes it.

    ``tested_state`` is the state after a fresh boot of the tested release, if the stack ``rolls_out``.
    """

    tested_state: State | None = None

    @property
    def clock(self) -> RemoteClock:
        return self.engine.clock

    engine_clock = clock

    def read_proc(self, name: str) -> str:
        """Read through the switch: with Docker Desktop or a remote engine, the machine is not that of this process."""
        with suppress(ToolFailed, *ENGINE_ERRORS):
            return self.engine.exec_often(SWITCH, "cat", f"/proc/{name}").out
        return ""

    def enter_variant(self, name: str | None) -> None:
        variants.enter(self, name)

    def prepare_application(self, file: Path, vhost: str) -> RunningContainers:
        self.use_default_queue_type(vhost)
        return RunningContainers(self, file, vhost)

    def upgrade(self, service: str) -> None:
        """Replace a stopped broker's container with one of the next version, as a package upgrade would, and do not start it.

        The name, host, variables and volumes stay the same. Raise ToolFailed or StackNotUp.
        """
        if self.next_version is None:
            raise HarnessError("--rmq-upgrade-to is not set; mark the scenario with rmq_requires('upgrade')")
        before = bring_up.read_broker_ids(self, service)
        self.logs.keep(service)
        self.composition.service_images[service] = self.next_version.image
        self.project.replace(service)
        self.engine.forget()
        bring_up.copy_broker_files(self, service, self.next_version.members[service])
        owner = bring_up.read_broker_ids(self, service)
        if owner != before:  # UIDs differ between images
            self.engine.on_host_of(service, "chown", "-R", f"{owner[0]}:{owner[1]}", project.DATA)

    @property
    def upgrade_line(self) -> Line | None:
        return self.next_version.line if self.next_version is not None else None

    def enter_network(self) -> None:
        super().enter_network()
        machine.use(self)
        adaptation.equip_clients(self)

    def disconnect(self) -> None:
        machine.use(None)
        super().disconnect()

    def rebuild(self, variant: str | None = None, release: Release | None = None) -> None:
        """Replace the stack with a new one of ``release``, by default the tested one."""
        self.timeline.add("note", "stack", "taken down for a rebuild")
        self.worn = True
        self.failed_rebuilds += 1
        self.down()
        self.engine.forget()
        if self.rolls_out:
            self.assemble(release or self.tested)
        self.logs.earlier.clear()
        self.composition.service_images = dict(self.built_images)
        self.variant = variant
        self.config_files = self.files_of_members()
        self.deleted_queues.clear()
        self.steady = replace(self.steady, queue_count=self.configuration.queue_count)
        self.up()
        self.leases, self.worn, self.failed_rebuilds = 0, False, 0

    def up(self) -> None:
        adaptation.refuse_obstacles(self)
        with self._timed("create containers"):
            bring_up.create_containers(self)
        if self.link_map:
            with self._timed("link proxies"):
                bring_up.start_links(self)
        with self._timed("start containers"):
            bring_up.start_members(self)
        exits = ExitMonitor(self.nodes, self.entry_proxies, vip=self.vip is not None)
        with self._timed("brokers boot and form the cluster"):
            listening.await_listeners(self, exits.check)
            if bring_up.join_manually(self):
                listening.await_listeners(self, exits.check)
            bring_up.record_restarts(self)
            bring_up.add_admin(self)
            bring_up.await_statistics(self)
            bring_up.add_check_user(self)
        with self._timed("queues of the configuration"):
            bring_up.import_topology(self, exits.check)
        with self._timed("steady state"):
            self.steady.wait(
                within=seconds(60), error=StackNotUp, what="the stack to become healthy", check=exits.check
            )
        with ThreadPoolExecutor(max_workers=1) as pool:
            settled = pool.submit(bring_up.settle_disks, self)
            with self._timed("files in place"):
                bring_up.require_unchanged_files(self)
            if self.rolls_out and self.configuration is self.tested.configuration:
                self.tested_state = self.read_state()
            self.connect()
            if "control" not in self.took:  # a rebuild has the same settings
                with self._timed("control"):
                    control.run_control(self)
            with self._timed("disks"):
                settled.result()

    def down(self) -> None:
        try:
            self.disconnect()
        finally:
            leftovers.take_down(self.run)

    @contextmanager
    def _timed(self, label: str) -> Iterator[None]:
        began = time.monotonic()
        try:
            with self.timeline.waiting(f"bring-up: {label}"):
                yield
        finally:
            self.took[label] = time.monotonic() - began
