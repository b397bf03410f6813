"""Logs in through the entry point, with a stand-in for each user in each vhost in which it has permissions.

The broker decides whether a stand-in gets in. A refusal counts against the stack only if a setting of the user or of
its vhost explains it. Any other may come from what the copy lacks, such as the server that authorises logins.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.logins import list_external_backends, read_local_users
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.probes.definitions import stand_ins
from pytest_rmqha.probes.definitions.declared_resources import DEFAULT_USER, HARNESS_USERS
from pytest_rmqha.probes.definitions.routes import interleave
from pytest_rmqha.probes.definitions.stand_ins import MAX_CONNECTIONS, Login
from pytest_rmqha.rules.haproxy.check_needs import list_invented_logins
from pytest_rmqha.rules.rabbitmq.local_users import ALLOW_REMOTE_LOGINS, LOCAL_USER
from pytest_rmqha.scenarios.checks import Count, check
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import TIMEOUT
from pytest_rmqha.scenarios.user_queues.queue_loss import MAX_LOCATED
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.steady import VHOST_PREFIX

CHECK = "users_log_in_at_the_entry_point"
MAX_LOGINS = 100
ATTEMPTS = 3
ATTEMPTS_PER_BROKER = 10
"""If only some brokers refuse a user, chance must not decide whether a balancer leads it to another."""
GIVE_UP_AFTER = 15  # seconds, after which no further attempt begins
ADMITTED = "admitted"
REFUSED = "refused"
RAISE_LIMIT = (
    "Raise max-connections, or remove it: 0 admits no client. On a running cluster, also use "
    "'rabbitmqctl set_user_limits' or 'rabbitmqctl set_vhost_limits'."
)

# Runs on the load client's host, and prints ADMITTED, REFUSED or an error for each login. It repeats one that fails,
# because the brokers may differ, or may not all know the new user yet. A broker refuses with connection.close (10.50).
LOG_IN = """
import json, sys, time
from concurrent.futures import ThreadPoolExecutor
from rmqha_client.amqp.patience import open_connection, read_method, send_method, spec

address, attempts, give_up_after, logins = json.loads(sys.argv[1])
deadline = time.monotonic() + give_up_after

def try_once(login):
    try:
        connection, _heartbeat = open_connection({**address, **login}, "rmqha.login")
    except Exception as error:
        return "refused" if "got 10.50" in str(error) else f"{type(error).__name__} {error}"
    with connection:
        try:
            send_method(connection, spec.Connection.Close(200, "", 0, 0))
            read_method(connection, 51)
        except Exception:  # the login has succeeded; the orderly close only keeps a warning out of the broker's log
            pass
    return "admitted"

def log_in(login):
    for _ in range(attempts):
        if time.monotonic() > deadline:
            return "the time for the logins ran out"
        answer = try_once(login)
        if answer == "admitted":
            break
        time.sleep(0.1)  # the interval of this poll, whose condition is a successful login
    return answer

with ThreadPoolExecutor(4) as pool:
    print(json.dumps(list(pool.map(log_in, logins))))
"""


@dataclass(frozen=True)
class Restrictions:
    """What the running brokers have that can keep a user out."""

    local_users: Mapping[Node, set[str]]
    user_limits: Mapping[str, int]
    vhost_limits: Mapping[str, int]

    def list_restricting_brokers(self, login: Login) -> list[Node]:
        return [node for node, users in self.local_users.items() if login.user in users]

    def depends_on_broker(self, login: Login) -> bool:
        return 0 < len(self.list_restricting_brokers(login)) < len(self.local_users)

    def explain(self, login: Login) -> str:
        """Return why a broker may refuse the login, or ""."""
        if self.user_limits.get(login.user) == 0:
            return f"the user's {MAX_CONNECTIONS} is 0"
        if self.vhost_limits.get(login.vhost) == 0:
            return f"the vhost's {MAX_CONNECTIONS} is 0"
        if brokers := self.list_restricting_brokers(login):
            return f"loopback_users admits it to {format_list(brokers)} only from the broker's own host"
        return ""


@dataclass
class EntryLogins:
    """The logins by their result."""

    restrictions: Restrictions
    admitted: list[Login] = field(default_factory=list)
    refused: list[Login] = field(default_factory=list)
    unknown: dict[Login, str] = field(default_factory=dict)
    """Those that show nothing about their user, each with the reason."""

    def add(self, login: Login, answer: str) -> None:
        if answer == ADMITTED:
            self.admitted.append(login)
        elif answer != REFUSED:
            self.unknown[login] = f"no broker answered its stand-in at the entry point ({answer})"
        elif self.restrictions.explain(login):
            self.refused.append(login)
        else:
            self.unknown[login] = "a broker refused its stand-in, and no setting of the user explains that"

    def list_notes(self) -> Iterator[Note]:
        for login in self.admitted:
            yield Note(TESTED, "a stand-in logged in through the entry point; no password was tried", (str(login),))
            if self.restrictions.depends_on_broker(login):
                yield Note(KNOWN_RISK, self.restrictions.explain(login), (str(login),))
        for login in self.refused:
            why = self.restrictions.explain(login)
            yield Note(KNOWN_RISK, f"it cannot log in through the entry point, because {why}", (str(login),))
        for login, why in self.unknown.items():
            yield Note(NOT_TESTED, f"its login, because {why}", (str(login),))


def list_logins(stage: Stage) -> list[Login]:
    """Return the users that have permissions on the broker, except guest and those of the run."""
    excluded = {DEFAULT_USER, *HARNESS_USERS, *_list_invented_users(stage.stack)}
    logins = []
    for permission in stage.cluster.any_answering().api.get("permissions", TIMEOUT):
        login = Login(permission["user"], permission["vhost"])
        if login.user not in excluded and not login.vhost.startswith(VHOST_PREFIX):
            logins.append(login)
    return sorted(logins)


def _list_invented_users(stack: LeasedStack) -> list[str]:
    """Return the health checks' users that no file declares. The run has made up their permissions."""
    return sorted({login.user for login in list_invented_logins(stack.configuration)})


