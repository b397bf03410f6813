"""Takes the stack through every step of an upgrade by running upgrade.sh, under load and on one set of data.

Where a step has a finding that the copy can work around, the rehearsal continues, so that one run reports everything.
"""

from __future__ import annotations

from functools import partial

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import await_match, is_timeout, seconds
from pytest_rmqha.checkers.time_limits import explain_overload
from pytest_rmqha.errors import DiagnosedError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.notes import ASSUMPTION, NOT_TESTED, Note
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.size import extend_for_queues
from pytest_rmqha.model.releases.upgrade_steps import StepKind
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.traffic import (
    Kinds,
    MaintenanceTraffic,
    QueueChoice,
    assess_traffic,
    choose_filled,
    choose_one_of_each,
    list_backlog_notes,
    read_queues,
    run_traffic,
)
from pytest_rmqha.scenarios.diagnosis import add_diagnosis
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import is_judged
from pytest_rmqha.scenarios.user_queues.queue_load import to_target
from pytest_rmqha.upgrade.control import UpgradeControl, get_upgrade
from pytest_rmqha.upgrade.rehearsal import preparation
from pytest_rmqha.upgrade.rehearsal.definitions import correct_definitions
from pytest_rmqha.upgrade.rehearsal.inspection import Inspector, read_user_queues, take_snapshot
from pytest_rmqha.upgrade.rehearsal.mirroring import find_mirroring, find_unmirrored, is_mirrored, remove_mirroring
from pytest_rmqha.upgrade.rehearsal.procedure import Procedure
from pytest_rmqha.upgrade.rehearsal.record import Rehearsal, StepRecord, summarise
from pytest_rmqha.upgrade.rehearsal.script_process import start_script
from pytest_rmqha.upgrade.script.hazards import explain_hazards
from pytest_rmqha.upgrade.script.plan import ENABLE_FLAGS
from pytest_rmqha.upgrade.script.rendering import render_script
from pytest_rmqha.upgrade.sources import Sources

SCRIPT_WAITS_WITHIN = seconds(120)
UNREPLICATED = "classic.backlog"
CHANGE_CHECK = "Use a health check that both versions pass, and rehearse it with --new-config."
READ_LOGS = "Read the brokers' logs in the run's evidence folder."
NO_RESTORE = "the way back: the rehearsal runs upgrade.sh without --full-backup and --restore"
WORKED_AROUND = "where it could, the copy left out what stops the upgrade, in order to rehearse the later steps"


def rehearse(stage: Stage) -> Rehearsal:
    """Upgrade the stack step by step, and ask each version what the applications will ask."""
    control = get_upgrade(stage)
    rehearsal = Rehearsal([StepRecord(step) for step in control.steps])
    stage.may_mirror = stage.may_mirror and control.steps[-1].after.has_mirrors  # for the test queues
    try:
        _prepare(stage, control, rehearsal)
        _run_script(stage, control, rehearsal)
    except DiagnosedError as error:
        stage.abandon_stack()
        _record_error(stage, rehearsal, error)
        histories = [history for history in stage.histories if history is not rehearsal.correction_history]
        rehearsal.history = histories[0] if histories else None
    rehearsal.events = tuple(stage.timeline.events)

    if rehearsal.list_findings(UpgradeImpact.STOPS_UPGRADE):
        rehearsal.notes.append(Note(ASSUMPTION, WORKED_AROUND))
    elif rehearsal.error is None and control.precedes_gate:
        control.adopt_target()
        stage.cancel_rebuild()
    return rehearsal


def _prepare(stage: Stage, control: UpgradeControl, rehearsal: Rehearsal) -> None:
    """Do what needs no load."""
    first = rehearsal.records[0]
    rehearsal.notes += preparation.list_assumptions(control)
    rejected_lines: set[str] = set()
    images = []
    for record in rehearsal.records:
        if record.step.kind is StepKind.BROKERS:
            images.append(control.get_image(record.step))
            with stage.timeline.waiting(f"RabbitMQ {record.step.after.version} to check the files"):
                preparation.check_files(control, record, rejected_lines)
        if record.step.ends_mirroring:
            preparation.check_store(stage, control, record)
    first.coverage = f"the files were checked by {', '.join(images)}"
    rehearsal.notes.append(Note(ASSUMPTION, "stands for the version that you will install", tuple(images)))


def _run_script(stage: Stage, control: UpgradeControl, rehearsal: Rehearsal) -> None:
    plan = preparation.plan_script(stage, control)
    rehearsal.script = render_script(plan)
    rehearsal.replaced_functions = plan.site_functions
    rehearsal.notes.append(Note(NOT_TESTED, NO_RESTORE))
    cluster_name = stage.cluster.nodes[0].api.get("cluster-name")["name"]
    waits_within = extend_for_queues(SCRIPT_WAITS_WITHIN, plan.tested.queue_count)

    stage.request_rebuild()
    with start_script(rehearsal.script, plan, cluster_name, waits_within) as script:
        procedure = Procedure(stage, plan, script)
        try:
            procedure.pass_checks()
            correct_definitions(procedure, rehearsal)
            _upgrade_under_load(procedure, rehearsal)
        finally:
            rehearsal.script_output = script.read_output()
            rehearsal.records[0].findings[:0] = explain_hazards(procedure.hazards, plan)


