"""Finds the suspect lines when a stack does not recover from a power cut, from what was still wrong with it."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.model.findings.problems import Symptom, find_misbehaving_hosts
from pytest_rmqha.model.queues.plan import Target, list_represented
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.probes.power_cuts.power_cut import PowerCut
from pytest_rmqha.scenarios.checks import Diagnoser, combine_diagnoses, diagnose_all
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.user_queues.queue_loss import QueueLoss


def diagnose_recovery(stack: LeasedStack, cut: PowerCut, diagnose: Diagnoser) -> Diagnosis:
    """Diagnose a stack that became healthy too late, or not at all."""
    diagnoses = []
    symptoms = dict.fromkeys(Symptom(problem.symptom) for problem in cut.problems if problem.symptom)
    for symptom in symptoms:
        hosts = find_misbehaving_hosts(problem for problem in cut.problems if problem.symptom == symptom)
        diagnoses.append(diagnose(symptom, hosts))

    suspect_queues = _list_queues(cut.targets.values())  # if the stack has recovered, any of them may have delayed it
    unhealthy_names = {problem.queue for problem in cut.problems}
    if cut.problems:
        unhealthy = [
            target for target in cut.targets.values() if (target.queue.vhost, target.queue.name) in unhealthy_names
        ]
        suspect_queues = _list_queues(unhealthy)
    if any(_is_mirrored(queue) for queue in suspect_queues):
        diagnoses.append(diagnose(Symptom.SYNCHRONISED))
    if not cut.problems or not cut.lacks_only_replicas:
        diagnoses.append(diagnose(Symptom.CLUSTER_FORMATION))
    diagnosis = combine_diagnoses(diagnoses)
    if not cut.problems:
        return diagnosis

    loss = QueueLoss(stack)
    locations = diagnosis.locations
    if unhealthy_names <= {(queue.vhost, queue.name) for queue in suspect_queues}:  # nothing else is wrong
        locations = loss.select_suspects(locations, suspect_queues)
    unmirrored = [queue for queue in suspect_queues if queue.type == "classic" and not _is_mirrored(queue)]
    return replace(diagnosis, locations=(*locations, *loss.explain(unmirrored)))


def diagnose_stall(cut: PowerCut, diagnose: Diagnoser) -> Diagnosis:
    """Diagnose publishers that a healthy stack does not serve. A host without power closes none of its sessions."""
    symptoms = [Symptom.KEPT_SESSIONS]
    if any(_is_mirrored(target.queue) for target in cut.targets.values()):
        symptoms += [Symptom.NO_LEADER, Symptom.SYNCHRONISED]
    return diagnose_all(diagnose, symptoms)


def _list_queues(targets: Collection[Target]) -> list[Queue]:
    """Return the targets' queues, and the others of their kinds."""
    tested = [target.queue for target in targets]
    return list(dict.fromkeys([*tested, *list_represented(targets)]))


def _is_mirrored(queue: Queue) -> bool:
    return "ha-mode" in queue.effective_policy
