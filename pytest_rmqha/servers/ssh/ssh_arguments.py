"""Reads the arguments of an ``ssh`` command as OpenSSH does, and refuses by name what ``SshAccess`` cannot hold."""

from __future__ import annotations

import getopt
import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, get_args

from pytest_rmqha.importers.collected_model import OptionName

FLAGS = "1246ab:c:e:fgi:kl:m:no:p:qstvxAB:CD:E:F:GI:J:KL:MNO:P:Q:R:S:TVw:W:XYy"
"""All flags of ``ssh``, in the notation of getopt."""
OPTION_OF_FLAG = {
    "-B": "BindInterface",
    "-b": "BindAddress",
    "-c": "Ciphers",
    "-i": "IdentityFile",
    "-J": "ProxyJump",
    "-l": "User",
    "-m": "MACs",
    "-p": "Port",
}
OVERRIDING_FLAGS = ("-B", "-b", "-c", "-m")
"""These replace an earlier value. Otherwise the first value of an option wins."""
ADDRESS_FAMILIES = {"-4": "inet", "-6": "inet6"}
IGNORED_FLAGS = ("-2", "-A", "-a", "-C", "-e", "-k", "-M", "-q", "-S", "-T", "-t", "-v", "-X", "-x", "-Y", "-y")
IGNORED_OPTIONS = (
    "addkeystoagent",
    "batchmode",
    "challengeresponseauthentication",
    "checkhostip",
    "clearallforwardings",
    "compression",
    "connectionattempts",
    "connecttimeout",
    "controlmaster",
    "controlpath",
    "controlpersist",
    "escapechar",
    "forwardagent",
    "forwardx11",
    "forwardx11trusted",
    "gssapidelegatecredentials",
    "hashknownhosts",
    "ipqos",
    "kbdinteractiveauthentication",
    "loglevel",
    "numberofpasswordprompts",
    "passwordauthentication",
    "preferredauthentications",
    "protocol",
    "pubkeyauthentication",
    "requesttty",
    "sendenv",
    "serveralivecountmax",
    "serveraliveinterval",
    "stricthostkeychecking",
    "tcpkeepalive",
    "updatehostkeys",
    "visualhostkey",
)
"""Options that the connection sets itself, or that change neither the destination nor the keys."""
KEPT_OPTIONS = {name.lower(): name for name in get_args(OptionName)}
OPTION = re.compile(r"\s*(\w+)(?:\s*=\s*|\s+)(\S.*)", re.DOTALL)  # "Port=22", "Port 22" or "Port = 22"
NO_PROXY = "none"  # the value of ProxyJump and ProxyCommand for a direct connection
FORWARDS_TO_HOST = ("%h:%p", "[%h]:%p")


class UnsupportedArgument(Exception):
    """An argument is wrong, or has no equivalent in ``SshAccess``. The message names it."""


@dataclass
class SshSettings:
    """What the arguments so far have set. None means that no argument has set a value yet."""

    user: str | None = None
    port: str | None = None
    jump: str | None = None  # the jump hosts, or NO_PROXY
    options: dict[str, str] = field(default_factory=dict)
    identities: list[str] = field(default_factory=list)
    known_hosts: list[str] | None = None
    config: str = ""
    config_of_proxy: str | None = None
    """If a ProxyCommand became the jump host, this is that command's own ``-F``."""

    def add_arguments(self, text: str) -> None:
        flags, operands = _split_flags(_split_words(text))
        if operands:
            raise UnsupportedArgument(f"{operands[0]}, which is not an option")
        for flag, value in flags:
            self._add_flag(flag, value)

    def set_value(self, name: str, value: str) -> None:
        """Apply an option that has a single value. As in ssh, the first value wins, but identity files add up."""
        key = name.lower()
        if key == "user":
            self.user = _keep_first(self.user, value)
        elif key == "port":
            self.port = _keep_first(self.port, value)
        elif key == "proxyjump":
            self.jump = _keep_first(self.jump, value)
        elif key == "identityfile":
            self.identities.append(_make_absolute(name, value))
        elif key in KEPT_OPTIONS:
            self.options.setdefault(KEPT_OPTIONS[key], value)
        else:
            raise UnsupportedArgument(f"the option {name}")

    def to_fields(self) -> dict[str, Any]:
        """Return the settings as fields of ``SshAccess``."""
        if self.config_of_proxy not in (None, self.config):  # a jump host inherits -F, but a ProxyCommand does not
            raise UnsupportedArgument("a ProxyCommand whose -F differs from the host's")
        identities = list(dict.fromkeys(self.identities))
        optional = {"user": self.user, "port": self.port, "jump": self.jump}
        stated = {name: value for name, value in optional.items() if value is not None}
        return {
            **stated,
            "identity": identities[0] if identities else "",
            "further_identities": identities[1:],
            "ssh_config": self.config,
            "known_hosts": self.known_hosts or [],
            "options": self.options,
        }

    def _add_flag(self, flag: str, value: str) -> None:
        if flag == "-o":
            self._add_option(value)
        elif flag == "-F":
            self.config = _resolve_config(value)
        elif flag == "-J" and self.jump is not None:
            raise UnsupportedArgument("-J after another jump host or ProxyCommand, which ssh refuses")
        elif flag in ADDRESS_FAMILIES:
            self.options["AddressFamily"] = ADDRESS_FAMILIES[flag]
        elif flag in OVERRIDING_FLAGS:
            self.options[OPTION_OF_FLAG[flag]] = value
        elif flag in OPTION_OF_FLAG:
            self.set_value(OPTION_OF_FLAG[flag], value)
        elif flag not in IGNORED_FLAGS:
            raise UnsupportedArgument(f"the option {flag}")

    def _add_option(self, text: str) -> None:
        option = OPTION.fullmatch(text)
        if option is None:
            raise UnsupportedArgument(f"-o {text}, which has no value")
        name, rest = option.groups()
        key = name.lower()
        if key in IGNORED_OPTIONS:
            return
        if key == "proxycommand":
            self._add_proxy_command(rest)
            return

        values = _split_words(rest)
        if key in ("userknownhostsfile", "globalknownhostsfile") and values in ([os.devnull], ["none"]):
            return  # this is meant to turn host key checking off
        if key == "userknownhostsfile":
            if self.known_hosts is None:
                self.known_hosts = [_make_absolute(name, value) for value in values]
        elif len(values) == 1:
            self.set_value(name, values[0])
        else:
            raise UnsupportedArgument(f"the option {name} with {len(values)} values")

    def _add_proxy_command(self, command: str) -> None:
        """Take ``ssh -W %h:%p HOST`` as a jump host."""
        if self.jump == NO_PROXY:  # which of the two wins depends on the option that said none
            raise UnsupportedArgument("a ProxyCommand after a proxy of none")
        if self.jump is not None:
            return  # the first proxy wins
        if command.strip().lower() == NO_PROXY:
            self.jump = NO_PROXY
            return

        flags, destination = _split_proxy_command(command)
        jump_host = SshSettings()
        for flag, value in flags:
            if flag not in ("-W", "-N"):  # ProxyJump implies both
                jump_host._add_flag(flag, value)
        _refuse_own_settings(jump_host)
        self.jump = _format_jump(destination, jump_host)
        self.config_of_proxy = jump_host.config


