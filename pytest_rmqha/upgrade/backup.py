"""Explains why a new broker rejects the cluster's own export, which is how a backup of the definitions is restored."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.state_differences import list_ends
from pytest_rmqha.rules.definitions.rejections import explain_entry
from pytest_rmqha.stack.state import Entry, describe_entry
from pytest_rmqha.upgrade.sources import Sources

WHOLE_EXPORT = "the export as a whole"
CORRECT_ENTRY = (
    "Remove or replace what the broker rejects, before the upgrade. If nothing else is left of a policy, remove the "
    "policy. Then export the definitions again."
)


@dataclass(frozen=True)
class RejectedEntry:
    """An entry of an export, and the broker's reason. Without a ``section``, no single entry is to blame."""

    reason: str
    section: str = ""
    entry: Entry = field(default_factory=dict)

    @property
    def description(self) -> str:
        return describe_entry(self.section, self.entry) if self.section else WHOLE_EXPORT


def omit_consequences(rejections: Sequence[RejectedEntry]) -> list[RejectedEntry]:
    """Omit the contents of rejected vhosts, and the bindings of rejected exchanges and queues."""
    rejected = {rejection.description for rejection in rejections}
    vhosts = {rejection.entry["name"] for rejection in rejections if rejection.section == "vhosts"}
    causes = []
    for rejection in rejections:
        lacks_vhost = rejection.entry.get("vhost") in vhosts
        lacks_end = rejection.section == "bindings" and not list_ends(rejection.entry).isdisjoint(rejected)
        if not lacks_vhost and not lacks_end:
            causes.append(rejection)
    return causes


def explain_rejected(rejection: RejectedEntry, version: str, sources: Sources) -> UpgradeFinding:
    """Return the finding, at the line of the key that the broker's reason names."""
    key, reason = explain_entry(rejection.entry, rejection.reason)
    text = (
        f"a backup cannot be restored: a new RabbitMQ {version} broker rejects {rejection.description} "
        f"when it imports the cluster's own export: {reason}"
    )
    location = sources.locate_object(rejection.description, CORRECT_ENTRY, key=key)
    return UpgradeFinding(UpgradeImpact.BREAKS_APPLICATIONS, text, location)
