"""Gives access to the user's queues, and restores their declared state after an experiment.

An experiment may load three sorts of queue:

- The user's own queues, if the stack is a disposable copy in containers.
- *Look-alikes*, on servers. They imitate the user's queues in test vhosts, so that real queues get no test messages.
- *Assumed* queues, where the user declares no queue that can be tested. They stand in for those of an application.

A queue is *lossy* if the user's ``--rmq-agreement`` file allows it to lose messages.
"""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from pytest_rmqha.base.waiting import Budget, poll_until, seconds
from pytest_rmqha.errors import HarnessError, ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import iter_policies, matches_queue, read_definitions
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note, format_list
from pytest_rmqha.model.queues.assumed import EXPLANATION, assumed_definitions
from pytest_rmqha.model.queues.passages import Passage, ShovelRouter
from pytest_rmqha.model.queues.plan import Inventory, Plan, Target, make_plan
from pytest_rmqha.model.queues.queue import EFFECTIVE_POLICY, Queue, describe
from pytest_rmqha.model.queues.shovel import Shovel, read_shovels
from pytest_rmqha.scenarios.leased_stack import list_host_names
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import LOAD_USER, Stage
from pytest_rmqha.scenarios.user_queues.look_alikes import declare_look_alikes, get_look_alike_prefix
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.steady import VHOST_PREFIX

REPORTED_WITHIN = seconds(10)
TIMEOUT = 30
LACKS_REPLICAS = "rmqha_lacks_replicas"
"""Marks a queue of the API whose replicas are not known, because they come with statistics that have not arrived."""
Entry = Mapping[str, Any]  # an object of the management API or of a definitions file
Definitions = Mapping[str, Sequence[Entry]]  # the entries of each section, such as "queues"

POLICIES = (
    "base64:encode(iolist_to_binary(rabbit_json:encode(["
    "[V, N, "  # a row has the vhost, the queue's name,
    "case rabbit_policy:name(Q) of P when is_binary(P) -> P; _ -> null end, "  # its policy's name, and the definition
    "case rabbit_policy:effective_definition(Q) of undefined -> #{}; D -> rabbit_data_coercion:to_map(D) end] "
    "|| Q <- rabbit_amqqueue:list(), "  # for each queue Q
    "{resource, V, queue, N} <- [amqqueue:get_name(Q)]"  # binds V and N
    "])))."
)
"""Erlang that reads the policy of each queue. The management API has it only with the statistics, which lag or are off.

It prints base64-encoded JSON, such as ``[["/", "orders", "limits", {"max-length": 10}], ["/", "mail", null, {}]]``.
"""
LIST_RUNNING_SHOVELS = (
    "base64:encode(iolist_to_binary(rabbit_json:encode(["
    "[V, N] || is_pid(whereis(rabbit_shovel_status)), "  # no rows unless the plugin runs
    "S <- rabbit_shovel_status:status(), "  # for each shovel S
    "{V, N} <- [element(1, S)], "  # that has a vhost and a name,
    "{running, _} <- [element(3, S)]"  # and is running
    "])))."
)
"""Erlang that lists the shovels that run on one broker. The management API has them only with a further plugin.

It prints base64-encoded JSON, such as ``[["/", "orders-to-archive"]]``.
"""


@dataclass(frozen=True)
class UserQueues:
    """The user's queues as the broker reports them."""

    queues: tuple[Queue, ...]
    unread: tuple[str, ...]  # queues that have expired, or whose replicas the statistics do not show
    notes: tuple[Note, ...]


@contextlib.contextmanager
def user_queues(stage: Stage, *, only_to_read: bool = False) -> Iterator[UserQueues]:
    """Yield the user's queues. A vhost without a testable queue gets assumed ones for the duration of the block.

    On servers it yields look-alikes, unless the caller wants the queues ``only_to_read``.
    """
    look_alike_notes: tuple[Note, ...] = ()
    if not stage.is_disposable:
        entries = with_policies(stage.cluster, _belongs_to_user)
        real_queues = _parse_queues(stage, entries)
        if only_to_read and any(is_judged(stage, queue) for queue in real_queues):
            yield UserQueues(real_queues, unread=_list_unread(stage, entries, set()), notes=())
            return
        look_alike_notes = _imitate(stage, real_queues)

    with _provide_loadable_queues(stage, look_alike_notes) as queues:
        yield queues


