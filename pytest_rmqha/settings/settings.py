"""The settings of a run, each with its source.

Precedence: option ``--rmq-x``, environment variable ``RMQ_X``, ini key ``rmq_x``, the marker of an exported
folder, default.
"""

from __future__ import annotations

import random
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any, NamedTuple

from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model import releases
from pytest_rmqha.model.releases import SERIES, upgrades
from pytest_rmqha.model.releases.series import (
    Series,
    format_series,
    is_patch_release,
    remove_patch,
)
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings import exported
from pytest_rmqha.settings.image_spec import ROLES, ImageSpec, image_specs
from pytest_rmqha.settings.options import OPTIONS, Option
from pytest_rmqha.settings.parsers import BadValue, ShardSelection

# The sources of a value. That of an environment variable is followed by its name.
FROM_OPTION = "option"
FROM_ENVIRONMENT = "environment"
FROM_INI = "ini"
FROM_MARKER = f"{exported.MARKER} of the configuration"
DEFAULT = "default"
ASSUMED = "assumed"
"""The source of a release series that the files only suggest."""
OF_IMAGE = "detected from "
"""The prefix of the source of a release series that was detected from an image or a deployment."""

SEED_LIMIT = 2**31
FIELDS_WITHOUT_OPTION = frozenset(
    {
        "sources",
        "upgrade_line",
        "upgrade_steps",
        "uses_official_image",
        "asked_patch",
        "release",
        "asked_upgrade_patches",
        "set_by_environment",
        "is_series_detected",
    }
)

NEVER_EMPTY = (
    "deployment",
    "config",
    "app",
    "agreement",
    "image",
    "balancer_image",
    "store",
    "upgrade_to",
    "upgrade_via",
    "new_config",
    "alerts",
    "campaign",
    "replay",
    "scenario",
    "servers",
    "confirm",
    "client_host",
    "also_affect",
    "ssh_config",
)
"""Without a value, as from an unset shell variable, these options would test something other than what was meant."""
CONSENT = ("confirm", "allow_clients", "also_affect")
"""These options allow faults on servers, so they are accepted only on the command line."""
ONLY_WITH_SERVERS = (*CONSENT, "client_host", "no_reboot", "ssh_config")
WITH_SERVERS = (
    "servers",
    *ONLY_WITH_SERVERS,
    "version",
    "store",
    "agreement",
    "scenario",
    "seed",
    "deadline",
    "reports",
    "budget_scale",
    "dump",
    "lang",
    "plan",
    "disks",
    "no_fetch",
)
"""The options that a test of servers accepts. All others need a copy of the stack in containers."""


