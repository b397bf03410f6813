"""What a change of the definitions takes from clients, and the changes that only look alike."""

import base64
import copy
import hashlib
import json
from dataclasses import asdict
from datetime import date

import pytest

from pytest_rmqha.agreement.losses import confirm_losses, list_unused_confirmations
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.rules.changes.losses import list_losses
from pytest_rmqha.rules.changes.revision import Revision
from tests.support.inputs.balancer_pair import write_pair
from tests.support.inputs.read_folders import read_stack

SECRET = "correct-horse-7"
HASH = base64.b64encode(b"salt" + hashlib.sha256(b"salt" + SECRET.encode()).digest()).decode()
WORK = {
    "dead-letter-exchange": "dlx",
    "dead-letter-strategy": "at-least-once",
    "overflow": "reject-publish",
    "max-length": 50000,
}


def queue(name, kind="quorum", settings=None):
    arguments = {f"x-{key}": value for key, value in (settings or {}).items() if value is not None}
    return {"vhost": "/", "name": name, "durable": True, "arguments": {"x-queue-type": kind, **arguments}}


def exchange(name, kind, arguments=None):
    return {"vhost": "/", "name": name, "type": kind, "durable": True, "arguments": arguments or {}}


def binding(source, destination, key="", to="queue", arguments=None):
    ends = {"source": source, "destination": destination, "destination_type": to}
    return {"vhost": "/", **ends, "routing_key": key, "arguments": arguments or {}}


def policy(name, pattern, definition, priority=0):
    return {"vhost": "/", "name": name, "pattern": pattern, "definition": definition, "priority": priority}


def parameter(component, name, value):
    return {"vhost": "/", "component": component, "name": name, "value": value}


def retry_queue(ttl=30000, key="order.paid"):
    settings = {"message-ttl": ttl, "dead-letter-exchange": "events", "dead-letter-routing-key": key}
    return queue("retry", settings=settings)


def shovel(name="copy", destination="archive", host="old"):
    ends = {"src-uri": "amqp://", "src-queue": "audit", "dest-uri": f"amqp://{host}", "dest-queue": destination}
    return parameter("shovel", name, ends)


# Each entry has a label, by which a change replaces its fields or, with None, removes it.
EXPORT = {
    "vhosts": {"root": {"name": "/"}},
    "users": {
        "shop": {"name": "shop", "password_hash": HASH, "tags": []},
        "mailer": {"name": "mailer", "password": "another-horse-8", "tags": []},
        "watch": {"name": "watch", "password_hash": HASH, "tags": ["monitoring"], "limits": {"max-channels": 500}},
        "guest": {"name": "guest", "password": "guest", "tags": ["administrator"]},
    },
    "permissions": {
        "shop": {"user": "shop", "vhost": "/", "configure": "^tmp[.]", "write": "^events$", "read": "^(work|tmp)[.]"},
        "mailer": {"user": "mailer", "vhost": "/", "configure": "", "write": "^events$", "read": "^work[.]mail$"},
    },
    "topic_permissions": {},
    "parameters": {"shovel": shovel(), "upstream": parameter("federation-upstream", "west", {"uri": "amqp://west"})},
    "policies": {
        "work": policy("work", "^work", WORK),
        "dead": policy("dead", "^dead", {"delivery-limit": -1}),
        "events": policy("events", "^events$", {"alternate-exchange": "rest"}),
        "federate": policy("federate", "^tagged$", {"federation-upstream-set": "all"}),
    },
    "queues": {
        "orders": queue("work.orders", settings={"single-active-consumer": True}),
        "mail": queue("work.mail"),
        "retry": retry_queue(),
        "dead": queue("dead"),
        "audit": queue("audit", "classic", {"max-priority": 5}),
        "log": queue("log", "stream", {"max-age": "7D"}),
    },
    "exchanges": {
        "events": exchange("events", "topic"),
        "dlx": exchange("dlx", "fanout"),
        "rest": exchange("rest", "fanout"),
        "tagged": exchange("tagged", "headers"),
        "inner": exchange("inner", "topic"),
        "later": exchange("later", "x-delayed-message", {"x-delayed-type": "direct"}),
        "spread": exchange("spread", "x-consistent-hash"),
        "last": exchange("last", "x-lvc"),
    },
    "bindings": {
        "orders": binding("events", "work.orders", "order.#"),
        "mail": binding("events", "work.mail", "mail.*"),
        "dead": binding("dlx", "dead"),
        "rest": binding("rest", "audit"),
        "tagged": binding("tagged", "audit", arguments={"x-match": "any", "a": 1, "b": 2}),
        "link": binding("events", "inner", "log.*", to="exchange"),
        "log": binding("inner", "log", "*.eu"),
        "later": binding("later", "audit", "soon"),
        "spread": binding("spread", "audit", "1"),
        "last": binding("last", "audit", "price"),
    },
}


