"""Every queue argument and policy key of RabbitMQ 3.13, and the kinds of message that a move could change.

In each case, the exchange ``in`` leads to the queue ``q``, which is replaced. ``dlx`` leads to ``dead``, which is not.
"""

from tests.live.upgrade_script.replacement import Case

TIMER = 40_000  # milliseconds
KEY = "order.created"
QUORUM = {"x-queue-type": "quorum"}
STREAM = {"x-queue-type": "stream"}
MIRRORED = {"ha-mode": "all", "ha-sync-mode": "automatic"}
DEAD_LETTERS = {"dead-letter-exchange": "dlx"}

FOR_BOTH_TYPES = {
    "message-ttl": {"message-ttl": TIMER, **DEAD_LETTERS},
    "dead-letter-routing-key": {"message-ttl": TIMER, "dead-letter-routing-key": "dead", **DEAD_LETTERS},
    "max-length": {"max-length": 20},
    "max-length-bytes": {"max-length-bytes": 320},
    "overflow": {"max-length": 20, "overflow": "reject-publish"},
}
FOR_CLASSIC_QUEUES = {
    "reject-publish-dlx": {"max-length": 20, "overflow": "reject-publish-dlx"},
    "queue-mode": {"queue-mode": "lazy"},
    "queue-version": {"queue-version": 2},
    "queue-master-locator": {"queue-master-locator": "min-masters"},
}
FOR_QUORUM_QUEUES = {
    "delivery-limit": {"delivery-limit": 1},
    "dead-letter-strategy": {"dead-letter-strategy": "at-least-once", "overflow": "reject-publish", **DEAD_LETTERS},
    "max-in-memory": {"max-in-memory-length": 1, "max-in-memory-bytes": 16},
    "queue-leader-locator": {"queue-leader-locator": "balanced"},
    "consumer-timeout": {"consumer-timeout": 60_000},
}
FOR_STREAMS = {
    "max-age": "10s",
    "max-length-bytes": 1_000_000,
    "stream-max-segment-size-bytes": 100_000,
    "stream-filter-size-bytes": 32,
    "initial-cluster-size": 3,
}
MIRRORING = {
    "exactly": {"ha-mode": "exactly", "ha-params": 2, "ha-sync-mode": "manual", "ha-sync-batch-size": 5},
    "nodes": {"ha-mode": "nodes", "ha-params": ["rabbit@mq2", "rabbit@mq3"]},
    "promotion": {**MIRRORED, "ha-promote-on-shutdown": "always", "ha-promote-on-failure": "when-synced"},
}


def queue(name, arguments=None, **fields):
    return {"name": name, "durable": True, "auto_delete": False, "arguments": arguments or {}, **fields}


def exchange(name, kind):
    return {"name": name, "type": kind, "durable": True, "auto_delete": False, "internal": False, "arguments": {}}


def binding(source, destination, key):
    ends = {"source": source, "destination": destination, "destination_type": "queue"}
    return {**ends, "routing_key": key, "arguments": {}}


def policy(definition, pattern="^q", name="rules", priority=0):
    return {"name": name, "pattern": pattern, "apply-to": "queues", "priority": priority, "definition": definition}


def operator_policy(definition, pattern=".*", applies_to="queues"):
    value = {"pattern": pattern, "apply-to": applies_to, "priority": 0, "definition": definition}
    return {"component": "operator_policy", "name": "limits", "value": value}


def to_arguments(keys):
    return {f"x-{key}": value for key, value in keys.items()}


def messages(count=20, routing_key=KEY, exchange="in", **properties):
    return {"exchange": exchange, "routing_key": routing_key, "count": count, "properties": properties}


def define(arguments=None, keys=None, *, name="q", others=(), parameters=(), **fields):
    """Return the definitions of one side. The dead letters of ``q`` are routed only if they keep their key."""
    return {
        "queues": [queue(name, arguments, **fields), queue("dead", QUORUM), *others],
        "exchanges": [exchange("in", "topic"), exchange("dlx", "direct")],
        "bindings": [binding("in", name, "order.#"), binding("dlx", "dead", KEY), binding("dlx", "dead", "dead")],
        "policies": [policy(keys)] if keys else [],
        "parameters": list(parameters),
    }


def make_case(name, old=None, new=None, *published):
    return Case(name, old or define(keys=MIRRORED), new or define(QUORUM), list(published) or [messages()])


def list_staggered(**fields):
    """Return messages whose own TTLs run out one after another, so that some expire in each queue on their way."""
    return [messages(1, expiration=str(seconds * 1000), **fields) for seconds in range(10, 400, 4)]


def list_cases_of_keys():
    for name, keys in FOR_BOTH_TYPES.items():
        arguments = to_arguments(keys)
        yield make_case(f"argument-{name}", define(arguments, MIRRORED), define(arguments | QUORUM))
        yield make_case(f"policy-{name}", define(keys=keys | MIRRORED), define(QUORUM, keys))
    for name, keys in FOR_CLASSIC_QUEUES.items():
        yield make_case(f"argument-{name}", define(to_arguments(keys), MIRRORED))
        yield make_case(f"policy-{name}", define(keys=keys | MIRRORED))
    for name, keys in FOR_QUORUM_QUEUES.items():
        arguments = to_arguments(keys) | QUORUM
        yield make_case(f"argument-{name}", define(arguments), define(arguments, name="q.new"))
        yield make_case(f"policy-{name}", define(QUORUM, keys), define(QUORUM, keys, name="q.new"))
    for name, keys in MIRRORING.items():
        yield make_case(f"mirrors-{name}", define(keys=keys))

    single = {"x-single-active-consumer": True}
    yield make_case("single-active-consumer", define(single, MIRRORED), define(single | QUORUM))
    yield make_case("group-size", None, define({"x-quorum-initial-group-size": 3} | QUORUM, {"target-group-size": 3}))
    yield make_case("stream-arguments", None, define(to_arguments(FOR_STREAMS) | STREAM, name="q.stream"))
    yield make_case("stream-policy", None, define(STREAM, FOR_STREAMS, name="q.stream"))
    yield make_case("alternate-exchange", define(keys={"alternate-exchange": "dlx", **MIRRORED}))
    yield make_case("transient-queue", define(keys=MIRRORED, durable=False))


