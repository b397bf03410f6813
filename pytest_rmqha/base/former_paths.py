"""Keeps the import paths of earlier releases working.

A former path yields the very module of the present path, not a copy, so ``monkeypatch`` and ``isinstance`` work across
both.

Python keeps a finder for each folder of a package. Only those of this package's own folders are replaced, so no other
import passes through this code.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from importlib import import_module, util
from importlib.abc import Loader
from importlib.machinery import (
    BYTECODE_SUFFIXES,
    SOURCE_SUFFIXES,
    FileFinder,
    ModuleSpec,
    SourceFileLoader,
    SourcelessFileLoader,
)
from types import ModuleType

PREFIX = "pytest_rmqha."
FORMER_PATHS = {
    "adapters": "backends.adapters",
    "adapters.allure": "report.allure",
    "adapters.commit": "results.runs.commit",
    "adapters.engine": "backends.containers.adapters.archives",
    "agreement": "config.agreement",
    "applications": "stack.applications",
    "backends.common.client_files": "settings.client_files",
    "backends.common.image_spec": "settings.image_spec",
    "backends.containers.bring_up": "backends.containers.startup.bring_up",
    "backends.containers.client_failures": "backends.containers.startup.client_failures",
    "backends.containers.control": "backends.containers.startup.control",
    "backends.containers.definitions": "backends.containers.startup.definitions",
    "backends.containers.exits": "backends.containers.startup.exits",
    "backends.containers.initial_flags": "backends.containers.startup.initial_flags",
    "backends.containers.listening": "backends.containers.startup.listening",
    "backends.containers.metadata_store": "backends.containers.startup.metadata_store",
    "backends.containers.missing_parts": "backends.containers.startup.missing_parts",
    "backends.containers.versions": "backends.containers.startup.versions",
    "backends.member": "stack.member",
    "backends.servers.affected": "backends.servers.safety.affected",
    "backends.servers.balancing": "backends.servers.safety.balancing",
    "backends.servers.boot_definitions": "backends.servers.safety.boot_definitions",
    "backends.servers.broker_restart": "backends.servers.safety.broker_restart",
    "backends.servers.comparison": "backends.servers.safety.comparison",
    "backends.servers.consent": "backends.servers.safety.consent",
    "backends.servers.footprint": "backends.servers.safety.footprint",
    "backends.servers.foreign_queues": "backends.servers.safety.foreign_queues",
    "backends.servers.foreign_state": "backends.servers.safety.foreign_state",
    "backends.servers.guard": "backends.servers.safety.guard",
    "backends.servers.own_objects": "backends.servers.safety.own_objects",
    "backends.servers.pending_updates": "backends.servers.safety.pending_updates",
    "backends.servers.policy": "backends.servers.safety.policy",
    "backends.servers.proposal": "backends.servers.safety.proposal",
    "backends.servers.reboot": "backends.servers.safety.reboot",
    "backends.servers.standby": "backends.servers.safety.standby",
    "backends.servers.startability": "backends.servers.safety.startability",
    "backends.servers.traffic": "backends.servers.safety.traffic",
    "backends.servers.transient_objects": "backends.servers.safety.transient_objects",
    "backends.servers.unloaded_files": "backends.servers.safety.unloaded_files",
    "backends.servers.unmanaged": "backends.servers.safety.unmanaged",
    "balancers": "stack.balancers",
    "budgets": "model.budgets",
    "campaign": "procedures.campaign",
    "capabilities": "session.collection.capabilities",
    "catalogue": "scenarios.catalogue",
    "checkers.notes": "model.notes",
    "clock": "base.clock",
    "cluster": "stack.cluster",
    "config.compose": "deployment.compose",
    "config.compose.reader": "deployment.compose.topology_file",
    "config.deployment": "deployment",
    "config.listens": "config.haproxy.binds",
    "config.origin": "config.loading.origin",
    "config.rabbitmq.versions": "model.releases",
    "config.suspects": "config.diagnosis.suspects",
    "deployment.compose.choices": "deployment.compose.selection.choices",
    "deployment.compose.files": "deployment.compose.reading.files",
    "deployment.compose.keys": "deployment.compose.reading.keys",
    "deployment.compose.merging": "deployment.compose.reading.merging",
    "deployment.compose.outline": "deployment.compose.selection.outline",
    "deployment.compose.related_files": "deployment.compose.selection.related_files",
    "deployment.compose.search": "deployment.compose.selection.search",
    "deployment.compose.syntax": "deployment.compose.reading.syntax",
    "deployment.compose_file": "deployment.compose",
    "deployment.compose_file.env_files": "deployment.compose.reading.env_files",
    "deployment.compose_file.interpolation": "deployment.compose.reading.interpolation",
    "deployment.compose_file.reader": "deployment.compose.topology_file",
    "deployment.compose_file.secrets": "deployment.compose.reading.secrets",
    "dialling": "base.dialling",
    "expectations": "model.expectations",
    "experiment": "scenarios.experiment",
    "faults.sharing": "scenarios.sharing",
    "lease": "scenarios.stage",
    "links": "stack.links",
    "location": "base.location",
    "masking": "base.masking",
    "node": "stack.node",
    "objectives": "model.objectives",
    "outside": "model.protocols",
    "queues": "model.queues",
    "replicas": "model.replicas",
    "report.terminal.layout": "base.text_layout",
    "results.metrics.fault_intervals": "workload.fault_intervals",
    "rollout": "procedures.rollout",
    "runs": "results.runs",
    "runs.compare": "results.compare",
    "runs.options": "settings.options",
    "runs.parsers": "settings.parsers",
    "runs.paths": "settings.paths",
    "runs.settings": "settings.settings",
    "session.applicability": "session.collection.applicability",
    "session.capabilities": "session.collection.capabilities",
    "session.code_inspection": "session.collection.code_inspection",
    "session.collecting": "session.collection.collecting",
    "session.companions": "session.collection.companions",
    "session.episodes": "session.runtest.episodes",
    "session.experiments": "session.collection.experiments",
    "session.inapplicable": "session.runtest.inapplicable",
    "session.marker_errors": "session.collection.marker_errors",
    "session.notes": "session.runtest.notes",
    "session.observations": "session.runtest.observations",
    "session.order": "session.collection.order",
    "session.own_lease": "session.runtest.own_lease",
    "session.recorder": "session.runtest.recorder",
    "session.repetition": "session.runtest.repetition",
    "session.resumed_run": "session.collection.resumed_run",
    "session.safety_checks": "session.runtest.safety_checks",
    "session.selection": "session.collection.selection",
    "session.sharding": "session.collection.sharding",
    "session.stage_fixture": "session.runtest.stage_fixture",
    "session.uncollected": "session.collection.uncollected",
    "session.verification": "commands.verification",
    "session_report": "results.model",
    "steady": "stack.steady",
    "timeline": "base.timeline",
    "topology": "model.topology",
    "upgrade": "procedures.upgrade",
    "upgrade.features": "stack.features",
    "vip": "stack.vip",
    "waiting": "base.waiting",
}
"""The present path for each former one. A package's row also covers those of its modules that have no row."""


