"""Finds the suspect lines when a stack does not recover from a power cut, from what was still wrong with it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from experiments.restart.power_cut import PowerCut
from experiments.workloads.queue_loss import QueueLoss
from pytest_rmqha.model.expectations.problems import find_misbehaving_hosts
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.testing import Diagnoser, Diagnosis, LeasedStack, Location, Symptom


def diagnose_recovery(stack: LeasedStack, cut: PowerCut, diagnose: Diagnoser) -> Diagnosis:
    """Diagnose a stack that became healthy too late, or not at all."""
    diagnoses = []
    symptoms = dict.fromkeys(Symptom(problem.symptom) for problem in cut.problems if problem.symptom)
    for symptom in symptoms:
        hosts = find_misbehaving_hosts(problem for problem in cut.problems if problem.symptom == symptom)
        diagnoses.append(diagnose(symptom, hosts))

    suspect_queues = _list_queues(cut)  # if the stack has recovered, any of them may have delayed it
    if cut.problems:
        unhealthy_names = {problem.queue for problem in cut.problems}
        suspect_queues = [queue for queue in suspect_queues if (queue.vhost, queue.name) in unhealthy_names]
        unmirrored = [queue for queue in suspect_queues if queue.type == "classic" and not _is_mirrored(queue)]
        if unmirrored:
            policy = _combine([diagnose(Symptom.POLICY)])
            diagnoses.append(replace(policy, locations=QueueLoss(stack).add_declarations(policy.locations, unmirrored)))
    if any(_is_mirrored(queue) for queue in suspect_queues):
        diagnoses.append(diagnose(Symptom.SYNCHRONISED))

    diagnoses.append(diagnose(Symptom.CLUSTER_FORMATION))
    return _combine(diagnoses)


def diagnose_stall(cut: PowerCut, diagnose: Diagnoser) -> Diagnosis:
    """Diagnose publishers that a healthy stack does not serve."""
    symptoms = [Symptom.STALL, Symptom.SESSIONS]
    if any(_is_mirrored(queue) for queue in _list_queues(cut)):
        symptoms.append(Symptom.SYNCHRONISED)
    return _combine([diagnose(symptom) for symptom in symptoms])


def _list_queues(cut: PowerCut) -> list[Queue]:
    return list(dict.fromkeys(target.queue for target in cut.targets.values()))


def _is_mirrored(queue: Queue) -> bool:
    return "ha-mode" in queue.effective_policy


def _combine(diagnoses: Sequence[Diagnosis | None]) -> Diagnosis:
    locations: list[Location] = []
    findings: list[str] = []
    symptoms: list[str] = []
    for diagnosis in filter(None, diagnoses):
        locations += diagnosis.locations
        findings += diagnosis.findings
        symptoms += diagnosis.symptoms
    return Diagnosis(
        locations=tuple(dict.fromkeys(locations)),
        findings=tuple(dict.fromkeys(findings)),
        symptoms=tuple(dict.fromkeys(symptoms)),
    )
