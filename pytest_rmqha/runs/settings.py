"""The settings of a run, each with its source.

Precedence: option ``--rmq-x``, environment variable ``RMQ_X``, ini key ``rmq_x``, default.
"""

from __future__ import annotations

import math
import random
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.backends.containers.images.spec import ImageSpec, image_specs
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import SERIES, Line, find_series, find_unknown_series, format_series
from pytest_rmqha.runs.options import LANGUAGES as LANGUAGES
from pytest_rmqha.runs.options import OPTIONS as OPTIONS
from pytest_rmqha.runs.options import PROFILES as PROFILES
from pytest_rmqha.runs.options import WHEN as WHEN
from pytest_rmqha.runs.options import Option as Option
from pytest_rmqha.runs.parsers import BadValue, ShardSelection
from pytest_rmqha.topology import Topology

KNOBS = OPTIONS  # public alias
DEFAULT = "default"
WITHOUT_MIRRORS = "4.0"
NEVER_EMPTY = (
    *("deployment", "config", "app", "agreement", "image", "balancer_image", "store", "upgrade_to", "campaign"),
    *("replay", "scenario", "servers", "confirm", "client_host", "also_affect", "ssh_config"),
)
"""Without a value, as from an unset shell variable, these options would test something other than what was meant."""
CONSENT = ("confirm", "allow_clients", "also_affect")
ONLY_WITH_SERVERS = (*CONSENT, "client_host", "no_reboot", "ssh_config")
WITH_SERVERS = (
    *("servers", *ONLY_WITH_SERVERS, "version", "store", "agreement", "profile", "scenario", "seed", "deadline"),
    *("reports", "budget_scale", "dump", "lang", "plan", "disks"),
)
OF_IMAGE = "detected from "
"""The prefix of the source of a release series that was detected from an image or a deployment."""


@dataclass(frozen=True)
class Settings:
    """Validated values, one field per option.

    ``sources`` maps each name to "option", "environment RMQ_X", "ini" or "default". ``upgrade_line`` is the release
    series of ``upgrade_to``; it is empty until the image has been inspected. ``unknown_series`` is the brokers' real series
    if it is not a known one; ``version`` is then the series whose expectations are assumed. ``uses_official_image`` is set
    if the official broker image takes the place of Debian's build.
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
    shard: ShardSelection | None
    resume: str | None
    lang: str
    plan: bool
    sources: Mapping[str, str]
    upgrade_line: str = ""
    deployment: Path | None = None
    app: Path | None = None
    rollout: bool = False
    campaign: float | None = None
    replay: Path | None = None
    shrink: float | None = None
    scenario: str | None = None
    disks: str = "auto"
    campaign_disks: bool = False
    servers: Path | None = None
    confirm: str | None = None
    allow_clients: bool = False
    client_host: str | None = None
    also_affect: str | None = None
    no_reboot: bool = False
    ssh_config: Path | None = None
    unknown_series: str = ""
    uses_official_image: bool = False

    @property
    def broker_series(self) -> str:
        """The release series that the brokers must run."""
        return self.unknown_series or self.version

    @property
    def is_series_assumed(self) -> bool:
        """Whether the user's files run on the default series. This is known once the series is resolved."""
        return not self.is_reference and self.sources["version"] == DEFAULT

    def with_version(self, version: str) -> Settings:
        """Return the settings for brokers of this version, which must not be older than every known series."""
        return replace(self, version=find_series(version) or version, unknown_series=find_unknown_series(version))

    @property
    def line(self) -> Line:
        """The release series with its metadata store. Raises UserInputError if the two do not match."""
        self.refuse_other_store()
        return Line(self.version, self.store or "")

    def refuse_unknown_series(self) -> None:
        """Raise UserInputError for a series without shipped images and files."""
        if self.unknown_series:
            raise UserInputError(
                f"RabbitMQ version ({self.sources['version']})",
                self.unknown_series,
                f"one of the release series {', '.join(SERIES)}, or an image of your own",
                f"name an image of RabbitMQ {self.unknown_series} with --rmq-image, "
                f"or test another series with --rmq-version={self.version}",
            )

    def refuse_other_store(self) -> None:
        """Raise UserInputError if the release series does not support the requested metadata store."""
        line = Line(self.version)
        if self.store and self.store not in line.stores:
            source = self.sources["store"]
            both = format_series([name for name in SERIES if len(Line(name).stores) > 1])
            raise UserInputError(
                {"option": "--rmq-store", "ini": "ini rmq_store"}.get(source, source),
                f"{self.store} with RabbitMQ {line.name}",
                f"{line.store}, the only metadata store of that series",
                f"omit the option, or use a series that supports both stores ({both})",
            )

    @property
    def files_like(self) -> str:
        """The series whose reference files the brokers use.

        Before an upgrade to a series without mirrored queues, the files must already be free of mirroring.
        """
        loses_mirrors = self.line.has_mirrors and self.upgrade_line and not Line(self.upgrade_line).has_mirrors
        return WITHOUT_MIRRORS if loses_mirrors else self.line.configured_like

    @property
    def own_files(self) -> Path | None:
        """The user's deployment or configuration folder, if there is one."""
        return self.deployment or self.config

    @property
    def subject(self) -> str:
        """The deployment under test, or else the topology."""
        return str(self.deployment or self.topology)

    @property
    def topology_name(self) -> str:
        if self.deployment is not None:
            return self.deployment.name
        return Path(self.topology).stem if self.topology_is_own else self.topology

    @property
    def topology_file(self) -> Path:
        return Path(self.topology) if self.topology_is_own else shipped.topology_file(self.topology)

    @property
    def topology_is_own(self) -> bool:
        """Whether the Compose file is user-supplied."""
        return self.topology not in shipped.topologies()

    @property
    def is_reference(self) -> bool:
        """Whether both topology and configuration are shipped ones, as demonstrations and variants require."""
        return self.own_files is None and not self.topology_is_own

    def seed_of(self, nodeid: str) -> str:
        """Return the seed of one test, which does not depend on the other tests of the run."""
        return f"{self.seed} {nodeid}"

    def as_dict(self) -> dict[str, dict[str, object]]:
        """Return the value and source of each setting, for the manifest."""
        plain: dict[str, dict[str, object]] = {}
        for option in OPTIONS:
            value = getattr(self, option.name)
            plain[option.name] = {
                "value": str(value) if isinstance(value, Path | ShardSelection) else value,
                "source": self.sources[option.name],
            }
        if self.deployment is not None:
            plain["topology"]["value"] = None
        return plain

    def header(self) -> list[str]:
        """Format the topology, the seed and every value that is not the default, each with its source."""
        shown = [
            f"{option.name} {getattr(self, option.name)} ({self.sources[option.name]})"
            for option in OPTIONS
            if option.name in ("seed", "deployment" if self.deployment else "topology")
            or (self.sources[option.name] != DEFAULT and option.name != "topology")
        ]
        return ["rmqha: " + ", ".join(shown)]

    def rerun_command(self, arguments: Sequence[str], program: str = "pytest") -> str:
        """Return a command line that repeats this run, including environment settings and the seed."""
        words = [
            f"{option.environment}={shlex.quote(str(getattr(self, option.name)))}"
            for option in OPTIONS
            if self.sources[option.name].startswith("environment") and option.name != "seed"
        ]
        words += [program, *(shlex.quote(argument) for argument in arguments)]
        if self.sources["seed"] != "option":
            words.append(f"--rmq-seed={self.seed}")
        return " ".join(words)


