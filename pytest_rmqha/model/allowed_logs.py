"""The log lines that a fault or a scenario is known to cause, and that the audit of the logs therefore allows."""

from __future__ import annotations

import re
from dataclasses import dataclass

from pytest_rmqha.base.user_patterns import UserPattern


@dataclass(frozen=True)
class AllowedLog:
    """A log line that a scenario causes on purpose. The pattern is matched against the line and its annotation."""

    pattern: re.Pattern[str] | UserPattern
    reason: str


# the broker ended with 1 by itself (boot failed: mnesia_check, time 1)
BOOT_RACE = AllowedLog(
    re.compile(
        r"(the broker ended with 1 by itself|Crash dump is being written).*"
        r"\(boot failed: (incompatible_feature_flags|mnesia_check), time 1\)"
    ),
    "a broker that boots at the same moment as its peers can fail once in this way; its service manager restarts it",
)
# the broker ended with 1 by itself
FULL_DISK_CRASH = AllowedLog(
    re.compile(r"the broker ended with \d+ by itself|[Cc]rash dump is being written"),
    "a broker may crash on a full disk",
)
