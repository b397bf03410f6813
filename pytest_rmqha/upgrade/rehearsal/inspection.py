"""Asks the cluster the same questions after each step, and turns changed answers into findings."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base import clock
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import poll_until, seconds
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.state_differences import find_temporary
from pytest_rmqha.rollout.step_checks import leave_undecided
from pytest_rmqha.scenarios.leased_stack import list_host_names
from pytest_rmqha.scenarios.oracle import require, require_testable
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import await_running, is_complete, list_shovels, with_policies
from pytest_rmqha.stack.features import is_permitted, read_deprecated_in_use
from pytest_rmqha.stack.state import read_state
from pytest_rmqha.stack.steady import VHOST_PREFIX
from pytest_rmqha.upgrade.backup import explain_rejected, omit_consequences
from pytest_rmqha.upgrade.control import get_upgrade
from pytest_rmqha.upgrade.inspection.changes import ClusterSnapshot, find_changes, read_delivery_limits
from pytest_rmqha.upgrade.inspection.static_shovels import find_static_shovels, find_unreadable_files, read_running
from pytest_rmqha.upgrade.rehearsal.broker_errors import BrokerErrors
from pytest_rmqha.upgrade.rehearsal.declarations import (
    Refusal,
    collect_declarations,
    declare_all,
    explain_refusal,
    omit_replaced_check,
)
from pytest_rmqha.upgrade.rehearsal.monitoring import Monitoring
from pytest_rmqha.upgrade.rehearsal.record import StepRecord
from pytest_rmqha.upgrade.sources import Sources

MIRRORING = "classic_queue_mirroring"
"""The policies show this deprecated feature, and have findings of their own."""
SHOVELS_WITHIN = seconds(60)
STATIC_SHOVELS_WITHIN = seconds(20)
NEVER_RAN = "it does not run in the copy even before the upgrade; see the brokers' logs"
LEADS_OUTSIDE = "one of its ends is not a single vhost of this cluster, so the upgrade does not check that it runs"
STATIC_SHOVELS_RUN = "static_shovels_still_run"
START_UP_ALLOWANCE = 120  # seconds for which a queue may have existed before the scenario


class Inspector:
    """Creating it takes the first answers, on the version from which the upgrade starts."""

    def __init__(self, stage: Stage, sources: Sources) -> None:
        self._stage = stage
        self.sources = sources
        self.snapshot = take_snapshot(stage)
        self._first_state = self.snapshot.state
        deleted = {describe("queue", vhost, name) for vhost, name in stage.stack.deleted_queues}
        self._control = get_upgrade(stage)
        declarations = collect_declarations(self.snapshot.state, sources, deleted)
        self._declarations = omit_replaced_check(declarations, Sources(self._control.deployed.configuration), sources)
        self._blamed: set[str] = set()
        """The objects that a broker has refused or rejected in a finding."""
        self._refusals = self._declare()
        self._accepted_count = len(self._declarations) - len(self._refusals)
        replies = format_list([refusal.reply for refusal in self._refusals.values()])
        require_testable(
            self._accepted_count or not self._refusals, f"every declaration fails before the upgrade: {replies}"
        )

        parameters = [entry for entry in self.snapshot.state.values() if entry.get("section") == "parameters"]
        self._shovels = list_shovels(stage, parameters)
        internal_shovels = [shovel for shovel in self._shovels if shovel.is_internal]
        self._running_shovels = list(await_running(stage, internal_shovels, SHOVELS_WITHIN))
        self._static_shovels = find_static_shovels(sources.configuration)
        self._unreadable_shovel_files = find_unreadable_files(sources.configuration)
        self._running_static_shovels = self._await_static_shovels(set(self._static_shovels))
        self.monitoring = Monitoring(stage, self._control.alert_rules)
        hosts = list_host_names(stage.cluster.nodes, stage.entry_proxies, stage.stack.vip)
        self.errors = BrokerErrors(stage, sources, hosts)

        deployment = sources.configuration.deployment
        self._used_on_servers = set(deployment.deprecated_features) - {MIRRORING}

    def list_untested(self) -> Iterator[Note]:
        """Yield what the upgrade cannot test. Call it before the first ``inspect``."""
        yield from self.monitoring.untested
        for description, refusal in self._refusals.items():
            yield Note(NOT_TESTED, f"its declaration fails before the upgrade too: {refusal.reply}", (description,))
        for name in sorted(self._static_shovels.keys() - self._running_static_shovels):
            yield Note(NOT_TESTED, NEVER_RAN, (f"static shovel {name}",))
        for location in self._unreadable_shovel_files:
            yield Note(NOT_TESTED, _explain_unreadable(location))
        for shovel in self._shovels:
            if shovel not in self._running_shovels:
                yield Note(NOT_TESTED, NEVER_RAN if shovel.is_internal else LEADS_OUTSIDE, (str(shovel),))

    def list_deprecated(self) -> Iterator[Note]:
        node = self._stage.cluster.any_answering()
        features = read_deprecated_in_use(node)
        if features is None:
            yield Note(NOT_TESTED, f"the deprecated features in use, which RabbitMQ {node.version} cannot list")
        elif features:
            yield Note(KNOWN_RISK, f"deprecated, and in use on RabbitMQ {node.version}", tuple(features))

    def find_temporary(self) -> set[str]:
        """Return the objects that a broker may have removed by itself by now."""
        age = clock.now() - self._stage.started + START_UP_ALLOWANCE
        return find_temporary([self._first_state, self.snapshot.state], age, self._stage.stack.deleted_queues)

    def inspect(self, record: StepRecord) -> None:
        """Add the findings of a step. The declarations come late: they restore dropped objects, and cause errors."""
        self.errors.begin_steady_state()
        with self._stage.timeline.waiting("a new broker to import the export"):
            rejections = self._control.restore_export(self._stage.cluster.any_answering())
        record.findings += self.errors.find_new()

        snapshot = take_snapshot(self._stage)
        record.findings += find_changes(self.snapshot, snapshot, self.sources, self.find_temporary())
        self.snapshot = snapshot
        record.findings += self.monitoring.find_gone(record.step.title)

        refusals = self._declare()
        for description, refusal in refusals.items():
            earlier = self._refusals.get(description)
            if earlier is None or (earlier.is_only_afresh and not refusal.is_only_afresh):
                entry = self._declarations[description]
                record.findings.append(explain_refusal(description, entry, refusal, self.sources))
                self._blamed.add(description)
        self._refusals = refusals
        for rejection in omit_consequences(rejections):
            if rejection.description not in self._blamed:
                record.findings.append(explain_rejected(rejection, record.step.after.version, self.sources))
                self._blamed.add(rejection.description)
        record.findings += self._find_denied_features()
        record.findings += self._find_stopped_shovels()
        record.findings += self._find_stopped_static_shovels()
        for location in self._unreadable_shovel_files:
            record.verdicts.append(leave_undecided(STATIC_SHOVELS_RUN, _explain_unreadable(location)))

        declared = format_count(self._accepted_count, "object")
        record.coverage = (
            f"{declared} declared again and afresh, {len(snapshot.state)} definitions and settings compared, "
            "the export imported into a new broker, and the brokers' logs read"
        )

    def _declare(self) -> dict[str, Refusal]:
        cluster = self._stage.cluster
        default_type = self.sources.configuration.site.default_queue_type or "classic"
        with self._stage.timeline.waiting("the declarations of the applications"):
            # A transient queue ends with its broker. On the last one, it is there when the first starts a new version.
            return declare_all(cluster.nodes[-1].api, self._declarations, f"{cluster.vhost}.empty", default_type)

    def _find_stopped_shovels(self) -> list[UpgradeFinding]:
        """Require that the shovels run again. They declare queues too, as an application does."""
        running = await_running(self._stage, self._running_shovels, SHOVELS_WITHIN)
        temporary = self.find_temporary()
        findings = []
        for shovel in self._running_shovels:
            description = describe("shovel parameter", shovel.vhost, shovel.name)
            if shovel not in running and description not in temporary:
                location = self.sources.locate_object(description, "Correct what the brokers' logs say about it.")
                findings.append(UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, f"{shovel} no longer runs", location))
        self._running_shovels = list(running)
        return findings

    def _find_stopped_static_shovels(self) -> list[UpgradeFinding]:
        running = self._await_static_shovels(self._running_static_shovels)
        findings = []
        for name in sorted(self._running_static_shovels - running):
            text = f"static shovel {name} no longer runs"
            findings.append(
                UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, text, self._static_shovels[name].location)
            )
        self._running_static_shovels = running
        return findings

    def _await_static_shovels(self, names: set[str]) -> set[str]:
        """Wait for these shovels, and return those that run on any broker."""
        if not names:
            return set()

        def list_running() -> set[str]:
            running = set()
            for node in self._stage.cluster.nodes:
                running |= read_running(node)
            return names & running

        with self._stage.timeline.waiting("the static shovels to run"):
            return poll_until(
                list_running, names.issubset, what="the static shovels", within=STATIC_SHOVELS_WITHIN, every=1
            )

    def _find_denied_features(self) -> list[UpgradeFinding]:
        """Ask about the features that clients use on the servers, because the copy does not have those clients."""
        node = self._stage.cluster.any_answering()
        denied = sorted(feature for feature in self._used_on_servers if not is_permitted(node, feature))
        self._used_on_servers.difference_update(denied)

        findings = []
        for feature in denied:
            fix = f"Stop using it and collect again, or set deprecated_features.permit.{feature} = true."
            location = self.sources.locate_cluster_state(feature, fix)
            text = f"the brokers deny the deprecated feature {feature}, which is in use on the servers"
            # A broker does not start if it cannot deny a feature.
            findings.append(UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location))
        return findings


def _explain_unreadable(location: Location) -> str:
    return f"the static shovels, because rmqha cannot parse {location.position} ({location.why}). {location.fix}"


def take_snapshot(stage: Stage) -> ClusterSnapshot:
    """Read the cluster. Raise NoVerdict if a part is missing, because nothing could be found changed in it."""
    queues = read_user_queues(stage)
    state = read_state(stage.stack.cluster, stage.balancers)
    brokers_with_settings = {entry.get("broker") for entry in state.values()}
    unread = [node for node in stage.cluster.nodes if node.service not in brokers_with_settings]
    require(not unread, f"the running settings of {format_list(unread)} could not be read")
    return ClusterSnapshot(state, queues, read_delivery_limits(stage.cluster.any_answering(), queues))


def read_user_queues(stage: Stage) -> list[Queue]:
    entries = with_policies(
        stage.cluster, lambda entry: entry["durable"] and not entry["vhost"].startswith(VHOST_PREFIX)
    )
    unknown = [entry["name"] for entry in entries if not is_complete(entry)]
    require(not unknown, f"no broker reported the policies of {format_list(unknown)}")
    return [Queue.from_api(entry) for entry in entries]
