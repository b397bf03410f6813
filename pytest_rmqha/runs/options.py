"""The table of options. Each row defines a command-line option, its environment variable and its ini key."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.catalogue import PROFILES as PROFILES
from pytest_rmqha.expectations.line import REFERENCE, SERIES, STORES
from pytest_rmqha.runs import parsers

WHEN = ("never", "on-failure", "always")
LANGUAGES = ("en", "zh")


@dataclass(frozen=True)
class Option:
    """An option. ``default`` is parsed like any other value; an empty default means "not set"."""

    name: str
    default: str
    read: parsers.Reader
    metavar: str
    help: str

    @property
    def option(self) -> str:
        return "--rmq-" + self.name.replace("_", "-")

    @property
    def environment(self) -> str:
        return "RMQ_" + self.name.upper()

    @property
    def ini(self) -> str:
        return "rmq_" + self.name

    @property
    def is_flag(self) -> bool:
        return self.read is parsers.flag


# fmt: off
OPTIONS: tuple[Option, ...] = (
    Option("deployment", "", parsers.deployment, "DIR",
         "deployment to test as it is: a Compose project, or files copied from servers"),
    Option("topology", "3node", parsers.topology, "NAME|FILE", "topology of the stack: a shipped name or a Compose file"),
    Option("version", REFERENCE, parsers.one_of(*SERIES), "SERIES",
         f"RabbitMQ release series: {', '.join(SERIES)}; detected from your image if that states its version"),
    Option("store", "", parsers.one_of_or_none(*STORES), "STORE",
         "metadata store, mnesia or khepri, for series that support both (4.0 to 4.2; default: that of the series)"),
    Option("image", "", parsers.image, "IMAGE", "RabbitMQ image (default: chosen by --rmq-version)"),
    Option("upgrade_to", "", parsers.series_or_image(*SERIES), "SERIES|IMAGE",
         "end the run with a rolling upgrade under load to this release series or image (R9)"),
    Option("balancer_image", "", parsers.image, "IMAGE",
         "image with HAProxy and keepalived (default: chosen by --rmq-version)"),
    Option("client_image", "", parsers.image, "IMAGE", "load client image (default: the shipped one)"),
    Option("toxiproxy_image", "", parsers.image, "IMAGE", "Toxiproxy image for broker links (default: the shipped one)"),
    Option("config", "", parsers.configuration, "DIR", "folder with the configuration to test (default: the reference)"),
    Option("config_base", "", parsers.deployed, "DIR",
         "currently deployed files; scenarios affected by their differences from the tested ones run first"),
    Option("rollout", "0", parsers.flag, "",
         "also apply the change to a running stack of the --rmq-config-base files under load, and roll it back"),
    Option("app", "", parsers.application, "FILE", "Compose file of your application, to test it under the same faults"),
    Option("campaign", "", parsers.minutes, "MINUTES",
         "instead of the profile, run random combinations of faults, drawn from --rmq-seed, for this many minutes"),
    Option("replay", "", parsers.schedule, "FILE", "instead of the profile, run the schedule of faults in this YAML file"),
    Option("shrink", "", parsers.minutes, "MINUTES",
         "reduce the --rmq-replay schedule for this many minutes while it still fails, as rmqha shrink does"),
    Option("agreement", "", parsers.agreement, "FILE", "YAML file with your service levels and accepted deviations"),
    Option("profile", "gate", parsers.one_of(*PROFILES), "PROFILE", "set of scenarios to run: gate, nightly or weekly"),
    Option("seed", "", parsers.integer, "NUMBER",
         "seed for Python's random module and the rmq_random fixture, reset for each test (default: random, printed)"),
    Option("deadline", "", parsers.minutes, "MINUTES",
         "interrupt the session after this many minutes: evidence is kept, the stack is removed, the exit code is 2"),
    Option("keep", "never", parsers.one_of(*WHEN), "WHEN",
         "leave the stack running after the run: never, on-failure or always"),
    Option("reuse", "", parsers.run_name, "RUN", "use the stack that RUN left running"),
    Option("reports", "reports", parsers.folder, "DIR", "folder for results; each run creates a subfolder"),
    Option("budget_scale", "1", parsers.factor, "FACTOR", "multiply all time limits by this factor, for slow machines"),
    Option("dump", "on-failure", parsers.one_of(*WHEN), "WHEN",
         "save logs and node state as evidence: never, on-failure or always"),
    Option("shard", "", parsers.read_shard, "I/N", "split the experiments into N shards of similar duration and run shard I"),
    Option("resume", "", parsers.read_run, "RUN",
         "deselect the tests that already have a result in RUN (a name in the reports folder, or a path)"),
    Option("lang", "en", parsers.one_of(*LANGUAGES), "LANG", "language of verdict.html: en or zh (Chinese)"),
    Option("plan", "0", parsers.flag, "", "list the selected and deselected tests without running them; needs no Docker"),
)
# fmt: on
