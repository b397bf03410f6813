"""The table of options. Each row defines a command-line option, its environment variable and its ini key.

pytest loads this module in every project, so it imports no other module of the package in advance.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

# Copies of the constants in catalogue and expectations.line, which a test keeps equal.
PROFILES = ("gate", "nightly", "weekly")
SERIES = ("3.8", "3.9", "3.10", "3.11", "3.12", "3.13", "4.0", "4.1", "4.2", "4.3")
REFERENCE, STORES = "3.10", ("mnesia", "khepri")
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


def _parser(name: str, *choices: str) -> Callable[[str, Path], object]:
    """Return the parser of this name in ``parsers``, which is imported on the first call."""

    def read(text: str, base: Path) -> object:
        from pytest_rmqha.runs import parsers

        parser = getattr(parsers, name)
        return (parser(*choices) if choices else parser)(text, base)

    read.__name__ = name
    return read


def _read_text(text: str, _base: Path) -> str | None:
    """Return the text unchanged. It is checked later: scenario ids, for example, once all tests are collected."""
    return text or None


# fmt: off
OPTIONS: tuple[Option, ...] = (
    Option("deployment", "", _parser("deployment"), "DIR",
         "deployment to test as it is: a Compose project, or files copied from servers"),
    Option("topology", "3node", _parser("topology"), "NAME|FILE", "topology of the stack: a shipped name or a Compose file"),
    Option("version", REFERENCE, _parser("series_or_newer", *SERIES), "SERIES",
         f"RabbitMQ release series: {', '.join(SERIES)}, or a newer one with your own image; detected from your image if that states its version"),
    Option("store", "", _parser("one_of_or_none", *STORES), "STORE",
         "metadata store, mnesia or khepri, for series that support both (4.0 to 4.2; default: that of the series)"),
    Option("image", "", _parser("image"), "IMAGE", "RabbitMQ image (default: chosen by --rmq-version)"),
    Option("upgrade_to", "", _parser("series_or_image", *SERIES), "SERIES|IMAGE",
         "end the run with a rolling upgrade under load to this release series or image (R9)"),
    Option("balancer_image", "", _parser("image"), "IMAGE",
         "image with HAProxy and keepalived (default: chosen by --rmq-version)"),
    Option("client_image", "", _parser("image"), "IMAGE", "load client image (default: the shipped one)"),
    Option("toxiproxy_image", "", _parser("image"), "IMAGE", "Toxiproxy image for broker links (default: the shipped one)"),
    Option("disks", "auto", _parser("one_of", "auto", "off"), "WHEN",
         "give each broker a disk for power cuts, on a loop device: auto (if the engine allows it) or off"),
    Option("config", "", _parser("configuration"), "DIR", "folder with the configuration to test (default: the reference)"),
    Option("config_base", "", _parser("deployed"), "DIR",
         "currently deployed files; scenarios affected by their differences from the tested ones run first"),
    Option("rollout", "0", _parser("flag"), "",
         "also apply the change to a running stack of the --rmq-config-base files under load, and roll it back"),
    Option("app", "", _parser("application"), "FILE", "Compose file of your application, to test it under the same faults"),
    Option("campaign", "", _parser("minutes"), "MINUTES",
         "instead of the profile, run random combinations of faults, drawn from --rmq-seed, for this many minutes"),
    Option("campaign_disks", "0", _parser("flag"), "",
         "let a campaign also draw power cuts, full disks and stalled disks, which changes the schedules of its seed"),
    Option("replay", "", _parser("schedule"), "FILE", "instead of the profile, run the schedule of faults in this YAML file"),
    Option("shrink", "", _parser("minutes"), "MINUTES",
         "reduce the --rmq-replay schedule for this many minutes while it still fails, as rmqha shrink does"),
    Option("servers", "", _parser("deployment"), "DIR",
         "test the servers that rmqha collect wrote this folder from, not a copy, as rmqha accept does"),
    Option("confirm", "", _read_text, "CLUSTER", "consent to faults on these servers, by the name of their cluster; only on the command line"),
    Option("allow_clients", "0", _parser("flag"), "", "go on although the servers have other clients, with faults of one member at a time"),
    Option("also_affect", "", _read_text, "NAMES",
         "consent to faults that also reach these things outside the stack, named as in the dry run and separated by commas"),
    Option("no_reboot", "0", _parser("flag"), "", "reboot no server, which leaves the run INCOMPLETE"),
    Option("ssh_config", "", _parser("ssh_config"), "FILE", "with --rmq-servers, use this file instead of the ssh_config in servers.yaml"),
    Option("client_host", "", _read_text, "HOST", "with --rmq-servers, run the load client on this host, over SSH (default: this machine)"),
    Option("agreement", "", _parser("agreement"), "FILE", "YAML file with your service levels and accepted deviations"),
    Option("profile", "gate", _parser("one_of", *PROFILES), "PROFILE", "set of scenarios to run: gate, nightly or weekly"),
    Option("scenario", "", _read_text, "IDS",
         "run only the scenarios with these ids, such as G4,V1, even if they are not in the profile"),
    Option("seed", "", _parser("integer"), "NUMBER",
         "seed for Python's random module and the rmq_random fixture, reset for each test (default: random, printed)"),
    Option("deadline", "", _parser("minutes"), "MINUTES",
         "interrupt the session after this many minutes: evidence is kept, the stack is removed, the exit code is 2"),
    Option("keep", "never", _parser("one_of", *WHEN), "WHEN",
         "leave the stack running after the run: never, on-failure or always"),
    Option("reuse", "", _parser("run_name"), "RUN", "use the stack that RUN left running"),
    Option("reports", "reports", _parser("folder"), "DIR", "folder for results; each run creates a subfolder"),
    Option("budget_scale", "1", _parser("factor"), "FACTOR", "multiply all time limits by this factor, for slow machines"),
    Option("dump", "on-failure", _parser("one_of", *WHEN), "WHEN",
         "save logs and node state as evidence: never, on-failure or always"),
    Option("shard", "", _parser("read_shard"), "I/N", "split the experiments into N shards of similar duration and run shard I"),
    Option("resume", "", _parser("read_run"), "RUN",
         "deselect the tests that already have a result in RUN (a name in the reports folder, or a path)"),
    Option("lang", "en", _parser("one_of", *LANGUAGES), "LANG", "language of verdict.html: en or zh (Chinese)"),
    Option("plan", "0", _parser("flag"), "", "list the selected and deselected tests without running them; needs no Docker"),
)
# fmt: on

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
    "test a change": ("config_base", "rollout", "upgrade_to"),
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
    "set the limits": ("agreement", "budget_scale", "deadline"),
    "get reports and evidence": ("reports", "lang", "dump", "keep", "reuse"),
}
"""The groups of ``rmqha verify --help``. The remaining options come last."""
