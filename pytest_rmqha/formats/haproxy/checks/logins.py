"""Finds the users as which HAProxy's health checks log in to the management API."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.haproxy.parser import Directive, Section, read_balancer_sections

MEMBER_USER = "cluster-member"
"""The user of the membership check. No file creates it, so a broker that starts with an empty disk rejects it."""
MEMBER_TAG = "management"
"""The least that a user needs to log in to the management API."""
WRITING_USER = "balancer-check"
"""The user of the check that writes to the metadata store."""
WRITING_LOGIN_VARIABLE = "BROKER_CHECK"
"""Holds that user's login in the manual's form of the check."""
CHECK_USER_TAGS = {MEMBER_USER: MEMBER_TAG, WRITING_USER: "policymaker"}

_BASIC_LOGIN = re.compile(r"\bBasic\s+(?P<encoded>[A-Za-z0-9+/]+=*)")
"""Matches ``Basic Z3Vlc3Q6Z3Vlc3Q=``."""


@dataclass(frozen=True)
class CheckLogin:
    user: str
    password: str = field(repr=False)


def list_check_directives(section: Section) -> list[Directive]:
    """Return the lines of a section's health check. HAProxy ignores steps whose ``option`` is missing."""
    directives = section.find_all("option", "httpchk")
    if directives:
        directives += section.find_all("http-check")
    if section.find_last("option", "tcp-check"):
        directives += section.find_all("tcp-check")
    return directives


def list_check_lines(section: Section) -> list[str]:
    return [" ".join(directive.words) for directive in list_check_directives(section)]


def list_check_logins(section: Section) -> Iterator[CheckLogin]:
    """Yield the logins that the section's checks state. One in a variable without a value is left out."""
    for line in list_check_lines(section):
        for header in _BASIC_LOGIN.finditer(line):
            try:
                user, separator, password = base64.b64decode(header["encoded"]).decode().partition(":")
            except (binascii.Error, UnicodeDecodeError):
                continue
            if separator:
                yield CheckLogin(user, password)


def find_login(balancers: Iterable[Sequence[ConfigFile]], user: str) -> CheckLogin | None:
    """Return the first login as this user in the files of these balancers, or in a variable that they set."""
    for files in balancers:
        for section in read_balancer_sections(files, get_member(files).environment):
            for login in list_check_logins(section):
                if login.user == user:
                    return login
    return None
