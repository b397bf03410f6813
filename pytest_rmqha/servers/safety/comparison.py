"""Compares the foreign state after a run with that before it, and says how to restore each difference.

These are compared, and only the stated differences are expected:

- the definitions, with password hashes. Temporary queues may differ, and with ``--allow-clients`` there may be new
  queues, exchanges and bindings;
- the replicas of foreign queues. As many synchronised mirrors may be on other nodes;
- without ``--allow-clients``, the messages in foreign queues. A queue with a TTL may have fewer;
- the holder of each address, except for the stack's VIP and those that ``--also-affect`` names;
- the running services, except for tasks and those that start on demand;
- the rules of nftables and iptables, except for the bans of fail2ban, CrowdSec and sshguard;
- HAProxy's states and weights, and the versions of the programs and the system.
"""

from __future__ import annotations

import json
import math
import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.formats.definitions.users import has_password
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.results.model import ServerDifference
from pytest_rmqha.servers.collect.definitions import Entry, Key, index_definitions
from pytest_rmqha.servers.collect.processes import SESSION_UNITS
from pytest_rmqha.servers.safety.footprint.boot_definitions import BootFile
from pytest_rmqha.servers.safety.footprint.foreign_queues import is_temporary
from pytest_rmqha.servers.safety.foreign_state import Firewall, ForeignState, HostState

SECRET_SECTIONS = ("parameters", "global_parameters")
"""Their values, such as the URI of a shovel, may hold passwords."""
DECLARED_BY_CLIENTS = ("queues", "exchanges", "bindings")
BAN_LIST = re.compile(r"f2b-|fail2ban|crowdsec|sshguard", re.IGNORECASE)
"""Matches the tables, chains and rules of programs that ban addresses all the time, such as ``-j f2b-sshd``."""
MAX_RULES_SHOWN = 3


@dataclass(frozen=True, kw_only=True)
class Expectations:
    """What may differ after a run. ``movable`` are the stack's VIP, and those that the operator has named."""

    folder: Path
    movable: Collection[str]
    has_clients: bool
    boot_files: Sequence[BootFile]
    expendable_exchanges: Collection[tuple[str, str]] = ()
    """The virtual host and name of each exchange that is not durable, and that the operator has named."""


def compare(before: ForeignState, after: ForeignState, expected: Expectations) -> list[ServerDifference]:
    """Return the differences, the unexpected ones first."""
    differences = [*_compare_definitions(before, after, expected), *_compare_replicas(before, after)]
    if not expected.has_clients:
        differences += _compare_messages(before, after)
    differences += _compare_addresses(before.hosts, after.hosts, expected.movable)
    for host, earlier in before.hosts.items():
        later = after.hosts[host]
        differences += _compare_versions(host, earlier, later)
        differences += _compare_haproxy(host, earlier, later)
        differences += _compare_units(host, earlier, later)
        differences += _compare_firewall(host, earlier.firewall, later.firewall)
    return sorted(differences, key=lambda difference: difference.is_expected)


def _make_expected(text: str) -> ServerDifference:
    return ServerDifference(text, is_expected=True)


def _compare_definitions(
    before: ForeignState, after: ForeignState, expected: Expectations
) -> Iterator[ServerDifference]:
    earlier = index_definitions(before.definitions)
    later = index_definitions(after.definitions)
    temporary = {(queue["vhost"], queue["name"]) for queue in (*before.queues, *after.queues) if is_temporary(queue)}
    restore = f"import its entry from {expected.folder / 'definitions.json'} with rabbitmqctl import_definitions"

    for key in sorted(earlier.keys() | later.keys()):
        entry = earlier.get(key) or later[key]
        is_of_temporary_queue = _belongs_to_queues(key, entry, temporary)
        if key not in later:
            if is_of_temporary_queue:
                yield _make_expected(f"{key} is gone, as its queue is temporary")
            elif _belongs_to_exchanges(key, entry, expected.expendable_exchanges):
                yield _make_expected(f"{key} is gone, as agreed for an exchange that is not durable")
            else:
                yield ServerDifference(f"{key} is gone", restore)
        elif key not in earlier:
            may_be_from_client = expected.has_clients and key.section in DECLARED_BY_CLIENTS
            if is_of_temporary_queue or may_be_from_client:
                yield _make_expected(f"{key} is new")
            else:
                yield ServerDifference(f"{key} is new", "delete it, unless you have added it")
        elif _is_salted_again(key, earlier[key], later[key], expected.boot_files):
            yield _make_expected(f"{key} has a new hash of the same password, from the definitions that a boot imports")
        elif changes := _describe_changes(key, earlier[key], later[key]):
            yield ServerDifference(f"{key} has changed: {changes}", restore)