@contextlib.contextmanager
def _provide_loadable_queues(stage: Stage, notes: tuple[Note, ...]) -> Iterator[UserQueues]:
    """Yield the queues that may be loaded, with these notes. Any assumed queues exist only within the block."""
    self_deleting = restore_deleted(stage)
    is_loadable = _get_loadable_filter(stage)
    entries = with_policies(stage.cluster, is_loadable)
    assumed = _declare_assumed(stage, _parse_queues(stage, entries))
    try:
        if assumed:
            entries = with_policies(stage.cluster, is_loadable)  # now including the assumed queues
            notes = (*notes, _describe_assumed(assumed))
        queues = _parse_queues(stage, entries)
        yield UserQueues(queues, unread=_list_unread(stage, entries, self_deleting), notes=notes)
    finally:
        _delete_assumed(stage, assumed)


def _parse_queues(stage: Stage, entries: Sequence[Entry]) -> tuple[Queue, ...]:
    """Raise NoVerdict if the policy of a judged queue is unknown, because that queue would seem to have none."""
    without_policy = [Queue.from_api(entry) for entry in entries if EFFECTIVE_POLICY not in entry]
    unknown = [queue for queue in without_policy if is_judged(stage, queue)]
    require(not unknown, f"no broker reported the policies of {format_list(unknown)}")
    release = stage.series.release or stage.series.version
    queues = [Queue.from_api(entry, release) for entry in entries]
    return tuple(sorted(queues, key=str))


def _get_vhost_and_name(entry: Entry) -> tuple[str, str]:
    return entry["vhost"], entry["name"]


def _imitate(stage: Stage, queues: Sequence[Queue]) -> tuple[Note, ...]:
    """Declare look-alikes of the user's real queues, and return the notes on them."""
    inventory = Inventory(
        queues=queues,
        exchanges=_read_section(stage, "exchanges", _belongs_to_user),
        bindings=_read_section(stage, "bindings", _belongs_to_user),
        policies=_read_section(stage, "policies", _belongs_to_user),
    )
    return tuple(declare_look_alikes(stage, inventory))


def _list_unread(stage: Stage, entries: Sequence[Entry], self_deleting: set[tuple[str, str]]) -> tuple[str, ...]:
    """Describe the queues that should be judged, but whose settings the broker did not report."""
    reported = {_get_vhost_and_name(entry) for entry in entries if is_complete(entry)}
    durable = {_get_vhost_and_name(entry) for entry in entries if entry.get("durable")}
    unread = sorted((self_deleting | durable) - reported)
    return tuple(describe("queue", vhost, name) for vhost, name in unread if not _is_lossy(stage, vhost, name))


def is_judged(stage: Stage, queue: Queue) -> bool:
    """Return whether the queue must keep its messages: it is durable, and the agreement does not call it lossy."""
    return queue.durable and not _is_lossy(stage, queue.vhost, queue.name)


def _is_lossy(stage: Stage, vhost: str, name: str) -> bool:
    return any(pattern.matches(vhost, name) for pattern in stage.lossy_queues)


def with_policies(cluster: Cluster, wanted: Callable[[Entry], bool]) -> Sequence[Entry]:
    """Return the wanted queues with their brokers' policies, once their replicas are known or after 10 s."""

    def read_queues() -> Sequence[Entry]:
        node = cluster.any_answering()
        return fill_in_policies(tuple(filter(wanted, node.api.queues())), node)

    return poll_until(
        read_queues,
        lambda queues: all(map(is_complete, queues)),
        what="the policy and the replicas of each queue",
        within=REPORTED_WITHIN,
        every=0.3,
        ignore=(HarnessError,),
    )


