"""Generates stacks that are large in one respect each, for the benchmark of the commands that need no engine.

A shape takes a count, and returns the texts of a folder's files by their paths. The stacks have ordinary defects, so
that the work of reporting findings is measured too.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, NamedTuple

import yaml

Texts = dict[str, str]
BROKERS = {"mq1": "198.18.0.11", "mq2": "198.18.0.12", "mq3": "198.18.0.13"}
BALANCERS = {"lb1": "198.18.0.21", "lb2": "198.18.0.22"}
QUORUM = {"x-queue-type": "quorum"}

DEFAULTS = "defaults\n  mode tcp\n  timeout connect 5s\n  timeout client 50s\n  timeout server 50s\n"
BROKER_SERVERS = "".join(f"  server {name} {address}:5672 check inter 5s\n" for name, address in BROKERS.items())
HAPROXY = f"{DEFAULTS}listen amqp\n  bind :5672\n{BROKER_SERVERS}"
RABBITMQ = "cluster_formation.peer_discovery_backend = classic_config\n" + "".join(
    f"cluster_formation.classic_config.nodes.{number} = rabbit@{name}\n" for number, name in enumerate(BROKERS, 1)
)
COMMENT = "# A line that explains a setting at some length, as in the packages' files.\n"
CHECK = 'vrrp_script haproxy {\n  script "/usr/bin/killall -0 haproxy"\n  interval 2\n}\n'


class Shape(NamedTuple):
    generate: Callable[[int], Texts]
    small: int
    """The smaller of the two counts that are measured."""


SHAPES: dict[str, Shape] = {}


def shape(small: int) -> Callable[[Callable[[int], Texts]], Callable[[int], Texts]]:
    def register(generate: Callable[[int], Texts]) -> Callable[[int], Texts]:
        SHAPES[generate.__name__.replace("_", "-")] = Shape(generate, small)
        return generate

    return register


def write_folder(folder: Path, texts: Texts) -> None:
    for name, text in texts.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def _make_address(number: int) -> IPv4Address:
    return IPv4Address("198.19.0.1") + number


def _format_instance(number: int, priority: int, address: object) -> str:
    return (
        f"vrrp_instance VI_{number} {{\n  state BACKUP\n  interface eth0\n  virtual_router_id {number}\n"
        f"  priority {priority}\n  virtual_ipaddress {{\n    {address}\n  }}\n"
        "  track_script {\n    haproxy\n  }\n}\n"
    )


def _make_stack(haproxy: str = "", **definitions: Sequence[object]) -> Texts:
    """Return three brokers and two balancers, with further lines in haproxy.cfg and further definitions."""
    export: dict[str, list[object]] = {"vhosts": [{"name": "/"}], "queues": [_define_queue("orders", QUORUM)]}
    for section, entries in definitions.items():
        export.setdefault(section, []).extend(entries)
    texts = {
        "rmqha.yaml": 'version: "4.2"\n',
        "hosts": "".join(f"{address} {name}\n" for name, address in (BROKERS | BALANCERS).items()),
        "rabbitmq.conf": RABBITMQ,
        "haproxy.cfg": HAPROXY + haproxy,
        "definitions.json": json.dumps(export, indent=1),
    }
    for priority, name in enumerate(BALANCERS, 100):
        texts[f"{name}/keepalived.conf"] = CHECK + _format_instance(1, priority, "198.18.0.100/24")
    return texts


def _define(name: str, vhost: str = "/", **attributes: object) -> dict[str, object]:
    return {"vhost": vhost, "name": name, "durable": True, "auto_delete": False, "arguments": {}, **attributes}


def _define_queue(name: str, arguments: dict[str, Any], vhost: str = "/") -> dict[str, object]:
    return _define(name, vhost, arguments=arguments)


def _define_queues(count: int, arguments: dict[str, Any]) -> list[dict[str, object]]:
    return [_define_queue(f"q{number}", arguments) for number in range(count)]


def _define_binding(source: str, queue: str, key: str) -> dict[str, object]:
    route = {"source": source, "destination": queue, "destination_type": "queue", "routing_key": key}
    return {"vhost": "/", **route, "arguments": {}}


def _define_policy(name: str, pattern: str, vhost: str = "/") -> dict[str, object]:
    definition = {"max-length": 100_000}
    return {"vhost": vhost, "name": name, "pattern": pattern, "apply-to": "queues", "definition": definition}


def _format_pair(number: int) -> str:
    return (
        f"frontend site{number}\n  bind :{10000 + number}\n  default_backend pool{number}\n"
        f"backend pool{number}\n  server web{number} {_make_address(number)}:8080 check\n"
    )


@shape(small=60)
def proxies(count: int) -> Texts:
    return _make_stack("".join(map(_format_pair, range(count))))


@shape(small=20)
def amqp_listeners(count: int) -> Texts:
    listeners = [f"listen amqp{number}\n  bind :{20000 + number}\n{BROKER_SERVERS}" for number in range(count)]
    return _make_stack("".join(listeners))


@shape(small=100)
def servers(count: int) -> Texts:
    lines = [f"  server web{number} {_make_address(number)}:8080 check inter 3s\n" for number in range(count)]
    return _make_stack("listen web\n  bind :80\n" + "".join(lines))


@shape(small=60)
def acls(count: int) -> Texts:
    frontend = "frontend web\n  bind :80\n  mode http\n"
    backends = ""
    for number in range(count):
        frontend += f"  acl is{number} hdr(host) -i site{number}.example\n  use_backend pool{number} if is{number}\n"
        backends += f"backend pool{number}\n  mode http\n  server web {_make_address(number)}:8080 check\n"
    return _make_stack(frontend + backends)


@shape(small=100)
def allowed_addresses(count: int) -> Texts:
    lines = [f"  acl known src {_make_address(2 * number)}\n" for number in range(count)]
    return _make_stack("".join(lines) + "  tcp-request connection reject unless known\n")


@shape(small=20)
def refused_addresses(count: int) -> Texts:
    rules = [f"  tcp-request connection reject if {{ src {_make_address(2 * number)} }}\n" for number in range(count)]
    return _make_stack("".join(rules))


@shape(small=2000)
def comments(count: int) -> Texts:
    comments = COMMENT * count
    return {name: comments + text if name.endswith((".cfg", ".conf")) else text for name, text in _make_stack().items()}


@shape(small=6200)
def haproxy_comments(count: int) -> Texts:
    """Return a stack whose haproxy.cfg, at the large count, is just below the limit on a file's size."""
    return _make_stack(COMMENT * count)


