"""What a change adds or alters at the cost of today's clients, and the ordinary additions that cost them nothing."""

import json

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.changes.losses import list_losses
from pytest_rmqha.rules.changes.revision import Revision
from tests.support.inputs.balancer_pair import write_pair
from tests.unit.rules.changes.test_definition_losses import HASH, binding, exchange, parameter, policy, queue

PASSWORD = "shovel-horse-3"
RIGHTS = {"user": "shop", "vhost": "/", "configure": "", "write": ".*", "read": "^pay$"}
# The key of an entry is its section and a label. One that is not a section is a file.
BASE = {
    "vhosts.root": {"name": "/"},
    "vhosts.other": {"name": "other"},
    "users.shop": {"name": "shop", "password_hash": HASH, "tags": []},
    "permissions.shop": RIGHTS,
    "exchanges.jobs": exchange("jobs", "direct"),
    "exchanges.dlx": exchange("dlx", "direct") | {"internal": True},
    "queues.pay": queue("pay", settings={"dead-letter-exchange": "dlx"}),
    "queues.ship": queue("ship"),
    "queues.dead": queue("dead"),
    "queues.log": queue("log", "stream"),
    "bindings.pay": binding("jobs", "pay", "job.pay"),
    "bindings.ship": binding("jobs", "ship", "job.ship"),
    "bindings.dead": binding("dlx", "dead", "job.pay"),
}


def read(folder, changes, version):
    export = {}
    files = [("rmqha.yaml", "3.13", version)]
    for key, value in (BASE | changes).items():
        if isinstance(value, str):
            files.append((key, "", value))
        elif value:
            export.setdefault(key.partition(".")[0], []).append(value)
    files.append(("export.json", "", json.dumps({"rabbit_version": version} | export, indent=1)))
    deployment = load_deployment(write_pair(folder, files))
    return Revision(Configuration.of_deployment(deployment), Series(version[:3]))


@pytest.fixture
def compare(tmp_path):
    def list_between(deployed, changes, version="4.2.5"):
        before = read(tmp_path / "old", deployed, version)
        return list_losses(before, read(tmp_path / "new", deployed | changes, version))

    return list_between


def retype(kind):
    return {"exchanges.jobs": exchange("jobs", kind)}


def waiting(name, ttl, to, key=None):
    settings = {"message-ttl": ttl, "dead-letter-exchange": to, "dead-letter-routing-key": key}
    return {f"queues.{name}": queue(name, settings=settings)}


def retry(ttl=30000):
    return waiting("retry", ttl, "jobs") | {"bindings.retry": binding("dlx", "retry", "job.pay")}


def shovel(source="pay", uri="amqp://", name="move", key="src-queue", destination="amqp://"):
    value = {"src-uri": uri, key: source, "dest-uri": destination, "dest-queue": "archive"}
    return {"parameters.shovel": parameter("shovel", name, value)}


def republish(source, key=None, destination="amqp://"):
    value = source | {"src-uri": "amqp://", "dest-uri": destination, "dest-exchange": "jobs"}
    return {"parameters.shovel": parameter("shovel", "move", value | ({"dest-exchange-key": key} if key else {}))}


def static_shovel(settings):
    return {"advanced.config": f"[{{rabbitmq_shovel, [{{shovels, [{{move, [{settings}]}}]}}]}}].\n"}


def federate(uri, name="pay", **settings):
    entries = {
        "queues.copy": queue(name),
        "parameters.upstream": parameter("federation-upstream", "up", {"uri": uri, **settings}),
        "policies.federate": policy("federate", name, {"federation-upstream-set": "all"}),
    }
    return {label: entry | {"vhost": "other"} for label, entry in entries.items()}


def vhost_default(kind):
    return {"vhosts.root": {"name": "/", "metadata": {"default_queue_type": kind}}}


def setting(line):
    return {"rabbitmq.conf": f"{line}\n"}


def plugins(*names):
    return {"enabled_plugins": f"[{','.join(f'rabbitmq_{name}' for name in ('management', *names))}].\n"}