def read_inventory(stage: Stage, queues: Sequence[Queue]) -> Inventory:
    """Return the queues together with everything that routes messages to or from them."""
    consumers = stage.cluster.any_answering().api.get("consumers", TIMEOUT)
    consumed = {(consumer["queue"]["vhost"], consumer["queue"]["name"]) for consumer in consumers}
    exchanges = _read_section(stage, "exchanges")
    bindings = _read_section(stage, "bindings")
    policies = _read_section(stage, "policies")
    parameters = _read_section(stage, "parameters")

    for shovel in list_shovels(stage, parameters):
        if shovel.is_internal:  # the API lists no consumer while it reconnects after a fault
            consumed.add((shovel.source_vhost, shovel.source_queue))
    with_consumers = {queue for queue in queues if (queue.vhost, queue.name) in consumed}
    return Inventory(
        queues=queues,
        exchanges=exchanges,
        bindings=bindings,
        policies=policies,
        parameters=parameters,
        consumed=with_consumers,
    )


def list_shovels(stage: Stage, parameters: Sequence[Entry]) -> list[Shovel]:
    """Return the shovels among the runtime parameters."""
    __tracebackhide__ = True  # parameters hold passwords
    if not parameters:
        return []
    return read_shovels(parameters, list_host_names(stage.cluster.nodes, stage.entry_proxies, stage.stack.vip))


def plan_load(stage: Stage, queues: Sequence[Queue]) -> Plan:
    """Plan a load on the queues, on routes from which no shovel brings copies back."""
    inventory = read_inventory(stage, queues)
    router = ShovelRouter(inventory, list_shovels(stage, inventory.parameters))
    return router.reroute(make_plan(inventory, stage.lossy_queues))


def restore_deleted(stage: Stage) -> set[tuple[str, str]]:
    """Redeclare durable auto-delete and expiring queues, as their applications would.

    Return the vhost and name of every such queue, whether or not it had been deleted.
    """
    files = stage.stack.configuration.definitions
    self_deleting = self_deleting_queues(files)
    if not self_deleting or not stage.is_disposable:
        return set()

    queues = list_section(files, "queues")
    durable = {(queue.get("vhost"), queue.get("name")) for queue in queues if queue.get("durable", True)}
    restorable = self_deleting & durable

    api = stage.cluster.any_answering().api
    missing = restorable - {_get_vhost_and_name(queue) for queue in api.queues()}
    if missing:
        api.ask("POST", "definitions", _define_deleted(files, missing), timeout=TIMEOUT + len(missing))
    return restorable


def _define_deleted(files: Sequence[ConfigFile], deleted: set[tuple[str, str]]) -> Definitions:
    """Return the definitions of deleted queues and their bindings, and of exchanges that may have gone with them."""
    queues = list_section(files, "queues")
    exchanges = list_section(files, "exchanges")
    bindings = list_section(files, "bindings")
    return {
        "queues": [queue for queue in queues if _get_vhost_and_name(queue) in deleted],
        "exchanges": [exchange for exchange in exchanges if exchange.get("auto_delete")],
        "bindings": [binding for binding in bindings if (binding["vhost"], binding["destination"]) in deleted],
    }


def collect_affected_queues(targets: Iterable[Target | Passage]) -> set[Queue]:
    """Return every queue that a load on these targets can reach."""
    queues: set[Queue] = set()
    for target in targets:
        queues.update(target.affected_queues)
    return queues


@contextlib.contextmanager
def load_access(stage: Stage, queues: Collection[Queue]) -> Iterator[None]:
    """Grant the load client access to the vhosts of these queues within the block, and purge the queues afterwards."""
    vhosts = sorted({queue.vhost for queue in queues} - {stage.cluster.vhost})
    try:
        for vhost in vhosts:
            stage.cluster.any_answering().api.put_permissions(vhost, LOAD_USER)
        yield
    finally:
        for queue in queues:
            delete(stage, "queues", queue.vhost, queue.name, "contents")
        for vhost in vhosts:
            delete(stage, "permissions", vhost, LOAD_USER)


