"""The table of options: one row makes an option with its environment and ini twins, its line in the header and in the manual."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.catalogue import PROFILES as PROFILES
from pytest_rmqha.expectations.line import LINES, REFERENCE, STORES
from pytest_rmqha.runs import parsers as values
from pytest_rmqha.runs.parsers import read_run, read_shard

WHEN = ("never", "on-failure", "always")
LANGUAGES = ("en", "zh")


@dataclass(frozen=True)
class Knob:
    """One row of the table. ``default`` is text like any other value; an empty one means "not set"."""

    name: str
    default: str
    read: values.Reader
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
        return self.read is values.flag


KNOBS: tuple[Knob, ...] = (
    Knob("topology", "3node", values.topology, "NAME|FILE", "shape of the stack: a shipped one or a compose file"),
    Knob(
        "version",
        REFERENCE,
        values.one_of(*LINES),
        "LINE",
        f"RabbitMQ line: {', '.join(LINES)}; read off the image where you bring one that says it",
    ),
    Knob(
        "store",
        "",
        values.one_of_or_none(*STORES),
        "STORE",
        "metadata store of the brokers, mnesia or khepri, where the line has both (4.0 to 4.2); the line's own when not given",
    ),
    Knob("image", "", values.image, "IMAGE", "RabbitMQ image instead of the line's own: your own, or an official one"),
    Knob(
        "upgrade_to",
        "",
        values.line_or_image(*LINES),
        "LINE|IMAGE",
        "upgrade the running cluster to this line or image, broker by broker and under load, at the end of the run (R9)",
    ),
    Knob(
        "balancer_image", "", values.image, "IMAGE", "balancer image (haproxy and keepalived) instead of the line's own"
    ),
    Knob("client_image", "", values.image, "IMAGE", "load client image instead of ours"),
    Knob("toxiproxy_image", "", values.image, "IMAGE", "link proxy image instead of ours"),
    Knob("config", "", values.configuration, "DIR", "folder with the configuration to judge, instead of the reference"),
    Knob(
        "config_base",
        "",
        values.deployed,
        "DIR",
        "the configuration that is deployed now: what its difference to --rmq-config touches runs first",
    ),
    Knob(
        "agreement", "", values.agreement, "FILE", "what was agreed: own service levels and accepted deviations (YAML)"
    ),
    Knob("profile", "gate", values.one_of(*PROFILES), "PROFILE", "how much to run: gate, nightly or weekly"),
    Knob(
        "seed",
        "",
        values.whole_number,
        "NUMBER",
        "seed of what scenarios draw from Python's random and the fixture rmq_random, begun anew for each test; "
        "drawn and printed when not given",
    ),
    Knob(
        "deadline",
        "",
        values.minutes,
        "MINUTES",
        "end the session after so many minutes as an interrupt does: evidence kept, nothing left standing, exit code 2",
    ),
    Knob(
        "keep", "never", values.one_of(*WHEN), "WHEN", "leave the stack running at the end: never, on-failure, always"
    ),
    Knob("reuse", "", values.run_name, "RUN", "run on the stack that RUN has kept"),
    Knob("reports", "reports", values.folder, "DIR", "folder for results; each run makes its own in it"),
    Knob("budget_scale", "1", values.factor, "FACTOR", "multiplies every budget, for slow machines"),
    Knob(
        "dump",
        "on-failure",
        values.one_of(*WHEN),
        "WHEN",
        "keep logs and states as evidence: always, on-failure, never",
    ),
    Knob("shard", "", read_shard, "I/N", "run part I of N: plays are dealt out so that the parts take about as long"),
    Knob("resume", "", read_run, "RUN", "leave out what RUN (a name in the reports folder, or a path) has settled"),
    Knob("lang", "en", values.one_of(*LANGUAGES), "LANG", "language of the sign-off document: en or zh (Chinese)"),
    Knob("plan", "0", values.flag, "", "list what would run and why the rest would not; needs no docker"),
)