@shape(small=30)
def drop_ins(count: int) -> Texts:
    texts = _make_stack()
    texts["haproxy/haproxy.cfg"] = texts.pop("haproxy.cfg")
    return texts | {f"haproxy/conf.d/site{number}.cfg": _format_pair(number) for number in range(count)}


@shape(small=20)
def vrrp_instances(count: int) -> Texts:
    texts = _make_stack()
    for priority, name in enumerate(BALANCERS, 100):
        for number in range(2, count + 2):
            texts[f"{name}/keepalived.conf"] += _format_instance(number, priority, _make_address(number))
    return texts


@shape(small=20)
def vips(count: int) -> Texts:
    addresses = "".join(f"    {_make_address(number)}\n" for number in range(count))
    return {name: text.replace("100/24\n", f"100/24\n{addresses}") for name, text in _make_stack().items()}


@shape(small=20)
def tracked_checks(count: int) -> Texts:
    texts = _make_stack()
    checks = "".join(CHECK.replace("haproxy", f"service{number}") for number in range(count))
    names = "".join(f"    service{number}\n" for number in range(count))
    for name in BALANCERS:
        path = f"{name}/keepalived.conf"
        texts[path] = checks + texts[path].replace("track_script {\n", f"track_script {{\n{names}")
    return texts


@shape(small=50)
def variables(count: int) -> Texts:
    """Return a stack whose servers have their addresses in variables. Every other one is not set."""
    lines = [f'  server web{number} "${{WEB{number}}}:8080" check\n' for number in range(count)]
    assignments = "".join(f"WEB{number}={_make_address(number)}\n" for number in range(0, count, 2))
    texts = _make_stack("listen web\n  bind :80\n" + "".join(lines))
    return texts | {f"{name}/etc/default/haproxy": assignments for name in BALANCERS}


@shape(small=500)
def host_entries(count: int) -> Texts:
    texts = _make_stack()
    texts["hosts"] += "".join(f"{_make_address(number)} web{number}.example web{number}\n" for number in range(count))
    return texts


@shape(small=100)
def settings(count: int) -> Texts:
    lines = [f"default_limits.vhosts.group{number}.pattern = ^team{number}$\n" for number in range(count)]
    return _make_stack() | {"rabbitmq.conf": RABBITMQ + "".join(lines)}


@shape(small=100)
def erlang_terms(count: int) -> Texts:
    terms = ",\n".join(f'  {{key{number}, [{{name, <<"value{number}">>}}]}}' for number in range(count))
    return _make_stack() | {"advanced.config": f"[{{site, [\n{terms}\n]}}].\n"}


@shape(small=1000)
def classic_queues(count: int) -> Texts:
    return _make_stack(queues=_define_queues(count, {}))


@shape(small=1000)
def quorum_queues(count: int) -> Texts:
    return _make_stack(queues=_define_queues(count, QUORUM))


@shape(small=20)
def backtracking_names(count: int) -> Texts:
    """Return a stack with a policy whose pattern backtracks on the name of each queue."""
    queues = [_define_queue(f"{'a' * 40}-{number}", QUORUM) for number in range(count)]
    return _make_stack(queues=queues, policies=[_define_policy("words", r"^(\w|a)+$")])


