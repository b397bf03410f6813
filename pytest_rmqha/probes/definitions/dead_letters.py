"""Rejects a message on each kind of queue that has dead-lettering, and follows it to its next queue.

Queues are of one kind if they have the same vhost, type, dead-letter route and strategy. If dead letters keep the keys
with which they were published, the keys that the route takes on and those that it does not are two kinds.

A broken route fails even where no message can be sent, because the broker's own exchanges and bindings show it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY, DeadLetterRoute
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.findings.notes import NOT_TESTED, TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.probes import DeadLetter, Rejection
from pytest_rmqha.model.queues.plan import Inventory, Target, build_routers
from pytest_rmqha.model.queues.queue import Queue, describe, find_exemption, quote_name
from pytest_rmqha.model.queues.routing import ANY_WORD, BUILT_IN, DEFAULT_EXCHANGE, Route, Router, get_dead_letter_route
from pytest_rmqha.probes.definitions.routes import interleave, purge
from pytest_rmqha.rules.definitions.routes import (
    RESERVED_EXCHANGE,
    UNBOUND_ROUTE,
    cannot_exist,
    choose_remedy,
    describe_route,
)
from pytest_rmqha.rules.definitions.unapplied_policies import VOIDED_POLICY, locate_unapplied
from pytest_rmqha.scenarios.checks import Count, check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import (
    UserQueues,
    collect_affected_queues,
    is_judged,
    list_section,
    read_inventory,
    user_queues,
)
from pytest_rmqha.scenarios.user_queues.queue_loss import MAX_LOCATED

CHECK = "dead_letters_arrive"
MAX_KINDS = 100
MAX_WATCHED = 20
MESSAGE_SIZE = 20  # bytes
SHORT_TTL = 1000  # milliseconds
UNTRIED = "where its dead letters go, because"
UNKNOWN_MESSAGES = "that depends on keys, headers or bindings which the files do not show"


@dataclass(frozen=True)
class Trial:
    """A message that stands for the dead letters of ``target.kind``, and the queues that should get it."""

    target: Target
    receivers: frozenset[Queue]
    is_invented: bool
    """Whether the run has made up the queue, or what decides the dead letter's way."""

    @property
    def is_guess(self) -> bool:
        """Whether a real dead letter may arrive although this one will not."""
        return self.is_invented and not self.receivers and not cannot_exist(self.target.queue.setting(EXCHANGE))

    @property
    def onward(self) -> DeadLetterRoute:
        """The dead-letter route, which has the same name as in the plan."""
        queue = self.target.queue
        return DeadLetterRoute(
            vhost=queue.vhost,
            exchange=queue.setting(EXCHANGE),
            key=queue.setting(ROUTING_KEY),
            queues=(),
            is_unbound=not self.receivers,
        )


@dataclass
class DeadLetters:
    """The messages that were rejected, by their fate, and notes on the queues."""

    arrived: list[Trial] = field(default_factory=list)
    vanished: list[Trial] = field(default_factory=list)
    unrouted: list[Trial] = field(default_factory=list)
    """Those that could not be rejected, and for which the broker has no route to a queue."""
    ignored: dict[Queue, list[Location]] = field(default_factory=dict)
    """The queues to which the broker does not apply their dead-letter policy, with the lines that cause it."""
    undelivered: list[Trial] = field(default_factory=list)
    """Those that should have been delivered and were not, which leaves their queues without evidence."""
    notes: list[Note] = field(default_factory=list)

    untried: dict[str, None] = field(default_factory=dict)
    """The queues of which some or all dead letters were not followed."""
    without_route: list[Queue] = field(default_factory=list)
    """The streams, and the queues that have no dead-letter exchange."""

    def note_untried(self, why: str, queues: Sequence[Queue | str]) -> None:
        if names := tuple(map(str, queues)):
            self.untried.update(dict.fromkeys(names))
            self.notes.append(Note(NOT_TESTED, f"{UNTRIED} {why}", names))

    def leave_out(self, trial: Trial, why: str) -> None:
        """Record a message that was not rejected. That does not excuse a route which leads to no queue."""
        if trial.receivers or trial.is_guess:
            self.note_untried(why, trial.target.kind)
        else:
            self.unrouted.append(trial)

    def add(self, trial: Trial, letter: DeadLetter) -> None:
        if not letter.is_rejected:
            self.leave_out(trial, "the test message was not delivered, and so could not be rejected")
            if _must_be_delivered(trial.target):
                self.undelivered.append(trial)
        elif letter.receiver is not None:
            self.arrived.append(trial)
            text = f"a rejected message arrived in queue {quote_name(letter.receiver)}"
            self.notes.append(Note(TESTED, text, (str(trial.target.queue),)))
        elif trial.is_guess:
            self.note_untried(UNKNOWN_MESSAGES, trial.target.kind)
        else:
            self.vanished.append(trial)


