"""Finds the permissions that a user loses on a vhost, a queue or an exchange that stays."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.user_patterns import match_name, select_names
from pytest_rmqha.formats.definitions.permissions import get_pattern
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.example_names import list_alternatives, list_examples
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.rules.changes.definitions.access import RIGHTS, Access, Objects
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.subjects import make_digest, name_all
from pytest_rmqha.rules.engine.entries import DefinedEntry

DEFAULT_EXCHANGE = "amq.default"
"""The name under which the broker checks the default exchange."""
BUILT_IN_EXCHANGES = frozenset({DEFAULT_EXCHANGE, "amq.direct", "amq.fanout", "amq.topic", "amq.headers", "amq.match"})
SERVER_NAMED = "amq.gen-example"
"""Stands for the queues that the broker names."""
_ON_QUEUE = {"configure": "declaring", "write": "binding", "read": "consuming from"}
_ON_EXCHANGE = {"configure": "declaring", "write": "publishing to", "read": "binding a queue to"}


def compare_rights(old: Defined, new: Defined) -> Iterator[Loss]:
    access = Access(old, new)
    removed_users = old.index("users", "name").keys() - new.index("users", "name").keys()
    new_permissions = new.index("permissions", "user", "vhost")
    users_with_vhost = {user for user, vhost in new_permissions if vhost in old.vhosts}
    for (user, vhost), before in old.index("permissions", "user", "vhost").items():
        if (user,) in removed_users:
            continue  # its login is the loss
        after = new_permissions.get((user, vhost))
        if after is not None and not access.is_removed(vhost):
            for right in RIGHTS:
                yield from _compare_patterns(right, before, after, access)
            continue

        text = f"the user {quote_name(user)} can no longer connect to vhost {quote_name(vhost)}"
        if use := access.find_remaining_use(before.entry):
            text += "" if use == f"vhost {vhost}" else f", although {use} stays"
        elif access.is_removed(vhost) and user not in users_with_vhost:
            text += ", which is removed, and it has no permission on another of today's vhosts"
        else:
            continue
        yield Loss(
            subject=f"permission of user {quote_name(user)} on vhost {quote_name(vhost)}: removed",
            text=text,
            example="its next connection is refused with NOT_ALLOWED",
            before=cite(before, "user"),
        )


def find_renamed_vhosts(old: Defined, new: Defined) -> Iterator[Loss]:
    """Yield those on which the definitions give no permission. Their users come from elsewhere."""
    access = Access(old, new)
    with_permission = {vhost for _user, vhost in old.index("permissions", "user", "vhost")}
    for vhost in sorted(old.vhosts - new.vhosts - with_permission):
        if moved := access.find_moved(access.before[vhost].names):
            entry = old.index("vhosts", "name").get((vhost,))
            yield Loss(
                subject=f"vhost {quote_name(vhost)}: removed",
                text=f"clients can no longer connect to vhost {quote_name(vhost)}, although {moved} stays",
                example="their next connection is refused with NOT_ALLOWED",
                before=cite(entry, "name") if entry else None,
            )


def list_closed_connections(old: Defined, new: Defined) -> Iterator[Loss]:
    """Yield the users whose permissions change, even to wider ones, if the broker then disconnects them.

    They can connect again at once, as after any failover, so that needs no confirmation.
    """
    if not releases.PERMISSIONS_CLOSE_CONNECTIONS.is_in(new.revision.version):
        return
    connected = old.index("permissions", "user", "vhost").keys() & new.index("permissions", "user", "vhost").keys()
    for section in ("permissions", "topic_permissions"):
        old_entries = old.index(section, "user", "vhost", "exchange")
        new_entries = new.index(section, "user", "vhost", "exchange")
        for key in old_entries | new_entries:
            user, vhost, _exchange = key
            before = old_entries.get(key)
            after = new_entries.get(key)
            changed = [right for right in RIGHTS if _get_stated(before, right) != _get_stated(after, right)]
            if changed and (user, vhost) in connected:
                connections = f"connections of user {quote_name(user)} to vhost {quote_name(vhost)}"
                first_releases = " and ".join(releases.PERMISSIONS_CLOSE_CONNECTIONS.first_releases)
                yield Loss(
                    subject=f"{connections}: closed once",
                    text=f"since RabbitMQ {first_releases}, this change of its permissions closes the {connections}",
                    example="a client that does not connect again by itself stops working",
                    before=cite(before, changed[0]) if before else None,
                    after=cite(after, changed[0]) if after else None,
                    needs_confirmation=False,
                )


def _get_stated(permission: DefinedEntry | None, right: str) -> object:
    return permission.entry.get(right) if permission else None


def _compare_patterns(right: str, before: DefinedEntry, after: DefinedEntry, access: Access) -> Iterator[Loss]:
    old_pattern = get_pattern(before.entry, right)
    new_pattern = get_pattern(after.entry, right)
    if old_pattern == new_pattern:
        return
    vhost = str(before.entry.get("vhost"))
    user = quote_name(str(before.entry.get("user")))
    subject = f"{right} right of user {user} in vhost {quote_name(vhost)}"

    remaining = access.get_remaining(vhost)
    names = remaining.names | _list_undeclared_names(right, before, access)
    allowed = select_names(old_pattern, names)
    still_allowed = select_names(new_pattern, names)
    if allowed is None or still_allowed is None:
        yield Loss(
            subject=f"{subject}: unknown [{make_digest([old_pattern, new_pattern])}]",
            text=f"the user {user} may lose a {right} right: its pattern changes, and cannot be checked",
            before=cite(before, right),
            after=cite(after, right),
        )
    elif lost := allowed - still_allowed:

        def rank_as_example(name: str) -> tuple[bool, int, str]:
            return not _is_usual(right, name, remaining), -access.count_routes(vhost, name), name

        ordered = sorted(lost, key=rank_as_example)
        listed = format_list([quote_name(name) for name in ordered])
        yield Loss(
            subject=f"{subject}: {name_all(lost)}",
            text=f"the user {user} loses the {right} right on {listed} in vhost {quote_name(vhost)}",
            example=f"{_describe_use(right, ordered[0], remaining)} fails with ACCESS_REFUSED",
            before=cite(before, right),
            after=cite(after, right),
        )


def _list_undeclared_names(right: str, permission: DefinedEntry, access: Access) -> set[str]:
    """Return the built-in exchanges, and examples of the names that clients may declare themselves."""
    vhost = str(permission.entry.get("vhost"))
    declared = access.before[vhost]
    retired = declared.names - access.after[vhost].names
    examples = {SERVER_NAMED}
    for alternative in list_alternatives(get_pattern(permission.entry, right)):
        if not select_names(alternative, retired):  # this part of the pattern goes with its queues
            examples.update(list_examples(alternative))
    if declared.queues:  # so the definitions have all that the user cannot declare
        configure = get_pattern(permission.entry, "configure")
        examples = {name for name in examples if match_name(configure, name)}

    names = examples - declared.names
    if right == "write":
        return names | BUILT_IN_EXCHANGES
    if right == "read":  # nothing can be bound to the default exchange
        return (names | BUILT_IN_EXCHANGES) - {DEFAULT_EXCHANGE}
    return names - BUILT_IN_EXCHANGES


def _is_usual(right: str, name: str, objects: Objects) -> bool:
    """Return whether it is an object on which clients usually need this right, and so the best example."""
    if right == "write":
        return name in objects.exchanges
    return name in objects.queues


def _describe_use(right: str, name: str, objects: Objects) -> str:
    is_exchange = name in objects.exchanges or name in BUILT_IN_EXCHANGES
    if is_exchange and not (name in objects.queues and right != "write"):
        return f"{_ON_EXCHANGE[right]} exchange {quote_name(name)}"
    if name == SERVER_NAMED:
        return f"{_ON_QUEUE[right]} a queue that the broker names"
    if name in objects.queues:
        return f"{_ON_QUEUE[right]} queue {quote_name(name)}"
    return f"{_ON_QUEUE[right]} a queue of its own that is named {quote_name(name)}"