Lookup = Callable[[Option], str | None]


def resolve(
    from_command_line: Lookup,
    environment: Mapping[str, str],
    ini: Lookup,
    *,
    here: Path,
    beside_ini: Path,
    draw: Callable[[], int] | None = None,
) -> Settings:
    """Read each option from the first source that sets it. Raise UserInputError for the first invalid value."""
    found: dict[str, Any] = {}
    sources: dict[str, str] = {}
    for option in OPTIONS:
        text, source, label = _find_value(option, from_command_line, environment, ini)
        sources[option.name] = source
        if source == "option" and option.name in NEVER_EMPTY:
            refuse_empty(label, text)
        if option.name == "seed" and source == DEFAULT:
            found["seed"] = (draw or _draw_seed)()
            continue
        try:
            found[option.name] = option.read(text, beside_ini if source == "ini" else here)
        except BadValue as invalid:
            raise UserInputError(label, text, invalid.allowed, invalid.remedy) from None
        except OSError as error:
            remedy = f"grant this user access: {error.filename}: {error.strerror}"
            raise UserInputError(label, text, "a path that this user can read", remedy) from None
    more = {"sources", "upgrade_line", "unknown_series", "uses_official_image"}
    assert set(found) | more == {field.name for field in fields(Settings)}, "table and dataclass differ"
    _check_server_options(found, sources)
    if found["deployment"] is not None:
        _refuse_beside_deployment(found, sources)
    if found["rollout"] and found["config_base"] is None:
        expected = "the deployed files as well, from which the rollout starts"
        raise UserInputError("--rmq-rollout", "no --rmq-config-base", expected, "add --rmq-config-base=DIR")
    if found["rollout"] and found["reuse"]:
        expected = "a stack of its own, because a rollout replaces the stack"
        raise UserInputError("--rmq-rollout", "--rmq-reuse as well", expected, "omit one of the two")
    _check_schedule_options(found)
    return Settings(**found, sources=sources).with_version(found["version"])


def refuse_empty(option: str, text: str | None) -> None:
    """Raise UserInputError if the option was given without a value."""
    if text is not None and not text.strip():
        remedy = "give a value, or omit the option; if you passed a shell variable, check that it is set"
        raise UserInputError(option, "an empty value", "a value", remedy)