def apply(changes):
    export = copy.deepcopy(EXPORT)
    for path, fields in changes.items():
        section, label = path.split(".")
        if fields is None:
            del export[section][label]
        else:
            export[section][label] = export[section].get(label, {}) | fields
    return {"rabbit_version": "4.0.5"} | {section: list(entries.values()) for section, entries in export.items()}


def read(folder, definitions=None, conf=""):
    changes = [("rmqha.yaml", "3.13", "4.0"), ("rabbitmq.conf", "", conf)]
    if definitions is not None:
        changes.append(("export.json", "", json.dumps(definitions, indent=1)))
    stack = read_stack(write_pair(folder, changes))
    return Revision(stack.files, stack.settings.series)


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    return read(tmp_path_factory.mktemp("deployed"), apply({}))


@pytest.fixture
def losses(deployed, tmp_path):
    return lambda changes: list_losses(deployed, read(tmp_path, apply(changes)))


def work(**settings):
    changed = WORK | {key.replace("_", "-"): value for key, value in settings.items()}
    return {"policies.work": {"definition": {key: value for key, value in changed.items() if value is not None}}}


def topic_permission(write=".*", read=".*"):
    entry = {"user": "shop", "vhost": "/", "exchange": "events", "write": write, "read": read}
    return {"topic_permissions.shop": entry}


