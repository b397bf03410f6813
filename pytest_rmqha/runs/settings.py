"""What a run was asked to do, read by the table of ``options``.

Precedence: option ``--rmq-x``, environment ``RMQ_X``, ini ``rmq_x``, default. Each value remembers which it was.
"""

from __future__ import annotations

import os
import random
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any

from pytest_rmqha.config.source import shipped
from pytest_rmqha.config.source import shipped as config_shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import LINES, Line, stretches
from pytest_rmqha.runs import parsers as values
from pytest_rmqha.runs.options import KNOBS as KNOBS
from pytest_rmqha.runs.options import LANGUAGES as LANGUAGES
from pytest_rmqha.runs.options import PROFILES as PROFILES
from pytest_rmqha.runs.options import WHEN as WHEN
from pytest_rmqha.runs.options import Knob as Knob
from pytest_rmqha.runs.parsers import Shard
from pytest_rmqha.topology import Topology

DEFAULT = "default"
WITHOUT_MIRRORS = "4.0"
OF_IMAGE = "read off "
"""How the source of a line begins that an image has told."""


@dataclass(frozen=True)
class Settings:
    """Checked values, one field a knob; ``sources``: name -> "option", "environment RMQ_X", "ini" or "default".

    ``upgrade_line``: the line that ``upgrade_to`` stands for, once its image was looked at; empty where that is not known.
    """

    topology: str
    version: str
    store: str | None
    image: str | None
    upgrade_to: str | None
    balancer_image: str | None
    client_image: str | None
    toxiproxy_image: str | None
    config: Path | None
    config_base: Path | None
    agreement: Path | None
    profile: str
    seed: int
    deadline: float | None
    keep: str
    reuse: str | None
    reports: Path
    budget_scale: float
    dump: str
    shard: Shard | None
    resume: str | None
    lang: str
    plan: bool
    sources: Mapping[str, str]
    upgrade_line: str = ""

    @property
    def line(self) -> Line:
        """The RabbitMQ line on its metadata store. UserInputError as ``refuse_other_store`` has it."""
        self.refuse_other_store()
        return Line(self.version, self.store or "")

    def refuse_other_store(self) -> None:
        """UserInputError where the line can't run on the store that was asked for."""
        line = Line(self.version)
        if self.store and self.store not in line.stores:
            source = self.sources["store"]
            both = stretches([name for name in LINES if len(Line(name).stores) > 1])
            raise UserInputError(
                {"option": "--rmq-store", "ini": "ini rmq_store"}.get(source, source),
                f"{self.store} with RabbitMQ {line.name}",
                f"{line.store}, the only metadata store of that line",
                f"leave it out, or take one of the lines {both}, which run on both",
            )

    @property
    def files_like(self) -> str:
        """The line whose reference files the brokers get. Before an upgrade to a line without mirrored queues these have no mirrors
        any more: whoever upgrades has moved them.
        """
        loses_mirrors = self.line.has_mirrors and self.upgrade_line and not Line(self.upgrade_line).has_mirrors
        return WITHOUT_MIRRORS if loses_mirrors else self.line.configured_like

    @property
    def topology_name(self) -> str:
        return Path(self.topology).stem if self.topology_is_own else self.topology

    @property
    def topology_file(self) -> Path:
        return Path(self.topology) if self.topology_is_own else shipped.topology_file(self.topology)

    @property
    def topology_is_own(self) -> bool:
        """Whether somebody brought the compose file."""
        return self.topology not in shipped.topologies()

    @property
    def is_reference(self) -> bool:
        """Whether this is our own stack with our own configuration: demonstrations and variants run on no other."""
        return self.config is None and not self.topology_is_own

    def seed_of(self, nodeid: str) -> str:
        """What one test's random numbers begin with: the same in each run with this seed, whatever else runs."""
        return f"{self.seed} {nodeid}"

    def as_dict(self) -> dict[str, dict[str, object]]:
        """name -> value and source, JSON-able, for the manifest."""
        plain: dict[str, dict[str, object]] = {}
        for knob in KNOBS:
            value = getattr(self, knob.name)
            plain[knob.name] = {
                "value": str(value) if isinstance(value, Path | Shard) else value,
                "source": self.sources[knob.name],
            }
        return plain

    def header(self) -> list[str]:
        """Topology and seed always, every other value when it is not the default; each with its source."""
        shown = [
            f"{knob.name} {getattr(self, knob.name)} ({self.sources[knob.name]})"
            for knob in KNOBS
            if knob.name in ("topology", "seed") or self.sources[knob.name] != DEFAULT
        ]
        return ["rmqha: " + ", ".join(shown)]

    def rerun_command(self, arguments: Sequence[str], program: str = "pytest") -> str:
        """A command line that repeats this run: ``arguments`` as given, the environment's part and the seed."""
        words = [
            f"{knob.environment}={shlex.quote(str(getattr(self, knob.name)))}"
            for knob in KNOBS
            if self.sources[knob.name].startswith("environment") and knob.name != "seed"
        ]
        program = "rmqha run --" if os.environ.get("RMQHA_RUNNER") else program
        words += [program, *(shlex.quote(argument) for argument in arguments)]
        if self.sources["seed"] != "option":
            words.append(f"--rmq-seed={self.seed}")
        return " ".join(words)