@dataclass(frozen=True)
class Settings:
    """The validated values of the options, which ``runs.options`` describes, and a few derived ones."""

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
    """Where each value came from: "option", "environment RMQ_X", "ini" or "default"."""
    upgrade_line: str = ""
    """The release series of ``upgrade_to``. It is empty until the image has been inspected."""
    deployment: Path | None = None
    app: Path | None = None
    affected: bool = False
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
    uses_official_image: bool = False
    """Whether the official broker image takes the place of Debian's build."""
    upgrade_via: str | None = None
    upgrade_first: bool = False
    new_config: Path | None = None
    upgrade_steps: tuple[UpgradeStep, ...] = ()
    """The steps to ``upgrade_to``. There are none until its images have been inspected."""
    asked_patch: str = ""
    """The patch release, such as 4.3.6, that the user has stated as the version. Only its series selects the image."""
    asked_upgrade_patches: tuple[str, ...] = ()
    """The same for ``upgrade_via`` and ``upgrade_to``."""
    release: str = ""
    """The patch release of the user's brokers, if an option, their image or their files state it."""
    set_by_environment: frozenset[str] = frozenset()
    """The names of the options whose values came from environment variables."""
    is_series_detected: bool = False
    """Whether ``version`` was found in an image or a deployment."""
    alerts: Path | None = None
    no_fetch: bool = False
    fail_on_new: bool = False

    def __repr__(self) -> str:
        return f"<Settings for {self.topology_name} on {self.version}, profile {self.profile}, seed {self.seed}>"

    @property
    def is_series_unknown(self) -> bool:
        """Whether the table of releases lacks the brokers' series, so that the facts of an older one are assumed."""
        return self.version not in SERIES

    @property
    def is_series_assumed(self) -> bool:
        """Whether the user's files run on the default series. This is known once the series is resolved."""
        return not self.is_reference and self.sources["version"] == DEFAULT

    @property
    def is_store_assumed(self) -> bool:
        """Whether the user's series has two metadata stores, and nothing states which of them the brokers use."""
        return self.own_files is not None and not self.store and len(Series(self.version).stores) > 1

    def with_version(self, version: str) -> Settings:
        """Return the settings for brokers of this version, which must not be older than every known series."""
        return replace(self, version=upgrades.series(version) or version)

    def with_release(self, *versions: str) -> Settings:
        """Return the settings with the first of these versions that is a patch release of the brokers' series."""
        patches = [version for version in versions if is_patch_release(version)]
        matching = [patch for patch in patches if remove_patch(patch) == self.version]
        return replace(self, release=matching[0] if matching else "")

    @property
    def series(self) -> Series:
        """The release series with its metadata store. Raises UserInputError if the two do not match."""
        self.refuse_other_store()
        release = self.release if remove_patch(self.release) == self.version else ""  # an upgrade leaves it behind
        return Series(self.version, self.store or "", release=release, is_assumed=self.is_series_assumed)

    def refuse_other_store(self) -> None:
        """Raise UserInputError if the release series does not support the requested metadata store."""
        series = Series(self.version)
        if not self.store or self.store in series.stores:
            return

        source = self.sources["store"]
        labels = {FROM_OPTION: "--rmq-store", FROM_INI: "ini rmq_store"}
        series_with_both = format_series([name for name in SERIES if len(Series(name).stores) > 1])
        raise UserInputError(
            labels.get(source, source),
            f"{self.store} with RabbitMQ {series.name}",
            f"{series.store}, the only metadata store of that series",
            f"omit the option, or use a series that supports both stores ({series_with_both})",
        )

    @property
    def files_like(self) -> str:
        """The series whose reference files the brokers use.

        Before an upgrade to a series without mirrored queues, the files must already be free of mirroring.
        """
        loses_mirrors = self.series.has_mirrors and self.upgrade_line and not Series(self.upgrade_line).has_mirrors
        return releases.MIRRORS_REMOVED.first_series if loses_mirrors else self.series.configured_like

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
        names = [option.name for option in OPTIONS if self._is_in_header(option.name)]
        entries = [f"{name} {getattr(self, name)} ({self.sources[name]})" for name in names]
        return [escape("rmqha: " + ", ".join(entries))]

    def _is_in_header(self, name: str) -> bool:
        if name == "topology":
            return not self.deployment  # a deployment has its own
        if name == "seed" or (name == "deployment" and self.deployment):
            return True
        return self.sources[name] != DEFAULT

    def rerun_command(self, arguments: Sequence[str], program: str = "pytest", seed_option: str = "--rmq-seed") -> str:
        """Return a command line that repeats this run, including environment settings and the seed."""
        words = []
        for option in OPTIONS:
            if option.name in self.set_by_environment and option.name != "seed":
                value = shlex.quote(str(getattr(self, option.name)))
                words.append(f"{option.environment}={value}")

        words.append(program)
        words.extend(shlex.quote(argument) for argument in arguments)
        if self.sources["seed"] != FROM_OPTION:
            words.append(f"{seed_option}={self.seed}")
        return " ".join(words)


Lookup = Callable[[Option], str | None]


class _OptionText(NamedTuple):
    """The unparsed value of an option. ``label`` names its source in error messages."""

    text: str
    source: str
    label: str
    is_from_environment: bool = False


def resolve(
    from_command_line: Lookup,
    environment: Mapping[str, str],
    ini: Lookup,
    *,
    here: Path,
    beside_ini: Path,
    draw: Callable[[], int] | None = None,
) -> Settings:
    """Read each option from the first source that sets it. Raise UserInputError for the first invalid value.

    Relative paths start from ``here`` or, in the ini file, from ``beside_ini``. ``draw`` provides the default seed.
    """
    draw_seed = draw or _draw_seed
    values: dict[str, Any] = {}
    sources: dict[str, str] = {}
    set_by_environment = set()
    for option in OPTIONS:
        given = _find_text(option, from_command_line, environment, ini)
        sources[option.name] = given.source
        if given.is_from_environment:
            set_by_environment.add(option.name)
        if option.name == "seed" and given.source == DEFAULT:
            values["seed"] = draw_seed()
        else:
            base = beside_ini if given.source == FROM_INI else here
            values[option.name] = _parse_text(option, given, base)

    field_names = {field.name for field in fields(Settings)}
    assert values.keys() | FIELDS_WITHOUT_OPTION == field_names, "table and dataclass differ"

    if values["config"] and exported.is_exported(values["config"]):
        stated = [name for name, source in sources.items() if source != DEFAULT]
        for name, value in exported.read_defaults(values["config"], stated).items():
            values[name] = value
            sources[name] = FROM_MARKER

    _check_server_options(values, sources)
    if values["servers"]:  # the folder that was collected from them is the deployment
        values["deployment"] = values["servers"]
        sources["deployment"] = sources["servers"]
    _check_combinations(values, sources)
    return _separate_patches(Settings(**values, sources=sources, set_by_environment=frozenset(set_by_environment)))