HARMFUL = [
    ({"users.shop": None, "permissions.shop": None}, "login of user shop: removed"),
    ({"users.watch": None}, "login of user watch: removed"),
    ({"users.shop": {"password_hash": ""}}, "login of user shop: credentials removed"),
    ({"users.shop": {"password": "other-horse-9"}}, "login of user shop: credentials replaced"),
    ({"users.shop": {"hashing_algorithm": "rabbit_password_hashing_sha512"}}, "shop: credentials read in another"),
    ({"users.watch": {"tags": "management"}}, "tags of user watch: monitoring -> management"),
    ({"users.watch": {"limits": {"max-channels": 50}}}, "max-channels of user watch: 500 -> 50"),
    ({"parameters.x": parameter("vhost-limits", "limits", {"max-connections": 5})}, "vhost /: unlimited -> 5"),
    ({"permissions.shop": None}, "permission of user shop on vhost /: removed"),
    ({"permissions.shop": {"read": "^(work[.]orders|tmp[.])"}}, "read right of user shop in vhost /: work.mail"),
    ({"permissions.shop": {"configure": ""}}, "configure right of user shop in vhost /: tmp.rmqha"),
    ({"permissions.shop": {"write": "("}}, "write right of user shop in vhost /: unknown"),
    (topic_permission(write="^(order|log)"), "topic write right of user shop on exchange events"),
    ({"bindings.orders": {"routing_key": "order.*"}}, "to queue work.orders: order.# -> order.*"),
    ({"bindings.mail": {"destination": "work.orders"}}, "to queue work.mail: mail.* -> none"),
    ({"bindings.tagged": {"arguments": {"x-match": "all", "a": 1, "b": 2}}}, "route from exchange tagged"),
    ({"bindings.link": {"routing_key": "log.us"}}, "to exchange inner: log.* -> log.us"),
    ({"bindings.log": None}, "route from exchange inner in vhost / to queue log: *.eu -> none"),
    ({"bindings.later": {"routing_key": "son"}}, "soon -> son"),
    ({"bindings.last": {"routing_key": "prize"}}, "price -> prize"),
    ({"bindings.spread": None}, "route from exchange spread"),
    ({"policies.events": None}, "unroutable messages of exchange events in vhost / to audit"),
    ({"exchanges.inner": {"type": "direct"}}, "*.eu -> type direct"),
    ({"exchanges.inner": {"type": "x-random"}}, "*.eu -> type x-random"),
    ({"exchanges.later": {"internal": True}}, "to audit: exchange internal"),
    ({"exchanges.later": {"name": "soon"}, "bindings.later": {"source": "soon"}}, "to audit: exchange removed"),
    ({"exchanges.later": {"durable": False}}, "lifetime of exchange later"),
    ({"exchanges.later": {"auto_delete": True}}, "auto_delete of exchange later"),
    ({"parameters.shovel": None}, "shovel copy in vhost /: removed"),
    ({"parameters.shovel": shovel(destination="archiv")}, "shovel copy in vhost /: other ends"),
    ({"parameters.upstream": None}, "federation upstream west in vhost /: tagged"),
    ({"policies.federate": {"pattern": "^taged$"}}, "federation upstream west in vhost /: tagged"),
    (work(overflow=None), "overflow of queue work.mail, work.orders in vhost /: reject-publish -> drop-head"),
    (work(overflow="reject-publish-dlx"), "reject-publish -> drop-head"),
    (work(dead_letter_strategy=None), "at-least-once -> at-most-once"),
    (work(max_length=5000), "50000 -> 5000"),
    (work(message_ttl=86_399_000), "no limit -> 86399 s"),
    (work(expires=3_600_000), "expires of queue"),
    (work(consumer_timeout=1800), "1800 s -> 1.8 s"),
    ({"policies.dead": None}, "delivery-limit of queue dead in vhost /: none -> 20"),
    ({"policies.tie": policy("tie", "^dead", {"delivery-limit": -1, "message-ttl": 3_600_000})}, "message-ttl of"),
    (
        {"parameters.x": parameter("operator_policy", "cap", policy("cap", "^audit", {"max-length": 9000}))},
        "max-length of queue audit in vhost /: none -> 9000, dropping",
    ),
    (work(delivery_limit=1), "delivery-limit of queue work.mail, work.orders in vhost /: 20 -> 1"),
    ({"queues.retry": retry_queue(ttl=None)}, "message-ttl of queue retry in vhost /: 30 s -> no limit"),
    ({"queues.retry": retry_queue(ttl=30)}, "30 s -> 0.03 s"),
    (
        {"queues.retry": retry_queue(key="mail.paid")},
        "queue retry in vhost /: work.orders -> work.mail",
    ),
    (
        {"parameters.x": parameter("operator_policy", "cap", policy("cap", "^dead", {"delivery-limit": 3}))},
        "delivery-limit of queue dead in vhost /: none -> 3",
    ),
    ({"queues.audit": queue("audit", "stream")}, "queue-type of queue audit in vhost /: classic -> stream"),
    ({"queues.audit": {"auto_delete": True}}, "auto_delete of queue audit"),
    ({"queues.orders": queue("work.orders")}, "single-active-consumer of queue work.orders in vhost /: true -> false"),
    (
        {"queues.mail": queue("work.mail", settings={"single-active-consumer": True})},
        "single-active-consumer of queue work.mail in vhost /: false -> true",
    ),
    ({"queues.audit": queue("audit", "classic")}, "max-priority of queue audit in vhost /: 5 -> 0"),
    ({"queues.log": queue("log", "stream", {"max-age": "7m"})}, "604800 s -> 420 s"),
]


@pytest.mark.parametrize(("changes", "subject"), HARMFUL, ids=[subject[:40] for _changes, subject in HARMFUL])
def test_harmful_change_is_one_loss_with_a_line(losses, changes, subject):
    (loss,) = losses(changes)

    assert subject in loss.subject
    assert (loss.before or loss.after).line
    assert not any(secret in repr(loss) for secret in (SECRET, HASH, "other-horse-9"))


