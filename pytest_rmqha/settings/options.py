"""The table of options. Each row defines a command-line option, its environment variable and its ini key.

pytest loads this module in every project, so it imports only the table of release series in advance.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.model.releases import REFERENCE, SERIES, STORES

# A copy of the constant in the catalogue, which a test keeps equal.
PROFILES = ("gate", "nightly", "weekly")

DEFAULT_TOPOLOGY = "3node"
WHEN = ("never", "on-failure", "always")
LANGUAGES = ("en", "zh")


@dataclass(frozen=True)
class Option:
    """An option. ``default`` is parsed like any other value; an empty default means "not set"."""

    name: str
    default: str
    read: Callable[[str, Path], object]
    metavar: str
    help: str
    is_repeatable: bool = False
    """Whether the values on a command line add up to one list. Otherwise two different ones are refused."""

    @property
    def option(self) -> str:
        return "--rmq-" + self.name.replace("_", "-")

    @property
    def short(self) -> str:
        """The name that the ``rmqha`` command also accepts."""
        return "--" + self.name.replace("_", "-")

    @property
    def environment(self) -> str:
        return "RMQ_" + self.name.upper()

    @property
    def ini(self) -> str:
        return "rmq_" + self.name

    @property
    def is_flag(self) -> bool:
        return self.read.__name__ == "flag"

    @property
    def choices(self) -> tuple[str, ...]:
        """The usual values, for the completion in a shell."""
        return getattr(self.read, "choices", ())


def _parser(name: str, *choices: str) -> Callable[[str, Path], object]:
    """Return the parser of this name in ``parsers``, which is imported on the first call.

    With ``choices``, the name is that of a function that builds the parser from them.
    """

    def read(text: str, base: Path) -> object:
        from pytest_rmqha.settings import parsers

        parser = getattr(parsers, name)
        if choices:
            parser = parser(*choices)
        return parser(text, base)

    read.__name__ = name  # for Option.is_flag
    read.choices = choices  # type: ignore[attr-defined]
    return read


def _read_text(text: str, _base: Path) -> str | None:
    """Return the text unchanged. It is checked later: scenario ids, for example, once all tests are collected."""
    return text or None


OPTIONS: tuple[Option, ...] = (
    Option(
        name="deployment",
        default="",
        read=_parser("deployment"),
        metavar="DIR",
        help="deployment to test as it is: a Compose project, Kubernetes resources, or files from servers",
    ),
    Option(
        name="topology",
        default=DEFAULT_TOPOLOGY,
        read=_parser("topology"),
        metavar="NAME|FILE",
        help="topology of the stack: a shipped name or a Compose file",
    ),
    Option(
        name="version",
        default=REFERENCE,
        read=_parser("series_or_newer", *SERIES),
        metavar="SERIES",
        help=(
            f"RabbitMQ release series, {SERIES[0]} to {SERIES[-1]}, or a newer one; "
            "detected if your files or your image state it"
        ),
    ),
    Option(
        name="store",
        default="",
        read=_parser("one_of_or_none", *STORES),
        metavar="STORE",
        help="metadata store, mnesia or khepri, for series that support both (4.0 to 4.2; default: that of the series)",
    ),
    Option(
        name="image",
        default="",
        read=_parser("image"),
        metavar="IMAGE",
        help="RabbitMQ image (default: chosen by --rmq-version)",
    ),
    Option(
        name="upgrade_to",
        default="",
        read=_parser("series_or_image", *SERIES),
        metavar="SERIES|IMAGE",
        help="end the run with an upgrade under load to this release series or image, in all necessary steps (R9)",
    ),
    Option(
        name="upgrade_via",
        default="",
        read=_parser("series_or_images", *SERIES),
        metavar="SERIES|IMAGE,...",
        help="versions through which the upgrade goes, in ascending order (default: the shortest supported path)",
        is_repeatable=True,
    ),
    Option(
        name="upgrade_first",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="begin with the upgrade, and run the other scenarios on the upgraded cluster, as rmqha upgrade does",
    ),
    Option(
        name="new_config",
        default="",
        read=_parser("deployment"),
        metavar="DIR",
        help="files for the target of the upgrade: a corrected copy of the deployment or the configuration folder",
    ),
    Option(
        name="alerts",
        default="",
        read=_parser("alerts"),
        metavar="FILE",
        help="Prometheus rule file or PrometheusRule resources; the upgrade names each rule whose metric is gone",
    ),
    Option(
        name="balancer_image",
        default="",
        read=_parser("image"),
        metavar="IMAGE",
        help="image with HAProxy and keepalived (default: chosen by your HAProxy version, or by --rmq-version)",
    ),
    Option(
        name="client_image",
        default="",
        read=_parser("image"),
        metavar="IMAGE",
        help="load client image (default: the shipped one)",
    ),
    Option(
        name="toxiproxy_image",
        default="",
        read=_parser("image"),
        metavar="IMAGE",
        help="Toxiproxy image for broker links (default: the shipped one)",
    ),
    Option(
        name="no_fetch",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="refuse to run if the engine lacks an image, instead of pulling or building it",
    ),
    Option(
        name="disks",
        default="auto",
        read=_parser("one_of", "auto", "off"),
        metavar="WHEN",
        help="give each broker a disk on a loop device: auto, or off, which waives the power cuts",
    ),
    Option(
        name="config",
        default="",
        read=_parser("configuration"),
        metavar="DIR",
        help="folder with the configuration to test (default: the reference)",
    ),
    Option(
        name="config_base",
        default="",
        read=_parser("deployed"),
        metavar="DIR",
        help="currently deployed files; scenarios affected by their differences from the tested ones run first",
    ),
    Option(
        name="affected",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="run only the scenarios that can tell the tested files from those of --rmq-config-base",
    ),
    Option(
        name="rollout",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="also apply the change to a running stack of the --rmq-config-base files under load, and roll it back",
    ),
    Option(
        name="app",
        default="",
        read=_parser("application"),
        metavar="FILE",
        help="Compose file of your application, to test it under the same faults",
    ),
    Option(
        name="campaign",
        default="",
        read=_parser("minutes"),
        metavar="MINUTES",
        help="instead of the profile, run random combinations of faults, drawn from --rmq-seed, for this many minutes",
    ),
    Option(
        name="campaign_disks",
        default="0",
        read=_parser("flag"),
        metavar="",
        help=(
            "let a campaign also draw power cuts, full disks and stalled disks, which changes the schedules of its seed"
        ),
    ),
    Option(
        name="replay",
        default="",
        read=_parser("schedule"),
        metavar="FILE",
        help="instead of the profile, run the schedule of faults in this YAML file",
    ),
    Option(
        name="shrink",
        default="",
        read=_parser("minutes"),
        metavar="MINUTES",
        help="reduce the --rmq-replay schedule for this many minutes while it still fails, as rmqha shrink does",
    ),
    Option(
        name="servers",
        default="",
        read=_parser("deployment"),
        metavar="DIR",
        help="test the servers that rmqha collect wrote this folder from, not a copy, as rmqha accept does",
    ),
    Option(
        name="confirm",
        default="",
        read=_read_text,
        metavar="CLUSTER",
        help="consent to faults on these servers, by the name of their cluster; only on the command line",
    ),
    Option(
        name="allow_clients",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="go on although the servers have other clients, with faults of one member at a time",
    ),
    Option(
        name="also_affect",
        default="",
        read=_read_text,
        metavar="NAMES",
        help=(
            "consent to faults that also reach these things outside the stack, "
            "named as in the dry run and separated by commas; may be repeated"
        ),
        is_repeatable=True,
    ),
    Option(
        name="no_reboot",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="reboot no server, which leaves the run INCOMPLETE",
    ),
    Option(
        name="ssh_config",
        default="",
        read=_parser("ssh_config"),
        metavar="FILE",
        help="with --rmq-servers, use this file instead of the ssh_config in servers.yaml",
    ),
    Option(
        name="client_host",
        default="",
        read=_read_text,
        metavar="HOST",
        help="with --rmq-servers, run the load client on this host, over SSH (default: this machine)",
    ),
    Option(
        name="agreement",
        default="",
        read=_parser("agreement"),
        metavar="FILE",
        help="YAML file with your service levels and accepted deviations",
    ),
    Option(
        name="fail_on_new",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="exit with 1 only for a defect or failure that is not among the agreement's known_failures",
    ),
    Option(
        name="profile",
        default="gate",
        read=_parser("one_of", *PROFILES),
        metavar="PROFILE",
        help="set of scenarios to run: gate, nightly or weekly",
    ),
    Option(
        name="scenario",
        default="",
        read=_read_text,
        metavar="IDS",
        help=(
            "run only the scenarios with these ids, such as G4,V1, even if they are not in the profile; may be repeated"
        ),
        is_repeatable=True,
    ),
    Option(
        name="seed",
        default="",
        read=_parser("integer"),
        metavar="NUMBER",
        help=(
            "seed for Python's random module and the rmq_random fixture, reset for each test (default: random, printed)"
        ),
    ),
    Option(
        name="deadline",
        default="",
        read=_parser("minutes"),
        metavar="MINUTES",
        help=(
            "interrupt the session after this many minutes: evidence is kept, the stack is removed, the exit code is 2"
        ),
    ),
    Option(
        name="keep",
        default="never",
        read=_parser("one_of", *WHEN),
        metavar="WHEN",
        help="leave the stack running after the run: never, on-failure or always",
    ),
    Option(
        name="reuse",
        default="",
        read=_parser("run_name"),
        metavar="RUN",
        help="use the stack that RUN left running",
    ),
    Option(
        name="reports",
        default="reports",
        read=_parser("folder"),
        metavar="DIR",
        help="folder for results; each run creates a subfolder",
    ),
    Option(
        name="budget_scale",
        default="1",
        read=_parser("factor"),
        metavar="FACTOR",
        help="multiply all time limits by this factor, for slow machines",
    ),
    Option(
        name="dump",
        default="on-failure",
        read=_parser("one_of", *WHEN),
        metavar="WHEN",
        help="save logs and node state as evidence: never, on-failure or always",
    ),
    Option(
        name="shard",
        default="",
        read=_parser("read_shard"),
        metavar="I/N",
        help="split the scenarios into N shards of similar duration and run shard I",
    ),
    Option(
        name="resume",
        default="",
        read=_parser("read_run"),
        metavar="RUN",
        help="deselect the tests that already have a result in RUN (a name in the reports folder, or a path)",
    ),
    Option(
        name="lang",
        default="en",
        read=_parser("one_of", *LANGUAGES),
        metavar="LANG",
        help="language of verdict.html: en, or zh for Chinese",
    ),
    Option(
        name="plan",
        default="0",
        read=_parser("flag"),
        metavar="",
        help="show what would be tested, without starting anything; needs no Docker",
    ),
)

TASKS = {
    "choose what to test": (
        "deployment",
        "app",
        "version",
        "store",
        "image",
        "balancer_image",
        "topology",
        "config",
        "disks",
    ),
    "choose the scenarios": ("plan", "profile", "scenario", "shard", "resume"),
    "test a change": (
        "config_base",
        "affected",
        "rollout",
        "upgrade_to",
        "upgrade_via",
        "upgrade_first",
        "new_config",
        "alerts",
    ),
    "search for failures": ("campaign", "campaign_disks", "replay", "shrink", "seed"),
    "test the servers themselves": (
        "servers",
        "confirm",
        "also_affect",
        "allow_clients",
        "no_reboot",
        "client_host",
        "ssh_config",
    ),
    "set the limits": ("agreement", "fail_on_new", "budget_scale", "deadline"),
    "get reports and evidence": ("reports", "lang", "dump", "keep", "reuse"),
}
"""The groups of ``rmqha verify --help-all``. The remaining options come last."""