Ask = Callable[[Knob], str | None]


def resolve(
    option: Ask,
    environment: Mapping[str, str],
    ini: Ask,
    *,
    here: Path,
    beside_ini: Path,
    draw: Callable[[], int] | None = None,
) -> Settings:
    """Reads every knob from the first place that sets it; UserInputError for the first bad value."""
    found: dict[str, Any] = {}
    sources: dict[str, str] = {}
    for knob in KNOBS:
        text, source, label = _first(knob, option, environment, ini)
        sources[knob.name] = source
        if knob.name == "seed" and source == DEFAULT:
            found["seed"] = (draw or _draw)()
            continue
        try:
            found[knob.name] = knob.read(text, beside_ini if source == "ini" else here)
        except values.BadValue as bad:
            raise UserInputError(label, text, bad.allowed, bad.remedy) from None
        except OSError as error:
            remedy = f"give this user the right to it: {error.filename}: {error.strerror}"
            raise UserInputError(label, text, "a place that this user can look at", remedy) from None
    more = {"sources", "upgrade_line"}
    assert set(found) | more == {field.name for field in fields(Settings)}, "table and dataclass differ"
    return Settings(**found, sources=sources)


def _first(knob: Knob, option: Ask, environment: Mapping[str, str], ini: Ask) -> tuple[str, str, str]:
    """(text, source, what an error calls it)"""
    given = option(knob)
    if given is not None:
        return given, "option", knob.option
    if environment.get(knob.environment):
        return (
            environment[knob.environment].strip(),
            f"environment {knob.environment}",
            f"environment {knob.environment}",
        )
    written = ini(knob)
    if written:
        return written.strip(), "ini", f"ini {knob.ini}"
    return knob.default, DEFAULT, f"default of {knob.option}"


def _draw() -> int:
    return random.SystemRandom().randrange(1, 2**31)


def image_overrides(settings: Settings, topology: Topology) -> dict[str, str]:
    """role -> image, of those that were named: by an option, or else by the compose file."""
    return dict(topology.images) | _images_named(settings)


def images_stated(settings: Settings, topology: Topology) -> list[tuple[str, str]]:
    """(role, image) of those that are taken from the compose file."""
    return [(role, image) for role, image in topology.images if role not in _images_named(settings)]


def _images_named(settings: Settings) -> dict[str, str]:
    named = {
        "broker": settings.image,
        "balancer": settings.balancer_image,
        "client": settings.client_image,
        "toxiproxy": settings.toxiproxy_image,
    }
    return {role: image for role, image in named.items() if image}


def configuration_folders(settings: Settings) -> list[Path]:
    """What is read for each member, later ones winning: the reference, the line's, the topology's, the user's."""
    shipped = config_shipped.compose_folder()
    folders = [
        shipped / "reference",
        *(shipped / name for name in (f"lines/{settings.files_like}", settings.topology_name)),
    ]
    return [*folders, settings.config] if settings.config is not None else folders
