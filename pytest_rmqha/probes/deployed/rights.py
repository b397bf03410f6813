"""Tries the rights of the deployed files' users, through a stand-in that has their permissions on the running broker.

The files hold only hashes of the passwords. Each login gets a stand-in of its own, because a broker may cache what it
has allowed a user.

Its requests change nothing if they are granted, such as a declaration with an invalid argument.
"""

from __future__ import annotations

import secrets
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any
from urllib.parse import quote

from pytest_rmqha.base.user_patterns import match_name
from pytest_rmqha.formats.definitions.permissions import get_pattern, get_topic_pattern
from pytest_rmqha.formats.definitions.published_routes import list_published_routes, resolve_client_routers
from pytest_rmqha.model.findings.loss import ON_BROKER, Loss
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.probes import ABSENT_NAME, Action, Right
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.probes.definitions.routes import interleave
from pytest_rmqha.probes.definitions.stand_ins import STAND_IN, Login, create_stand_in
from pytest_rmqha.probes.deployed.tally import Tally, list_objects, quote_entries
from pytest_rmqha.rules.changes.revision import Revision
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import TIMEOUT, restore_deleted

MAX_LOGINS = 50
MAX_RIGHTS = 1500
"""The logins share these equally."""
ACTIONS = (Action.CONFIGURE, Action.WRITE, Action.READ)
TOPIC_ACTIONS = (Action.WRITE, Action.READ)

Entry = Mapping[str, Any]


class Permissions:
    """The permissions of some definitions, or of the broker."""

    def __init__(self, permissions: Sequence[Entry], topic_permissions: Sequence[Entry]) -> None:
        self.by_login = {_get_login(entry): entry for entry in permissions}
        self.topics: dict[Login, dict[str, Entry]] = defaultdict(dict)
        for entry in topic_permissions:
            self.topics[_get_login(entry)][str(entry.get("exchange"))] = entry

    @staticmethod
    def of_files(revision: Revision) -> Permissions:
        definitions = revision.stack.definitions
        return Permissions(definitions.list_entries("permissions"), definitions.list_entries("topic_permissions"))

    def list_conditions(self, login: Login, right: Right) -> list[tuple[str, str]] | None:
        """Return each pattern with the text that it must match, or None if the user has no permission in the vhost."""
        if login not in self.by_login:
            return None
        if right.action is Action.LOG_IN:
            return []
        conditions = [(get_pattern(self.by_login[login], right.action), right.name)]
        topic = self.topics[login].get(right.name)
        if topic is not None and right.key is not None:
            conditions.append((get_topic_pattern(topic, right.action), right.key))
        return conditions

    def allows(self, login: Login, right: Right) -> bool | None:
        """Return whether the user has the right, or None if that depends on a pattern which cannot be read."""
        conditions = self.list_conditions(login, right)
        if conditions is None:
            return False
        matches = [match_name(pattern, text) for pattern, text in conditions]
        if False in matches:
            return False
        return None if None in matches else True

    def is_same(self, login: Login, other: Permissions) -> bool:
        return (self.by_login.get(login), self.topics[login]) == (other.by_login.get(login), other.topics[login])


def _get_login(entry: Entry) -> Login:
    return Login(str(entry.get("user")), str(entry.get("vhost")))


@dataclass
class _Objects:
    """The queues and exchanges of the deployed files that the broker has, and what can be done to them."""

    stage: Stage
    deployed: Revision

    @cached_property
    def rights(self) -> Mapping[str, list[Right]]:
        """All rights to names, by vhost."""
        rights: dict[str, list[Right]] = defaultdict(list)
        for kind, section in (("queue", "queues"), ("exchange", "exchanges")):
            existing = list_objects(self.stage, section)
            for entry in self.deployed.stack.definitions.list_entries(section):
                vhost = str(entry.get("vhost"))
                name = str(entry.get("name"))
                if (vhost, name) in existing and name and not name.startswith("amq."):
                    # The broker lets nobody publish to an internal exchange.
                    actions = (Action.CONFIGURE, Action.READ) if existing[vhost, name].get("internal") else ACTIONS
                    rights[vhost] += [Right(vhost=vhost, action=action, kind=kind, name=name) for action in actions]
        return rights

    @cached_property
    def _published_keys(self) -> Mapping[tuple[str, str], list[str]]:
        keys = defaultdict(list)
        for witness in list_published_routes(self.deployed.stack.definitions):
            keys[witness.vhost, witness.route.exchange].append(witness.route.key)
        return keys

    def list_topic_rights(self, vhost: str, exchange: str) -> Iterator[Right]:
        """Yield the rights to publish the keys that the exchange routes, and to bind as its bindings do."""
        router = resolve_client_routers(self.deployed.stack.definitions).get(vhost)
        if router is None or router.exchanges.get(exchange, {}).get("type") != "topic":
            return
        for key in self._published_keys[vhost, exchange]:
            yield Right(vhost=vhost, action=Action.WRITE, kind="exchange", name=exchange, key=key)
        for binding in router.list_bindings(exchange):
            yield Right(vhost=vhost, action=Action.READ, kind="exchange", name=exchange, key=binding["routing_key"])


