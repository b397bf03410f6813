"""The facts about a RabbitMQ release series on one metadata store, with their sources.

The facts follow from the table in ``model.releases``. A series that is newer than the table has the facts of the
newest one, and the reports call that an assumption.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import groupby
from typing import Generic, TypeVar, cast

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model import releases
from pytest_rmqha.model.releases import KHEPRI, MNESIA, REFERENCE, SERIES, STORES, parse_version

T = TypeVar("T")
KHEPRI_FLAG = "khepri_db"
"""The feature flag that moves a cluster to Khepri. It cannot be disabled again."""

# The sources of the facts.
NOTES = "https://github.com/rabbitmq/rabbitmq-server/blob/main/release-notes/"
NOTES_4_0 = NOTES + "4.0.1.md"
NOTES_4_3 = NOTES + "4.3.0.md"
ENABLE_KHEPRI = "https://www.rabbitmq.com/docs/metadata-store/how-to-enable-khepri"
KHEPRI_FAQ = "https://www.rabbitmq.com/docs/metadata-store/khepri-faq"
MIRRORING = "https://www.rabbitmq.com/docs/3.13/ha"
CLUSTERING = "https://www.rabbitmq.com/docs/3.13/clustering"
PARTITIONS = "https://www.rabbitmq.com/docs/4.2/partitions"
INFERRED = "inferred from the source code; undocumented and not yet verified on a broker"
STALLED_CONFIRMS = (
    "measured, undocumented: after a quorum queue's leader died, "
    "confirms to one publisher stopped on 3.10.8; this was not seen on 4.3.6"
)
QUORUM = "https://www.rabbitmq.com/docs/quorum-queues"
SOURCE = "https://github.com/rabbitmq/rabbitmq-server/blob/"
NODE_DOWN_CODE = SOURCE + "v3.11.0/deps/rabbit/src/rabbit_amqqueue.erl"
"""See ``queues_to_delete_when_node_down/1``: durable classic queues stay listed as alive, so requests for them hang."""
LEADER_LOCATOR_CODE = SOURCE + "v4.0.1/deps/rabbit/src/rabbit_classic_queue.erl"
"""See ``capabilities/0`` for the arguments of a classic queue. 4.3 rejects the old name (rabbit_queue_location.erl)."""
EXCHANGE_RECOVERY_CODE = SOURCE + "v4.3.0/deps/rabbit/src/rabbit_db_exchange.erl"
LOST_CONSUMER_CODE = SOURCE + "v4.3.0/deps/rabbit/src/rabbit_fifo.erl"
"""See the handling of ``{down, Pid, noconnection}``: up to 4.2, the consumer's messages are requeued at once."""
PEER_DISCOVERY_CODE = SOURCE + "v3.13.0/deps/rabbit/src/rabbit_peer_discovery.erl"
"""A blank node tries peer discovery ten times in 5 s; from 3.13 on, thirty times, a second and a timeout apart."""
FORMATION_LOCK_CODE = SOURCE + "v3.9.0/deps/rabbit/src/rabbit_peer_discovery_classic_config.erl"
"""See ``lock/1``, which returns ``not_supported`` in 3.8."""
FEATURE_FLAGS_CODE = SOURCE + "v4.2.0/deps/rabbit/src/rabbit_core_ff.erl"
"""``khepri_db`` is experimental in 4.0 and 4.1, stable (so enabled on a blank node) in 4.2, and required from 4.3."""
MACHINE_UPGRADE_ISSUE = "https://github.com/rabbitmq/rabbitmq-server/issues/17504"

QUORUM_MEMBERS = 3
"""A new quorum queue's size (``quorum_cluster_size`` in rabbit_quorum_queue.erl, 3.9 to 4.4). 3.8 uses all nodes."""

_WRITTEN_VERSION = re.compile(
    r"v?(?P<series>\d{1,2}\.\d{1,2})(?:\.[x*]|(?P<patch>\.\d{1,3}))?", re.ASCII | re.IGNORECASE
)
"""Matches ``4.3``, ``v4.3``, ``4.3.x`` and ``4.3.6``."""


def normalise_version(text: str) -> str:
    """Return a version that a user has written as ``4.3`` or ``4.3.6``, or an empty string if it is none."""
    match = _WRITTEN_VERSION.fullmatch(text.strip())
    if match is None:
        return ""
    return match["series"] + (match["patch"] or "")


def is_patch_release(text: str) -> bool:
    match = _WRITTEN_VERSION.fullmatch(text)
    return match is not None and match["patch"] is not None


def remove_patch(version: str) -> str:
    """Return ``4.3`` for ``4.3.6``."""
    return ".".join(version.split(".")[:2])