def list_cases_of_operator_policies():
    """The limits that are meant for other queues would apply to the temporary queue by its name."""
    for key, value in {"expires": 5000, "message-ttl": 1000, "max-length": 1, "max-length-bytes": 16}.items():
        limits = [operator_policy({key: value}, "^(?!q$|dead$)")]
        yield make_case(f"operator-{key}", define(keys=MIRRORED, parameters=limits), define(QUORUM, parameters=limits))

    for name, keys in {
        "quorum": {"delivery-limit": 1, "max-in-memory-length": 1, "max-in-memory-bytes": 16, "target-group-size": 3},
        "classic": {"queue-version": 2, "overflow": "drop-head", **MIRRORED},
    }.items():
        limits = [operator_policy(keys, applies_to=f"{name}_queues")]
        yield make_case(f"operator-{name}", define(parameters=limits), define(QUORUM, parameters=limits))

    case = make_case("high-priority")
    for side in (case.old, case.new):
        side["policies"].append(policy({"max-length": 1}, "^(?!q$|dead$)", "others", priority=2_000_000))
    yield case


def list_cases_of_messages():
    priorities = [messages(5, priority=priority) for priority in (1, 9, 5)]
    yield make_case("priorities", define({"x-max-priority": 10}, MIRRORED), None, *priorities)
    yield make_case("properties", None, None, messages(user_id="shop", message_id="m", headers={"a": [1, {"b": "c"}]}))
    yield make_case("transient-messages", None, None, messages(delivery_mode=1))
    yield make_case("cc-own-queue", None, None, messages(exchange="", routing_key="q", headers={"CC": ["q"]}))
    yield make_case("cc-other-queue", None, None, messages(headers={"CC": ["dead"], "BCC": ["dead"]}))

    routed = to_arguments(DEAD_LETTERS)
    yield make_case("own-ttl", define(routed, MIRRORED), define(routed | QUORUM), *list_staggered())

    by_name = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    waiting = list_staggered(exchange="", routing_key="wait")
    old = define(keys=MIRRORED, others=[queue("wait", by_name)])
    yield make_case(
        "own-ttl-to-replaced-queue", old, define(QUORUM, others=[queue("wait", by_name | QUORUM)]), *waiting
    )

    feeder = [queue("wait", by_name | QUORUM | {"x-message-ttl": TIMER})]
    yield make_case(
        "feeder", define(others=feeder), define(QUORUM, others=feeder), messages(exchange="", routing_key="wait")
    )


def list_moved_cases():
    return [*list_cases_of_keys(), *list_cases_of_operator_policies(), *list_cases_of_messages()]


def list_refused_cases():
    """Return each case that could lose messages, with the side and the key that the refusal must name."""
    hour = 3_600_000
    expiring = [operator_policy({"expires": hour})]
    short = [operator_policy({"max-length": 5}, applies_to="quorum_queues")]
    delayed = {"message-ttl": hour, **DEAD_LETTERS}
    by_own_key = {"x-dead-letter-exchange": ""}
    to_old_name = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    rerouted = to_arguments(delayed) | {"x-dead-letter-routing-key": "other"} | QUORUM
    sides = {
        "old-expires-argument": (define({"x-expires": hour}), None, "old expires"),
        "old-expires-policy": (define(keys={"expires": hour}), None, "old expires"),
        "old-expires-operator": (define(parameters=expiring), None, "old expires"),
        "old-auto-delete": (define(auto_delete=True), None, "old auto_delete"),
        "old-own-key": (define(by_own_key), define(by_own_key | QUORUM), "old dead-letter-exchange"),
        "new-expires-argument": (None, define({"x-expires": hour} | QUORUM), "new expires"),
        "new-expires-policy": (None, define(QUORUM, {"expires": hour}), "new expires"),
        "new-expires-operator": (None, define(QUORUM, parameters=expiring), "new expires"),
        "new-auto-delete": (None, define(auto_delete=True), "new auto_delete"),
        "new-transient": (None, define(durable=False), "new durable"),
        "new-ttl": (None, define(QUORUM, {"message-ttl": hour}), "new message-ttl"),
        "new-max-length": (None, define({"x-max-length": 19} | QUORUM), "new max-length"),
        "new-max-length-bytes": (None, define(QUORUM, {"max-length-bytes": 319}), "new max-length-bytes"),
        "new-operator-limit": (define(parameters=short), define(QUORUM, parameters=short), "new max-length"),
        "policy-no-longer-applies": (
            define(keys=DEAD_LETTERS | MIRRORED),
            define(QUORUM, DEAD_LETTERS | MIRRORED),
            "new dead-letter-exchange",
        ),
        "other-route": (define(to_arguments(delayed)), define(rerouted), "new dead-letter-exchange"),
        "route-to-renamed-queue": (
            define(others=[queue("wait", to_old_name)]),
            define(QUORUM, name="q.new", others=[queue("wait", to_old_name | QUORUM)]),
            "new dead-letter-routing-key",
        ),
    }
    return [(make_case(name, old, new), reason) for name, (old, new, reason) in sides.items()]
