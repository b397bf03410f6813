"""Compares what a broker has done with what the product's own functions predict from the same files."""

from __future__ import annotations

import json
import math
from collections import Counter, defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue
from pytest_rmqha.model.queues.effective import has_reached
from pytest_rmqha.model.queues.queue import EFFECTIVE_POLICY, Queue
from pytest_rmqha.model.queues.routing import BUILT_IN, Route, get_dead_letter_route
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.deployed.rights import Login, Permissions
from pytest_rmqha.rules.engine.stack_context import StackContext
from tests.contract.broker_model.cases import (
    DEFAULT_POLICIES_SINCE,
    MESSAGE_BYTES,
    SHORT_EXPIRY,
    SHORT_TTL,
    Case,
    Vhost,
)
from tests.contract.broker_model.observation import MAX_DELIVERIES, PUBLISHED, Observation

OUTCOMES = {
    "type": ("classic", "quorum", "stream"),
    "policy": ("none", "plain", "operator", "merged", "default", "voided", "one of several"),
    "ttl": ("expired", "kept"),
    "expiry": ("deleted", "kept"),
    "overflow": ("keeps all", "rejects", "drops", "argument against policy"),
    "length": ("equal",),
    "deliveries": ("limited", "unlimited"),
    "dead letters": ("arrive", "dropped"),
    "route": (*BUILT_IN, "default exchange", "alternate", "several exchanges", "nowhere", "refused"),
    "right": ("allowed", "refused"),
    "topic right": ("allowed", "refused"),
}
FIRST_RELEASES = {"type: stream": "3.9.0", "policy: default": DEFAULT_POLICIES_SINCE}


def read_stack(settings: Sequence[str], vhosts: Sequence[Vhost], release: str) -> StackContext:
    """Return the product's view of a broker with these files."""
    sections = defaultdict(list)
    for vhost in vhosts:
        for name, entries in vhost.sections.items():
            sections[name] += entries
    texts = {"rabbitmq.conf": "\n".join(settings), TOPOLOGY_FILE: json.dumps(sections)}
    files = [
        ConfigFile(name, Path(name), f"/etc/rabbitmq/{name}", text.encode(), 0o644) for name, text in texts.items()
    ]
    return StackContext([files], Series(release))


