"""What decides whether a line does harm besides the line itself: the other files of its member, and the whole stack. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.config.bound import EVERYWHERE, bound_by
from pytest_rmqha.config.broker_settings import Settings, settings_of
from pytest_rmqha.config.config_file import ConfigFile, MemberFiles, haproxy_text, member_of
from pytest_rmqha.config.haproxy_cfg import (
    PROXIES,
    Lines,
    Section,
    Server,
    backends_of,
    lines_for,
    sections_in,
    serving_amqp,
    words_by_line,
)
from pytest_rmqha.config.haproxy_words import typed, words_of
from pytest_rmqha.config.keepalived_conf import ReadLine, read, statements
from pytest_rmqha.config.listens import binds, is_open
from pytest_rmqha.config.origin import Files
from pytest_rmqha.config.served import servers_elsewhere
from pytest_rmqha.config.vrrp import VrrpInstance
from pytest_rmqha.config.whole_stack import WholeStack


@dataclass(frozen=True)
class Context:
    """``own``: the files of the member whose lines are judged."""

    stack: WholeStack
    own: Files

    @cached_property
    def settings(self) -> Settings:
        return settings_of(self.own)

    @cached_property
    def sections(self) -> list[Section]:
        """Of the member's haproxy."""
        cfg = haproxy_text(self.own)
        return sections_in(cfg, member_of(self.own).environment) if cfg else []

    @cached_property
    def passed_sections(self) -> list[Section]:
        """Those of the member's haproxy that clients of AMQP pass, who come by address and to one port of the VIP."""
        fronts = [section for section in self.sections if section.kind in PROXIES and is_open(section)]
        theirs = [section for section in fronts if binds(section, self.stack.amqp_at_vip)]
        used = {name for section in theirs for name in backends_of(section)}
        others = [section for section in fronts if section not in theirs and section.name not in used]
        elsewhere = {name for section in others for name in backends_of(section)} - used
        return [s for s in self.sections if not theirs or (s not in others and s.name not in elsewhere)]

    @cached_property
    def _serving(self) -> list[Section]:
        """Those that serve AMQP to these clients."""
        serving = serving_amqp(self.sections, self.stack.amqp)
        return [section for section in serving if section in self.passed_sections] or serving

    @cached_property
    def haproxy(self) -> Sequence[tuple[ConfigFile, Lines, Lines]]:
        """What the member's haproxy reads, each line typed as it is understood: all of them, and those that serve AMQP."""
        cfg = haproxy_text(self.own)
        read_as = {number: typed(words) for number, words in words_by_line(self.sections).items() if words}
        serving = lines_for(self._serving, self.sections) if self._serving else [*read_as.items()]
        lines = [(number, read_as[number]) for number, _ in serving if number in read_as]
        return [(cfg, [*read_as.items()], lines)] if cfg else []

    @cached_property
    def expects_an_answer(self) -> bool:
        """Whether the member's haproxy looks at what a broker answers to its check."""
        asked = ("tcp-check expect", "http-check expect", "option httpchk", "type httpchk")
        return any(line.startswith(asked) for _, _, serving in self.haproxy for _, line in serving)

    @cached_property
    def amqp_servers(self) -> list[Server]:
        """Those for AMQP of the member's haproxy; all of them where nobody can tell which ones are."""
        return [server for section in self._serving or self.sections for server in section.servers]

    @cached_property
    def elsewhere(self) -> frozenset[str]:
        """ "backend/server" of what the member's haproxy has for services that are none of the brokers'."""
        stack = self.stack
        ports = {*stack.amqp, *stack.management}
        return servers_elsewhere(self.own, member_of(self.own).environment, stack.hosts, ports, stack.answering)

    def server_in(self, line: str) -> Server | None:
        words = words_of(line)
        return next((server for server in self.amqp_servers if server.words == words), None)

    @cached_property
    def reached_ports(self) -> frozenset[int | None]:
        """Where the member's haproxy listens for clients of a VIP, whoever holds it."""
        vips = {vip for one, _ in self.stack.instances for vip in one.vips}
        bound = bound_by(self.own, member_of(self.own).environment)
        return frozenset(one.port for one in bound if one.host.strip("[]") in {*EVERYWHERE, "::", *vips})

    @cached_property
    def instances(self) -> tuple[VrrpInstance, ...]:
        return tuple(one for one, files in self.stack.instances if files is self.own)

    @cached_property
    def keepalived(self) -> tuple[Sequence[ConfigFile], Sequence[ReadLine]]:
        """The files that the member's keepalived reads, and their lines without those of checks that nobody tracks."""
        reading = read(self.own, member_of(self.own).host)
        unused = {line for vrrp, files in self.stack.balancers if files is self.own for line in vrrp.unused}
        return reading.files, [line for line in reading.lines if line not in unused]

    @cached_property
    def paces(self) -> list[tuple[frozenset[str], float]]:
        """Of each check of the member's keepalived: its lines, and how many seconds may pass until it has failed."""
        found: dict[str, dict[str, tuple[str, str]]] = {}
        for one in statements(self.keepalived[1]):
            if one.block and one.block[0].startswith("vrrp_script") and len(one.words) > 1:
                found.setdefault(one.block[0], {})[one.words[0]] = (one.line.text, one.words[1])
        return [(frozenset(text for text, _ in stated.values()), _pace(stated)) for stated in found.values()]

    def partners(self, instance: VrrpInstance) -> list[tuple[VrrpInstance, MemberFiles]]:
        """The instances of other balancers that share an address with it, or its name where it has none here."""
        others = [(one, member_of(files)) for one, files in self.stack.instances if files is not self.own]
        return [
            (one, files)
            for one, files in others
            if one.vips & instance.vips or (one.name == instance.name and not instance.vips)
        ]


def _pace(stated: dict[str, tuple[str, str]]) -> float:
    """keepalived's own is one look a second, and one that fails is enough (vrrp_parser.c)."""
    numbers = {key: float(value) for key, (_, value) in stated.items() if re.fullmatch(r"\d+(\.\d*)?", value)}
    interval = numbers.get("interval", 1.0)
    return interval * numbers.get("fall", 1.0) + numbers.get("timeout", interval)
