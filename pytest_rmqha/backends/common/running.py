"""What a copy and the delivered servers have in common once they run: endpoints, logs, evidence and diagnosis."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from pathlib import Path
from urllib.parse import quote

from pytest_rmqha.backends.clients.load_client import LoadClient
from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.common import evidence
from pytest_rmqha.backends.common.accounts import ADMIN, Secrets
from pytest_rmqha.backends.common.diagnosis import diagnose
from pytest_rmqha.backends.common.member_logs import MemberLogs
from pytest_rmqha.backends.common.watchers import Watchers
from pytest_rmqha.base.masking.known import clean, clean_log
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.checkers.audit.logs import BrokerBugs
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.masked_digests import compute_masked_digests
from pytest_rmqha.deployment.files.passwords import extract_secrets
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.protocols import ClientWire, ServiceControl
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import ServiceEndpoint, Services, Topology
from pytest_rmqha.results.model import StackLayout
from pytest_rmqha.results.runs import saved_config
from pytest_rmqha.results.runs.commit import read_commit
from pytest_rmqha.results.runs.records import Facts
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.suspects import find_suspects
from pytest_rmqha.scenarios.leased_stack import Guard
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.links import Links
from pytest_rmqha.stack.member import CLIENT, ClientHost
from pytest_rmqha.stack.state import State, read_state
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip


class RunningStack:
    """The base of both back ends' stacks, which set these attributes."""

    run: str  # the run's name
    reports: Path
    topology: Topology
    configuration: Configuration
    config_files: Mapping[str, Sequence[ConfigFile]]  # by service
    imported: ConfigFile | None  # the definitions that are imported through the API, if any
    series: Series  # RabbitMQ's release series
    secrets: Secrets
    dump_policy: str  # the value of --rmq-dump
    timeline: Timeline
    engine: ServiceControl
    load_client: LoadClient
    nodes: tuple[Node, ...]
    cluster: Cluster
    balancers: tuple[Balancer, ...]  # the proxies that are HAProxy
    entry_proxies: tuple[Balancer, ...]  # all proxies, whatever their program
    vip: Vip | None
    other_vips: tuple[Vip, ...]
    links: Links | None
    steady: SteadyState
    watchers: Watchers
    logs: MemberLogs
    needs_rebuild: bool
    deleted_queues: set[tuple[str, str]]  # (vhost, name) of the user's queues that the run has deleted
    guard: Guard | None = None  # only servers have one

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of run {self.run}>"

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
        if any(address == broker.address for broker in self.topology.brokers):
            return self._make_api(address, services.management, services.amqp)
        return self._make_api(address, services.management_at_vip or services.management, services.front)

    def entry_api(self) -> Management:
        """Return a management API client for the entry point's first address, which a broker may share."""
        endpoint = self.services.management_at_vip or self.services.management
        return self._make_api(self.topology.entry_addresses[0], endpoint, self.services.front)

    @property
    def client(self) -> ClientHost:
        return ClientHost(CLIENT, self.engine)

    def follow_load(self, on_load: Callable[[float, int, int], None]) -> None:
        self.load_client.on_load = on_load

    def use_default_queue_type(self, vhost: str) -> None:
        """Give a scenario's vhost the brokers' default queue type, for the user's own code."""
        queue_type = self.configuration.site.default_queue_type
        if queue_type:
            api = self.cluster.any_answering().api
            api.ask("PUT", f"vhosts/{quote(vhost, safe='')}", {"default_queue_type": queue_type}, timeout=15)

    def describe_files(self) -> Facts:
        """Return the manifest entries that need no running stack: its layout, digests, and the user's commit."""
        digests = {member: compute_masked_digests(files) for member, files in self.config_files.items()}
        facts: Facts = {"layout": StackLayout.of(self.topology), "config_sha256": digests}
        if self.imported is not None:
            facts["imported_sha256"] = compute_masked_digests([self.imported])
        if self.configuration.own is not None:
            commit = read_commit(self.configuration.own)
            if commit is not None:
                facts["config_commit"] = commit
        return facts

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
            mask=self._build_mask(),
            error=error,
            logs_only=logs_only,
            earlier=earlier,
        )

    def keep_files(self) -> None:
        """Save the configuration under test in the run's folder, for comparison with later runs."""
        if self.dump_policy != "never":
            imported = {saved_config.IMPORTED: [self.imported]} if self.imported is not None else {}
            saved_config.keep(self.reports, {**self.config_files, **imported}, self._build_mask(clean))

    def replace_stalled_watchers(self) -> tuple[str, ...]:
        return self.watchers.replace_stalled()

    def suspects(self, symptoms: Iterable[str]) -> list[Location]:
        """Return the configuration lines that can cause these symptoms."""
        members = list(self.config_files.values())
        if self.imported is not None:
            members.append([self.imported])
        facts = TopologyFacts.of_topology(self.topology, self.configuration)
        return find_suspects(symptoms, members, series=self.series, facts=facts)

    def diagnose(self, symptoms: Iterable[str], hosts: Iterable[str] = (), since: float = 0.0) -> Diagnosis:
        """Collect the evidence and the suspect lines for these symptoms. ``hosts``: the services that misbehaved."""
        symptoms = tuple(symptoms)
        try:
            return diagnose(self, symptoms, hosts, self._build_mask(), since)
        except Exception as error:  # a failed diagnosis must not change the verdict
            return Diagnosis(tuple(self.suspects(symptoms)), (f"the diagnosis failed ({type(error).__name__})",))

    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]:
        return self.logs.unexplained(since, allowed)

    def diagnoses(self, since: float, until: float | None = None) -> tuple[BrokerBugs, ...]:
        return self.logs.diagnosed(since, until)

    def note_changes(self, since: float, vhost: str) -> None:
        self.logs.record_changes(since, vhost)

    def read_state(self) -> State:
        """Read the definitions, the settings and the proxied servers."""
        return read_state(self.cluster, self.balancers)

    def _make_api(self, address: str, way: ServiceEndpoint, amqp: ServiceEndpoint) -> Management:
        return Management(address, ADMIN, self.secrets.admin, way=way, amqp=amqp)

    def _build_mask(self, mask_known: Callable[[str], str] = clean_log) -> Callable[[str], str]:
        """Return a function that masks the run's secrets, the files' passwords and all other known secrets."""
        stated = extract_secrets(chain.from_iterable(self.config_files.values()))
        return lambda text: mask_known(self.secrets.mask(text, stated))