URI = f"amqp://shop:{PASSWORD}@mq2/%2F"
NODE_QUORUM = setting("default_queue_type = quorum")
SHA_512 = setting("password_hashing_module = rabbit_password_hashing_sha512")
CIRCLE = "in vhost /: circle without a consumer"
RETURN = "in vhost /: return without a delay"
DRAINED = "consumers of queue pay in vhost /: also"
FROM_JOBS = {"src-exchange": "jobs", "src-exchange-key": "job.pay"}
HARMFUL = {
    "fanout": ({}, retype("fanout"), "direct -> fanout, with more messages for pay, ship"),
    "headers": ({}, retype("headers"), "direct -> headers, with more messages for pay, ship"),
    "key becomes a wildcard": ({"bindings.x": binding("jobs", "dead", "#")}, retype("topic"), "messages for dead"),
    "hash becomes fanout": (retype("x-consistent-hash"), retype("fanout"), "x-consistent-hash -> fanout"),
    "type of an internal exchange": (
        {"bindings.x": binding("dlx", "ship", "other")},
        {"exchanges.dlx": BASE["exchanges.dlx"] | {"type": "fanout"}},
        "type of exchange dlx",
    ),
    "retry queue feeds itself": (retry(), {"bindings.x": binding("jobs", "retry", "job.pay")}, f"pay, retry {CIRCLE}"),
    "two new queues circle": (
        {},
        waiting("a", 9000, "", "b") | waiting("b", 9000, "", "a") | {"bindings.x": binding("dlx", "a", "job.pay")},
        f"queue pay {CIRCLE}",
    ),
    "TTL closes a circle": (retry(), {"policies.x": policy("x", "^pay", {"message-ttl": 86_400_000})}, CIRCLE),
    "binding returns dead letters": ({}, {"bindings.x": binding("dlx", "pay", "job.pay")}, f"queue pay {RETURN}"),
    "policy covers the dead-letter queue": (
        {},
        {"policies.x": policy("x", "^dead", {"dead-letter-exchange": "dlx"})},
        f"queue dead {RETURN}",
    ),
    "retry without a TTL to speak of": ({}, retry(ttl=0), f"queue pay {RETURN}"),
    "second retry queue with the same key": (
        retry(),
        waiting("later", 90000, "jobs") | {"bindings.x": binding("dlx", "later", "job.pay")},
        "queue pay in vhost /: arrive more than once",
    ),
    "retry queue with the key of the work": (
        {},
        waiting("later", 90000, "", "ship") | {"bindings.x": binding("jobs", "later", "job.ship")},
        "queue ship in vhost /: arrive more than once",
    ),
    "shovel": ({}, shovel(), f"{DRAINED} shovel move"),
    "shovel through the VIP": ({}, shovel(uri=["amqp://198.18.5.100"]), DRAINED),
    "shovel between unknown hosts": ({}, shovel(uri="amqp://bus.test", destination="amqp://far.test"), DRAINED),
    "shovel for AMQP 1.0": ({}, shovel("/queues/pay", URI, key="src-address"), DRAINED),
    "shovel back to its exchange": ({}, republish(FROM_JOBS), "its own source"),
    "shovel back to its queue": (
        {"queues.x": queue("copy")} | republish({"src-queue": "copy"}),
        {"bindings.x": binding("jobs", "copy", "job.pay")},
        "its own source",
    ),
    "second shovel": (shovel(), {"parameters.x": shovel(name="too")["parameters.shovel"]}, f"{DRAINED} shovel too"),
    "shovel's plugin": (shovel() | plugins(), plugins("shovel"), DRAINED),
    "static shovel": (
        {},
        static_shovel(f'{{source, [{{uris, ["{URI}"]}}, {{queue, <<"pay">>}}]}}'),
        f"{DRAINED} static shovel move",
    ),
    "old static shovel": ({}, static_shovel(f'{{sources, [{{broker, "{URI}"}}]}}, {{queue, <<"pay">>}}'), DRAINED),
    "federated queue": ({}, federate(URI), f"{DRAINED} the federation link of queue pay in vhost other"),
    "upstream names the queue": ({}, federate(URI, "copy", queue="pay"), DRAINED),
    "vhost's default": (vhost_default("quorum"), vhost_default("classic"), "type of vhost /: quorum -> classic"),
    "vhost's default goes": (vhost_default("quorum"), {"vhosts.root": {"name": "/"}}, "vhost /: quorum -> classic"),
    "vhost overrides the node": (NODE_QUORUM, vhost_default("stream"), "vhost /: quorum -> stream"),
    "node's default goes": (NODE_QUORUM, setting(""), "quorum -> classic, on every broker"),
    "hashing module": ({}, SHA_512, "login of user shop: credentials read in another way"),
    "hashing module goes": (SHA_512, setting(""), "login of user shop: credentials read in another way"),
}
HARMLESS = {
    "topic": ({}, retype("topic")),
    "topic, for a new subscriber": (
        {},
        retype("topic") | {"queues.x": queue("audit"), "bindings.x": binding("jobs", "audit", "#")},
    ),
    "topic, and a new binding": ({}, retype("topic") | {"bindings.x": binding("jobs", "ship", "job.pay")}),
    "retry queue": ({}, retry()),
    "second retry queue": (retry(), waiting("x", 90000, "jobs", "job.pay") | {"bindings.x": binding("dlx", "x", "x")}),
    "subscribers that expire into one queue": (
        waiting("a", 9000, "dlx") | {"bindings.a": binding("jobs", "a", "job.pay")},
        waiting("b", 9000, "dlx") | {"bindings.b": binding("jobs", "b", "job.pay")},
    ),
    "retry queue beside a subscriber to all": (
        retype("topic") | {"bindings.all": binding("jobs", "log", "#")},
        waiting("x", 9000, "jobs", "job.pay") | {"bindings.x": binding("jobs", "x", "job.retry")},
    ),
    "short retry": ({}, retry(ttl=500)),
    "loop exists today": ({"bindings.x": binding("dlx", "pay", "job.pay")}, {"queues.x": queue("audit")}),
    "loop of a new queue": ({}, waiting("tick", 1000, "", "tick")),
    "shovel from a new queue": ({}, shovel("outbox") | {"queues.x": queue("outbox")}),
    "shovel from an exchange": ({}, shovel("jobs", key="src-exchange")),
    "shovel back with another key": ({}, republish(FROM_JOBS, "job.ship")),
    "shovel back to another cluster": ({}, republish(FROM_JOBS, destination="amqp://far.test")),
    "shovel back as today": (republish(FROM_JOBS), {"queues.x": queue("audit")}),
    "shovel from a stream": ({}, shovel("log")),
    "shovel from another cluster": ({}, shovel(uri="amqp://far.test")),
    "shovel from another vhost": ({}, shovel(uri="amqp:///other")),
    "shovel renamed": (shovel(), shovel(name="carry")),
    "federation from another cluster": ({}, federate("amqp://far.test")),
    "stronger default": ({}, vhost_default("quorum")),
    "default is inherited": (NODE_QUORUM | vhost_default("quorum"), {"vhosts.root": {"name": "/"}}),
    "hash names its algorithm": (
        {},
        SHA_512 | {"users.shop": BASE["users.shop"] | {"hashing_algorithm": "rabbit_password_hashing_sha256"}},
    ),
    "messages of an eighth": (setting("max_message_size = 16777216"), setting("max_message_size = 2097152")),
}