def _check_server_options(values: dict[str, Any], sources: dict[str, str]) -> None:
    """Refuse what does not go with servers, or without them. Their folder is the deployment."""
    stated = [one for one in OPTIONS if sources[one.name] != DEFAULT and values[one.name]]
    for option in stated:
        if option.name in CONSENT and sources[option.name] != "option":
            raise UserInputError(
                option.option, f"it from {sources[option.name]}", "consent on the command line", "type it there"
            )
        if option.name in ONLY_WITH_SERVERS and not values["servers"]:
            raise UserInputError(option.option, "no --rmq-servers", "a test of servers", "use rmqha accept, or omit it")
        if values["servers"] and option.name not in WITH_SERVERS and str(values[option.name]) != option.default:
            raise UserInputError("--rmq-servers", f"{option.option} as well", "no option that needs a copy", "omit it")
    if values["servers"]:
        values["deployment"], sources["deployment"] = values["servers"], sources["servers"]


def _check_schedule_options(values: Mapping[str, Any]) -> None:
    if values["shrink"] and not values["replay"]:
        raise UserInputError("--rmq-shrink", "no --rmq-replay", "a schedule to reduce", "use rmqha shrink FILE")
    if values["campaign_disks"] and (not values["campaign"] or values["disks"] == "off"):
        got, remedy = (
            "--rmq-disks=off" if values["campaign"] else "no --rmq-campaign",
            "add the campaign, or omit an option",
        )
        raise UserInputError("--rmq-campaign-disks", got, "a campaign on a stack with disks", remedy)
    given = [name for name in ("campaign", "replay", "rollout", "upgrade_to") if values[name]]
    if len(given) > 1 and given[0] in ("campaign", "replay"):
        got, expected = (
            f"--rmq-{given[1].replace('_', '-')} as well",
            "it alone, because no other scenario runs beside it",
        )
        raise UserInputError(f"--rmq-{given[0]}", got, expected, "use a separate run for each")
    if any((values[name] or 0) >= (values["deadline"] or math.inf) for name in ("campaign", "shrink")):
        expected = "more minutes than --rmq-campaign or --rmq-shrink, with time for the start and the last episode"
        raise UserInputError("--rmq-deadline", f"{values['deadline']:g}", expected, "raise it, or omit it")


def _refuse_beside_deployment(values: Mapping[str, object], sources: Mapping[str, str]) -> None:
    """A deployment replaces the topology and the configuration. The default topology is tolerated: `make verify` names it."""
    for option in OPTIONS:
        if option.name in ("topology", "config") and str(values[option.name] or "") != option.default:
            expected = "a deployment alone, because it contains its own topology and configuration"
            got = f"{option.option} as well ({sources[option.name]})"
            raise UserInputError("--rmq-deployment", got, expected, "omit one of the two")


def _find_value(
    option: Option, from_command_line: Lookup, environment: Mapping[str, str], ini: Lookup
) -> tuple[str, str, str]:
    """Return the option's text, its source, and the label for error messages."""
    if (given := from_command_line(option)) is not None:
        return given, "option", option.option
    if environment.get(option.environment):
        source = f"environment {option.environment}"
        return environment[option.environment].strip(), source, source
    if written := ini(option):
        return written.strip(), "ini", f"ini {option.ini}"
    return option.default, DEFAULT, f"default of {option.option}"


def _draw_seed() -> int:
    return random.SystemRandom().randrange(1, 2**31)


def image_overrides(settings: Settings, topology: Topology) -> dict[str, str]:
    """Return the image for each role that an option or, failing that, the Compose file specifies."""
    return dict(topology.images) | _get_option_images(settings)


def list_image_specs(settings: Settings, topology: Topology) -> tuple[ImageSpec, ...]:
    """Return the images of the stack. The release series must be resolved."""
    return image_specs(settings.version, image_overrides(settings, topology), official=settings.uses_official_image)


def list_compose_images(settings: Settings, topology: Topology) -> list[tuple[str, str]]:
    """Return (role, image) for the images that come from the Compose file."""
    return [(role, image) for role, image in topology.images if role not in _get_option_images(settings)]


def _get_option_images(settings: Settings) -> dict[str, str]:
    named = {
        "broker": settings.image,
        "balancer": settings.balancer_image,
        "client": settings.client_image,
        "toxiproxy": settings.toxiproxy_image,
    }
    return {role: image for role, image in named.items() if image}


def configuration_folders(settings: Settings) -> list[Path]:
    """Return the configuration folders by rising precedence: reference, release series, topology, user."""
    names = ("reference", f"lines/{settings.files_like}", settings.topology_name)
    folders = [shipped.compose_folder() / name for name in names]
    return [*folders, settings.config] if settings.config is not None else folders