class Comparison:
    """The ``disagreements``, each beginning with its kind, and the ``evidence``: how often each outcome was agreed."""

    def __init__(self, stack: StackContext, observation: Observation) -> None:
        self.disagreements: list[str] = []
        self.evidence: Counter[str] = Counter()
        self._stack = stack
        self._observation = observation
        self._declared = {declared.queue.name: declared for declared in stack.queues}
        definitions = stack.definitions
        self._permissions = Permissions(
            definitions.list_entries("permissions"), definitions.list_entries("topic_permissions")
        )
        for vhost in observation.vhosts:
            for case in vhost.cases:
                self._compare_queue(case)
                self._compare_expiry(case)
                self._compare_routes(vhost.name, case)
                self._compare_rights(vhost.name, case)
                self.evidence["cases"] += 1

    def _expect(self, kind: str, subject: object, *, predicted: object, observed: object, outcome: str = "") -> bool:
        if predicted != observed:
            self.disagreements.append(f"{kind}: {subject}: we predict {predicted}, and the broker has {observed}")
            return False
        self.evidence[f"{kind}: {outcome or observed}"] += 1
        return True

    def _compare_queue(self, case: Case) -> None:
        declared = self._declared[case.queue]
        report = self._observation.reports.get((declared.queue.vhost, case.queue), {})
        if not self._expect("type", declared.queue, predicted=declared.queue.type, observed=report.get("type")):
            return
        queue = self._compare_policy(declared, report)
        if queue is None or queue.type == "stream":
            return
        subject = f"{queue.type} {queue} with {dict(queue.arguments)} and the policy {dict(queue.effective_policy)}"
        behaviour = self._observation.behaviours[case.name]
        has_expired = queue.limit("message-ttl") <= SHORT_TTL
        outcome = "expired" if has_expired else "kept"
        self._expect("ttl", subject, predicted=has_expired, observed=not behaviour.kept, outcome=outcome)
        if behaviour.kept and not has_expired:
            self._compare_limits(case, queue, subject)
        self._compare_dead_letters(case, queue, subject)

    def _compare_policy(self, declared: DeclaredQueue, report: dict[str, Any]) -> Queue | None:
        """Return the queue under the policy that the broker has chosen, or None if we did not foresee that."""
        observed = (report.get("policy") or "", dict(report.get(EFFECTIVE_POLICY) or {}))
        foreseen = (queue for queue in declared.possible_queues if (queue.policy, queue.effective_policy) == observed)
        queue = next(foreseen, declared.queue)
        predicted = (queue.policy, queue.effective_policy)
        subject = f"{queue.type} {queue}"
        if EFFECTIVE_POLICY not in report:
            self.disagreements.append(f"policy: {subject}: the broker has not reported it")
            return None
        if not self._expect("policy", subject, predicted=predicted, observed=observed, outcome=_classify(declared)):
            return None
        if declared.is_settled:  # then the product uses only this one
            return declared.queue
        return queue

    def _compare_limits(self, case: Case, queue: Queue, subject: str) -> None:
        behaviour = self._observation.behaviours[case.name]
        capacity = math.floor(min(queue.capacity(MESSAGE_BYTES), PUBLISHED))
        predicted = _name_overflow(rejects=capacity < PUBLISHED and queue.rejects_publishes, kept=capacity)
        observed = _name_overflow(rejects=bool(behaviour.refused), kept=len(behaviour.kept))
        if not self._expect("overflow", subject, predicted=predicted, observed=observed):
            return
        stated = {queue.arguments.get("x-overflow"), queue.effective_policy.get("overflow")}
        if capacity < PUBLISHED and len(stated - {None}) == 2:
            self.evidence["overflow: argument against policy"] += 1

        if queue.type == "quorum" and observed == "rejects":  # it rejects only once it is beyond its limit
            capacity += 1
        self._expect("length", subject, predicted=capacity, observed=len(behaviour.kept), outcome="equal")
        deliveries = min(queue.limit("delivery-limit") + 1, MAX_DELIVERIES)
        outcome = "limited" if deliveries < MAX_DELIVERIES else "unlimited"
        self._expect("deliveries", subject, predicted=deliveries, observed=behaviour.deliveries, outcome=outcome)

    def _compare_dead_letters(self, case: Case, queue: Queue, subject: str) -> None:
        """Each message that the queue has accepted has since expired, overflowed or been rejected."""
        route = get_dead_letter_route(queue, Route("", queue.name))
        receivers = self._list_receivers(queue.vhost, route) if route else []
        refused = self._observation.behaviours[case.name].refused
        predicted = {}
        observed = {}
        for number in range(PUBLISHED):
            is_dead_letter = number not in refused or queue.overflow == "reject-publish-dlx"
            predicted[number] = receivers if is_dead_letter else []
            observed[number] = sorted(self._observation.sinks[case.name, "fill", number])
        outcome = "arrive" if receivers else "dropped"
        self._expect("dead letters", subject, predicted=predicted, observed=observed, outcome=outcome)

    def _compare_expiry(self, case: Case) -> None:
        if case.idle_queue is None:
            return
        queue = self._declared[case.idle_queue].queue
        subject = f"{queue.type} {queue} with {dict(queue.arguments)} and the policy {dict(queue.effective_policy)}"
        predicted = "deleted" if queue.limit("expires") <= SHORT_EXPIRY else "kept"
        observed = "kept" if (queue.vhost, queue.name) in self._observation.reports else "deleted"
        self._expect("expiry", subject, predicted=predicted, observed=observed)

    def _list_receivers(self, vhost: str, route: Route) -> list[str]:
        return sorted(queue.name for queue in self._stack.routers[vhost].reach(route).queues)

    def _compare_routes(self, vhost: str, case: Case) -> None:
        router = self._stack.routers[vhost]
        for number, route in enumerate(case.routes):
            is_refused = number in self._observation.behaviours[case.name].refused_routes
            observed = "refused" if is_refused else sorted(self._observation.sinks[case.name, "route", number])
            if route.exchange and not router.accepts_publishes(route.exchange):
                self._expect("route", route, predicted="refused", observed=observed)
                continue
            receivers = self._list_receivers(vhost, route)
            if not receivers or not route.exchange:
                outcome = "default exchange" if receivers else "nowhere"
            elif not router.list_matching_bindings(route.exchange, route):
                outcome = "alternate"
            elif len(router.reach(route).exchanges) > 1:
                outcome = "several exchanges"
            else:
                outcome = router.get_routing_type(route.exchange)
            self._expect("route", route, predicted=receivers, observed=observed, outcome=outcome)

    def _compare_rights(self, vhost: str, case: Case) -> None:
        refused = self._observation.behaviours[case.name].refused_rights
        for right in case.rights:
            is_allowed = self._permissions.allows(Login(case.name, vhost), right)
            self._expect(
                "right" if right.key is None else "topic right",
                f"user {case.name} to {right}",
                predicted={True: "allowed", False: "refused", None: "unknown"}[is_allowed],
                observed="refused" if refused is None or right in refused else "allowed",
            )


def list_missing_evidence(comparison: Comparison, release: str) -> list[str]:
    """Return the outcomes that this release can show, but on which broker and model have not agreed once."""
    missing = []
    for kind, outcomes in OUTCOMES.items():
        for outcome in outcomes:
            name = f"{kind}: {outcome}"
            if has_reached(release, FIRST_RELEASES.get(name, "3.8.0")) and not comparison.evidence[name]:
                missing.append(name)
    return missing


def _name_overflow(*, rejects: bool, kept: int) -> str:
    if rejects:
        return "rejects"
    return "keeps all" if kept == PUBLISHED else "drops"


def _classify(declared: DeclaredQueue) -> str:
    if declared.voided:
        return "voided"
    if not declared.is_settled:
        return "one of several"
    if declared.default_policy:
        return "default"
    if declared.operator_policy:
        return "merged" if declared.policy else "operator"
    return "plain" if declared.policy else "none"