def find_newest_series(names: Iterable[str], version: str) -> str | None:
    """Return the newest of these series that is not newer than ``version``, or None."""
    number = parse_version(version)
    if not number:
        return None
    candidates = [name for name in names if parse_version(name) <= number]
    return max(candidates, key=parse_version, default=None)


def find_series(version: str) -> str | None:
    """Return the series that a version is tested as: its own, or the newest known one.

    Return None if the version is too old or invalid.
    """
    return find_newest_series(SERIES, version)


def is_newer_than_known(version: str) -> bool:
    return parse_version(version) > parse_version(SERIES[-1])


def find_unknown_series(version: str) -> str:
    """Return the series of a version if it is unknown and tested as an older one, or else an empty string."""
    is_supported = find_series(version) is not None
    own_series = ".".join(str(part) for part in parse_version(version))
    if is_supported and own_series not in SERIES:
        return own_series
    return ""


def format_series(series: Sequence[str]) -> str:
    """Format series as ranges, such as ``3.8 to 3.13, 4.3``."""
    ranges = []
    for is_listed, group in groupby(SERIES, key=lambda name: name in series):
        if is_listed:
            names = list(group)
            ranges.append(f"{names[0]} to {names[-1]}" if len(names) > 1 else names[0])
    return ", ".join(ranges)


@dataclass(frozen=True)
class Fact:
    """A value and its source."""

    value: object
    source: str


@dataclass(frozen=True)
class Expectation:
    """An expected outcome with its reason and source. ``outcome`` is a ``QueueOutcome`` or a ``PartitionOutcome``."""

    outcome: str
    reason: str
    source: str


class _FactValue(Generic[T]):
    """A read-only attribute of ``Series`` that returns the value of the fact of the same name.

    With ``has_mirrors = _FactValue[bool]()``, ``series.has_mirrors`` is ``series.facts["has_mirrors"].value``, a bool.
    """

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, series: Series | None, owner: type) -> T:
        if series is None:  # accessed on the class
            return cast("T", self)
        return cast("T", series.facts[self._name].value)


