"""Runs the user's application through the upgrade, and restarts it after each step."""

from __future__ import annotations

from dataclasses import replace

from experiments.application import check_recovery, shows_recovery
from experiments.upgrade.record import StepRecord
from pytest_rmqha.location import Location
from pytest_rmqha.testing import BROKER_KILL, COLD_START, Application, Node, Note, Outcome, Stage, Verdict, clock
from pytest_rmqha.upgrade.findings import Impact, UpgradeFinding

CHANGE_APPLICATION = "Change what the application's log names, or permit the feature on the brokers."


class WatchedApplication:
    """The application of ``--rmq-app``. Without one, the methods do nothing."""

    def __init__(self, stage: Stage) -> None:
        # Its vhost gets the user's policies, which must not apply to the test queues.
        self._stage = replace(stage, cluster=replace(stage.cluster, vhost=f"{stage.cluster.vhost}.application"))
        self._instance: Application | None = None
        self._is_working = False

    def start(self) -> None:
        if self._stage.application_file is not None:
            cluster = self._stage.cluster
            cluster.any_answering().api.put_vhost(cluster.vhost)
            self._instance = self._stage.start_application()
            self._is_working = True

    def check(self, record: StepRecord, when: str, *, stopped: Node | None = None) -> None:
        """Require that it works: within the limit from the fault if a broker is ``stopped``, and otherwise from now."""
        if self._instance is not None and self._is_working:
            since = None if stopped else clock.now()
            verdicts = check_recovery(self._stage, self._instance, BROKER_KILL, when, since=since, avoiding=stopped)
            self._record(record, verdicts)

    def restart(self, record: StepRecord) -> None:
        """Replace the instance, and require that the new one does all that the first did."""
        if self._instance is None:
            return
        self.check_messages(record)
        profile = self._instance.profile
        self._instance = self._stage.create_application(is_restart=True)
        self._instance.profile = profile
        self._instance.start()
        when = f"after its restart on RabbitMQ {record.step.after}"
        self._record(record, check_recovery(self._stage, self._instance, COLD_START, when, since=clock.now()))

    def check_messages(self, record: StepRecord) -> None:
        if self._instance is not None:
            record.verdicts += self._instance.check_messages(is_working=self._is_working)

    def list_notes(self) -> list[Note]:
        return self._instance.list_notes() if self._instance is not None else []

    def _record(self, record: StepRecord, verdicts: list[Verdict]) -> None:
        record.verdicts += verdicts
        self._is_working = shows_recovery(verdicts)
        failures = [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN]
        # On a starved machine, the verdicts become undecided, and a finding would overrule that.
        if failures and not self._is_working and not self._stage.measure_overload():
            record.findings.append(self._explain(failures[0]))

    def _explain(self, failure: Verdict) -> UpgradeFinding:
        file = self._stage.application_file
        assert file is not None
        location = Location("/".join(file.parts[-2:]), text="; ".join(failure.findings), fix=CHANGE_APPLICATION)
        return UpgradeFinding(Impact.BREAKS_APPLICATIONS, failure.reason, location)