def delete(stage: Stage, *path: str) -> None:
    """Delete an object through the API, as a clean-up.

    A failure must not hide the verdict, and is ignored: the steady state check reports a broken queue.
    """
    with contextlib.suppress(HarnessError, KeyError):
        stage.cluster.any_answering().api.ask("DELETE", "/".join(quote(part, safe="") for part in path), timeout=15)


def _declare_assumed(stage: Stage, queues: Sequence[Queue]) -> Definitions:
    """Declare assumed queues where the user has no testable ones. Return their definitions, or {} if none is needed."""
    api = stage.cluster.any_answering().api
    is_loadable = _get_loadable_filter(stage)
    vhosts = [vhost["name"] for vhost in api.get("vhosts", TIMEOUT) if is_loadable({"vhost": vhost["name"]})]
    definitions = _define_assumed(stage, queues, vhosts)
    if not definitions:
        return {}

    if not vhosts:
        api.put_vhost("/")
    for vhost in {queue["vhost"] for queue in definitions["queues"]}:
        path = "definitions" if stage.is_disposable else f"definitions/{quote(vhost, safe='')}"
        api.ask("POST", path, _select_vhost(definitions, vhost), TIMEOUT)
    return definitions


def _select_vhost(definitions: Definitions, vhost: str) -> Definitions:
    selected = {}
    for section, entries in definitions.items():
        selected[section] = [entry for entry in entries if entry["vhost"] == vhost]
    return selected


def _describe_assumed(assumed: Definitions) -> Note:
    names = tuple(describe("queue", entry["vhost"], entry["name"]) for entry in assumed["queues"])
    return Note(ASSUMPTION, EXPLANATION, names)


def _delete_assumed(stage: Stage, assumed: Definitions) -> None:
    for section in ("queues", "exchanges"):
        for entry in assumed.get(section, ()):
            delete(stage, section, entry["vhost"], entry["name"])


def _define_assumed(stage: Stage, queues: Sequence[Queue], vhosts: Sequence[str]) -> Definitions:
    """Return the definitions of the assumed queues that are needed beside ``queues``, or {}.

    A policy in a vhost without a testable queue suggests that an application declares a matching queue at run time.
    """
    testable_vhosts = {queue.vhost for queue in queues if is_judged(stage, queue) and queue.type != "stream"}
    policies = [policy for policy in _read_section(stage, "policies") if policy["vhost"] not in testable_vhosts]
    if testable_vhosts:
        # The user has queues to test, so only a policy that applies to no queue needs an assumed one.
        applied = {(queue.vhost, queue.policy) for queue in queues}
        policies = [policy for policy in policies if _get_vhost_and_name(policy) not in applied]
        if not policies:
            return {}
        fallback_vhost = None
    else:
        # One vhost must get a queue even without a policy, or there would be nothing to test.
        fallback_vhost = max(vhosts, default="/")

    exchanges = _read_section(stage, "exchanges")
    bindings = _read_section(stage, "bindings")
    definitions = assumed_definitions(fallback_vhost, policies, exchanges, bindings)
    existing = {(queue.vhost, queue.name) for queue in queues}
    definitions["queues"] = [entry for entry in definitions["queues"] if _get_vhost_and_name(entry) not in existing]
    return definitions if definitions["queues"] else {}


def _read_section(stage: Stage, section: str, wanted: Callable[[Entry], bool] | None = None) -> list[Entry]:
    """Return the wanted objects of one section of the API. By default, these are the ones that may be loaded."""
    is_wanted = wanted or _get_loadable_filter(stage)
    api = stage.cluster.any_answering().api
    return [entry for entry in api.get(section, TIMEOUT) if is_wanted(entry)]