def _must_be_delivered(target: Target) -> bool:
    """Return whether neither a limit of the queue nor a plugin's exchange can keep the message from a consumer."""
    router = target.router
    passes_plugin = any(router.exchanges[name]["type"] not in BUILT_IN for name in router.reach(target.route).exchanges)
    may_drop = target.queue.limit("message-ttl") < SHORT_TTL or target.queue.capacity(MESSAGE_SIZE) < 1
    return not passes_plugin and not may_drop


def follow_dead_letters(stage: Stage) -> DeadLetters:
    """Reject one message for each kind of queue, and then empty the queues that it may have reached."""
    letters = DeadLetters()
    with user_queues(stage) as declared:
        sources = _choose_sources(stage, declared, letters)
        _record_unapplied_policies(stage, declared.queues, letters)
        letters.without_route = [queue for queue in declared.queues if not _has_dead_lettering(queue)]
        if not sources:
            return letters
        letters.notes += declared.notes
        inventory = read_inventory(stage, declared.queues)
        trials = _choose_trials(_list_trials(stage, inventory, sources), inventory, letters)
        try:
            _reject(stage, trials, letters)
        finally:
            if trials:
                purge(stage, _select_affected(inventory, trials))
    if any(_holds_dead_letters(trial.target.queue) for trial in letters.vanished):
        stage.request_rebuild()
    return letters


def _choose_sources(stage: Stage, declared: UserQueues, letters: DeadLetters) -> list[Queue]:
    """Return the queues with dead-lettering that must keep their messages, and note the others."""
    present = {str(queue) for queue in declared.queues}
    letters.note_untried(
        "it expired before it could be read", [name for name in declared.unread if name not in present]
    )
    sources = []
    for queue in filter(_has_dead_lettering, declared.queues):
        if is_judged(stage, queue):
            sources.append(queue)
        elif exemption := find_exemption(stage.lossy_queues, queue):
            letters.note_untried(f"it need not keep its messages ({exemption.reason})", [queue])
        else:
            letters.note_untried("it is not durable", [queue])
    return sources


def _record_unapplied_policies(stage: Stage, queues: Sequence[Queue], letters: DeadLetters) -> None:
    """Record the queues that match a dead-letter policy, and to which the broker does not apply it.

    It fails if the queue's type does not support some other key of the policy. But two policies with one pattern may
    each be meant for one type, so a queue that has another policy fails only if no queue has the ignored one. A higher
    priority may be intended too, and a rule judges what it costs.
    """
    files = stage.stack.configuration.definitions
    applied = {describe("policy", queue.vhost, queue.policy) for queue in queues}
    for queue in queues:
        lines = locate_unapplied(files, queue, EXCHANGE)
        if not lines or not is_judged(stage, queue):
            continue
        voiding = [line for line in lines if line.rule == VOIDED_POLICY]
        if queue.policy:
            voiding = [line for line in voiding if line.subject not in applied]
        if voiding:
            letters.ignored[queue] = voiding
        else:
            letters.note_untried("the broker applies a policy without dead-lettering in place of one with it", [queue])