def find_present_name(name: str) -> str | None:
    """Return the present name of a module that has moved, or None for any other name."""
    if not name.startswith(PREFIX):
        return None
    path = name.removeprefix(PREFIX)
    moved = path
    while moved:
        if moved in FORMER_PATHS:
            return PREFIX + FORMER_PATHS[moved] + path.removeprefix(moved)
        moved, _, _ = moved.rpartition(".")
    return None


class _AliasLoader(Loader):
    def __init__(self, present_name: str) -> None:
        self._present_name = present_name

    def exec_module(self, module: ModuleType) -> None:
        """Replace the empty module. An import returns whatever its loader has left in ``sys.modules``."""
        sys.modules[module.__name__] = import_module(self._present_name)


class _FolderFinder(FileFinder):
    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        """Look for a former path first, because a module of a moved package would be loaded a second time."""
        present_name = find_present_name(fullname)
        if present_name is not None and util.find_spec(present_name) is not None:
            return ModuleSpec(fullname, _AliasLoader(present_name))
        spec = super().find_spec(fullname, target)
        if spec is not None and spec.submodule_search_locations:
            install(spec.submodule_search_locations)
        return spec


def install(folders: Iterable[str]) -> None:
    """Find former paths in these folders, and in the packages that are imported from them from now on."""
    loaders = [(SourceFileLoader, SOURCE_SUFFIXES), (SourcelessFileLoader, BYTECODE_SUFFIXES)]
    for folder in folders:
        sys.path_importer_cache[folder] = _FolderFinder(folder, *loaders)
