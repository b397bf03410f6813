"""Builds the example that each diagnosis rule carries: files that have its defect, and similar files that do not.

An example states only the files in which it differs from ``BASE_STACK``, which has three brokers and two balancers.
The builders return the text of files by their path in a configuration folder, so ``|`` combines their results.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass

FileTexts = dict[str, str]

BROKERS = ("rmq1", "rmq2", "rmq3")
LB1_ADDRESS = "198.18.0.1"
LB2_ADDRESS = "198.18.0.2"
VIP = "198.18.0.9"

SERVER_LINE = "server rmq1 rmq1:5672 check"
LOAD_DEFINITIONS = "load_definitions = /etc/rabbitmq/definitions.json"
CHECK_COMMAND = "curl -f http://127.0.0.1:8405/alive"
HARMLESS_SETTING = "log.console = true"
SCRIPT_PATH = "/etc/keepalived/script.sh"


@dataclass(frozen=True, kw_only=True)
class Example:
    """Files in which a rule finds its defect, and the same files without it."""

    before: FileTexts
    after: FileTexts
    series: str = "3.13"


def text_file(path: str, *lines: str) -> FileTexts:
    return {path: "\n".join(lines) + "\n"}


def rabbitmq_conf(*lines: str) -> FileTexts:
    return text_file("rabbitmq.conf", *lines)


def changed_setting(key: str, *, before: object, after: object, series: str = Example.series) -> Example:
    """Return an example in which one value in rabbitmq.conf changes."""
    return Example(before=rabbitmq_conf(f"{key} = {before}"), after=rabbitmq_conf(f"{key} = {after}"), series=series)


def definitions_json(**sections: list[dict[str, object]]) -> FileTexts:
    """Return definitions with these sections, and a rabbitmq.conf that loads them."""
    return definitions_text(json.dumps(sections, indent=2))


def definitions_text(text: str) -> FileTexts:
    """Return definitions with this text, and a rabbitmq.conf that loads them."""
    return rabbitmq_conf(LOAD_DEFINITIONS) | text_file("definitions.json", text)


def queue_json(arguments: Mapping[str, object], *, durable: bool = True) -> FileTexts:
    """Return definitions with the queue ``orders``."""
    return definitions_json(queues=[_build_queue(arguments, durable=durable)])


def policy_json(definition: Mapping[str, object], *, pattern: str = ".*", vhost: str = "/") -> FileTexts:
    """Return definitions with one policy, and the classic queue ``orders`` in the vhost ``/``."""
    policy: dict[str, object] = {"vhost": vhost, "name": "ha", "pattern": pattern, "definition": definition}
    return definitions_json(policies=[policy], queues=[_build_queue({}, durable=True)])


def _build_queue(arguments: Mapping[str, object], *, durable: bool) -> dict[str, object]:
    return {"vhost": "/", "name": "orders", "durable": durable, "auto_delete": False, "arguments": arguments}


def haproxy_cfg(*lines: str, bind: str = ":5672", server: str = SERVER_LINE) -> FileTexts:
    """Return an haproxy.cfg with these lines in its AMQP section."""
    return text_file("haproxy.cfg", "listen amqp", *_indent(f"bind {bind}", *lines, server))


def stats_page(*lines: str) -> FileTexts:
    """Return an haproxy.cfg with these lines in an HTTP section."""
    return text_file("haproxy.cfg", "listen stats", *_indent("bind :8888", "mode http", *lines))


def keepalived_conf(
    *lines: str,
    on: str = "lb1",
    global_defs: str = "",
    check: str = f'script "{CHECK_COMMAND}"',
    track: str = "chk",
    vips: str = VIP,
) -> FileTexts:
    """Return one balancer's keepalived.conf with these lines in its instance.

    The last four arguments are the content of a block each. An empty ``global_defs`` or ``track`` omits its block.
    """
    instance = [*lines, block("virtual_ipaddress", vips)]
    if track:
        instance.append(block("track_script", track))

    blocks = [block("vrrp_script chk", check), block("vrrp_instance one", *instance)]
    if global_defs:
        blocks.insert(0, block("global_defs", global_defs))
    return text_file(f"{on}/keepalived.conf", *blocks)


def on_both_balancers(*lines: str, track: str = "chk") -> FileTexts:
    """Return the same keepalived.conf for both balancers."""
    return keepalived_conf(*lines, track=track) | keepalived_conf(*lines, track=track, on="lb2")


def block(heading: str, *lines: str) -> str:
    """Return one of keepalived's blocks."""
    return "\n".join([f"{heading} {{", *_indent(*lines), "}"])


def check_script(*lines: str) -> FileTexts:
    """Return a script, and a keepalived.conf that runs it as its check."""
    return keepalived_conf(check=f"script {SCRIPT_PATH}") | text_file("script.sh", "#!/bin/sh", *lines)


def notify_script(*lines: str) -> FileTexts:
    """Return a script, and a keepalived.conf that runs it when the state changes."""
    return keepalived_conf(f"notify {SCRIPT_PATH}") | text_file("script.sh", "#!/bin/sh", *lines)


def _indent(*texts: str) -> list[str]:
    return [f"    {line}" for line in "\n".join(texts).splitlines()]


BASE_STACK = rabbitmq_conf(HARMLESS_SETTING) | haproxy_cfg() | on_both_balancers()
