"""Checks that the broker has each exchange which another names as its alternate.

A message that is published to show this is only returned, as one is from any exchange without a matching binding.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.plan import Inventory, build_routers
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.scenarios.checks import Count, check
from pytest_rmqha.scenarios.user_queues.declared_queues import list_section
from pytest_rmqha.scenarios.user_queues.queue_loss import MAX_LOCATED

CHECK = "alternate_exchanges_exist"
KEY = "alternate-exchange"
DEFINE_ALTERNATE = (
    "Define the alternate exchange under this name, and bind a durable queue to it, in the running cluster too. "
    "If the name is wrong in a policy, correct the policy instead."
)


class MissingAlternate(NamedTuple):
    vhost: str
    exchange: str
    alternate: str

    def __str__(self) -> str:
        return describe("exchange", self.vhost, self.exchange)


def check_alternates(inventory: Inventory, configuration: Configuration) -> list[Verdict]:
    """Return one verdict, or none if no declared exchange has an alternate.

    A policy also reaches the built-in exchanges. Where only those have it, the application declares its own.
    """
    entries = list_section(configuration.definitions, "exchanges")
    declared = {(entry.get("vhost"), entry.get("name")) for entry in entries}
    complete = []
    missing = []
    for vhost, router in build_routers(inventory).items():
        for name in router.exchanges:
            alternate = router.get_alternate(name)
            if not alternate or (vhost, name) not in declared:
                continue
            if alternate in router.exchanges:
                complete.append(describe("exchange", vhost, name))
            else:
                missing.append(MissingAlternate(vhost, name, alternate))
    if not complete and not missing:
        return []

    losses = [
        f"{each} drops what it cannot route, because its alternate exchange {quote_name(each.alternate)} does not exist"
        for each in missing
    ]
    reason = format_list(losses, separator="; ") if losses else "every alternate exchange exists"
    if missing and configuration.unread_definitions:
        reason += f", but the copy lacks {configuration.unread_definitions}. Add the exchange to the definitions"
        return [Verdict(Outcome.UNDECIDED, CHECK, reason)]

    locations: list[Location] = []
    for each in missing[:MAX_LOCATED]:
        locations += _locate_name(each, configuration.definitions)
    diagnosis = Diagnosis(tuple(locations))
    verdict = check(CHECK, not missing, reason, diagnosis, Count(len(missing), "exchanges"), severity=Severity.LOSS)
    return [verdict.about(missing, among=complete)]


def _locate_name(missing: MissingAlternate, files: Sequence[ConfigFile]) -> Iterator[Location]:
    """Yield the exchange's argument, and the policies of its vhost, that name the missing exchange."""
    for file in files:
        definitions = read_definitions(file)
        exchanges = [entry for entry in definitions.get("exchanges", ()) if entry.get("name") == missing.exchange]
        sources = [("exchanges", entry, entry.get("arguments")) for entry in exchanges]
        sources += [("policies", entry, entry.get("definition")) for entry in definitions.get("policies", ())]
        for section, entry, settings in sources:
            if entry.get("vhost") == missing.vhost and (settings or {}).get(KEY) == missing.alternate:
                line = find_entry_line(file, section, entry, KEY)
                text = f"{KEY} {quote_name(missing.alternate)}"
                location = locate(file, line, text, "the broker has no such exchange", DEFINE_ALTERNATE)
                yield replace(location, subject=str(missing))