def _has_dead_lettering(queue: Queue) -> bool:
    return queue.type != "stream" and queue.setting(EXCHANGE) is not None


def _list_trials(stage: Stage, inventory: Inventory, sources: Sequence[Queue]) -> Iterator[Trial]:
    """Yield a trial for each way in which a message can enter one of the queues."""
    routers = build_routers(inventory)
    entries = list_section(stage.stack.configuration.definitions, "queues")
    defined = {(entry.get("vhost"), entry.get("name")) for entry in entries}
    for queue in sources:
        router = routers[queue.vhost]
        by_name = Route(DEFAULT_EXCHANGE, queue.name)
        for route in list(router.routes_to(queue)) or [by_name]:
            receivers = _find_receivers(router, queue, route)
            is_invented = (queue.vhost, queue.name) not in defined or _depends_on_guess(router, queue, route)
            # The default exchange puts no copy into another queue.
            is_name_enough = bool(receivers) and receivers == _find_receivers(router, queue, by_name)
            target = Target(queue, by_name if is_name_enough else route, router, kind=(queue,))
            yield Trial(target, receivers, is_invented)


def _find_receivers(router: Router, queue: Queue, route: Route) -> frozenset[Queue]:
    onward = get_dead_letter_route(queue, route)
    return router.reach(onward).queues if onward else frozenset()


def _depends_on_guess(router: Router, queue: Queue, route: Route) -> bool:
    """Return whether a real dead letter may be routed by a key or by headers that this message lacks."""
    onward = get_dead_letter_route(queue, route) or route
    passed = [name for name in router.reach(onward).exchanges if router.has_bindings(name)]
    if any(router.get_routing_type(name) == "headers" for name in passed):
        return True
    if not router.dead_letters_by_published_key(queue):
        return False
    is_routed_by_key = bool(route.exchange) and router.get_routing_type(route.exchange) in ("direct", "topic")
    return not is_routed_by_key or ANY_WORD in route.key.split(".")


def _choose_trials(candidates: Iterator[Trial], inventory: Inventory, letters: DeadLetters) -> list[Trial]:
    """Return a trial for each kind, first those that should fail, and note why the other queues have none."""
    kinds: dict[tuple[object, ...], list[Trial]] = defaultdict(list)
    for trial in candidates:
        queue = trial.target.queue
        if obstacle := _find_obstacle(trial, inventory):
            letters.leave_out(trial, obstacle)
        else:
            fate = (bool(trial.receivers), trial.is_guess)
            kinds[_describe_family(trial), queue.setting(ROUTING_KEY), fate].append(trial)

    trials = []
    for kind in kinds.values():
        queues = tuple(dict.fromkeys(trial.target.queue for trial in kind))
        first = min(kind, key=lambda trial: len(trial.target.router.reach(trial.target.route).queues))
        trials.append(replace(first, target=replace(first.target, kind=queues)))
    trials = sorted(interleave(trials, _describe_family), key=lambda trial: bool(trial.receivers))
    for trial in trials[MAX_KINDS:]:
        letters.leave_out(trial, f"at most {MAX_KINDS} kinds of queue are tried")
    return trials[:MAX_KINDS]


def _describe_family(trial: Trial) -> tuple[object, ...]:
    """Return what the kinds that differ only in their keys have in common."""
    queue = trial.target.queue
    return queue.vhost, queue.type, queue.setting(EXCHANGE), _holds_dead_letters(queue)


def _holds_dead_letters(queue: Queue) -> bool:
    """Return whether it keeps a dead letter until another queue has it. No purge removes such a message."""
    return queue.asks_for_safe_dead_lettering and queue.rejects_publishes


def _find_obstacle(trial: Trial, inventory: Inventory) -> str:
    """Return why the message cannot be followed, or not without a lasting trace, or else ""."""
    target = trial.target
    subscribed = trial.receivers | {target.queue}
    if any(queue.type == "stream" for queue in subscribed | target.router.reach(target.route).queues):
        return "a stream would keep the test message"
    if _holds_dead_letters(target.queue) and not trial.receivers:
        return "no binding routes the test message, which a queue that dead-letters at least once would hold for good"
    if any(queue in inventory.consumed for queue in subscribed):
        return "a shovel or another consumer would take the test message"
    if any(queue.auto_delete for queue in subscribed):
        return "an auto-delete queue would end with the test's consumer"
    return ""


