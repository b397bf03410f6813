"""The table of RabbitMQ's release series, and of the changes that each one brought.

CONTRIBUTING.md says how to add a series. ``expectations.series`` combines the changes with a metadata store.

pytest loads this module in every project, so it imports no other module of the package.
"""

from __future__ import annotations

from datetime import date
from functools import lru_cache
from typing import NamedTuple


class Packages(NamedTuple):
    """The Debian suite that packages a release series, and also provides HAProxy and keepalived."""

    suite: str
    haproxy: str  # its release series
    permits_transient_queues: bool = False
    """Whether Debian's patch permits transient queues that are not exclusive, although upstream refuses them."""
    keepalived: str = ""  # its release series


class ReleaseSeries(NamedTuple):
    """A supported release series."""

    upgrades_to: tuple[str, ...]
    """The series that one rolling upgrade can reach (rabbitmq.com/docs/upgrade)."""
    minimum_erlang: str
    """The oldest Erlang version for the latest patch release (``ERLANG_SOURCE``). Earlier ones may accept less."""
    newest_erlang: int
    """The newest major version of Erlang that the latest patch release supports in a cluster that is upgraded."""
    end_of_support: date
    """The last day of commercial support, as published in January 2027. Community support ends earlier."""
    support_source: str = "https://www.rabbitmq.com/release-information"
    minimum_patch: str = ""
    """The oldest patch release that can be upgraded to the next series, if not all can (rabbitmq.com/docs/upgrade)."""
    earlier_erlang_limits: tuple[tuple[str, int], ...] = ()
    """The patch releases that raised ``newest_erlang``, the latest first, each with the limit before it."""
    packages: Packages | None = None
    """What its images are built from. Without packages, the brokers use the official image."""


class SeriesChange(NamedTuple):
    """A behaviour that one series introduced. Every later series has it too, even one that is not known yet."""

    first_series: str

    def is_in(self, version: str) -> bool:
        """Return whether a series or a full version has the change. Return False if the version is not stated."""
        return parse_version(version) >= parse_version(self.first_series)

    def is_missing_from(self, version: str) -> bool:
        """Return whether a series or a full version precedes the change. Return False if the version is not stated."""
        return bool(parse_version(version)) and not self.is_in(version)


class PatchChange(NamedTuple):
    """A behaviour that came with a patch release of one or more series. Every later series has it too."""

    first_releases: tuple[str, ...]
    """The oldest first."""

    def is_in(self, version: str) -> bool:
        """Return whether a version has the change. A series stands for its latest release."""
        release = parse_release(version)
        for first in self.first_releases:
            if parse_version(first) == parse_version(version):
                return len(release) < 3 or release >= parse_release(first)
        return release > parse_release(self.first_releases[-1])


@lru_cache(maxsize=256)  # every comparison of two series needs it
def parse_version(version: str) -> tuple[int, ...]:
    """Return (major, minor) of a version for comparison, or an empty tuple if it has none."""
    parts = version.split(".")[:2]
    if len(parts) != 2 or not all(part.isdecimal() for part in parts):
        return ()
    return tuple(int(part) for part in parts)


def parse_release(version: str) -> tuple[int, ...]:
    """Return all numbers of a version for comparison, such as (3, 11, 18)."""
    return tuple(int(part) for part in version.split(".") if part.isdecimal())