def _keep_first(earlier: str | None, later: str) -> str:
    return later if earlier is None else earlier


def _split_proxy_command(command: str) -> tuple[list[tuple[str, str]], str]:
    """Return the flags and the destination of a ProxyCommand that only forwards to the host."""
    words = _split_words(command.removeprefix("exec "))
    match words:
        case ["ssh" | "/usr/bin/ssh", *arguments]:
            flags, operands = _split_flags(arguments)
            forwards = [value for flag, value in flags if flag == "-W"]
            forwards_only_to_host = len(forwards) == 1 and forwards[0] in FORWARDS_TO_HOST
            if forwards_only_to_host and len(operands) == 1:  # further operands would be a remote command
                return flags, operands[0]
    raise UnsupportedArgument("a ProxyCommand other than ssh -W %h:%p HOST")


def _refuse_own_settings(jump_host: SshSettings) -> None:
    """Raise UnsupportedArgument if a jump host has a setting that ProxyJump cannot express."""
    own_settings = list(jump_host.options)
    if jump_host.identities:
        own_settings.append("IdentityFile (-i)")
    if jump_host.known_hosts:
        own_settings.append("UserKnownHostsFile")
    if own_settings:
        raise UnsupportedArgument(f"a ProxyCommand with its own {own_settings[0]}")


def _format_jump(destination: str, jump_host: SshSettings) -> str:
    """Return the value of ProxyJump: ``gate,ops@bastion:2222`` for ``ssh -J gate -l ops -p 2222 bastion``."""
    named_user, _, host = destination.rpartition("@")
    user = _keep_first(jump_host.user, named_user)
    has_two_users = named_user and named_user != user
    if "://" in destination or has_two_users:
        raise UnsupportedArgument(f"a ProxyCommand to {destination}, which is a URI or has a second user")
    jump = f"[{host}]" if ":" in host else host
    if user:
        jump = f"{user}@{jump}"
    if jump_host.port is not None:
        jump = f"{jump}:{jump_host.port}"
    if jump_host.jump not in (None, NO_PROXY):
        jump = f"{jump_host.jump},{jump}"
    return jump


def _split_words(text: str) -> list[str]:
    try:
        return [word.strip() for word in shlex.split(text) if word.strip()]
    except ValueError:
        raise UnsupportedArgument("an unclosed quotation mark or a final backslash") from None


def _split_flags(words: Sequence[str]) -> tuple[list[tuple[str, str]], list[str]]:
    """Return the flags with their values, and the other words. ``ssh`` also reads flags after the destination."""
    try:
        flags, operands = getopt.getopt(list(words), FLAGS)
        if not operands:
            return flags, []
        destination, *rest = operands
        later_flags, command = getopt.getopt(rest, FLAGS)
    except getopt.GetoptError as error:
        dashes = "-" if len(error.opt) == 1 else "--"
        raise UnsupportedArgument(f"{dashes}{error.opt}, which is unknown or lacks its value") from None
    return [*flags, *later_flags], [destination, *command]


def _resolve_config(path: str) -> str:
    if path.lower() == "none":
        return os.devnull
    if path.startswith("~/"):
        return str(Path(path).expanduser())
    return str(Path(path).absolute())


def _make_absolute(option: str, path: str) -> str:
    """Return a path that means the same from any working directory."""
    if path.startswith("%d/"):  # ssh's token for the home folder
        path = path.replace("%d", "~", 1)
    if "%" in path or "${" in path:
        raise UnsupportedArgument(f"the option {option} with a token or a variable in its path")
    return path if path.startswith("~") else str(Path(path).absolute())
