"""The checks of the gate that need only the files. A plan predicts their verdicts, and the promises report them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import date
from functools import cached_property

from pytest_rmqha.agreement import harms
from pytest_rmqha.agreement.stream_loss import list_unaccepted_streams, omit_accepted_streams
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import CLIENT_LIMIT, Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.plan.deployed import DeployedStack
from pytest_rmqha.rules.capacity.judging import check_limits, describe_limits, explain_excess
from pytest_rmqha.rules.capacity.stack import ClientLimits, read_client_limits
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
from pytest_rmqha.rules.deployment.single_points import check_redundancy
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.settings.settings import Settings


@dataclass(frozen=True, kw_only=True)
class Gate:
    """The stack that all scenarios but the upgrade test. With ``--rmq-upgrade-first``, it is the upgraded one."""

    settings: Settings
    files: Configuration
    agreement: AgreementTerms
    day: date
    deployed: DeployedStack

    @cached_property
    def redundancy(self) -> Verdict:
        """Whether enough brokers remain when one is lost."""
        series = replace(self.settings.series, may_mirror=declares_mirroring(self.files))
        return check_redundancy(self.files, series, self.agreement.lossy_queues)

    @property
    def pod_verdicts(self) -> tuple[Verdict, ...]:
        """The verdicts on the volumes and the start order of a deployment that has pods."""
        orchestration = self.files.deployment.orchestration
        return orchestration.verdicts if orchestration else ()

    @cached_property
    def client_limits(self) -> ClientLimits:
        return read_client_limits(self.files)

    @property
    def client_limit_note(self) -> Note:
        return Note(CLIENT_LIMIT, describe_limits(self.client_limits))

    @property
    def stated_connections(self) -> int:
        """The connections of the agreement's load, or 0 if it states none."""
        return self.agreement.load.connections if self.agreement.load else 0

    def check_stated_connections(self) -> Verdict:
        return check_limits(self.client_limits, self.stated_connections)

    def explain_excess_connections(self, connections: int) -> str:
        """Return the limit that keeps this many test clients from connecting, or "" if there is none."""
        return explain_excess(self.client_limits, connections) if connections else ""

    @cached_property
    def findings(self) -> tuple[Finding, ...]:
        """The defects, risks and warnings in the files. Those that a deviation accepts are marked."""
        series = self.settings.series
        findings = list_findings(
            self.files,
            series,
            lossy=self.agreement.lossy_queues,
            further=self.deployed.cut_routes,
            formerly_bound=self.deployed.bound_routes,
        )
        findings = omit_accepted_streams(findings, list_unaccepted_streams(self.files, series, self.agreement))
        return tuple(harms.mark_accepted(findings, self.agreement, self.day))

    def check_defects(self) -> tuple[list[Verdict], list[Note]]:
        """Return the checks of the defects, and the conditions that follow from the risks."""
        verdicts = harms.check_harms(harms.select_harms(self.findings, self.agreement, self.day), self.files)
        conditions = harms.list_conditions(self.findings, self.files, self.agreement, self.day)
        return verdicts, list(conditions)

    def has_unaccepted_harm(self, findings: Sequence[Finding]) -> bool:
        """Return whether the findings prove a loss or an outage that the agreement does not accept."""
        proven = harms.select_harms(findings, self.agreement, self.day)
        return not all(finding.is_accepted for finding in proven)
