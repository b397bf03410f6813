"""Looks at the servers before each fault, and withholds one that could harm something that is not the run's."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.errors import FaultWithheld, NoVerdict, ToolFailed, UserInputError
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.protocols import ServiceManager
from pytest_rmqha.servers.management_agent import restart_crashed_agents, restart_stopped_brokers
from pytest_rmqha.servers.safety.consent import Inspection
from pytest_rmqha.servers.safety.own_objects import is_own_user
from pytest_rmqha.servers.safety.traffic import read_traffic
from pytest_rmqha.servers.server import Server
from pytest_rmqha.stack.cluster import Cluster, Node

CONNECTIONS_TIMEOUT = 15


class ServerGuard:
    """Implements ``Guard``. It calls ``stop_faults`` when other clients have arrived."""

    def __init__(
        self,
        inspection: Inspection,
        manager: ServiceManager,
        cluster: Cluster,
        timeline: Timeline,
        stop_faults: Callable[[], None],
    ) -> None:
        self.manager = manager
        self._policy = inspection.policy
        self._traffic = inspection.traffic
        self._cluster = cluster
        self._timeline = timeline
        self._stop_faults = stop_faults
        self._has_cut_links = False

    def before_fault(self, fault: Fault, active: Sequence[Fault]) -> None:
        if refusal := self.explain_refusal(fault, active):
            raise FaultWithheld(f"not injected: “{fault}”, because {refusal}")
        if FaultKind.LINKS in fault.kinds:
            self._has_cut_links = True

    def explain_refusal(self, fault: Fault, active: Sequence[Fault] = ()) -> str:
        """Return why the fault may not be injected in addition to the ``active`` ones, or "".

        Raise NoVerdict if the fault's targets or their state are unknown, or if other clients have arrived.
        """
        servers = self._policy.servers
        if not fault.targets or not set(fault.targets) <= servers.keys():
            raise NoVerdict(f"“{fault}” was not injected: on servers, a fault must name the members that it strikes")

        targets = list(fault.targets)
        kinds = set(fault.kinds)
        for active_fault in active:
            targets.extend(active_fault.targets)
            kinds.update(active_fault.kinds)
        hosts = list(dict.fromkeys(servers[target] for target in targets))

        if not active:  # during a fault, the answers may hang or be wrong, so the last ones count
            self._policy.await_standby(kinds, hosts)
            self._read_servers(fault, kinds, hosts)
        return self._policy.explain_refusal(kinds, hosts)

    def _read_servers(self, fault: Fault, kinds: set[FaultKind], hosts: Sequence[Server]) -> None:
        """Update what the policy knows about the cluster, and about the hosts that the fault reaches."""
        node = self._cluster.any_answering()
        if not self._policy.settings.allow_clients:
            self._require_no_clients(node)
        self._policy.read_cluster(node.evaluate)
        try:
            self._policy.read_hosts(self._policy.list_reached_hosts(kinds, hosts))
        except UserInputError as error:
            cause = " ".join(str(error.got).split())
            raise NoVerdict(f"“{fault}” was not injected, because its footprint is unknown: {cause}") from None

    def _require_no_clients(self, node: Node) -> None:
        connections = node.api.get("connections", CONNECTIONS_TIMEOUT)
        users = {str(connection.get("user", ADMIN)) for connection in connections}
        earlier = self._traffic
        self._traffic = read_traffic(node.evaluate)

        signs = [f"the user {user} is connected" for user in sorted(users) if not is_own_user(user)]
        signs += [f"{subject} has had traffic" for subject in self._traffic.list_active_since(earlier)]
        if self._traffic.blind_nodes:
            raise NoVerdict(
                f"no fault was injected, because {self._traffic.blind_nodes[0]} no longer counts messages, so other "
                "clients would go unnoticed. If its log shows that the management agent has crashed, restart it"
            )
        if signs:
            self._stop_faults()
            raise NoVerdict(f"no fault was injected, because other clients use the cluster: {format_list(signs)}")

    def after_heal(self) -> None:
        """Start crashed management agents, without whose statistics steady state cannot be seen."""
        if self._has_cut_links:
            self._restart_crashed_agents()

    def after_scenario(self) -> None:
        """Undo what the scenario has left behind. Raise ToolFailed if that fails, or if it did not heal a fault."""
        self._undo_unhealed_faults()
        if self._has_cut_links:
            self._has_cut_links = False
            for node in restart_stopped_brokers(self._cluster.any_answering().evaluate):
                self._timeline.add(EventKind.NOTE, node, "it had not resumed after its pause, and was started again")
            self._restart_crashed_agents()

    def _restart_crashed_agents(self) -> None:
        for node in restart_crashed_agents(self._cluster.any_answering().evaluate):
            self._timeline.add(EventKind.NOTE, node, "its management agent had crashed, and was started again")

    def _undo_unhealed_faults(self) -> None:
        """Raise ToolFailed if a fault has ended without a heal: its timer or an operator ended it early."""
        armed = [server for server in self._policy.readers if server.armed]
        unhealed = []
        for server in armed:
            unhealed += [f"{key} on {server}" for key in sorted(server.armed)]

        for server in armed:
            server.undo_all()
        if unhealed:
            raise ToolFailed(f"the fault of {', '.join(unhealed)} ended before the scenario healed it")