MAIL_RETIRED = {"queues.mail": None, "bindings.mail": None}
HARMLESS = {
    "guest goes": {"users.guest": None},
    "hash is written in clear": {"users.shop": {"password": SECRET}},
    "higher tag": {"users.watch": {"tags": "administrator"}},
    "limit halved": {"users.watch": {"limits": {"max-channels": 250}}},
    "room for queues": {"parameters.x": parameter("vhost-limits", "limits", {"max-queues": 200})},
    "pattern rewritten": {"permissions.shop": {"read": r"^work\.|^tmp\."}},
    "pattern names all queues": {"permissions.shop": {"read": r"^work\.(orders|mail)$|^tmp\."}},
    "topic permission allows all keys": topic_permission(write="^(order|mail|log|rmqha)"),
    "queue retired": MAIL_RETIRED,
    "service retired": MAIL_RETIRED | {"users.mailer": None, "permissions.mailer": None},
    "binding widened": {"bindings.mail": {"routing_key": "mail.#"}},
    "binding split": {
        "bindings.orders": {"routing_key": "order"},
        "bindings.x": binding("events", "work.orders", "order.*.#"),
    },
    "weight changed": {"bindings.spread": {"routing_key": "5"}},
    "dead-letter exchange renamed": {"exchanges.dlx": {"name": "dx"}, "bindings.dead": {"source": "dx"}}
    | work(dead_letter_exchange="dx"),
    "alternate exchange as an argument": {
        "policies.events": None,
        "exchanges.events": {"arguments": {"alternate-exchange": "rest"}},
    },
    "shovel renamed and moved": {"parameters.shovel": shovel(name="mirror", host="new")},
    "upstream renamed": {"parameters.upstream": {"name": "east"}},
    "retention of a day": work(message_ttl=86_400_000),
    "length halved": work(max_length=25000),
    "delivery limit that dead-letters": work(delivery_limit=2),
    "generous limit that rejects": {
        "policies.x": policy("cap", "^audit", {"max-length": 9000, "overflow": "reject-publish"})
    },
    "more priorities": {"queues.audit": queue("audit", "classic", {"max-priority": 9})},
    "shorter delay": {"queues.retry": retry_queue(ttl=10000)},
}


@pytest.mark.parametrize("changes", HARMLESS.values(), ids=HARMLESS)
def test_harmless_change_is_no_loss(losses, changes):
    assert losses(changes) == []


@pytest.mark.parametrize(
    "changes",
    [{"bindings.dead": None}, {"queues.audit": {"durable": False}}, {"queues.dead": queue("dead", "classic")}],
)
def test_harm_that_a_rule_reports_as_a_new_defect_is_not_reported_again(losses, changes):
    assert losses(changes) == []


def test_any_lower_cap_is_a_loss_if_the_queue_drops_its_messages_there(tmp_path):
    def build(length):
        return apply({"policies.x": policy("cap", "^audit", {"max-length": length})})

    (loss,) = list_losses(read(tmp_path / "old", build(9000)), read(tmp_path / "new", build(4500)))

    assert loss.subject == "max-length of queue audit in vhost /: 9000 -> 4500, dropping"


def test_lost_route_has_both_lines_and_a_key(losses):
    (loss,) = losses({"bindings.mail": {"routing_key": "mial.*"}})

    assert (loss.before.text, loss.after.text) == ('"routing_key": "mail.*"', '"routing_key": "mial.*"')
    assert loss.text.startswith("Messages that exchange events in vhost / routes by the binding mail.*")
    assert "with the key mail.rmqha no longer arrives" in loss.example


def hash_with(salt, password):
    return base64.b64encode(salt + hashlib.sha256(salt + password.encode()).digest()).decode()


def test_subject_depends_on_salt_and_never_on_password(losses):
    def name(user, **fields):
        return losses({f"users.{user}": fields})[0].subject

    assert name("mailer", password="first-horse") == name("mailer", password="second-horse")
    first = name("shop", password_hash=hash_with(b"1234", "first-horse"))
    assert first == name("shop", password_hash=hash_with(b"1234", "second-horse"))
    assert first != name("shop", password_hash=hash_with(b"5678", "first-horse"))
    assert name("shop", password_hash="firsthorse12") == name("shop", password_hash="otherhorse34")


