"""Brings a stack up step by step, timing each step, and takes it down again."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha.adapters import leftovers
from pytest_rmqha.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.adapters.hosts import SWITCH
from pytest_rmqha.backends import machine
from pytest_rmqha.backends.member import ClientHost
from pytest_rmqha.backends.protocol import Release
from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.config.loading.passwords import extract_secrets
from pytest_rmqha.errors import HarnessError, StackNotUp, ToolFailed
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.masking.known import clean
from pytest_rmqha.rollout.state import State, read_state
from pytest_rmqha.runs import saved_config
from pytest_rmqha.stack import adaptation, bring_up, control, evidence, listening, project, variants
from pytest_rmqha.stack.application import RunningContainers
from pytest_rmqha.stack.diagnosis import diagnose
from pytest_rmqha.stack.exits import ExitMonitor
from pytest_rmqha.stack.parts import Parts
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

    @property
    def client(self) -> ClientHost:
        return ClientHost(project.CLIENT, self.engine)

    def read_proc(self, name: str) -> str:
        """Read through the switch: with Docker Desktop or a remote engine, the machine is not that of this process."""
        with suppress(ToolFailed, *ENGINE_ERRORS):
            return self.engine.exec_often(SWITCH, "cat", f"/proc/{name}").out
        return ""

    def enter_variant(self, name: str | None) -> None:
        variants.enter(self, name)

    def dump(self, name: str, error: str = "", *, logs_only: bool = False) -> None:
        """Save the stack's logs and state in the run's folder, with secrets masked, as ``--rmq-dump`` allows."""
        if self.dump_policy == "never" or (self.dump_policy == "on-failure" and not error):
            return
        folder = self.reports / "evidence" / name
        earlier = self.logs.earlier
        evidence.collect(
            self.engine, self.topology, self.cluster, folder, _mask(self), error, logs_only=logs_only, earlier=earlier
        )

    def keep_files(self) -> None:
        """Save the configuration under test in the run's folder, for comparison with later runs."""
        if self.dump_policy != "never":
            imported = {saved_config.IMPORTED: [self.imported]} if self.imported is not None else {}
            saved_config.keep(self.reports, {**self.config_files, **imported}, _mask(self))

    def replace_stalled_watchers(self) -> tuple[str, ...]:
        return self.watchers.replace_stalled()

    def suspects(self, measures: Iterable[str]) -> list[Location]:
        """Return the configuration lines that can cause these symptoms."""
        members = [*self.config_files.values(), *([[self.imported]] if self.imported is not None else [])]
        return find_suspects(measures, members, line=self.line)

    def diagnose(self, measures: Iterable[str], hosts: Iterable[str] = (), since: float = 0.0) -> Diagnosis:
        """Collect the evidence and the suspect lines for broken measures. ``hosts``: the services that misbehaved."""
        measures = tuple(measures)
        try:
            return diagnose(self, measures, hosts, _mask(self), since)
        except Exception as error:  # a failed diagnosis must not change the verdict
            return Diagnosis(tuple(self.suspects(measures)), (f"the diagnosis failed ({type(error).__name__})",))

    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]:
        return self.logs.unexplained(since, allowed)

    def diagnoses(self, since: float, until: float | None = None) -> tuple[str, ...]:
        return self.logs.diagnosed(since, until)

    def note_changes(self, since: float, vhost: str) -> None:
        self.logs.record_changes(since, vhost)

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

    def read_state(self) -> State:
        return read_state(self.cluster, self.balancers)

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


def _mask(stack: Stack) -> Callable[[str], str]:
    """Return a function that masks the run's secrets, the files' passwords and all other known secrets."""
    stated = extract_secrets(file for files in stack.config_files.values() for file in files)
    return lambda text: clean(stack.secrets.mask(text, stated))