@shape(small=50)
def services(count: int) -> Texts:
    """Return a stack in which each service has its own user, rights, exchange and queue."""
    names = [f"service{number}" for number in range(count)]
    rights = [dict.fromkeys(("configure", "write", "read"), rf"^{name}\.") | {"user": name} for name in names]
    return _make_stack(
        users=[{"name": name, "password": f"example-{name}-only", "tags": []} for name in names],
        permissions=[{"vhost": "/", **entry} for entry in rights],
        exchanges=[_define(f"{name}.events", type="topic") for name in names],
        queues=[_define_queue(f"{name}.jobs", QUORUM) for name in names],
        bindings=[_define_binding(f"{name}.events", f"{name}.jobs", "job.#") for name in names],
    )


@shape(small=200)
def dead_letter_queues(count: int) -> Texts:
    queues = _define_queues(count, QUORUM)
    for number in range(count):
        arguments = {**QUORUM, "x-dead-letter-exchange": "failed", "x-dead-letter-routing-key": f"key{number}"}
        queues.append(_define_queue(f"work{number}", arguments))
    bindings = [_define_binding("failed", f"q{number}", f"key{number}") for number in range(count)]
    return _make_stack(queues=queues, exchanges=[_define("failed", type="direct")], bindings=bindings)


@shape(small=300)
def bindings(count: int) -> Texts:
    entries = [_define_binding("events", f"q{number}", f"event{number}.*.#") for number in range(count)]
    exchanges = [_define("events", type="topic")]
    return _make_stack(queues=_define_queues(count, QUORUM), exchanges=exchanges, bindings=entries)


@shape(small=300)
def exchanges(count: int) -> Texts:
    entries = [_define(f"x{number}", type="fanout") for number in range(count)]
    return _make_stack(exchanges=entries, bindings=[_define_binding(f"x{n}", "orders", "") for n in range(count)])


@shape(small=50)
def chained_exchanges(count: int) -> Texts:
    entries = [_define(f"x{number}", type="fanout") for number in range(count + 1)]
    links = [_define_binding(f"x{n}", f"x{n + 1}", "") | {"destination_type": "exchange"} for n in range(count)]
    return _make_stack(exchanges=entries, bindings=[*links, _define_binding(f"x{count}", "orders", "")])


@shape(small=100)
def shovels(count: int) -> Texts:
    entries = []
    for number in range(count):
        ends = {"src-uri": "amqp://", "src-queue": f"q{number}", "dest-uri": "amqp://", "dest-queue": "orders"}
        value = ends | {"ack-mode": "on-publish"}
        entries.append({"vhost": "/", "component": "shovel", "name": f"s{number}", "value": value})
    return _make_stack(queues=_define_queues(count, QUORUM), parameters=entries)


@shape(small=100)
def policies(count: int) -> Texts:
    entries = [_define_policy(f"p{number}", f"^q{number}$") for number in range(count)]
    return _make_stack(queues=_define_queues(count, QUORUM), policies=entries)


@shape(small=100)
def vhosts(count: int) -> Texts:
    names = [f"team{number}" for number in range(count)]
    return _make_stack(
        vhosts=[{"name": name} for name in names],
        queues=[_define_queue("jobs", QUORUM, name) for name in names],
        policies=[_define_policy("limit", ".*", name) for name in names],
    )


@shape(small=200)
def users(count: int) -> Texts:
    names = [f"user{number}" for number in range(count)]
    rights = {"vhost": "/", "configure": "^$", "write": ".*", "read": ".*"}
    return _make_stack(
        users=[{"name": name, "password": f"example-{name}-only", "tags": []} for name in names],
        permissions=[{"user": name, **rights} for name in names],
    )


@shape(small=100)
def agreement_entries(count: int) -> Texts:
    entries = [{"pattern": f"^q{number}$", "reason": "metrics"} for number in range(count)]
    agreement = yaml.safe_dump({"lossy_queues": entries})
    return _make_stack(queues=_define_queues(count, {})) | {"agreement.yaml": agreement}


@shape(small=200)
def other_files(count: int) -> Texts:
    return _make_stack() | {f"docs/part{number % 20}/page{number}.yaml": "title: a page\n" for number in range(count)}


@shape(small=30)
def compose_services(count: int) -> Texts:
    services: dict[str, object] = {}
    for name in BROKERS:
        volumes = ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"]
        environment = {"RABBITMQ_ERLANG_COOKIE": "example-only"}
        services[name] = {"image": "rabbitmq:4.2", "hostname": name, "volumes": volumes, "environment": environment}
    services["proxy"] = {"image": "haproxy:3.2", "volumes": ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
    for number in range(count):
        environment = {"AMQP_URL": "amqp://proxy:5672"}
        services[f"app{number}"] = {"image": "example/app", "depends_on": ["proxy"], "environment": environment}
    lines = [f"  server {name} {name}:5672 check\n" for name in BROKERS]
    return {
        "compose.yaml": yaml.safe_dump({"services": services}),
        "rabbitmq.conf": RABBITMQ,
        "haproxy.cfg": f"{DEFAULTS}listen amqp\n  bind :5672\n{''.join(lines)}",
    }
