"""A rule by which a line of a configuration file is suspect when a measure is broken. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.rules import harm
from pytest_rmqha.config.rabbitmq.definitions import Entry
from pytest_rmqha.expectations.line import Line

PORTS = "AMQP_PORTS"
NOTIFIED = "notify*.sh"
"""As ``file``: each script that keepalived calls when something has happened, whatever its name."""


@dataclass(frozen=True)
class Rule:
    """A line of ``file`` that matches ``shows`` is suspect; with ``unless`` a file without such a line is suspect itself.

    ``file``: keepalived.conf and haproxy.cfg stand for all that their programs read, rabbitmq.conf for what is in force of a
    broker's settings, in whatever file and language, definitions.json for what the broker loads, whatever its name. ``shows``
    may be empty, then only the absence counts. ``why`` says what the line does to the measure. ``given``: only where such a
    line is in force, too, ``without``: only where none is. ``amqp``: only the sections of a haproxy.cfg that serve AMQP
    count, and what they inherit. ``harms``: only a line counts whose value can do what ``why`` says; ``usual``: the line that
    holds where ``unless`` is not stated, and is asked for then. ``needs``: the fact of a RabbitMQ line (``expectations.line``)
    without which it does nothing. ``entries``: of definitions, a section and the test of its entries; only those that pass it count.
    """

    file: str
    shows: str = ""
    why: str = ""
    unless: str = ""
    given: str = ""
    without: str = ""
    amqp: bool = False
    harms: harm.Harms | None = None
    usual: str = ""
    needs: str = ""
    entries: tuple[str, Callable[[Entry, Context], bool]] | None = None

    def of_ports(self, ports: Iterable[int]) -> Rule:
        """With the ports where the brokers listen for AMQP, for which ``AMQP_PORTS`` stands in a pattern."""
        either = "|".join(map(str, ports))
        return replace(self, shows=self.shows.replace(PORTS, either), unless=self.unless.replace(PORTS, either))

    def means_something_to(self, line: Line) -> bool:
        return not self.needs or line.facts[self.needs].value is True
