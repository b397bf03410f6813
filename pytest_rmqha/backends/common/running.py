"""What a copy and the delivered servers have in common once they run: endpoints, logs, evidence and diagnosis."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.adapters.load_client import LoadClient
from pytest_rmqha.adapters.management import Management
from pytest_rmqha.backends.common import evidence
from pytest_rmqha.backends.common.accounts import ADMIN, Secrets
from pytest_rmqha.backends.common.diagnosis import diagnose
from pytest_rmqha.backends.common.member_logs import MemberLogs
from pytest_rmqha.backends.common.watchers import Watchers
from pytest_rmqha.backends.containers.project import CLIENT
from pytest_rmqha.backends.member import ClientHost
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.logs import AllowedLog
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.config.diagnosis.suspects import find_suspects
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.passwords import extract_secrets
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.lease import Guard
from pytest_rmqha.links import Links
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.masking.known import clean
from pytest_rmqha.outside import ClientWire, Containers
from pytest_rmqha.rollout.state import State, read_state
from pytest_rmqha.runs import saved_config
from pytest_rmqha.steady import SteadyState
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import ServiceEndpoint, Services, Topology
from pytest_rmqha.vip import Vip


class RunningStack:
    """The base of both back ends' stacks, which set these attributes."""

    run: str
    reports: Path
    topology: Topology
    configuration: Configuration
    config_files: Mapping[str, list[ConfigFile]]
    imported: ConfigFile | None
    line: Line
    secrets: Secrets
    dump_policy: str
    timeline: Timeline
    engine: Containers
    load_client: LoadClient
    nodes: tuple[Node, ...]
    cluster: Cluster
    balancers: tuple[Balancer, ...]
    entry_proxies: tuple[Balancer, ...]
    vip: Vip | None
    other_vips: tuple[Vip, ...]
    links: Links | None
    steady: SteadyState
    watchers: Watchers
    logs: MemberLogs
    deleted_queues: set[tuple[str, str]]
    guard: Guard | None = None

    @property
    def services(self) -> Services:
        return self.configuration.services

    @property
    def wire(self) -> ClientWire | None:
        return self.load_client.wire

    @property
    def front(self) -> str:
        """Return where clients connect, separated by commas: the entry point, or all brokers if that lacks AMQP."""
        if self.services.amqp_at_vip is not None:
            return ",".join(self.topology.entry_addresses)
        return ",".join(broker.address for broker in self.topology.brokers)

    @property
    def load_password(self) -> str:
        return self.secrets.load

    def api_at(self, address: str) -> Management:
        """Return a management API client for a broker's address or for the entry point."""
        services = self.services
        if all(address != broker.address for broker in self.topology.brokers):
            endpoint, amqp = services.management_at_vip or services.management, services.front
        else:
            endpoint, amqp = services.management, services.amqp
        return self._make_api(address, endpoint, amqp)

    def entry_api(self) -> Management:
        """Return a management API client for the entry point's first address, which a broker may share."""
        address, services = self.topology.entry_addresses[0], self.services
        endpoint = services.management_at_vip or services.management
        return self._make_api(address, endpoint, services.front)

    @property
    def client(self) -> ClientHost:
        return ClientHost(CLIENT, self.engine)

    def dump(self, name: str, error: str = "", *, logs_only: bool = False) -> None:
        """Save the stack's logs and state in the run's folder, with secrets masked, as ``--rmq-dump`` allows."""
        if self.dump_policy == "never" or (self.dump_policy == "on-failure" and not error):
            return
        folder = self.reports / "evidence" / name
        earlier = self.logs.earlier
        evidence.collect(
            self.engine,
            self.topology,
            self.cluster,
            folder,
            self._build_mask(),
            error,
            logs_only=logs_only,
            earlier=earlier,
        )

    def keep_files(self) -> None:
        """Save the configuration under test in the run's folder, for comparison with later runs."""
        if self.dump_policy != "never":
            imported = {saved_config.IMPORTED: [self.imported]} if self.imported is not None else {}
            saved_config.keep(self.reports, {**self.config_files, **imported}, self._build_mask())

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
            return diagnose(self, measures, hosts, self._build_mask(), since)
        except Exception as error:  # a failed diagnosis must not change the verdict
            return Diagnosis(tuple(self.suspects(measures)), (f"the diagnosis failed ({type(error).__name__})",))

    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]:
        return self.logs.unexplained(since, allowed)

    def diagnoses(self, since: float, until: float | None = None) -> tuple[str, ...]:
        return self.logs.diagnosed(since, until)

    def note_changes(self, since: float, vhost: str) -> None:
        self.logs.record_changes(since, vhost)

    def read_state(self) -> State:
        return read_state(self.cluster, self.balancers)

    @property
    def upgrade_line(self) -> Line | None:
        return None

    def _make_api(self, address: str, way: ServiceEndpoint, amqp: ServiceEndpoint) -> Management:
        return Management(address, ADMIN, self.secrets.admin, way=way, amqp=amqp)

    def _build_mask(self) -> Callable[[str], str]:
        """Return a function that masks the run's secrets, the files' passwords and all other known secrets."""
        stated = extract_secrets(file for files in self.config_files.values() for file in files)
        return lambda text: clean(self.secrets.mask(text, stated))