def resolve_without_ini(given: Mapping[str, str | None], environment: Mapping[str, str]) -> Settings:
    """Resolve options that are given by name, outside pytest. Relative paths start from the current folder."""
    here = Path.cwd()
    return resolve(lambda option: given.get(option.name), environment, lambda _: None, here=here, beside_ini=here)


def _separate_patches(settings: Settings) -> Settings:
    """Return the settings with a series in place of each patch release, which is kept so that the run can say so."""
    via = settings.upgrade_via.split(",") if settings.upgrade_via else []
    target = settings.upgrade_to or ""
    return replace(
        settings.with_version(settings.version),
        upgrade_via=",".join(map(_reduce_to_series, via)) or None,
        upgrade_to=_reduce_to_series(target) or None,
        asked_patch=settings.version if is_patch_release(settings.version) else "",
        asked_upgrade_patches=tuple(filter(is_patch_release, [*via, target])),
    )


def _reduce_to_series(version_or_image: str) -> str:
    return remove_patch(version_or_image) if is_patch_release(version_or_image) else version_or_image


def _check_combinations(values: Mapping[str, Any], sources: Mapping[str, str]) -> None:
    """Refuse options that are valid by themselves, but not together."""
    if values["deployment"] is not None:
        _refuse_beside_deployment(values, sources)
    if values["affected"]:
        _check_affected_options(values)
    if values["rollout"]:
        _check_rollout_options(values)
    _check_upgrade_options(values)
    _check_schedule_options(values)
    _refuse_mixed_modes(values)
    _check_deadline(values)
    _check_fail_on_new(values)


def _find_text(option: Option, from_command_line: Lookup, environment: Mapping[str, str], ini: Lookup) -> _OptionText:
    text = from_command_line(option)
    if text is not None:
        return _OptionText(text, source=FROM_OPTION, label=option.option)
    if text := environment.get(option.environment):
        source = f"{FROM_ENVIRONMENT} {option.environment}"
        return _OptionText(text.strip(), source=source, label=source, is_from_environment=True)
    if text := ini(option):
        return _OptionText(text.strip(), source=FROM_INI, label=f"ini {option.ini}")
    return _OptionText(option.default, source=DEFAULT, label=f"default of {option.option}")


def _parse_text(option: Option, given: _OptionText, base: Path) -> object:
    if given.source == FROM_OPTION and option.name in NEVER_EMPTY:
        refuse_empty(given.label, given.text)
    try:
        return option.read(given.text, base)
    except BadValue as invalid:
        raise UserInputError(given.label, given.text, invalid.allowed, invalid.remedy) from None
    except OSError as error:
        remedy = f"grant this user access: {error.filename}: {error.strerror}"
        raise UserInputError(given.label, given.text, "a path that this user can read", remedy) from None


def refuse_empty(option: str, text: str | None) -> None:
    """Raise UserInputError if the option was given without a value."""
    if text is not None and not text.strip():
        remedy = "give a value, or omit the option; if you passed a shell variable, check that it is set"
        raise UserInputError(option, "an empty value", "a value", remedy)


def _check_server_options(values: Mapping[str, Any], sources: Mapping[str, str]) -> None:
    """Refuse consent that was not typed, server options without servers, and container options with them."""
    for option in OPTIONS:
        value = values[option.name]
        source = sources[option.name]
        if source == DEFAULT or not value:
            continue
        if option.name in CONSENT and source != FROM_OPTION:
            raise UserInputError(option.option, f"it from {source}", "consent on the command line", "type it there")
        if option.name in ONLY_WITH_SERVERS and not values["servers"]:
            raise UserInputError(option.option, "no --rmq-servers", "a test of servers", "use rmqha accept, or omit it")
        needs_copy = option.name not in WITH_SERVERS and str(value) != option.default
        if values["servers"] and needs_copy:
            raise UserInputError("--rmq-servers", f"{option.option} as well", "no option that needs a copy", "omit it")


def _check_affected_options(values: Mapping[str, Any]) -> None:
    if values["config_base"] is None:
        expected = "the deployed files as well, whose differences from the tested ones select the scenarios"
        raise UserInputError("--rmq-affected", "no --rmq-config-base", expected, "add --rmq-config-base=DIR")
    for name in ("campaign", "replay", "upgrade_to"):
        if values[name]:
            option = "--rmq-" + name.replace("_", "-")
            expected = "a run of a profile, from which it can select"
            raise UserInputError("--rmq-affected", f"{option} as well", expected, "omit one of the two")


