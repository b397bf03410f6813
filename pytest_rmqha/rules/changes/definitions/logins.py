"""Finds the logins that work with the deployed files, and no longer do."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.origin import Files, find_boot_definitions
from pytest_rmqha.formats.config_file import get_member
from pytest_rmqha.formats.definitions.definitions import Entry, is_written_by_broker, read_definitions
from pytest_rmqha.formats.definitions.users import get_algorithm, get_salt, get_tags, has_password
from pytest_rmqha.formats.rabbitmq.broker_environment import find_effective_assignment
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.findings.loss import Loss, QuotedLine, ReplacedSecret
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.rules.changes.connections.hosts import quote_setting
from pytest_rmqha.rules.changes.definitions.access import Access
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.revision import quote_line
from pytest_rmqha.rules.changes.subjects import make_digest, name_all
from pytest_rmqha.rules.engine.entries import DefinedEntry
from pytest_rmqha.rules.engine.stack_context import GUEST

IMPLIED_TAGS = {
    "administrator": {"monitoring", "policymaker", "management"},
    "monitoring": {"management"},
    "policymaker": {"management"},
    "management": set(),
    "impersonator": set(),
}
"""The tags that mean something to the broker, each with those whose rights it includes."""
_LOGIN_REFUSED = "a client that logs in as it does today is refused with ACCESS_REFUSED"


@dataclass(frozen=True)
class _Account:
    """A user of the definitions, or the default user, which has the lines of its settings in place of an entry."""

    fields: Entry
    defined: DefinedEntry | None = None
    name_line: QuotedLine | None = None
    secret_line: QuotedLine | None = None
    module_line: QuotedLine | None = None
    """The brokers' ``password_hashing_module``, if that decides how its hash is read."""

    def cite(self, key: str) -> QuotedLine | None:
        return cite(self.defined, key) if self.defined else self.name_line

    def cite_secret(self) -> QuotedLine | None:
        if self.defined is None:
            return self.secret_line
        return cite(self.defined, "password" if "password" in self.fields else "password_hash", shows_value=False)

    @property
    def secret(self) -> object:
        return self.fields.get("password", self.fields.get("password_hash"))


def compare_logins(old: Defined, new: Defined) -> Iterator[Loss]:
    old_accounts = _list_accounts(old)
    new_accounts = _list_accounts(new)
    removed = {}
    for name, account in old_accounts.items():
        if name in new_accounts:
            yield from _compare_secrets(name, account, new_accounts[name])
            yield from _compare_tags(name, account, new_accounts[name])
        elif name != GUEST:
            removed[name] = account
    if removed:
        yield from _describe_removed(removed, old, new)


def _list_accounts(side: Defined) -> dict[str, _Account]:
    accounts = {name: _read_account(user, side) for (name,), user in side.index("users", "name").items()}
    if any(is_written_by_broker(file) and read_definitions(file).get("users") for file in side.definitions.files):
        return accounts  # an export lists every user
    for files in side.revision.files.brokers.values():
        if not find_boot_definitions(files):  # or else the broker creates no default user
            name, name_line = _read_default(files, "default_user")
            password, secret_line = _read_default(files, "default_pass")
            fields = {"password": password, "tags": "administrator"}
            accounts.setdefault(name, _Account(fields, name_line=name_line, secret_line=secret_line))
    return accounts


def _read_account(user: DefinedEntry, side: Defined) -> _Account:
    """A hash that names no algorithm gets that of the broker which imports it (rabbit_auth_backend_internal.erl)."""
    if user.entry.get("hashing_algorithm"):
        return _Account(user.entry, user)
    settings = [broker.values.get("password_hashing_module") for broker in side.revision.stack.brokers]
    algorithms = {get_algorithm({"hashing_algorithm": setting and setting.value}) for setting in settings}
    fields = {**user.entry, "hashing_algorithm": " or ".join(sorted(algorithms))}
    return _Account(fields, user, module_line=quote_setting(next(filter(None, settings), None)))