def _reject(stage: Stage, trials: Sequence[Trial], letters: DeadLetters) -> None:
    trials_by_vhost = defaultdict(list)
    for trial in trials:
        trials_by_vhost[trial.target.queue.vhost].append(trial)

    api = stage.cluster.any_answering().api
    for vhost, own_trials in trials_by_vhost.items():
        fates = api.reject_messages(vhost, [_make_rejection(trial) for trial in own_trials])
        for number, trial in enumerate(own_trials):
            if fates is None:
                letters.leave_out(trial, "its vhost admits no connection")
            else:
                letters.add(trial, fates[number])


def _make_rejection(trial: Trial) -> Rejection:
    watched = trial.receivers or _list_bound_queues(trial.target)
    return Rejection(
        queue=trial.target.queue.name,
        route=trial.target.route,
        watched=tuple(sorted(queue.name for queue in watched)),
        is_expected=bool(trial.receivers),
    )


def _list_bound_queues(target: Target) -> list[Queue]:
    """Return queues behind the dead-letter exchange, in which the broker may contradict the model of its bindings."""
    queues = []
    for binding in target.router.list_bindings(target.queue.setting(EXCHANGE))[:MAX_WATCHED]:
        queue = target.router.queues.get(binding["destination"])
        if binding["destination_type"] == "queue" and queue and queue.type != "stream" and not queue.auto_delete:
            queues.append(queue)
    return queues


def _select_affected(inventory: Inventory, trials: Sequence[Trial]) -> Inventory:
    """Return the part that can hold test messages. A shovel can take them anywhere."""
    if any(parameter.get("component") == "shovel" for parameter in inventory.parameters):
        return inventory
    affected = collect_affected_queues(trial.target for trial in trials)
    return replace(inventory, queues=sorted(affected, key=str))


def check_dead_letters(stage: Stage, letters: DeadLetters, defects: Sequence[Verdict]) -> list[Verdict]:
    """Return the verdicts, or none if no queue has a route that could be judged.

    ``defects`` are the plan's verdicts. A broken route that one of them names is the same failure, which the same entry
    of the agreement accepts.
    """
    verdicts: list[Verdict] = []
    unexplained: dict[Queue, Trial] = {}
    for trial in (*letters.vanished, *letters.unrouted):
        for queue in trial.target.kind:
            if same_failures := _select_defects(defects, trial, queue):
                verdicts += same_failures
            else:
                unexplained.setdefault(queue, trial)

    configuration = stage.stack.configuration
    unbound = [queue for queue, trial in unexplained.items() if _may_be_bound_elsewhere(trial)]
    if unbound and configuration.unread_definitions:
        reason = (
            f"no binding of the copy routes the dead letters of {format_list(unbound)}, but the copy lacks "
            f"{configuration.unread_definitions}. Add those bindings to the definitions"
        )
        verdicts.append(Verdict(Outcome.UNDECIDED, CHECK, reason))
        unexplained = {queue: trial for queue, trial in unexplained.items() if queue not in unbound}

    if unexplained or letters.ignored:
        verdicts.append(_report_losses(letters, unexplained, configuration.definitions))
    elif letters.undelivered:
        queues = format_list([str(trial.target.queue) for trial in letters.undelivered])
        reason = f"{queues} did not deliver the test message in time, so it could not be rejected. Repeat the run"
        verdicts.append(Verdict(Outcome.UNDECIDED, CHECK, reason))
    elif letters.arrived:
        verdicts.append(_report_arrivals(letters))
    return list(dict.fromkeys(verdicts))