def _belongs_to_queues(key: Key, entry: Entry, queues: Collection[tuple[str, str]]) -> bool:
    """Return whether the object is one of these (vhost, name) queues, or a binding to one."""
    name = entry.get("destination") if entry.get("destination_type") == "queue" else key.name
    return key.section in ("queues", "bindings") and (key.vhost, name) in queues


def _belongs_to_exchanges(key: Key, entry: Entry, exchanges: Collection[tuple[str, str]]) -> bool:
    """Return whether the object is one of these (vhost, name) exchanges, or a binding from or to one."""
    if key.section != "bindings":
        return key.section == "exchanges" and (key.vhost, key.name) in exchanges
    is_destination = entry.get("destination_type") == "exchange" and (key.vhost, entry["destination"]) in exchanges
    return is_destination or (key.vhost, entry.get("source")) in exchanges


def _is_salted_again(key: Key, earlier: Entry, later: Entry, boot_files: Sequence[BootFile]) -> bool:
    """Return whether a user's hash has changed only because a boot imported the same password with a new salt."""
    if key.section != "users" or _list_changed_fields(earlier, later) != ["password_hash"]:
        return False
    for file in boot_files:
        users = index_definitions({"users": file.definitions.get("users")})
        user = users.get(key)
        if user and has_password(earlier, user) and has_password(later, user):
            return True
    return False


def _list_changed_fields(earlier: Entry, later: Entry) -> list[str]:
    return [field for field in sorted(earlier.keys() | later.keys()) if earlier.get(field) != later.get(field)]


def _describe_changes(key: Key, earlier: Entry, later: Entry) -> str:
    changes = []
    for field in _list_changed_fields(earlier, later):
        if field == "password_hash" or key.section in SECRET_SECTIONS:
            changes.append(f"its {field.removesuffix('_hash')}")
        else:
            was = json.dumps(earlier.get(field), sort_keys=True)
            now = json.dumps(later.get(field), sort_keys=True)
            changes.append(f"{field} was {was} and is {now}")
    return ", ".join(changes)


def _compare_replicas(before: ForeignState, after: ForeignState) -> Iterator[ServerDifference]:
    later = {(queue["vhost"], queue["name"]): queue for queue in after.queues}
    for queue in before.queues:
        key = Key("queues", queue["vhost"], queue["name"])
        if (key.vhost, key.name) not in later or is_temporary(queue):  # the definitions show a missing queue
            continue
        was = Replicas.of(queue)
        now = Replicas.of(later[key.vhost, key.name])
        if was.members == now.members and was.in_sync <= now.in_sync:
            continue
        text = f"{key} had {_describe_replicas(was)} and has {_describe_replicas(now)}"
        has_same_counts = len(was.members) == len(now.members) and len(was.in_sync) <= len(now.in_sync)
        if queue["type"] == "classic" and has_same_counts:  # a policy that asks for a number places them anywhere
            yield _make_expected(text)
        else:
            yield ServerDifference(text, _advise_on_replicas(key, queue["type"], was, now))


def _compare_messages(before: ForeignState, after: ForeignState) -> Iterator[ServerDifference]:
    """Yield the queues that have fewer messages. Without clients, only a TTL or a fault can remove one."""
    counts = {(entry["vhost"], entry["name"]): entry.get("messages") for entry in after.queues}
    for entry in before.queues:
        queue = Queue.from_api(entry)
        was = entry.get("messages", 0)
        now = counts.get((queue.vhost, queue.name), was)  # the definitions show a missing queue
        if not was:
            continue
        may_have_lost_messages = now is None or now < was  # a queue that is down reports no count
        if not may_have_lost_messages or is_temporary(entry):
            continue

        remaining = "no count" if now is None else now
        text = f"the {queue} had {format_count(was, 'message')} and has {remaining}"
        if queue.limit("message-ttl") < math.inf:
            yield _make_expected(f"{text}; it has a message TTL")
        else:
            yield ServerDifference(text, "publish them again, unless they had a TTL of their own")


def _describe_replicas(replicas: Replicas) -> str:
    members = ", ".join(sorted(replicas.members)) or "no node"
    behind = sorted(replicas.members - replicas.in_sync)
    if behind:
        return f"replicas on {members} (not synchronised: {', '.join(behind)})"
    return f"replicas on {members}"


def _advise_on_replicas(key: Key, queue_type: str, was: Replicas, now: Replicas) -> str:
    queue = shlex.join(["--vhost", key.vhost, key.name])
    if queue_type == "classic":
        return f"check its policy, and run: rabbitmqctl sync_queue {queue}"
    if queue_type == "stream":
        add = "rabbitmq-streams add_replica"
        delete = "rabbitmq-streams delete_replica"
    else:
        add = "rabbitmq-queues add_member"
        delete = "rabbitmq-queues delete_member"
    commands = [f"{add} {queue} {node}" for node in sorted(was.members - now.members)]
    commands += [f"{delete} {queue} {node}" for node in sorted(now.members - was.members)]
    if not commands:
        return "restart the broker of the replica that is behind"
    return f"run: {'; '.join(commands)}"