def try_logins(stage: Stage, logins: Sequence[Login]) -> EntryLogins:
    """Try at most ``MAX_LOGINS``, among them some of each restriction, and each user before any second vhost."""
    restrictions = _read_restrictions(stage)
    ordered = interleave(interleave(logins, lambda login: login.user), restrictions.explain)
    chosen = ordered[:MAX_LOGINS]
    attempts = ATTEMPTS
    if any(map(restrictions.depends_on_broker, chosen)):
        attempts = ATTEMPTS_PER_BROKER * len(stage.cluster.nodes)
    with stand_ins.imitate_logins(stage, chosen, restrictions.local_users, restrictions.user_limits) as names:
        answers = _log_in(stage, [Login(names[login.user], login.vhost) for login in chosen], attempts)

    results = EntryLogins(restrictions)
    for login, answer in zip(chosen, answers, strict=True):
        results.add(login, answer)
    for login in ordered[MAX_LOGINS:]:
        results.unknown[login] = f"at most {MAX_LOGINS} logins are tried"
    return results


def _read_restrictions(stage: Stage) -> Restrictions:
    nodes = stage.cluster.nodes
    with ThreadPoolExecutor(len(nodes)) as pool:
        local_users = dict(zip(nodes, pool.map(stand_ins.read_local_users, nodes), strict=True))
    return Restrictions(
        local_users=local_users,
        user_limits=stand_ins.read_connection_limits(stage, "users", name="name", limits="limits"),
        vhost_limits=stand_ins.read_connection_limits(stage, "vhost-limits", name="vhost", limits="value"),
    )


def _log_in(stage: Stage, logins: Sequence[Login], attempts: int) -> list[str]:
    __tracebackhide__ = True
    endpoint = stage.services.front
    hosts = stage.stack.front
    address = {"host": hosts, "port": endpoint.port, "tls": endpoint.tls, "password": stage.stack.load_password}
    request = json.dumps([address, attempts, GIVE_UP_AFTER, [login._asdict() for login in logins]])
    output = stage.stack.client.run("python3", "-c", LOG_IN, request, within=GIVE_UP_AFTER + TIMEOUT)
    answers: list[str] = json.loads(output)
    return answers


def find_other_users(stage: Stage) -> str:
    """Return what may give the real brokers users that the copy lacks, or ""."""
    for files in stage.stack.configuration.brokers.values():
        if backends := list_external_backends(read_settings(files)):
            return f"the backend {format_list(backends)}"
    if invented := _list_invented_users(stage.stack):
        return f"whatever creates the health check's user {format_list(invented)}"
    return stage.stack.configuration.unread_definitions


def check_logins(stage: Stage, results: EntryLogins) -> Verdict:
    """Fail if every user is refused. The reason names those that are, and those that were not judged."""
    if not results.admitted and results.unknown:
        login, why = next(iter(results.unknown.items()))
        return Verdict(Outcome.UNDECIDED, CHECK, f"no user has logged in, and {login} was not tested, because {why}")

    total = len(results.admitted) + len(results.refused) + len(results.unknown)
    reason = f"{len(results.admitted)} of {format_count(total, 'login')} succeeded through the entry point"
    reason += "; at least 1 is required"
    if results.refused:
        refusals = [f"{login}, because {results.restrictions.explain(login)}" for login in results.refused]
        reason += f"; refused: {format_list(refusals, separator='; ')}"
    if results.unknown:
        reason += f"; not tested: {format_list(list(results.unknown))}"

    locations: list[Location] = []
    if not results.admitted:
        for login in results.refused[:MAX_LOCATED]:
            locations += _locate_restrictions(login, results.restrictions, stage.stack)
    diagnosis = Diagnosis(tuple(dict.fromkeys(locations)))
    count = Count(len(results.admitted), "logins", limit=1, is_minimum=True)
    return check(CHECK, results.admitted, reason, diagnosis, count, severity=Severity.OUTAGE)


def _locate_restrictions(login: Login, restrictions: Restrictions, stack: LeasedStack) -> Iterator[Location]:
    for node in restrictions.list_restricting_brokers(login):
        if setting := read_local_users(read_settings(stack.config_files[node.service])).get(login.user):
            why = "this user can log in only from the broker's own host"
            text = f"{setting.key} = {setting.value}"
            location = locate(setting.file, setting.line, text, why, ALLOW_REMOTE_LOGINS, LOCAL_USER)
            yield replace(location, subject=f"user {quote_name(login.user)}")

    for file in stack.configuration.definitions:
        if restrictions.user_limits.get(login.user) == 0:
            yield from _locate_limit(file, "users", {"name": login.user})
        if restrictions.vhost_limits.get(login.vhost) == 0:
            yield from _locate_limit(file, "parameters", {"component": "vhost-limits", "vhost": login.vhost})


def _locate_limit(file: ConfigFile, section: str, wanted: Mapping[str, str]) -> Iterator[Location]:
    for entry in read_definitions(file).get(section, ()):
        if wanted.items() <= entry.items():
            line = find_entry_line(file, section, entry, MAX_CONNECTIONS)
            yield locate(file, line, f'"{MAX_CONNECTIONS}": 0', "it admits no client", RAISE_LIMIT)