def _upgrade_under_load(procedure: Procedure, rehearsal: Rehearsal) -> None:
    stage = procedure.stage
    application = procedure.application
    with run_traffic(stage, "the upgrade", partial(_choose_queues, stage)) as traffic:
        procedure.load = traffic.load
        inspector = _take_first_step(procedure, traffic, rehearsal)
        for record in rehearsal.records[1:]:
            if record.is_impassable:
                break
            _take_step(procedure, inspector, record)

        rehearsal.notes += inspector.list_deprecated()
        rehearsal.notes += inspector.monitoring.untested
        application.stop(rehearsal.records[-1])
        rehearsal.notes += application.notes
        queues_at_the_end = read_queues(stage, traffic.filled, may_fail=False)

    assessment = assess_traffic(stage, traffic, queues_at_the_end, inspector.find_temporary())
    rehearsal.history = assessment.history
    rehearsal.backlogs = assessment.backlogs
    rehearsal.standard_streams = traffic.standard_streams
    rehearsal.notes += list_backlog_notes(traffic, assessment)


def _choose_queues(stage: Stage, kinds: Kinds) -> QueueChoice:
    """Give each kind a backlog, and live traffic if that reaches only queues which stay replicated."""
    target = get_upgrade(stage).steps[-1].after

    def stays_replicated(queue: Queue) -> bool:
        loses_mirrors = is_mirrored(queue) and not target.has_mirrors
        return len(queue.replicas.members) > 1 and not loses_mirrors

    busy = [target for target in choose_filled(kinds) if all(map(stays_replicated, target.affected_queues))]
    idle = [target for target in choose_one_of_each(kinds) if target not in busy]

    home = stage.cluster.nodes[0]
    stage.cluster.declare(UNREPLICATED, home=home)
    idle.append(to_target(home.api.queue(stage.cluster.vhost, UNREPLICATED)))
    return QueueChoice(busy, idle)


def _take_first_step(procedure: Procedure, traffic: MaintenanceTraffic, rehearsal: Rehearsal) -> Inspector:
    """Take the rest of the first step, and return the inspector with the initial state."""
    stage = procedure.stage
    first = rehearsal.records[0]
    sources = Sources(procedure.control.tested.configuration)
    for record in rehearsal.records:
        if record.step.ends_mirroring:
            record.findings += find_mirroring(stage.cluster.any_answering().api, traffic.user_queues, sources)
    judged_queues = [queue for queue in traffic.user_queues if is_judged(stage, queue)]
    first.findings += find_unmirrored(procedure.plan.mirroring, judged_queues, sources)

    with first.running():
        procedure.run_actions(first, before=ENABLE_FLAGS)
        procedure.application.start()
        procedure.run_actions(first)
        inspector = Inspector(stage, sources)
        rehearsal.notes += [*inspector.list_untested(), *inspector.list_deprecated()]
    first.is_complete = True
    return inspector


def _take_step(procedure: Procedure, inspector: Inspector, record: StepRecord) -> None:
    stage = procedure.stage
    with record.running():
        inspector.errors.begin_step()
        if record.step.ends_mirroring:
            _stop_mirroring(stage)
            inspector.snapshot = take_snapshot(stage)
        procedure.take_step(record)
        procedure.control.complete(record.step)
        inspector.inspect(record)
        procedure.application.restart(record)
    record.is_complete = True


def _stop_mirroring(stage: Stage) -> None:
    """Work around the mirroring policies, each of which is a finding already."""

    def list_mirrored() -> list[Queue]:
        classic_queues = [queue for queue in read_user_queues(stage) if queue.type == "classic"]
        return [queue for queue in classic_queues if is_mirrored(queue) or len(queue.replicas.members) > 1]

    remove_mirroring(stage.cluster.any_answering().api)
    await_match(list_mirrored, lambda queues: not queues, what="the mirrors to stop", within=seconds(60), every=0.5)


def _record_error(stage: Stage, rehearsal: Rehearsal, error: DiagnosedError) -> None:
    """Make a failure of the stack a finding of the step that it ended."""
    record = rehearsal.current
    if record is None or not isinstance(error, InvariantNotUpheld):
        rehearsal.error = error
    elif is_timeout(error) and (overload := stage.lease.measure_overload()):
        rehearsal.error = NoVerdict(explain_overload(overload, summarise(error)))
    else:
        add_diagnosis(stage.stack, error, stage)
        location = locate_failure(error, record.step.kind, Sources(get_upgrade(stage).tested.configuration))
        text = "; ".join([summarise(error), *error.findings])
        record.findings.append(UpgradeFinding(UpgradeImpact.STOPS_UPGRADE, text, location))


def locate_failure(error: InvariantNotUpheld, kind: StepKind, sources: Sources) -> Location:
    """Return the line that is most likely to have ended a step."""
    only_checks_fail = set(error.symptoms) == {Symptom.NOT_MARKED_UP}
    if only_checks_fail and (health_check := sources.find_health_check(CHANGE_CHECK)):
        return health_check
    # Once brokers are being upgraded, their files differ on purpose, so a mere difference is no suspect.
    suspects = [location for location in error.locations if location.rule or kind is StepKind.PREPARE]
    return suspects[0] if suspects else Location("evidence", text="no line is known", fix=READ_LOGS)