def _get_loadable_filter(stage: Stage) -> Callable[[Entry], bool]:
    """Return the test for the objects that a scenario may load: the user's, or on servers their look-alikes."""
    if not stage.is_disposable:
        return lambda entry: entry["vhost"].startswith(get_look_alike_prefix(stage))
    return _belongs_to_user


def _belongs_to_user(entry: Entry) -> bool:
    return not entry["vhost"].startswith(VHOST_PREFIX) and not entry.get("exclusive")


def fill_in_policies(queues: Sequence[Entry], node: Node) -> Sequence[Entry]:
    """Return the API's queues with the policies that the broker applies now. If it does not answer, the API's stay."""
    if not queues:
        return queues
    try:
        encoded = unwrap_binary(node.evaluate(POLICIES))
        rows = json.loads(base64.b64decode(encoded, validate=True))
    except (ToolFailed, ValueError):
        return queues

    policies = {(vhost, name): (policy, definition) for vhost, name, policy, definition in rows}
    completed = []
    for queue in queues:
        entry = dict(queue)
        if _get_vhost_and_name(queue) in policies:
            entry["policy"], entry[EFFECTIVE_POLICY] = policies[_get_vhost_and_name(queue)]
            if not _shows_replicas(queue, entry[EFFECTIVE_POLICY]):
                entry[LACKS_REPLICAS] = True
        completed.append(entry)
    return tuple(completed)


def _shows_replicas(queue: Entry, policy: Entry) -> bool:
    """Return whether the API's entry has the queue's replicas. Mirrors are known only from the statistics."""
    has_statistics = EFFECTIVE_POLICY in queue
    has_single_copy = queue.get("type") == "classic" and "ha-mode" not in policy
    return has_statistics or has_single_copy or "online" in queue


def is_complete(queue: Entry) -> bool:
    """Return whether both the policy and the replicas of a queue from ``with_policies`` are known."""
    return EFFECTIVE_POLICY in queue and LACKS_REPLICAS not in queue


def unwrap_binary(output: str) -> str:
    """Return the text of a printed Erlang binary: ``W10=`` for ``<<"W10=">>``."""
    return output.strip().strip('<">')


def list_section(files: Sequence[ConfigFile], section: str) -> list[Mapping[str, Any]]:
    """Return the entries of one section, such as ``queues``, from all definitions files."""
    entries: list[Mapping[str, Any]] = []
    for file in files:
        entries += read_definitions(file).get(section, ())
    return entries


def self_deleting_queues(files: Sequence[ConfigFile]) -> set[tuple[Any, Any]]:
    """Return the vhost and name of each declared queue that the broker deletes when unused. G12 judges those."""
    expiry_policies = []
    for file in files:
        expiry_policies += [policy for _, _, policy in iter_policies(file) if "expires" in policy["definition"]]

    def is_self_deleting(queue: Mapping[str, Any]) -> bool:
        arguments = queue.get("arguments") or {}
        if queue.get("auto_delete") or "x-expires" in arguments:
            return True
        return any(matches_queue(policy, queue) for policy in expiry_policies)

    queues = list_section(files, "queues")
    return {(queue.get("vhost"), queue.get("name")) for queue in queues if is_self_deleting(queue)}


def await_running(stage: Stage, shovels: Collection[Shovel], within: Budget) -> dict[Shovel, Node]:
    """Wait for the shovels to run, and return the broker of each that does."""
    if not shovels:
        return {}

    def find_brokers() -> dict[Shovel, Node]:
        brokers = {}
        for node in stage.cluster.nodes:
            encoded = unwrap_binary(node.evaluate(LIST_RUNNING_SHOVELS))
            running = json.loads(base64.b64decode(encoded))
            for shovel in shovels:
                if [shovel.vhost, shovel.name] in running:
                    brokers[shovel] = node
        return brokers

    with stage.timeline.waiting("the shovels to run"):
        return poll_until(
            find_brokers,
            lambda brokers: len(brokers) == len(shovels),
            what="the shovels to run",
            within=within,
            every=1,
            ignore=(HarnessError,),
        )
