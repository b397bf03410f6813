"""One small run for each way in which a run can end. The snapshots show their reports."""

from dataclasses import replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.importers.describe import Description
from pytest_rmqha.model.findings.known_failures import WAITS, Baseline
from pytest_rmqha.model.findings.known_risks import UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.findings.notes import ASSUMPTION, CONDITION, KNOWN_RISK, LOSS_BY_DESIGN, NOT_TESTED, Note
from pytest_rmqha.model.queues.changes import QueueChange, QueueEvent, QueueName, SettingChange
from pytest_rmqha.model.setting_changes import ListedDifference, Program
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.results.model import (
    AgreedDeviation,
    Agreement,
    Check,
    Deselected,
    Error,
    FaultOutage,
    Phase,
    Setting,
    StackHost,
    StackLayout,
    requires_profile,
)
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION
from tests.support.known_runs import TODAY, entry
from tests.support.summaries import make_failed_record, make_manifest, make_record

SETTINGS = {"deployment": Setting("shop"), "profile": Setting("gate"), "version": Setting("4.2")}
STACK = {
    "started": "2030-01-10T09:00:00+00:00",
    "finished": "2030-01-10T09:06:00+00:00",
    "again": "rmqha verify shop --seed=5",
    "settings": SETTINGS,
    "deployment": Description("shop", (), "VIP 198.18.5.100", "peer discovery"),
    "stack": {"rabbitmq": "4.2.3", "vip": "198.18.5.100", "cores": "2", "memory": "7.7 GiB"},
    "layout": StackLayout(
        (
            *(StackHost(name, brokers=1) for name in ("mq1", "mq2", "mq3")),
            *(StackHost(name, proxies=("haproxy",)) for name in ("east", "west")),
        ),
        "198.18.5.100",
    ),
    "left_out": [
        Deselected.because(requires_profile("nightly"), "t.py::test_N3", ("N3",)),
        Deselected.because("requires a RAM node", "t.py::test_C2", ("C2",)),
    ],
}

NO_LOSS = Check("nothing_confirmed_is_lost", "passed", "0 of 9000 were lost", 0, "messages", 0, total=9000)
SHORT_STALL = Check("publishing_stalls_for_at_most", "passed", "a confirm took 4.2 s", 4.2, "s", 15)
LONG_STALL = replace(SHORT_STALL, outcome="failed", message="a confirm took 32.0 s", value=32.0, metric="publishing")

KILL = replace(make_record("N1", play="kill", outage=4.2, at_risk=4504, rate=200), checks=(NO_LOSS, SHORT_STALL))
CUT = make_record("P2", play="cut", outage=7.0, at_risk=8213)
RESTART = make_record("B3", play="restart", outage=26.6, at_risk=5209)
VIP_MOVE = make_record("V2", play="vip", outage=1.4, at_risk=72)
KILL_OUTAGE = FaultOutage("mq2 killed", 4.2, (Phase("new leader", 3.0), Phase("first confirm", 1.2)), lasted=6.0)

AUTOHEAL = Location("rabbitmq.conf", 5, "cluster_partition_handling = autoheal", rule="rabbitmq.partition-strategy")
KILLALL = tuple(
    Location(f"{host}/keepalived.conf", 2, 'script "killall -0 haproxy"', rule="keepalived.process-only-command")
    for host in ("east", "west")
)
CUT_LOSS = replace(NO_LOSS, outcome="failed", message="96 of 9000 were lost", value=96, locations=(AUTOHEAL,))
LOSSY_CUT = make_failed_record("P2", CUT_LOSS, play="cut", outage=7.0, at_risk=8213, lost=96)
STUCK_VIP = make_failed_record(
    "G7", replace(LONG_STALL, needed_repair=True, locations=KILLALL), play="turns", outage=32.0, needed_repair=True
)
UNEXPLAINED = replace(
    make_failed_record("N2", LONG_STALL, play="stop", outage=32.0),
    observed=("HAProxy marked the running broker mq1 DOWN",),
)