def try_deployed_rights(stage: Stage, deployed: Revision, tested: Revision) -> Tally:
    """Return what has become of the rights that the deployed files give to objects which still exist."""
    restore_deleted(stage)
    api = stage.cluster.any_answering().api
    before = Permissions.of_files(deployed)
    after = Permissions.of_files(tested)
    running = Permissions(api.get("permissions", TIMEOUT), api.get("topic-permissions", TIMEOUT))
    tally = Tally()
    objects = _Objects(stage, deployed)
    logins = _choose_logins(stage, deployed, before, running, tally)
    for number, login in enumerate(logins):
        rights = _list_rights(login, objects, before, running, tally)
        rights = _take_sample(login, rights, MAX_RIGHTS // len(logins), tally)
        refused = _find_refused(stage, f"{STAND_IN}-{number}", login, running, rights)
        if refused is None:
            tally.note_untried("its rights, because its vhost admits no connection", [str(login)])
            continue
        tally.kept += len(rights) - len(refused)
        if deployed.series.name == tested.series.name:
            refused -= _select_misread(login, refused, before, running, tally)
        unforeseen = [right for right in rights if right in refused and after.allows(login, right) is not False]
        tally.lost_as_planned += len(refused) - len(unforeseen)
        tally.lost_on_broker += len(unforeseen)
        if unforeseen:
            tally.losses.append(_describe_loss(login, unforeseen, deployed, tested))
    return tally


def _select_misread(
    login: Login, refused: set[Right], before: Permissions, running: Permissions, tally: Tally
) -> set[Right]:
    """Return the rights that the deployed patterns themselves refuse, and that the change therefore has not taken."""
    misread = {
        right for right in refused if before.list_conditions(login, right) == running.list_conditions(login, right)
    }
    if misread:
        tally.note_untried("some of its rights, because the broker refuses them under unchanged patterns", [str(login)])
    return misread


def _choose_logins(
    stage: Stage, deployed: Revision, before: Permissions, running: Permissions, tally: Tally
) -> list[Login]:
    """Return the deployed users in the vhosts that remain, first those whose permissions have changed."""
    vhosts = {vhost["name"] for vhost in stage.cluster.any_answering().api.get("vhosts", TIMEOUT)}
    users = {entry.get("name") for entry in deployed.stack.definitions.list_entries("users")}
    users.update(login.user for login in running.by_login)  # such as a default user
    logins = [login for login in before.by_login if login.vhost in vhosts and login.user in users]
    logins.sort(key=lambda login: before.is_same(login, running))
    tally.note_untried(f"its rights, because at most {MAX_LOGINS} logins are tried", map(str, logins[MAX_LOGINS:]))
    return logins[:MAX_LOGINS]


def _list_rights(
    login: Login, objects: _Objects, before: Permissions, running: Permissions, tally: Tally
) -> list[Right]:
    """Return the user's deployed rights within the vhost, first those that the broker may refuse."""
    candidates = [Right(vhost=login.vhost, action=Action.WRITE, kind="exchange", name="amq.default")]
    candidates += objects.rights[login.vhost]
    for exchange in running.topics[login]:
        candidates += objects.list_topic_rights(login.vhost, exchange)

    allowed = {right: before.allows(login, right) for right in candidates}
    if None in allowed.values():
        tally.note_untried("some of its rights, because a deployed pattern cannot be read", [str(login)])
    rights = [right for right, is_allowed in allowed.items() if is_allowed]
    rights = interleave(rights, lambda right: (right.action, right.kind, right.key is None))
    return sorted(rights, key=lambda right: bool(running.allows(login, right)))


def _take_sample(login: Login, rights: Sequence[Right], most: int, tally: Tally) -> list[Right]:
    """Return the right to log in, and the first of the others."""
    if len(rights) > most:
        tally.note_untried(f"some of its rights, because at most {MAX_RIGHTS} are tried in all", [str(login)])
    return [Right(vhost=login.vhost, action=Action.LOG_IN, kind="vhost", name=login.vhost), *rights[:most]]


def _find_refused(
    stage: Stage, stand_in: str, login: Login, running: Permissions, rights: Sequence[Right]
) -> set[Right] | None:
    """Return the rights that the broker refuses, or None if the vhost admits nobody."""
    __tracebackhide__ = True
    if login not in running.by_login:  # the broker has said that it has no permission for this user
        return set(rights)

    api = stage.cluster.any_answering().api
    path = f"{quote(login.vhost, safe='')}/{stand_in}"
    password = secrets.token_hex(16)
    with create_stand_in(stage, stand_in, password):
        patterns = {action: f"{get_pattern(running.by_login[login], action)}|^{ABSENT_NAME}$" for action in ACTIONS}
        api.ask("PUT", f"permissions/{path}", patterns, TIMEOUT)
        for exchange, topic in running.topics[login].items():
            patterns = {action: get_topic_pattern(topic, action) for action in TOPIC_ACTIONS}
            api.ask("PUT", f"topic-permissions/{path}", {"exchange": exchange, **patterns}, TIMEOUT)
        return api.try_rights(stand_in, password, login.vhost, rights)


def _describe_loss(login: Login, rights: Sequence[Right], deployed: Revision, tested: Revision) -> Loss:
    first = rights[0]
    names = [str(first)] if first.action is Action.LOG_IN else sorted(map(str, rights))
    user = f"user {quote_name(login.user)}"
    section = "permissions" if first.key is None else "topic_permissions"
    wanted = login._asdict() if first.key is None else {**login._asdict(), "exchange": first.name}
    key = "user" if first.action is Action.LOG_IN else first.action
    return Loss(
        subject=f"{ON_BROKER}rights of {user}: {', '.join(names)}",
        text=f"The broker does not let {user} {format_list(names)}, although the files suggest it",
        before=next(quote_entries(deployed, section, wanted, key), None),
        after=next(quote_entries(tested, section, wanted, key), None),
    )