@dataclass(frozen=True)
class Series:
    """A RabbitMQ release series, given as ``Series("3.10")`` or by a full version such as ``Series("3.10.8")``.

    ``store`` defaults to the series' own metadata store. Only 4.0 to 4.2 offer a choice: Khepri on 3.13 is unsupported
    and excludes mirrored queues.
    """

    version: str
    store: str = ""
    may_mirror: bool = field(default=True, compare=False, repr=False)
    """False on a stack whose policies mirror nothing, so that scenarios treat it like a series without mirrors."""
    release: str = field(default="", compare=False, repr=False)
    """The patch release of the user's brokers, such as 4.0.5, if it is known. The copy may run another."""
    is_assumed: bool = field(default=False, compare=False, repr=False)
    """Whether nothing states that the user's brokers run this series."""

    has_mirrors = _FactValue[bool]()
    """Whether classic queues can be mirrored with the ``ha-*`` policy keys."""
    has_ram_nodes = _FactValue[bool]()
    has_partition_strategies = _FactValue[bool]()
    """Whether ``cluster_partition_handling`` decides what an isolated node does."""
    withholds_confirms_in_minority = _FactValue[bool]()
    """Whether ``pause_minority`` on Khepri keeps the nodes of a minority up and withholds confirms."""
    allows_transient_queues = _FactValue[bool]()
    """Whether queues that are neither durable nor exclusive can be declared without an opt-in."""
    metadata_needs_majority = _FactValue[bool]()
    keeps_every_exchange = _FactValue[bool]()
    """Whether a transient exchange survives a cluster restart."""
    strands_publishers = _FactValue[bool]()
    """Whether publishing just after a quorum queue's leader died may get no confirms until the client reconnects."""
    answers_for_dead_homes = _FactValue[bool]()
    """Whether declaring a queue whose only node is down is refused. Otherwise the request hangs."""
    waits_for_disconnected = _FactValue[bool]()
    """Whether a quorum queue waits ``consumer_disconnected_timeout`` before requeueing a lost node's deliveries."""
    store_is_by_default = _FactValue[bool]()
    """Whether a blank node uses this metadata store by default."""
    forms_alone_in_time = _FactValue[bool]()
    """Whether a blank node that reaches no peer forms its own cluster within seconds rather than minutes."""
    flags_change_queue_commands = _FactValue[bool]()
    """Whether a feature flag can make channels send commands that a quorum queue's older state machine discards."""
    delivery_limit = _FactValue[int | None]()
    """The default delivery limit of quorum queues, or None if there is none."""
    home_argument = _FactValue[str]()
    """The queue argument that sets where the leader of a classic queue is placed."""
    configured_like = _FactValue[str]()
    """The series whose shipped configuration also suits this one."""

    def __post_init__(self) -> None:
        if find_series(self.name) is None:
            raise UserInputError(
                "RabbitMQ version",
                self.version,
                f"one of the release series {', '.join(SERIES)}, or a newer one",
                "choose one of these, or add the series with its sources to model/releases/__init__.py",
            )
        if not self.store:
            object.__setattr__(self, "store", self._default_store)
        elif self.store not in self.stores:
            what = f"metadata store of RabbitMQ {self.name}"
            raise UserInputError(what, self.store, " or ".join(self.stores), "omit it to use the default")

    def __str__(self) -> str:
        return f"{self.name} ({self.store})"

    @cached_property
    def name(self) -> str:
        """Return ``major.minor``."""
        return remove_patch(self.version)

    @property
    def stores(self) -> tuple[str, ...]:
        """Return the metadata stores that the series supports."""
        if releases.KHEPRI_SUPPORTED.is_missing_from(self.name):
            return (MNESIA,)
        return (KHEPRI,) if releases.MNESIA_REMOVED.is_in(self.name) else STORES

    @property
    def _default_store(self) -> str:
        return KHEPRI if releases.KHEPRI_STABLE.is_in(self.name) else MNESIA

    @cached_property
    def facts(self) -> dict[str, Fact]:
        """Return every fact by name. The other attributes are shortcuts for ``facts[name].value``."""
        name = self.name
        lacks_mirrors = releases.MIRRORS_REMOVED.is_in(name)
        limits_deliveries = releases.DEFAULT_DELIVERY_LIMIT.is_in(name)
        home_argument = "x-queue-leader-locator" if releases.LEADER_LOCATOR.is_in(name) else "x-queue-master-locator"
        lacks_mnesia = releases.MNESIA_REMOVED.is_in(name)
        khepri = self.store == KHEPRI
        return {
            "store": Fact(self.store, NOTES_4_3 if lacks_mnesia else ENABLE_KHEPRI),
            "has_mirrors": Fact(False, NOTES_4_0) if lacks_mirrors else Fact(self.may_mirror, MIRRORING),
            "has_ram_nodes": Fact(False, NOTES_4_3) if lacks_mnesia else Fact(not khepri, CLUSTERING),
            "has_partition_strategies": Fact(not khepri, NOTES_4_3 if lacks_mnesia else PARTITIONS),
            "withholds_confirms_in_minority": Fact(khepri and not lacks_mnesia, INFERRED),
            "allows_transient_queues": Fact(releases.TRANSIENT_QUEUES_REFUSED.is_missing_from(name), NOTES_4_3),
            "delivery_limit": Fact(20, NOTES_4_0) if limits_deliveries else Fact(None, QUORUM),
            "waits_for_disconnected": Fact(releases.DISCONNECTED_CONSUMER_TIMEOUT.is_in(name), LOST_CONSUMER_CODE),
            "answers_for_dead_homes": Fact(releases.HANGING_DECLARATIONS.is_missing_from(name), NODE_DOWN_CODE),
            "strands_publishers": Fact(releases.CONFIRMS_AFTER_FAILOVER.is_missing_from(name), STALLED_CONFIRMS),
            "metadata_needs_majority": Fact(khepri, KHEPRI_FAQ),
            "keeps_every_exchange": Fact(khepri, EXCHANGE_RECOVERY_CODE),
            "store_is_by_default": Fact(self.store == self._default_store, FEATURE_FLAGS_CODE),
            "home_argument": Fact(home_argument, LEADER_LOCATOR_CODE),
            "forms_alone_in_time": Fact(releases.LONG_PEER_DISCOVERY.is_missing_from(name), PEER_DISCOVERY_CODE),
            "flags_change_queue_commands": Fact(releases.FLAGGED_QUEUE_COMMANDS.is_in(name), MACHINE_UPGRADE_ISSUE),
            "configured_like": Fact(self._choose_shipped_configuration(), NOTES_4_3 if khepri else FORMATION_LOCK_CODE),
        }

    def _choose_shipped_configuration(self) -> str:
        """Return the series whose configuration suits this one.

        The differences are that 3.8 has no formation lock, 4.0 no mirrors, and Khepri no partition handling.
        """
        if self.store == KHEPRI:
            return "4.3"
        if releases.MIRRORS_REMOVED.is_in(self.name):
            return "4.0"
        return REFERENCE if releases.FORMATION_LOCK.is_in(self.name) else "3.8"