@pytest.mark.parametrize(("password", "is_confirmed"), [("first-horse", True), ("second-horse", False)])
def test_stored_digest_confirms_only_its_password_and_is_never_shown(losses, password, is_confirmed):
    day = date(2027, 1, 1)
    terms = AgreementTerms(confirmed_losses={"login of user mailer: credentials replaced [fc7948]": day})

    (loss,) = confirm_losses(losses({"users.mailer": {"password": password}}), terms, day)
    unused = list_unused_confirmations([loss], terms)

    assert (loss.is_confirmed, bool(unused)) == (is_confirmed, not is_confirmed)
    assert "fc7948" not in f"{asdict(loss)} {unused}"


def test_vhost_may_be_retired_but_not_renamed(tmp_path):
    def build(*vhosts):
        rights = {"user": "shop", "configure": ".*", "write": ".*", "read": ".*"}
        return {
            "users": [{"name": "shop", "password": SECRET}],
            "vhosts": [{"name": name} for name in vhosts],
            "permissions": [{"vhost": name, **rights} for name in vhosts],
            "queues": [queue("jobs") | {"vhost": name} for name in vhosts],
        }

    old = read(tmp_path / "old", build("a", "b"))

    assert list_losses(old, read(tmp_path / "retired", build("a"))) == []
    (loss,) = list_losses(old, read(tmp_path / "renamed", build("a", "c")))
    assert loss.subject == "permission of user shop on vhost b: removed"


def test_renamed_vhost_is_a_loss_if_its_users_come_from_elsewhere(tmp_path):
    def build(vhost):
        return {"vhosts": [{"name": vhost}], "queues": [queue("jobs") | {"vhost": vhost}]}

    (loss,) = list_losses(read(tmp_path / "old", build("a")), read(tmp_path / "new", build("b")))

    assert loss.text == "Clients can no longer connect to vhost a, although jobs, now in vhost b, stays"


def test_policy_is_compared_for_queues_that_clients_declare(tmp_path):
    def build(definition):
        return {"vhosts": [{"name": "/"}], "policies": [policy("work", "^work[.]", definition)]}

    old = read(tmp_path / "old", build({"dead-letter-exchange": "dlx"}))

    (loss,) = list_losses(old, read(tmp_path / "new", build({"message-ttl": 86_400_000})))
    assert loss.subject == "dead-letter-exchange of queue work.rmqha in vhost /: dlx -> none"


@pytest.mark.parametrize(("configure", "count"), [("^tmp[.]", 1), ("^$", 0)])
def test_stronger_default_type_matters_to_clients_that_may_declare_queues(tmp_path, configure, count):
    def build(default_type):
        return apply(
            {
                "vhosts.root": {"metadata": {"default_queue_type": default_type}},
                "permissions.shop": {"configure": configure},
            }
        )

    found = list_losses(read(tmp_path / "old", build("classic")), read(tmp_path / "new", build("quorum")))

    assert [loss.subject for loss in found] == ["delivery-limit of queue tmp.rmqha in vhost /: none -> 20"] * count


def test_definitions_that_are_gone_are_one_loss(deployed, tmp_path):
    assert [loss.subject for loss in list_losses(deployed, read(tmp_path))] == ["all definitions: loaded -> not loaded"]


@pytest.mark.parametrize(
    ("before", "after", "subjects"),
    [
        ("", "default_user = app\n", []),
        ("default_user = app\n", "default_user = shop\n", ["login of user app: removed"]),
        ("default_user = app\n", f"default_user = app\ndefault_pass = {SECRET}\n", ["login of user app: credentials"]),
    ],
)
def test_default_user_is_compared_without_definitions(tmp_path, before, after, subjects):
    found = list_losses(read(tmp_path / "old", conf=before), read(tmp_path / "new", conf=after))

    assert [loss.subject.partition(" replaced")[0] for loss in found] == subjects
