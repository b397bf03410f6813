"""Takes upgrade.sh through its actions on the copy, and confirms each one independently of the script.

The script waits in ``before_action`` until the rehearsal lets it go on. What an operator must not do, such as killing a
queue leader, happens during those waits.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Callable, Mapping, Sequence

from pytest_rmqha.checkers.time_limits import explain_overload
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.faults.node import killed
from pytest_rmqha.faults.upgrade import changed_for_good
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.releases import upgrades
from pytest_rmqha.model.releases.series import KHEPRI_FLAG
from pytest_rmqha.model.releases.upgrade_steps import StepKind
from pytest_rmqha.probes.brokers.rolling_restart import await_healthy
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.rollout.steps import plan_replacement
from pytest_rmqha.scenarios.checks import check, check_vip_stays
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.features import list_pending, read_enabled, read_flags
from pytest_rmqha.upgrade.control import get_upgrade
from pytest_rmqha.upgrade.rehearsal.application import WatchedApplication
from pytest_rmqha.upgrade.rehearsal.preparation import correct_proxies
from pytest_rmqha.upgrade.rehearsal.record import StepRecord
from pytest_rmqha.upgrade.rehearsal.restart import SERVED_WITHIN, BrokerRestart
from pytest_rmqha.upgrade.rehearsal.script_process import ScriptProcess, SiteCall
from pytest_rmqha.upgrade.script.plan import (
    BACK_UP,
    CHECK_FUNCTIONS,
    CONFIRM,
    COPY_FILES,
    ENABLE_FLAGS,
    MIGRATE,
    REFUSE_REPLACEMENT,
    UPDATE_PROXIES,
    UPGRADE_BROKER,
    ScriptAction,
    ScriptPlan,
)

REFUSED = 2
TIMED_OUT = 3
NO_ANSWER = 4
WITHOUT_EFFECT = (*CHECK_FUNCTIONS, COPY_FILES, "ask", "print_last_advice")
"""The rehearsal agrees to every question, and gives a broker its files together with its version."""
MAX_ARGUMENT_LENGTH = 100_000  # Linux allows 128 KiB
COMMAND_MARGIN = 60  # seconds by which a command may outlast the script's own waits


class Procedure:
    load: QueueLoad
    """The load that runs now. It is set before the first action."""

    def __init__(self, stage: Stage, plan: ScriptPlan, script: ScriptProcess) -> None:
        self.stage = stage
        self.plan = plan
        self.control = get_upgrade(stage)
        self.application = WatchedApplication(stage)
        self.hazards = ""
        """The lines with which the script would first have refused to replace queues. The copy goes on regardless."""
        self._script = script
        self._files = plan.deployed
        """The files that the brokers have before the next step."""
        self._announced: str | None = None
        """The description of the action before which the script waits. None once it has ended."""

    def pass_checks(self) -> None:
        """Let the script check the cluster, up to its first action."""
        with self.stage.timeline.waiting("the checks of upgrade.sh"):
            self._serve({})

    def take_step(self, record: StepRecord) -> None:
        """Take a step after the first. In a rolling upgrade, a queue leader is killed while the versions are mixed."""
        if record.step.kind is StepKind.KHEPRI:
            self.run_actions(record)
            self.application.check(record, "after the migration to Khepri")
            return

        stage = self.stage
        old_versions = {node: node.version for node in stage.cluster.nodes}
        holder = stage.find_vip_holder()
        earlier_moves = stage.count_vip_moves()

        self.run_actions(record, before=UPGRADE_BROKER)
        self.run_action(record)
        self._kill_leader(record)
        self.run_actions(record)
        self._files = self.control.get_files(record.step)
        self.application.check(record, "after the last broker's upgrade")

        versions = {str(node): (old_version, node.version) for node, old_version in old_versions.items()}
        record.verdicts.append(check_versions(versions, record.step.after.name))
        record.verdicts += check_vip_stays((holder, stage.find_vip_holder()), stage.count_vip_moves() - earlier_moves)

    def list_remaining(self, record: StepRecord) -> list[ScriptAction]:
        return self.plan.list_actions(record.step)[len(record.actions) :]

    def run_actions(self, record: StepRecord, before: str = "") -> None:
        """Run the step's remaining actions, or those before the first one with this function."""
        for action in self.list_remaining(record):
            if action.function == before:
                return
            self.run_action(record)

    def run_action(self, record: StepRecord, carry_out: Callable[[], None] | None = None) -> None:
        """Run the next action, and require a healthy stack that serves its clients afterwards."""
        action = self.list_remaining(record)[0]
        require(self._announced == action.description, f"upgrade.sh did not reach “{action.description}”")
        with record.acting(RunbookStep(action.description, is_point_of_no_return=action.function == CONFIRM)):
            if carry_out:
                carry_out()
            else:
                self._carry_out(record, action)
            await_healthy(self.stage)
            self.load.workload.await_progress(within=SERVED_WITHIN)

    def _carry_out(self, record: StepRecord, action: ScriptAction) -> None:
        if action.function in (BACK_UP, UPGRADE_BROKER):
            self._restart(record, action)
        elif action.function == ENABLE_FLAGS:
            self._enable(list_pending(read_flags(self.stage.cluster.nodes[0])))
        elif action.function == MIGRATE:
            self._enable([KHEPRI_FLAG])
        elif action.function == UPDATE_PROXIES:
            self.resume(update_proxies=lambda: correct_proxies(self.stage, self.control, self.load))
        else:
            self.resume()

    def _restart(self, record: StepRecord, action: ScriptAction) -> None:
        node = self.stage.cluster.node(action.arguments[0])
        is_upgrade = action.function == UPGRADE_BROKER
        if is_upgrade:
            self.control.install(plan_replacement(self._files, self.control.get_files(record.step), node.service))
        with contextlib.ExitStack() as cleanup:
            restart = BrokerRestart(
                stage=self.stage,
                record=record,
                node=node,
                workload=self.load.workload,
                application=self.application,
                cleanup=cleanup,
                is_upgrade=is_upgrade,
            )
            self.resume(
                stop_broker=restart.stop,
                back_up_broker=restart.back_up,
                install_broker=restart.install,
                start_broker=restart.start,
            )
            require(restart.is_complete, f"upgrade.sh did not restart {node}")

    def _enable(self, flags: Sequence[str]) -> None:
        if not flags:
            self.resume()
            return

        def are_enabled() -> bool:
            return all(read_enabled(node).issuperset(flags) for node in self.stage.cluster.nodes)

        title = f"{flags[0]} enabled" if len(flags) == 1 else f"{len(flags)} feature flags enabled"
        with self.stage.chaos.inject(changed_for_good(title, self.resume, are_enabled)):
            self.load.workload.await_progress(within=SERVED_WITHIN)

    def _kill_leader(self, record: StepRecord) -> None:
        stage = self.stage
        cluster = stage.cluster
        workload = self.load.workload
        leader = cluster.leader_of(workload.queue)
        versions = {node.version for node in cluster.nodes}
        require(len(versions) > 1, "the brokers did not run different versions when a queue leader was to be killed")

        with stage.chaos.inject(killed(cluster, leader)):
            cluster.await_leader(workload.queue, other_than=leader, within=SERVED_WITHIN)
            self.application.check(record, f"with {leader} killed in the mixed cluster", stopped=leader)
            workload.await_progress(within=SERVED_WITHIN)
        await_healthy(stage)
        self.application.check(record, "in the mixed cluster")

    def resume(self, **functions: Callable[..., None]) -> None:
        """Let the script carry out the action that it has announced, with these further site functions."""
        self._script.answer(out=f"{self._announced}\n")
        with self.stage.timeline.waiting(f"upgrade.sh to {self._announced}"):
            self._serve(functions)

    def _serve(self, functions: Mapping[str, Callable[..., None]]) -> None:
        """Answer the script's calls until it announces an action or ends."""
        self._announced = None
        while call := self._script.receive():
            if call.function == "before_action":
                self._announced = call.arguments[-1]
                return
            if call.function == "run_on_host":
                self._run_on_host(call)
                continue
            if call.function == REFUSE_REPLACEMENT:
                self.hazards = self.hazards or call.arguments[0]
            elif call.function not in WITHOUT_EFFECT:
                require(call.function in functions, f"upgrade.sh called {call.function} at the wrong time")
                functions[call.function](*call.arguments)
            self._script.answer()
        self._require_success()

    def _run_on_host(self, call: SiteCall) -> None:
        broker, *command = call.arguments
        node = self.stage.cluster.node(broker)
        if node.state() != ServiceState.RUNNING:
            self._script.answer(1, err=f"{broker} is not running\n")
            return
        if call.input:
            starts = range(0, len(call.input), MAX_ARGUMENT_LENGTH)
            pieces = [call.input[start : start + MAX_ARGUMENT_LENGTH] for start in starts]
            command = ["sh", "-c", f'printf %s "$@" | {shlex.join(command)}', "sh", *pieces]
        result = node.try_run(*command, within=self._script.wait_seconds + COMMAND_MARGIN)
        self._script.answer(result.code, result.out, result.err)

    def _require_success(self) -> None:
        code = self._script.process.wait()
        if code == 0:
            return
        message = f"upgrade.sh stopped: {self._script.read_error()}"
        # A refusal compares the copy with itself, and a question may not suit this version. Neither blames the stack.
        if code in (REFUSED, NO_ANSWER) or code < 0:
            raise NoVerdict(message)
        if code == TIMED_OUT and (overload := self.stage.lease.measure_overload()):
            raise NoVerdict(explain_overload(overload, message))
        raise InvariantNotUpheld(message)


def check_versions(versions: Mapping[str, tuple[str, str]], series: str) -> Verdict:
    """Check each broker's version before and after: all must have changed to the same one, of this release series."""
    changes = ", ".join(f"{name} went from {before} to {after}" for name, (before, after) in versions.items())
    new_versions = {after for _, after in versions.values()}
    are_new = all(before != after for before, after in versions.values())
    is_target = len(new_versions) == 1 and all(upgrades.series(version) == series for version in new_versions)
    return check("every_broker_runs_the_new_version", are_new and is_target, f"{changes}; expected {series}")
