"""Declares the user's exchanges, queues and bindings over AMQP, as their applications would.

They are declared twice. A running application declares objects that exist. A new installation, or one whose queue has
expired, declares them afresh. A broker checks different things in the two cases.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from urllib.parse import quote

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.state_differences import list_ends
from pytest_rmqha.stack.state import NAMES, Entry, State
from pytest_rmqha.upgrade.sources import RESERVED_PREFIX, Sources

SECTIONS = ("exchanges", "queues", "bindings")
"""In the order of declaration."""
TIMEOUT = 30
TRANSIENT_QUEUES = "transient_nonexcl_queues"
MAKE_DURABLE = (
    "Declare the queue as durable or exclusive, in the applications too. "
    "A broker that denies such queues does not even start while one exists. "
    f"Until then, set deprecated_features.permit.{TRANSIENT_QUEUES} = true."
)
ALIVENESS_QUEUE = "aliveness-test"
ALIVENESS_PATH = f"api/{ALIVENESS_QUEUE}"
"""Before 4.1, each request to this health check declares the transient queue ``ALIVENESS_QUEUE``."""
REPLACE_ALIVENESS_CHECK = (
    f"The health check /{ALIVENESS_PATH} declares this queue, and checks nothing from 4.1 on. "
    "Request /api/health/checks/virtual-hosts instead. "
    f"Then delete the queue: rabbitmqctl delete_queue -p VHOST {ALIVENESS_QUEUE}"
)


@dataclass(frozen=True)
class Refusal:
    """A broker's reply to a declaration that it has refused."""

    reply: str
    is_only_afresh: bool


def collect_declarations(state: State, sources: Sources, deleted: Collection[str]) -> dict[str, Entry]:
    """Return what applications may declare, by description, without the ``deleted`` queues and their bindings.

    The files take precedence over the brokers' export, which omits transient objects and fills in defaults.
    """
    entries = dict(state)
    for description, queue in sources.transient_queues.items():
        if NAMES["vhosts"].format(name=queue["vhost"]) in state:
            entries[description] = queue
    for description, definition in sources.definitions.items():
        entries[description] = definition.attributes

    declarations = {}
    for section in SECTIONS:
        for description, entry in entries.items():
            if entry.get("section") != section or _is_built_in(entry):
                continue
            involved = list_ends(entry) if section == "bindings" else {description}
            if not any(name in deleted for name in involved):
                declarations[description] = entry
    return declarations


def omit_replaced_check(declarations: Mapping[str, Entry], deployed: Sources, tested: Sources) -> dict[str, Entry]:
    """Omit the queue of the aliveness check if the corrected files no longer have that check."""
    is_replaced = _find_aliveness_check(deployed) and not _find_aliveness_check(tested)
    if not is_replaced:
        return dict(declarations)
    return {description: entry for description, entry in declarations.items() if entry.get("name") != ALIVENESS_QUEUE}


def _find_aliveness_check(sources: Sources) -> Location | None:
    return sources.find_mention(ALIVENESS_PATH, REPLACE_ALIVENESS_CHECK)


def locate_transient_queue(description: str, name: str, sources: Sources) -> Location:
    """Return the line that brings a transient queue into being, with the advice that suits its origin."""
    if name != ALIVENESS_QUEUE:
        return sources.locate_object(description, MAKE_DURABLE, key="durable")
    return _find_aliveness_check(sources) or sources.locate_object(description, REPLACE_ALIVENESS_CHECK, key="durable")


def _is_built_in(entry: Entry) -> bool:
    if entry["section"] == "bindings":
        return not entry["source"]
    return not entry["name"] or entry["name"].startswith(RESERVED_PREFIX)