def _read_default(files: Files, key: str) -> tuple[str, QuotedLine | None]:
    """Return the default user's name or password, and its line. A variable takes precedence over the setting."""
    if assignment := find_effective_assignment(key.upper(), files, get_member(files).environment):
        is_in_file = assignment.file in files
        return assignment.value, quote_line(assignment.file, assignment.line) if is_in_file else None
    if setting := read_settings(files).values.get(key):
        return setting.value, quote_line(setting.file, setting.line)
    return GUEST, None


def _describe_removed(accounts: dict[str, _Account], old: Defined, new: Defined) -> Iterator[Loss]:
    access = Access(old, new)
    permissions = defaultdict(list)
    for (user, _vhost), permission in old.index("permissions", "user", "vhost").items():
        permissions[user].append(permission.entry)

    for name, account in accounts.items():
        if use := _find_remaining_use(account, permissions[name], access):
            yield Loss(
                subject=f"login of user {quote_name(name)}: removed",
                text=f"the user {quote_name(name)} is removed, although {use} stays",
                example="its next connection is refused with ACCESS_REFUSED",
                before=account.cite("name"),
            )


def _find_remaining_use(account: _Account, permissions: Sequence[Entry], access: Access) -> str:
    if account.defined is None:
        return "all that the default user could use"
    tags = _expand_tags(account)
    if "monitoring" in tags or ("management" in tags and not permissions):
        return "the management API that it could use"
    for permission in permissions:
        if use := access.find_remaining_use(permission):
            return use
    return ""


def _compare_secrets(name: str, old: _Account, new: _Account) -> Iterator[Loss]:
    if not old.secret or _has_same_password(old.fields, new.fields):
        return
    before = old.cite_secret()
    after = new.cite_secret()
    if not new.secret:
        change = "credentials removed"
        text = f"the credentials of user {quote_name(name)} are removed"
    elif old.secret == new.secret:
        change = "credentials read in another way"
        text = f"the stored credentials of user {quote_name(name)} stay the same, but the broker reads them differently"
        before = old.module_line or before
        after = new.module_line or new.cite("hashing_algorithm")
    else:
        yield _describe_replacement(name, old, new)
        return
    yield Loss(
        subject=f"login of user {quote_name(name)}: {change}",
        text=text,
        example=_LOGIN_REFUSED,
        before=before,
        after=after,
    )


def _describe_replacement(name: str, old: _Account, new: _Account) -> Loss:
    """Only a salt tells one replacement from another. Anything that depends on the password could test a guess."""
    subject = f"login of user {quote_name(name)}: credentials replaced"
    salt = get_salt(new.fields)
    text = f"the credentials of user {quote_name(name)} change"
    if "password" not in old.fields and "password" not in new.fields:
        text += ", unless only their salt does"
    return ReplacedSecret(
        subject=f"{subject}, with the salt {salt}" if salt else subject,
        former_subject=f"{subject} [{make_digest([old.secret, new.secret])}]",
        text=text,
        example=_LOGIN_REFUSED,
        before=old.cite_secret(),
        after=new.cite_secret(),
    )


def _has_same_password(old: Entry, new: Entry) -> bool:
    if "password" in old:
        return old["password"] == new["password"] if "password" in new else has_password(new, old)
    return has_password(old, new) and ("password" in new or get_algorithm(old) == get_algorithm(new))


def _compare_tags(name: str, old: _Account, new: _Account) -> Iterator[Loss]:
    kept = _expand_tags(new)
    lost = (get_tags(old.fields) & IMPLIED_TAGS.keys()) - kept
    if not lost:
        return
    if lost == {"impersonator"}:
        example = "a message that it publishes with another user_id is refused"
    elif "management" in kept:
        example = "the management API refuses its requests that need that tag"
    else:
        example = "the management API refuses its login"
    yield Loss(
        subject=f"tags of user {quote_name(name)}: {name_all(lost)} -> {name_all(kept) or 'none'}",
        text=f"the user {quote_name(name)} loses the tag {name_all(lost)}",
        example=example,
        before=old.cite("tags"),
        after=new.cite("tags"),
    )


def _expand_tags(account: _Account) -> set[str]:
    tags = get_tags(account.fields) & IMPLIED_TAGS.keys()
    return tags.union(*(IMPLIED_TAGS[tag] for tag in tags))