def _compare_addresses(
    before: Mapping[str, HostState], after: Mapping[str, HostState], movable: Collection[str]
) -> Iterator[ServerDifference]:
    addresses: set[str] = set()
    for state in (*before.values(), *after.values()):
        addresses |= state.addresses

    for address in sorted(addresses):
        was = [host for host, state in before.items() if address in state.addresses]
        now = [host for host, state in after.items() if address in state.addresses]
        if was == now:
            continue
        earlier = " and ".join(was) or "no host"
        later = " and ".join(now) or "no host"
        text = f"the address {address} was on {earlier} and is on {later}"
        if address in movable and len(now) == 1:
            yield _make_expected(text)
        elif not was:
            yield ServerDifference(text, f"remove it from {later}, unless you have added it")
        else:
            restore = f"put it on {earlier} again; keepalived gives up a VIP when it is restarted on the holder"
            yield ServerDifference(text, restore)


def _compare_versions(host: str, before: HostState, after: HostState) -> Iterator[ServerDifference]:
    """Yield the software that a restart has deployed. The document would sign off the earlier version."""
    for name, was in before.versions.items():
        now = after.versions.get(name, was)  # the audit reports a program that is not running
        if now != was:
            text = f"on {host}, {name} was {was} and is {now}"
            yield ServerDifference(text, "collect the servers again, and repeat the run to test that version")


def _compare_haproxy(host: str, before: HostState, after: HostState) -> Iterator[ServerDifference]:
    for name in sorted(before.haproxy.keys() | after.haproxy.keys()):
        was = before.haproxy[name].current if name in before.haproxy else "absent"
        now = after.haproxy[name].current if name in after.haproxy else "absent"
        if was != now:
            text = f"on {host}, HAProxy's {name} was “{was}” and is “{now}”"
            yield ServerDifference(text, f"set “{was}” again over HAProxy's socket")


def _compare_units(host: str, before: HostState, after: HostState) -> Iterator[ServerDifference]:
    for name in sorted(before.units.keys() ^ after.units.keys()):
        if name.startswith(SESSION_UNITS):
            continue
        if name in before.units:
            state = before
            text = f"on {host}, {name} no longer runs"
            command = "start"
        else:
            state = after
            text = f"on {host}, {name} has started"
            command = "stop"
        if name in state.on_demand:
            yield _make_expected(f"{text}; it runs on demand")
        else:
            yield ServerDifference(text, f"run there: systemctl {command} {shlex.quote(name)}")


def _compare_firewall(host: str, before: Firewall, after: Firewall) -> Iterator[ServerDifference]:
    rules_before = _omit_ban_lists(before)
    rules_after = _omit_ban_lists(after)
    chains = sorted(rules_before.keys() | rules_after.keys())
    changed = [chain for chain in chains if rules_before.get(chain) != rules_after.get(chain)]
    if changed:
        yield _describe_rule_changes(host, rules_before, rules_after, changed)
    elif before != after:
        yield _make_expected(f"the firewall of {host} bans other addresses")


def _describe_rule_changes(host: str, before: Firewall, after: Firewall, changed: Sequence[str]) -> ServerDifference:
    """Describe how the rules differ in the ``changed`` chains."""
    removed = _list_only_in(before, after, changed)
    added = _list_only_in(after, before, changed)
    parts = []
    if removed:
        parts.append(f"has lost {format_list(removed, MAX_RULES_SHOWN)}")
    if added:
        parts.append(f"has gained {format_list(added, MAX_RULES_SHOWN)}")
    if not parts:
        parts.append(f"has another order of rules in {format_list(changed, MAX_RULES_SHOWN)}")
    text = " and ".join(parts)
    restore = "add the lost rules and delete the others, and save the result where a boot loads it"
    return ServerDifference(f"the firewall of {host} {text}", restore)


def _omit_ban_lists(firewall: Firewall) -> Firewall:
    chains = {}
    for chain, rules in firewall.items():
        others = [rule for rule in rules if not BAN_LIST.search(rule)]
        if others and not BAN_LIST.search(chain):
            chains[chain] = others
    return chains


def _list_only_in(firewall: Firewall, other: Firewall, chains: Sequence[str]) -> list[str]:
    rules = []
    for chain in chains:
        known = set(other.get(chain, ()))
        rules += [f"“{rule}” in {chain}" for rule in firewall.get(chain, ()) if rule not in known]
    return rules