def declare_all(
    api: BrokerApi, declarations: Mapping[str, Entry], empty_vhost: str, default_type: str
) -> dict[str, Refusal]:
    """Declare the objects in their own vhosts, and afresh in a temporary one. Return the refusals by description.

    ``default_type`` is the brokers' queue type for a vhost that has none of its own.
    """
    by_vhost: dict[str, dict[str, Entry]] = defaultdict(dict)
    for description, entry in declarations.items():
        by_vhost[entry["vhost"]][description] = entry

    refusals = {}
    for vhost, entries in by_vhost.items():
        _create_like(api, empty_vhost, vhost, default_type)
        for description, reply in _declare_afresh(api, empty_vhost, entries).items():
            refusals[description] = Refusal(reply.replace(empty_vhost, vhost), is_only_afresh=True)
        api.delete_vhost(empty_vhost)

        for description, reply in api.declare(vhost, entries).items():
            refusals[description] = Refusal(reply, is_only_afresh=False)
    return _omit_consequences(refusals, declarations)


def _create_like(api: BrokerApi, vhost: str, model: str, default_type: str) -> None:
    """Create a vhost with the default queue type of ``model``. Its creator gets all permissions."""
    queue_type = api.get(f"vhosts/{quote(model, safe='')}", TIMEOUT).get("default_queue_type", "undefined")
    body = {"default_queue_type": default_type if queue_type == "undefined" else queue_type}
    api.put_vhost(vhost)
    api.ask("PUT", f"vhosts/{quote(vhost, safe='')}", body, timeout=TIMEOUT)


def _declare_afresh(api: BrokerApi, vhost: str, entries: Mapping[str, Entry]) -> dict[str, str]:
    """Return the replies to refused declarations. Creating a queue is slow, so one stands for all that are alike."""
    representatives = _choose_representatives(entries)
    requests: dict[str, Entry] = {}
    for description, entry in entries.items():
        if entry["section"] == "queues":
            requests[description] = {**entry, "name": representatives[entry["name"]]}
        elif entry["section"] == "bindings" and entry["destination_type"] == "queue":
            destination = entry["destination"]
            requests[description] = {**entry, "destination": representatives.get(destination, destination)}
        else:
            requests[description] = entry
    return api.declare(vhost, requests)


def _choose_representatives(entries: Mapping[str, Entry]) -> dict[str, str]:
    """Map the name of each queue to that of the first one with the same properties."""
    first_by_properties: dict[str, str] = {}
    representatives = {}
    for entry in entries.values():
        if entry["section"] == "queues":
            properties = json.dumps([entry.get(key) for key in ("durable", "auto_delete", "arguments")], sort_keys=True)
            representatives[entry["name"]] = first_by_properties.setdefault(properties, entry["name"])
    return representatives


def _omit_consequences(refusals: Mapping[str, Refusal], declarations: Mapping[str, Entry]) -> dict[str, Refusal]:
    """Omit the bindings of refused exchanges and queues."""
    causes = {}
    for description, refusal in refusals.items():
        entry = declarations[description]
        if entry["section"] != "bindings" or list_ends(entry).isdisjoint(refusals):
            causes[description] = refusal
    return causes


def explain_refusal(description: str, entry: Entry, refusal: Refusal, sources: Sources) -> UpgradeFinding:
    """Return the finding, at the line of the property that the broker's reply names."""
    argument = _find_named_argument(entry, refusal.reply)
    if TRANSIENT_QUEUES in refusal.reply:
        location = locate_transient_queue(description, entry["name"], sources)
    elif argument:
        fix = f"Remove or replace {argument}, in the applications too. Drain it, then delete and declare it again."
        location = sources.locate_object(description, fix, key=argument)
    else:
        location = sources.locate_object(description, "Change what the reply names, in the applications too.")

    when = " in an empty vhost" if refusal.is_only_afresh else ""
    text = f"the broker refuses to declare {description}{when}: {refusal.reply}"
    return UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, text, location)


def _find_named_argument(entry: Entry, reply: str) -> str | None:
    """Return the argument that the reply names. It may write ``x-queue-master-locator`` as ``queue_master_locator``."""
    hyphenated_reply = reply.replace("_", "-")
    for argument in sorted(entry.get("arguments") or {}, key=len, reverse=True):
        if argument.removeprefix("x-") in hyphenated_reply:
            return str(argument)
    return None