def _check_rollout_options(values: Mapping[str, Any]) -> None:
    if values["config_base"] is None:
        expected = "the deployed files as well, from which the rollout starts"
        raise UserInputError("--rmq-rollout", "no --rmq-config-base", expected, "add --rmq-config-base=DIR")
    if values["reuse"]:
        expected = "a stack of its own, because a rollout replaces the stack"
        raise UserInputError("--rmq-rollout", "--rmq-reuse as well", expected, "omit one of the two")


def _check_upgrade_options(values: Mapping[str, Any]) -> None:
    for option in OPTIONS:
        if not values[option.name]:
            continue
        if option.name in ("upgrade_via", "upgrade_first", "new_config", "alerts") and not values["upgrade_to"]:
            raise UserInputError(option.option, "no --rmq-upgrade-to", "an upgrade", "use rmqha upgrade, or omit it")
        if option.name in ("shard", "resume", "rollout") and values["upgrade_first"]:
            expected = "one whole run, because its scenarios need the upgraded cluster"
            raise UserInputError("the rehearsal of an upgrade", option.option, expected, f"omit {option.option}")
    if values["new_config"] and not (values["deployment"] or values["config"]):
        expected = "the current files as well, from which the upgrade starts"
        raise UserInputError("--rmq-new-config", "no deployment", expected, "name the deployment, or add --rmq-config")


def _check_schedule_options(values: Mapping[str, Any]) -> None:
    if values["shrink"] and not values["replay"]:
        raise UserInputError("--rmq-shrink", "no --rmq-replay", "a schedule to reduce", "use rmqha shrink FILE")

    if values["campaign_disks"]:
        expected = "a campaign on a stack with disks"
        remedy = "add the campaign, or omit an option"
        if not values["campaign"]:
            raise UserInputError("--rmq-campaign-disks", "no --rmq-campaign", expected, remedy)
        if values["disks"] == "off":
            raise UserInputError("--rmq-campaign-disks", "--rmq-disks=off", expected, remedy)


def _refuse_mixed_modes(values: Mapping[str, Any]) -> None:
    """Refuse a campaign or a replay together with any other kind of run."""
    modes = [name for name in ("campaign", "replay", "rollout", "upgrade_to") if values[name]]
    runs_alone = values["campaign"] or values["replay"]
    if runs_alone and len(modes) > 1:
        options = ["--rmq-" + name.replace("_", "-") for name in modes]
        expected = "it alone, because no other scenario runs beside it"
        raise UserInputError(options[0], f"{options[1]} as well", expected, "use a separate run for each")


def _check_fail_on_new(values: Mapping[str, Any]) -> None:
    for name in ("campaign", "replay", "upgrade_to"):
        if values["fail_on_new"] and values[name]:
            option = "--rmq-" + name.replace("_", "-")
            expected = "a run of a profile, because no other failure can be listed as known"
            raise UserInputError("--rmq-fail-on-new", f"{option} as well", expected, "omit one of the two")


def _check_deadline(values: Mapping[str, Any]) -> None:
    deadline = values["deadline"]
    planned_minutes = max(values["campaign"] or 0, values["shrink"] or 0)
    if deadline and planned_minutes >= deadline:
        expected = "more minutes than --rmq-campaign or --rmq-shrink, with time for the start and the last episode"
        raise UserInputError("--rmq-deadline", f"{deadline:g}", expected, "raise it, or omit it")


def _refuse_beside_deployment(values: Mapping[str, object], sources: Mapping[str, str]) -> None:
    """Refuse a topology or a configuration, because a deployment replaces both.

    The default topology is tolerated, because ``make verify`` names it.
    """
    for option in OPTIONS:
        if option.name not in ("topology", "config"):
            continue
        value_as_text = str(values[option.name] or "")
        if value_as_text != option.default:
            expected = "a deployment alone, because it contains its own topology and configuration"
            got = f"{option.option} as well ({sources[option.name]})"
            raise UserInputError("--rmq-deployment", got, expected, "omit one of the two")


def _draw_seed() -> int:
    return random.SystemRandom().randrange(1, SEED_LIMIT)


def image_overrides(settings: Settings, topology: Topology) -> dict[str, str]:
    """Return the image for each role that an option or, failing that, the Compose file specifies."""
    return dict(topology.images) | _get_option_images(settings)


def list_image_specs(settings: Settings, topology: Topology, roles: Sequence[str] = ROLES) -> tuple[ImageSpec, ...]:
    """Return the stack's images for these roles. The release series must be resolved."""
    overrides = image_overrides(settings, topology)
    is_official = settings.uses_official_image
    return image_specs(settings.version, overrides, official=is_official, haproxy=topology.haproxy_version, roles=roles)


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
    if settings.config is not None:
        folders.append(settings.config)
    return folders