def _select_defects(defects: Sequence[Verdict], trial: Trial, queue: Queue) -> list[Verdict]:
    subjects = {UNBOUND_ROUTE: str(trial.onward), RESERVED_EXCHANGE: str(queue)}
    return [defect for defect in defects if subjects.get(defect.defect) in defect.subjects.failed]


def _may_be_bound_elsewhere(trial: Trial) -> bool:
    return not trial.receivers and not cannot_exist(trial.onward.exchange)


def _report_arrivals(letters: DeadLetters) -> Verdict:
    reason = f"a rejected message reached its next queue from {format_count(len(letters.arrived), 'kind')} of queue"
    broken = _list_queues([*letters.vanished, *letters.unrouted])
    if broken:
        reason += f"; another check reports the route of {format_list(broken)}"
    if letters.without_route:
        reason += f"; without dead-lettering, and so not tried: {format_list(letters.without_route)}"
    verdict = check(CHECK, True, reason + _describe_untried(letters), count=Count(0, "queues"), severity=Severity.LOSS)
    return verdict.about([], among=_list_queues(letters.arrived))


def _report_losses(letters: DeadLetters, lost: Mapping[Queue, Trial], files: Sequence[ConfigFile]) -> Verdict:
    """Fail for the queues in ``lost``, and for those whose policy the broker ignores."""
    losses = [_describe_loss(trial, letters) for trial in dict.fromkeys(lost.values())]
    if letters.ignored:
        queues = format_list(list(letters.ignored))
        losses.append(f"the broker ignores the dead-letter policy of {queues}, and drops what is rejected there")
    reason = format_list(losses, separator="; ") + _describe_untried(letters)

    locations: list[Location] = []
    for queue in list(lost)[:MAX_LOCATED]:
        locations += _locate_route(queue, files)
    for lines in list(letters.ignored.values())[:MAX_LOCATED]:
        locations += lines
    failed = [*lost, *letters.ignored]
    verdict = check(
        CHECK,
        False,
        reason,
        Diagnosis(tuple(dict.fromkeys(locations))),
        Count(len(failed), "queues"),
        timed=not letters.ignored and all(trial.receivers for trial in lost.values()),  # it may only be late
        severity=Severity.LOSS,
    )
    return verdict.about(failed, among=_list_queues(letters.arrived))


def _list_queues(trials: Sequence[Trial]) -> list[Queue]:
    return list(dict.fromkeys(queue for trial in trials for queue in trial.target.kind))


def _describe_untried(letters: DeadLetters) -> str:
    if not letters.untried:
        return ""
    count = format_count(len(letters.untried), "queue")
    return f"; dead letters of {count} were not followed: {format_list(list(letters.untried))}"


def _describe_loss(trial: Trial, letters: DeadLetters) -> str:
    target = trial.target
    key = f" with the key {quote_name(target.route.key)}" if target.route.exchange else ""
    route = describe_route(trial.onward)
    if trial in letters.vanished:
        return f"a message{key} that was rejected in {target.queue} reached no queue through {route}"
    return f"the broker has no queue behind {route} for a message{key} that is rejected in {target.queue}"


def _locate_route(queue: Queue, files: Sequence[ConfigFile]) -> Iterator[Location]:
    """Yield the lines of the queue, or of its policy, that set its dead-letter route."""
    why = "its dead letters reach no queue"
    rule, fix = choose_remedy(queue.setting(EXCHANGE))
    for setting in [EXCHANGE] if rule == RESERVED_EXCHANGE else [EXCHANGE, ROUTING_KEY]:
        if queue.setting(setting) is None:
            continue
        if f"x-{setting}" in queue.arguments:
            section = "queues"
            name = queue.name
            key = f"x-{setting}"
        else:
            section = "policies"
            name = queue.policy
            key = setting
        text = f"{key} {quote_name(queue.setting(setting))}"
        for file in files:
            for entry in read_definitions(file).get(section, ()):
                if (entry.get("vhost"), entry.get("name")) == (queue.vhost, name):
                    location = locate(file, find_entry_line(file, section, entry, key), text, why, fix, rule)
                    yield replace(location, subject=str(queue))