@pytest.mark.slow
@pytest.mark.parametrize(("deployed", "changes", "subject"), HARMFUL.values(), ids=HARMFUL)
def test_harmful_effect_is_one_loss_with_a_line(compare, deployed, changes, subject):
    (loss,) = compare(deployed, changes)

    assert subject in loss.subject
    assert loss.needs_confirmation
    assert (loss.after or loss.before).line
    assert PASSWORD not in repr(loss)


@pytest.mark.slow
@pytest.mark.parametrize(("deployed", "changes"), HARMLESS.values(), ids=HARMLESS)
def test_ordinary_change_is_no_loss(compare, deployed, changes):
    assert compare(deployed, changes) == []


def test_loop_cites_the_binding_that_closes_it(compare):
    (loss,) = compare(retry(), {"bindings.x": binding("jobs", "retry", "job.pay")})

    assert loss.after.text == '"routing_key": "job.pay"'


@pytest.mark.parametrize(("version", "count"), [("4.3.8", 0), ("4.3.9", 1), ("4.4.1", 0), ("4.4.2", 1)])
def test_wider_permission_is_listed_where_it_closes_connections(compare, version, count):
    losses = compare({}, {"permissions.shop": RIGHTS | {"read": ".*"}}, version)

    assert [loss.needs_confirmation for loss in losses] == [False] * count