ERLANG_SOURCE = "https://www.rabbitmq.com/docs/which-erlang"
FORMER_TABLE = "https://github.com/rabbitmq/rabbitmq-website/blob/f805c422d3a7/release-information/versions.md"
RELEASES = {
    "3.8": ReleaseSeries(
        upgrades_to=("3.9",),
        minimum_erlang="23.2",
        newest_erlang=24,
        end_of_support=date(2022, 7, 31),
        support_source=FORMER_TABLE,
        packages=Packages("bullseye", haproxy="2.2", keepalived="2.1"),
    ),
    "3.9": ReleaseSeries(
        upgrades_to=("3.10",),
        minimum_erlang="24.3.4.2",
        newest_erlang=25,
        end_of_support=date(2023, 7, 31),
        support_source=FORMER_TABLE,
    ),
    "3.10": ReleaseSeries(
        upgrades_to=("3.11",),
        minimum_erlang="24.3.4.8",
        newest_erlang=25,
        end_of_support=date(2023, 12, 31),
        packages=Packages("bookworm", haproxy="2.6", keepalived="2.2"),
    ),
    "3.11": ReleaseSeries(
        upgrades_to=("3.12",),
        minimum_erlang="25.0",
        newest_erlang=25,
        end_of_support=date(2024, 6, 30),
        minimum_patch="3.11.18",
    ),
    "3.12": ReleaseSeries(
        upgrades_to=("3.13",),
        minimum_erlang="25.0",
        newest_erlang=26,
        end_of_support=date(2025, 6, 30),
    ),
    "3.13": ReleaseSeries(
        upgrades_to=("4.0", "4.1", "4.2"),
        minimum_erlang="26.0",
        newest_erlang=26,
        end_of_support=date(2029, 12, 31),
    ),
    "4.0": ReleaseSeries(
        upgrades_to=("4.1", "4.2"),
        minimum_erlang="26.2",
        newest_erlang=27,
        end_of_support=date(2026, 9, 30),
        packages=Packages("trixie", haproxy="3.0", keepalived="2.3"),
    ),
    "4.1": ReleaseSeries(
        upgrades_to=("4.2",),
        minimum_erlang="26.2",
        newest_erlang=27,
        end_of_support=date(2027, 4, 30),
    ),
    "4.2": ReleaseSeries(
        upgrades_to=("4.3", "4.4"),
        minimum_erlang="27.0",
        newest_erlang=27,
        end_of_support=date(2030, 6, 30),
    ),
    "4.3": ReleaseSeries(
        upgrades_to=("4.4",),
        minimum_erlang="27.0",
        newest_erlang=29,
        end_of_support=date(2028, 4, 30),
        earlier_erlang_limits=(("4.3.7", 28), ("4.3.6", 27)),
        packages=Packages("forky", haproxy="3.2", keepalived="2.3", permits_transient_queues=True),
    ),
    "4.4": ReleaseSeries(
        upgrades_to=(),
        minimum_erlang="27.0",
        newest_erlang=29,
        end_of_support=date(2028, 10, 31),
    ),
}
SERIES = tuple(RELEASES)
PACKAGED = {name: release.packages for name, release in RELEASES.items() if release.packages}
EXPIRING_SUITES = ("forky",)
"""The Debian suites whose release file may have expired on a frozen mirror."""
REFERENCE = "3.10"
"""The default release series, whose configuration is the reference."""

MNESIA = "mnesia"
KHEPRI = "khepri"
STORES = (MNESIA, KHEPRI)

STREAMS = SeriesChange("3.9")
FORMATION_LOCK = SeriesChange("3.9")
IMAGE_KEEPS_SETTINGS = SeriesChange("3.9")
"""Earlier, the official entrypoint can write its defaults into rabbitmq.conf, where they cannot be hidden."""

SAFE_DEAD_LETTERING = SeriesChange("3.10")
CLUSTER_SIZE_HINT = SeriesChange("3.10")
"""Late patches of 3.8 and 3.9 have it too (rabbitmq-server 3635)."""
EVALUATED_ADVANCED_CONFIG = SeriesChange("3.10")
"""From 3.10.6, advanced.config may have expressions (rabbit_prelaunch_file.erl)."""
NO_DEFAULT_USER = SeriesChange("3.10")
"""No default user or vhost is created, even if it is the management plugin that loads definitions."""

STRICT_JSON = SeriesChange("3.11")
HANGING_DECLARATIONS = SeriesChange("3.11")
"""Declaring a queue whose only node is down hangs, instead of being refused."""
OPTIONAL_QUEUE_FLAGS = SeriesChange("3.11")
"""A queue's definition needs neither ``durable`` nor ``auto_delete`` (``add_queue_int``)."""
UNMEASURED_MIRROR_SYNC = SeriesChange("3.11")
"""That classic queues of version 1 sync before they confirm was measured on 3.10.8, but on nothing later."""

KHEPRI_PREVIEW = SeriesChange("3.13")
"""Brokers can run on Khepri, although ``--rmq-store`` offers it only with ``KHEPRI_SUPPORTED``."""
LONG_PEER_DISCOVERY = SeriesChange("3.13")
EXCLUSIVE_QUEUES_OUTLAST_PARTITIONS = SeriesChange("4.2")
"""With Khepri, the majority no longer deletes the exclusive queues of an isolated broker (rabbitmq-server 14573)."""

