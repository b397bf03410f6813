"""What is known of the system on which the user's own keepalived runs, and how that keepalived then behaves.

The behaviour follows check_script_secure in keepalived's lib/notify.c. Each answer is None if it is not known.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from pytest_rmqha.model.releases import parse_version

OLDEST_KNOWN_KEEPALIVED = (2, 0)
KEEPS_COMMAND_PATH = (2, 3)
"""From this series on, keepalived runs a command under the path that was written, and inspects that path too."""
ALPINE = "Alpine"
_DEBIAN_FAMILY = re.compile(r"Debian|Ubuntu")
"""Matches in ``Ubuntu 24.04.1 LTS``."""
_OTHER_FAMILIES = re.compile(r"Red Hat|Rocky|Alma|CentOS|Oracle|Fedora|Amazon|SUSE|Alpine")
"""Matches in ``Rocky Linux 9.4 (Blue Onyx)``."""


class BalancerSystem(NamedTuple):
    """A distribution, and the version of its keepalived. What is empty is not known."""

    distribution: str = ""
    keepalived: str = ""

    @property
    def is_debian_family(self) -> bool | None:
        if _DEBIAN_FAMILY.search(self.distribution):
            return True
        return False if _OTHER_FAMILIES.search(self.distribution) else None

    @property
    def has_bash_as_sh(self) -> bool | None:
        """Whether /bin/sh is bash. Debian has dash, and Alpine BusyBox."""
        if self.is_debian_family is None:
            return None
        return not self.is_debian_family and ALPINE not in self.distribution

    @property
    def breaks_pidof(self) -> bool | None:
        """Whether keepalived follows the link from pidof to killall5, which only Debian keeps in another folder."""
        series = parse_version(self.keepalived)
        if self.is_debian_family is False or series >= KEEPS_COMMAND_PATH:
            return False
        return True if self.is_debian_family and series >= OLDEST_KNOWN_KEEPALIVED else None

    @property
    def refuses_linked_folders(self) -> bool | None:
        """Whether keepalived disables a command of root's in /bin or /sbin, because these folders are links."""
        series = parse_version(self.keepalived)
        if ALPINE in self.distribution or (series and series < KEEPS_COMMAND_PATH):
            return False
        return True if series and self.is_debian_family is not None else None
