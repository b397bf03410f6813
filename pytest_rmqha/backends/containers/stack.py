"""The ``ManagedStack`` of containers: checks its files, brings it up step by step, rebuilds it and takes it down."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha import features
from pytest_rmqha.backends import machine
from pytest_rmqha.backends.containers import kept, variants
from pytest_rmqha.backends.containers.differences.balancer_notes import list_host_risks
from pytest_rmqha.backends.containers.differences.unset_variables import (
    excusing_start,
    list_missing_variables,
    require_variables,
)
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.members import adaptation, member_files
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.preflight.gaps import raise_for_gaps
from pytest_rmqha.backends.containers.preflight.preflight import check_in_images, preflight
from pytest_rmqha.backends.containers.startup import bring_up, control, definitions, listening
from pytest_rmqha.backends.containers.startup.balancer_control import confirm_scripts
from pytest_rmqha.backends.containers.startup.exits import ExitMonitor
from pytest_rmqha.backends.containers.startup.missing_parts import record_missing_parts
from pytest_rmqha.backends.containers.startup.versions import check_running_version, image_tags, read_versions
from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.timeline import BRING_UP, EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.deployment.copy.variable_gaps import list_variable_gaps
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.finding import Finding, refuse
from pytest_rmqha.results.runs.records import Facts
from pytest_rmqha.rules.engine.stack_check import check_importable
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.state import State


@dataclass(repr=False)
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
    def disposable(self) -> Stack:
        return self

    def run_preflight(self, settings: Settings) -> list[Finding]:
        """Let the programs check the user's files (about 3 s). Return the warnings, or raise UserInputError."""
        if settings.own_files is None or settings.reuse:
            return []
        images = {**self.images, **self.built_images}
        labels = self.engine.helper_labels
        findings = preflight(self.topology, images, self.config_files, labels, settings.version, imported=self.imported)
        if self.imported is not None:
            findings += check_importable(self.imported, settings.version)
        if settings.new_config is not None and self.upgrade_path is not None:
            # The rehearsal lets the new brokers check their files, and reports what they reject.
            target = self.upgrade_path.target
            new_images = {**self.images, **target.release.built_images}
            findings += check_in_images(self.topology, new_images, target.files.members, labels, roles=["balancer"])
        raise_for_gaps(findings, self.configuration, self.images["balancer"])
        refuse(findings)
        require_variables(list_variable_gaps(self.configuration), findings)
        return findings

    def start(self, settings: Settings) -> None:
        """Start the stack, or attach to the kept one. Its files are saved first, in case it never becomes healthy."""
        self.keep_files()
        self.notes += list_host_risks(self.tested.configuration)
        variable_gaps = list_variable_gaps(self.tested.configuration)
        self.missing_parts.extend(list_missing_variables(variable_gaps))
        if settings.reuse:
            kept.attach(self)
        else:
            with excusing_start(variable_gaps):
                self.up()
        check_running_version(self, settings)
        if settings.own_files is not None:
            record_missing_parts(self)

    def describe_files(self) -> Facts:
        # The list is not copied, because the start, the faults and the steps of an upgrade add to it.
        return super().describe_files() | {"missing_parts": self.missing_parts}

    def describe_stack(self, app: Path | None = None) -> Facts:
        """Return the manifest entries: bring-up times, versions, and the images of the stack and the application."""
        application_tags = {}
        if app:
            application = features.load("read_application")(app)
            application_tags = features.load("name_application_images")(application)

        images = dict(self.engine.image_digests())
        for name, tag in application_tags.items():
            images[name] = self.engine.image_id(tag)
        return {
            "bring_up": {label: round(took, 1) for label, took in self.took.items()},
            "images": images,
            "image_tags": {**image_tags(self.engine), **application_tags},
            "made_of": {"compose": self.compose_digest},
            "stack": read_versions(self),
        }

    def keep(self) -> list[str]:
        """Leave the stack running, and return the instructions for using and removing it."""
        # If the original files cannot be restored, the stack is kept as it is: attaching checks its files.
        with suppress(HarnessError):
            self.enter_variant(None)
        return list(kept.keep(self))

    def read_proc(self, name: str) -> str:
        """Return a file in /proc of the engine's machine, or an empty string if it cannot be read.

        A container reads it, because with Docker Desktop or a remote engine this process runs on another machine.
        """
        with suppress(ToolFailed, *ENGINE_ERRORS):
            return self.engine.exec_often(SWITCH, "cat", f"/proc/{name}").out
        return ""

    def enter_variant(self, name: str | None) -> None:
        variants.enter(self, name)

    def copy_policies(self, source: str, target: str, *, asked_by: str = definitions.MARKER) -> None:
        self.use_default_queue_type(target)  # it applies if the source has none
        definitions.copy_policies(self.cluster.any_answering().api, source, target, asked_by=asked_by)

    def enter_network(self) -> None:
        super().enter_network()
        machine.use(self)
        adaptation.equip_clients(self)

    def disconnect(self) -> None:
        machine.use(None)
        super().disconnect()

    def rebuild(self, variant: str | None = None, release: Release | None = None) -> None:
        """Replace the stack with a new one of ``release``, by default the tested one."""
        self.timeline.add(EventKind.NOTE, "stack", "taken down for a rebuild")
        self.needs_rebuild = True
        self.rebuilds += 1
        self.failed_rebuilds += 1  # it counts as failed until the new stack is up
        self.down()
        self.engine.forget()

        if self.changes_release:
            self.images = {**self.images, "broker": self.tested_version.image}
            self.series = self.tested_version.series
            self.assemble(release or self.tested)
        self.logs.earlier.clear()
        self.composition.service_images = dict(self.built_images)
        self.variant = variant
        self.config_files = self.files_of_members()
        self.deleted_queues.clear()
        self.steady = replace(self.steady, queue_count=self.configuration.queue_count)

        self.up()
        self.leases = 0
        self.needs_rebuild = False
        self.failed_rebuilds = 0

    def up(self) -> None:
        adaptation.refuse_obstacles(self)
        with self._timed("create containers"):
            bring_up.create_containers(self)
        if self.link_map:
            with self._timed("link proxies"):
                bring_up.start_links(self)
        with self._timed("start containers"):
            bring_up.start_members(self)

        exits = ExitMonitor(
            self.nodes, self.entry_proxies, vip=self.vip is not None, read_files=self._read_copied_files
        )
        with self._timed("brokers boot and form the cluster"):
            listening.await_listeners(self, exits.check)
            if bring_up.join_manually(self):
                listening.await_listeners(self, exits.check)
            bring_up.record_restarts(self)
            bring_up.add_admin(self)
            bring_up.await_statistics(self)
        with self._timed("queues of the configuration"):
            bring_up.import_topology(self, exits.check)
            bring_up.add_check_users(self)  # an import would replace the password that the run has made up
        with self._timed("steady state"):
            confirm_scripts(self, exits.check)
            self.steady = self.steady.await_start(
                within=seconds(60),
                what="the stack to become healthy",
                check=exits.check,
                queues_grow=self.configuration.site.grows_quorums,
            )
        self._prepare_for_scenarios()

    def _read_copied_files(self, service: str) -> list[ConfigFile]:
        return member_files.adapt_files(self, service, self.config_files[service])

    def _prepare_for_scenarios(self) -> None:
        """Check the healthy stack and connect to it, while its disks settle in the background."""
        with ThreadPoolExecutor(max_workers=1) as pool:
            settled = pool.submit(bring_up.settle_disks, self)
            with self._timed("files in place"):
                member_files.require_unchanged_files(self)
                bring_up.require_proxied_ports(self)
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
            with self.timeline.waiting(f"{BRING_UP} {label}"):
                yield
        finally:
            self.took[label] = time.monotonic() - began
