"""Runs the user's application through the upgrade, and restarts it after each step."""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import pairwise
from typing import cast

from pytest_rmqha.application.recovery import check_recovery, shows_recovery
from pytest_rmqha.application.starting import create_application, start_application
from pytest_rmqha.base import clock
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import BROKER_KILL, COLD_START
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.scenarios.checks import blame
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.applications.application import Application
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.upgrade.rehearsal.record import StepRecord

CHANGE_APPLICATION = "Change what the application asks of the broker, or permit the deprecated feature that it uses."
HARDEN_APPLICATION = (
    "Make the application confirm its messages and reconnect promptly (see 'Your clients' in the manual)."
)
REFUSAL = re.compile(
    r"operation (?P<operation>\w+\.\w+) caused a \w+ exception (?:internal_error|precondition_failed|not_implemented): "
    r'"?(?P<reason>[^\\\x1b]+)'  # up to an escaped line break or a colour code
)
"""Matches ``operation queue.declare caused a connection exception internal_error: "Feature `x` is deprecated.``"""


class WatchedApplication:
    """The application of ``--rmq-app``. Without one, the methods do nothing."""

    def __init__(self, stage: Stage) -> None:
        # Its vhost gets the user's policies, which must not apply to the test queues.
        self.vhost = f"{stage.cluster.vhost}.application"
        self._stage = replace(stage, cluster=replace(stage.cluster, vhost=self.vhost))
        self._instance: Application | None = None
        self._is_working = False
        self.notes: list[Note] = []

    def start(self) -> None:
        if self._stage.application_file is not None:
            cluster = self._stage.cluster
            cluster.any_answering().api.put_vhost(cluster.vhost)
            self._instance = start_application(self._stage)
            self._is_working = True

    def check(self, record: StepRecord, when: str, *, stopped: Node | None = None) -> None:
        """Require that it works: within the limit from the fault if a broker is ``stopped``, and otherwise from now."""
        if self._instance is not None and self._is_working:
            since = None if stopped else clock.now()
            verdicts = check_recovery(self._stage, self._instance, BROKER_KILL, when, since=since, avoiding=stopped)
            self._record(record, verdicts)

    def restart(self, record: StepRecord) -> None:
        """Replace the instance, and require that the new one does all that the first did."""
        if self._stage.application_file is None:
            return
        self.stop(record)
        profile = cast(Application, self._stage.applications[0]).profile
        self._instance = create_application(self._stage, is_restart=True)
        self._instance.profile = profile
        self._instance.start()
        when = f"after its restart on RabbitMQ {record.step.after}"
        self._record(record, check_recovery(self._stage, self._instance, COLD_START, when, since=clock.now()))

    def stop(self, record: StepRecord) -> None:
        """Account for the messages of the running instance, and remove it."""
        if self._instance is not None:
            verdicts = self._instance.check_messages(is_working=self._is_working)
            record.verdicts += [self._blame(verdict) for verdict in verdicts]
            self.notes += self._instance.list_notes()
            self._instance.remove()
            self._instance = None

    def _record(self, record: StepRecord, verdicts: list[Verdict]) -> None:
        """Record a finding if the application has stopped working, and otherwise the verdicts on its delay."""
        self._is_working = shows_recovery(verdicts)
        failures = [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN]
        if not failures or self._is_working:
            record.verdicts += [self._blame(verdict) for verdict in verdicts]
        elif refusal := self._read_last_refusal():
            self._add_finding(record, failures[0], f"a broker refused its {refusal}")
        elif self._stage.lease.measure_overload():  # it may only be slow, which leaves the verdicts undecided
            record.verdicts += verdicts
        else:
            self._add_finding(record, failures[0], "; ".join(failures[0].findings))

    def _add_finding(self, record: StepRecord, failure: Verdict, evidence: str) -> None:
        location = self.locate(evidence, CHANGE_APPLICATION)
        record.findings.append(UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, failure.reason, location))

    def _blame(self, verdict: Verdict) -> Verdict:
        return blame(verdict, Diagnosis((self.locate("the application", HARDEN_APPLICATION),), verdict.findings))

    def locate(self, text: str, fix: str) -> Location:
        file = self._stage.application_file
        assert file is not None
        return Location("/".join(file.parts[-2:]), text=text, fix=fix)

    def _read_last_refusal(self) -> str | None:
        """Return a broker's reason for closing a connection of this instance. The application may not log it."""
        assert self._instance is not None
        vhost = f"vhost: '{self.vhost}'"
        for node in self._stage.cluster.nodes:
            lines = node.read_log(self._instance.began)
            for heading, detail in reversed(list(pairwise(lines))):
                if vhost in heading and (refusal := REFUSAL.search(detail)):
                    return f"{refusal['operation']}: {refusal['reason']}"
        return None
