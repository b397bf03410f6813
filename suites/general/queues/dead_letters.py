"""Rejects a message on each kind of queue that has dead-lettering, and follows it to its next queue.

Queues are of one kind if they have the same vhost, type, dead-letter route and strategy. If dead letters keep the keys
with which they were published, the keys that the route takes on and those that it does not are two kinds.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.testing import (
    CONDITION,
    NOT_TESTED,
    TESTED,
    Count,
    Diagnosis,
    Location,
    Note,
    Outcome,
    Severity,
    Stage,
    Verdict,
    check,
    format_count,
    format_list,
)
from pytest_rmqha.testing.diagnosis import BIND_ROUTE, UNBOUND_ROUTE, Finding, locate
from pytest_rmqha.testing.files import (
    EXCHANGE,
    ROUTING_KEY,
    ConfigFile,
    DeadLetterRoute,
    find_entry_line,
    read_definitions,
)
from pytest_rmqha.testing.queues import (
    ANY_WORD,
    BUILT_IN,
    DEFAULT_EXCHANGE,
    MAX_LOCATED,
    DeadLetter,
    Inventory,
    Queue,
    Rejection,
    Route,
    Router,
    Target,
    build_routers,
    collect_affected_queues,
    get_dead_letter_route,
    is_judged,
    list_section,
    quote_name,
    read_inventory,
    user_queues,
)

from .routes import interleave, purge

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
        return self.is_invented and not self.receivers

    @property
    def route_name(self) -> str:
        """The dead-letter route, as the plan names it."""
        queue = self.target.queue
        route = DeadLetterRoute(
            vhost=queue.vhost,
            exchange=queue.setting(EXCHANGE),
            key=queue.setting(ROUTING_KEY),
            queues=(),
            is_unbound=not self.receivers,
        )
        return str(route)


@dataclass
class DeadLetters:
    """The messages that were rejected, by their fate, and notes on the queues."""

    arrived: list[Trial] = field(default_factory=list)
    vanished: list[Trial] = field(default_factory=list)
    undelivered: list[Trial] = field(default_factory=list)
    """Those that should have been delivered and were not, which leaves their queues without evidence."""
    notes: list[Note] = field(default_factory=list)

    def note_untried(self, why: str, queues: Sequence[Queue | str]) -> None:
        self.notes.append(Note(NOT_TESTED, f"{UNTRIED} {why}", tuple(map(str, queues))))

    def add(self, trial: Trial, letter: DeadLetter) -> None:
        if not letter.is_rejected:
            self.note_untried("the test message was not delivered, and so could not be rejected", trial.target.kind)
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
        sources = [queue for queue in declared.queues if _has_dead_lettering(queue) and is_judged(stage, queue)]
        if declared.unread:
            letters.note_untried("the broker did not report its settings", declared.unread)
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
            target = Target(queue, by_name if is_name_enough else route, router)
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
            letters.note_untried(obstacle, [queue])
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
        letters.note_untried(f"at most {MAX_KINDS} kinds of queue are tried", trial.target.kind)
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
                letters.note_untried("its vhost admits no connection", trial.target.kind)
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


def check_dead_letters(
    letters: DeadLetters, findings: Sequence[Finding], defects: Sequence[Verdict], files: Sequence[ConfigFile]
) -> tuple[list[Verdict], list[Note]]:
    """Return the verdicts and the conditions. ``findings`` are those of the plan, and ``defects`` its verdicts.

    A route that the plan already names keeps its standing: a defect is the same failure, which the same entry of the
    agreement accepts, and a risk stays a condition, because the copy lacks the application that may bind the route.
    """
    doubts = {finding.subject: finding.depends_on for finding in findings if finding.rule == UNBOUND_ROUTE}
    route_defects = [defect for defect in defects if defect.defect == UNBOUND_ROUTE]
    verdicts: list[Verdict] = []
    conditions = []
    unexplained: dict[Queue, Trial] = {}
    for trial in letters.vanished:
        if same_failures := [defect for defect in route_defects if trial.route_name in defect.subjects.failed]:
            verdicts += same_failures
        elif doubt := doubts.get(trial.route_name):
            text = f"a rejected message reached no queue in the copy; the harm depends on {doubt}"
            conditions.append(Note(CONDITION, text, tuple(map(str, trial.target.kind))))
        else:
            for queue in trial.target.kind:
                unexplained.setdefault(queue, trial)

    if letters.undelivered and not unexplained:
        queues = format_list([str(trial.target.queue) for trial in letters.undelivered])
        reason = f"{queues} did not deliver the test message in time, so it could not be rejected. Repeat the run"
        verdicts.append(Verdict(Outcome.UNDECIDED, CHECK, reason))
    elif unexplained or letters.arrived:
        verdicts.append(_check_arrivals(letters, unexplained, files))
    return list(dict.fromkeys(verdicts)), conditions


def _check_arrivals(letters: DeadLetters, vanished: dict[Queue, Trial], files: Sequence[ConfigFile]) -> Verdict:
    """Fail for the queues in ``vanished``, whose losses the plan does not name."""
    if vanished:
        reason = format_list([_describe_loss(trial) for trial in dict.fromkeys(vanished.values())], separator="; ")
    else:
        arrivals = format_count(len(letters.arrived), "kind")
        reason = f"a rejected message reached its next queue from {arrivals} of queue"
        if letters.vanished:
            reason += f", and none from {format_count(len(letters.vanished), 'kind')} whose route the plan reports"

    locations: list[Location] = []
    for queue in list(vanished)[:MAX_LOCATED]:
        locations += _locate_route(queue, files)
    passed: list[Queue] = []
    for trial in letters.arrived:
        passed += trial.target.kind
    verdict = check(
        CHECK,
        not vanished,
        reason,
        Diagnosis(tuple(dict.fromkeys(locations))),
        Count(len(vanished), "queues"),
        timed=any(trial.receivers for trial in vanished.values()),  # one that should arrive may only be late
        severity=Severity.LOSS,
    )
    return verdict.about(vanished, among=passed)


def _describe_loss(trial: Trial) -> str:
    target = trial.target
    key = f" with the key {quote_name(target.route.key)}" if target.route.exchange else ""
    return f"a message{key} that was rejected in {target.queue} reached no queue through {trial.route_name}"


def _locate_route(queue: Queue, files: Sequence[ConfigFile]) -> Iterator[Location]:
    """Yield the lines of the queue, or of its policy, that set its dead-letter route."""
    why = "its dead letters reach no queue"
    for setting in (EXCHANGE, ROUTING_KEY):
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
                    location = locate(file, find_entry_line(file, section, entry, key), text, why, BIND_ROUTE)
                    yield replace(location, subject=str(queue))