BLANK_MEMBER_REJECTED = SeriesChange("3.13")
"""Peer discovery cannot rejoin a member that has lost its data, until ``BLANK_MEMBER_REJOINS``."""
MIRRORS_MISS_BOOTING_BROKERS = SeriesChange("3.12")
"""A mirrored queue that is declared or recovered gets no mirror on a broker that is still booting (3.12.13, 3.13.7)."""
READABLE_DELIVERY_LIMITS = SeriesChange("3.13")
QUOTE_STRIPPING = SeriesChange("3.13")
"""Single quotes in rabbitmq.conf are stripped since 3.13.7, which ships cuttlefish 3.4.0 (release notes)."""
VHOST_REQUIRED = SeriesChange("3.13")
"""A single-vhost export is rejected at boot (``any_orphaned_in_doc``), also by later patches of 3.11 and 3.12."""

MIRRORS_REMOVED = SeriesChange("4.0")
CLASSIC_QUEUES_V1_REMOVED = SeriesChange("4.0")
BUILT_IN_AMQP_1_0 = SeriesChange("4.0")
KHEPRI_SUPPORTED = SeriesChange("4.0")
DEFAULT_DELIVERY_LIMIT = SeriesChange("4.0")
NEW_DEFAULT_LIMITS = SeriesChange("4.0")
"""The defaults of the memory watermark and of the size of a message have changed."""
LEADER_LOCATOR = SeriesChange("4.0")
CONFIRMS_AFTER_FAILOVER = SeriesChange("4.0")
FLAGGED_QUEUE_COMMANDS = SeriesChange("4.0")
UNSYNCED_CLASSIC_QUEUES = SeriesChange("4.0")
FASTER_BOOT = SeriesChange("4.0")
"""Brokers boot and rejoin sooner, and a stack needs fewer cores."""

KUBERNETES_WITHOUT_API = SeriesChange("4.1")
"""The plugin joins the peer ending in ``-0`` without an API call (rabbit_peer_discovery_k8s.erl)."""
BLANK_MEMBER_REJOINS = SeriesChange("4.1")
"""Such a member asks its peers to forget it, and joins again (rabbitmq-server 13643)."""
BLANK_MEMBER_FIX = "4.0.8"
"""The first release with that change."""
VALIDATED_RAFT_LOG = SeriesChange("4.1")
"""A follower applies only entries that it has compared with the leader's log. So does ``RAFT_LOG_FIX``."""
RAFT_LOG_FIX = "4.0.7"
"""The first release with Ra's pull request 508. The faulty code of ``handle_follower`` is the same in 3.x."""

KHEPRI_STABLE = SeriesChange("4.2")
"""Khepri is the default, and enabling all stable feature flags moves a cluster to it."""
OPTIONAL_EXCHANGE_FLAGS = SeriesChange("4.2")
"""An exchange's definition needs neither ``durable`` nor ``auto_delete`` (``add_exchange_int`` in 4.2.2)."""
BOM_ACCEPTED_BY_LATE_PATCHES = SeriesChange("4.2")

BOM_ACCEPTED = SeriesChange("4.3")
"""Definitions may begin with a byte order mark (rabbit_json.erl)."""
AMQP_1_0_PROXY_REMOVED = SeriesChange("4.3")
"""A cluster that had the plugin of 3.x must have been restarted since ``rabbitmq_4.0.0`` was enabled."""
MNESIA_REMOVED = SeriesChange("4.3")
CLASSIC_ARGUMENTS_REFUSED = SeriesChange("4.3")
"""By default, a queue cannot be declared with a master locator, nor at all with ``x-queue-version`` 1."""
TRANSIENT_QUEUES_REFUSED = SeriesChange("4.3")
DISCONNECTED_CONSUMER_TIMEOUT = SeriesChange("4.3")
EXPORT_WITHOUT_INTERNAL_EXCHANGES = SeriesChange("4.3")
STRICT_PRIORITIES = SeriesChange("4.3")
"""See https://www.rabbitmq.com/docs/quorum-queues#priorities."""

FEWER_CHANNELS = PatchChange(("4.4.1",))
"""The default of ``channel_max`` is 256 in place of 2047 (deps/rabbit/Makefile)."""
PERMISSIONS_CLOSE_CONNECTIONS = PatchChange(("4.3.9", "4.4.2"))
"""Any change of a user's permissions in a vhost closes its connections to that (rabbitmq-server 18443)."""
