"""The parts of the network that both importers derive alike: subnets, free addresses, and what keepalived states."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network

from pytest_rmqha.config.deployment.overrides import INTERFACE
from pytest_rmqha.config.keepalived.parser import Statement, parse_statements, read
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError

DEFAULT_SUBNET, DEFAULT_INTERFACE = IPv4Network("198.18.60.0/24"), "eth0"
LONGEST_PREFIX, SHORTEST_PREFIX, FIRST_HOST = 24, 8, 11


def is_host_address(text: str) -> bool:
    return is_ipv4(text) and not text.startswith(("127.", "0."))


class AddressPool:
    """The subnets of the ``stated`` addresses, which map to their prefix lengths. New addresses come from the first."""

    def __init__(self, stated: Mapping[str, int | None], reserved: Iterable[str] = ()) -> None:
        found: list[IPv4Network] = []
        for address, length in stated.items():
            prefix = max(min(length or LONGEST_PREFIX, LONGEST_PREFIX), SHORTEST_PREFIX)
            while not any(IPv4Address(address) in subnet for subnet in found):
                subnet = IPv4Network((address, prefix), strict=False)
                if IPv4Address(address) in (subnet[0], subnet[-1]) and prefix > SHORTEST_PREFIX:
                    prefix -= 1  # the real subnet must be larger
                else:
                    found = [subnet if one.subnet_of(subnet) else one for one in found] + [subnet]
        self.subnet, *others = dict.fromkeys(found or [DEFAULT_SUBNET])
        self.other_subnets = tuple(map(str, others))
        self._near = IPv4Network((next(iter(stated), self.subnet[0]), LONGEST_PREFIX), strict=False)
        self._taken = {*stated, *reserved}

    def take(self, first: int = FIRST_HOST) -> str:
        for address in (str(self._near[at]) for at in range(first, 255)):
            if address not in self._taken:
                self._taken.add(address)
                return address
        raise UserInputError(f"subnet {self.subnet}", "no free address", "a few for the run", "shorten the hosts files")


def read_instances(files: Sequence[ConfigFile], host: str | None) -> list[Statement]:
    """Return the statements of a host's VRRP instances."""
    found = parse_statements(read(files, host).lines)
    return [one for one in found if one.block and one.block[0].startswith("vrrp_instance")]


def list_vips(statements: Iterable[Statement]) -> dict[str, int | None]:
    """Return each virtual address with its prefix length, if that is stated."""
    blocks = (("virtual_ipaddress",), ("virtual_ipaddress_excluded",))
    parts = (one.words[0].partition("/") for one in statements if one.block[1:] in blocks)
    return {address: int(prefix) if prefix.isdecimal() else None for address, _, prefix in parts}


def list_sources(statements: Iterable[Statement]) -> list[str]:
    return [word for one in statements if one.words[0].endswith("cast_src_ip") for word in one.words[1:2]]


def find_interface(host: str, stated: str, statements: Iterable[Statement]) -> str:
    """Return the host's one interface. Raise UserInputError if keepalived needs several."""
    names = [stated]
    for one in statements:
        names += one.words[1:2] if one.words[0] == "interface" else []
        names += one.words[:1] if one.block[1:] == ("track_interface",) else []
        names += one.words[one.words.index("dev") + 1 :][:1] if "dev" in one.words else []
    found = [name for name in dict.fromkeys(names) if name not in ("", "lo")] or [DEFAULT_INTERFACE]
    what = f"network interfaces of {host}"
    if len(found) > 1:
        remedy = "test a copy of keepalived.conf that names only the interface on which clients reach RabbitMQ"
        raise UserInputError(what, " and ".join(found), "one, because a run has one network", remedy)
    if not INTERFACE.fullmatch(found[0]):
        raise UserInputError(what, found[0], "a name such as ens192", "write the server's own")
    return found[0]