CONDITION_NOTE = Note(CONDITION, "publishers can hang after a restart. They must reconnect", ("queue orders",))
NOTES = (
    CONDITION_NOTE,
    Note(KNOWN_RISK, UNNOTICED_CONNECTION_LOSS),
    Note(ASSUMPTION, "a user is added later"),
    Note(LOSS_BY_DESIGN, "it is a cache", ("queue prices",)),
    Note(NOT_TESTED, "no exchange routes to it", ("queue audit",)),
)
DEVIATION = AgreedDeviation("V1", "publishing", 40, owner="A. Rossi", reason="old switch", expires="2030-06-30")
ACCEPTED = replace(
    make_record("V1", play="stop_vrrp", outage=32.0), outcome="accepted", checks=(replace(LONG_STALL, accepted=True),)
)
NO_START = Error(
    "InvariantNotUpheld",
    "two balancers hold the VIP",
    (Location("west/keepalived.conf", 8, "virtual_router_id 6", "east has 5", "Use the same number on both."),),
    stack_not_up=True,
)


def make_run(*records, **fields):
    return make_manifest(*records, **(STACK | fields))


def make_pull_request(*records):
    """Return the run of a change to a stack that has one known failure."""
    new_queue = QueueChange(
        event=QueueEvent.ADDED, queues=(QueueName("shop", "shipped"),), settings=(SettingChange("type", "", "quorum"),)
    )
    smaller_messages = ListedDifference(
        program=Program.RABBITMQ,
        members=("mq1", "mq2", "mq3"),
        key="max_message_size",
        before="16777216",
        after="2097152",
        file="rabbitmq.conf",
        line=9,
    )
    return make_run(
        UNEXPLAINED,
        *records,
        settings=SETTINGS | {"fail_on_new": Setting(True), "agreement": Setting("agreement.yaml")},
        baseline=Baseline(day=TODAY, entries=(entry(scenario="N2", check=WAITS),), queue_changes=(new_queue,)),
        differences=[smaller_messages],
    )


RUNS = {
    "sound": make_run(
        make_record("G3"),
        KILL,
        CUT,
        RESTART,
        VIP_MOVE,
        make_record("S1", DEMONSTRATION, play="restarts", outage=90.0, lost=500),
        outages={"kill": [KILL_OUTAGE]},
    ),
    "conditions": make_run(
        replace(KILL, notes=NOTES),
        make_record("V2", play="vip", outage=1.4, ordinary_outage=WaitLength(47.9, Precision.AT_MOST)),
        ACCEPTED,
        agreement=Agreement(deviations=(DEVIATION,)),
    ),
    "failing": make_run(
        KILL,
        LOSSY_CUT,
        STUCK_VIP,
        UNEXPLAINED,
        RESTART,
        VIP_MOVE,
        *(make_record(name, play=name, outage=2.0, at_risk=100) for name in ("G4", "G23", "P7")),
        outages={"kill": [KILL_OUTAGE], "turns": [FaultOutage("haproxy frozen on east", 32.0, needed_repair=True)]},
    ),
    "undecided": make_run(
        KILL,
        replace(CUT, outcome="harness", exception=Error("NotHealed", "the link between mq1 and mq2 is still cut")),
        make_record("B3", play="restart", outage=26.6, undecided=12, why_undecided="queue big could not be read"),
    ),
    "incomplete": make_run(KILL, promises=["N1", "P2"], not_reached=["t.py::test_P2"], exit_status=2),
    "no-start": make_run(*(make_failed_record(name, exception=NO_START) for name in ("G1", "N1", "P2", "V2"))),
    "refused": make_run(
        refused=["haproxy.cfg:4: error: unknown keyword 'blance'"],
        refused_locations=[Location("haproxy.cfg", 4, "error: unknown keyword 'blance'")],
        not_reached=["t.py::test_N1"],
        exit_status=4,
    ),
    "harmless-change": make_pull_request(KILL),
    "harmful-change": make_pull_request(KILL, LOSSY_CUT),
}
