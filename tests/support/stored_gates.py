"""Replays a stored gate through the real checkers, the session's recorder, and a real lease on a fake stack.

The tables in ``stored_gates`` have the waits and the unsuccessful checks of two real gates of one stack: RabbitMQ 3.10
with mirrored queues, balancers on two of the brokers' hosts, and health checks with ``inter 5000 fall 3``.
"""

import contextlib
import csv
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest
from pydantic import TypeAdapter

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.availability import availability
from pytest_rmqha.checkers.messages.delivery import LOSS
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.verdict import RECOVERS, Outcome, Verdict
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest import judgement, recorder
from pytest_rmqha.plugin.stash import RUN, SETTINGS
from pytest_rmqha.results.model import WAIT_CHECKS
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.workload.history import PROBER, Connect, History, Interval, Stream, TrafficGap
from pytest_rmqha.workload.workload import NoProgress
from tests.support.doubles.fakes import FakeClient, FakeClock, FakeStack, World
from tests.support.leases import open_lease

FOLDER = Path(__file__).parents[1] / "unit/results/stored_gates"
GATES = ("three-hosts-1", "three-hosts-2")
ABSENT = "-"
ALL_MESSAGES = Bitmap.first(100)
LOAD = Stream("p.q", "q", 100, confirmed=ALL_MESSAGES, delivered=ALL_MESSAGES)
CLIENT_TIMER = 5.0


@dataclass(frozen=True)
class Wait:
    """A wait of the load's clients. With ``ends_in_timer``, they spent its last seconds on their own timeout."""

    check: str
    seconds: float
    limit: float
    rules: tuple[str, ...] = ()
    ends_in_timer: bool = False
    is_endless: bool = False

    def make_verdict(self):
        verdict = getattr(availability, self.check)(self.limit)(self._make_history())
        return blame(verdict, self.rules) if verdict.outcome is Outcome.BROKEN else verdict

    def _make_history(self):
        end = 1 + self.seconds
        gaps = (TrafficGap("p.q", "publish", 1, end), TrafficGap("c.q", "deliver", 1, end))
        connects = [Connect(PROBER, 0, 0, True, "", "mq1"), Connect(PROBER, 1, self.seconds, False, "timed out", "")]
        if not self.is_endless:
            connects.append(Connect(PROBER, end, 0, True, "", "mq1"))
        timers = [Interval(role, "timer", end - CLIENT_TIMER, end) for role in ("p.q", PROBER)]
        return History(
            streams=(LOAD,),
            gaps=gaps,
            connects=tuple(connects),
            window=(0, end if self.is_endless else end + 1),
            activity=tuple(timers) if self.ends_in_timer else (),
        )


class Ending(Enum):
    """How a test ends. Only the first lets its workload finish."""

    RETURNS = auto()
    FAILS_IN_WORKLOAD = auto()
    STALLS_BEFORE_ITS_CHECKS = auto()


class Missing(Enum):
    """Why confirmed messages of the test's workload do not arrive."""

    FROM_SWEPT_QUEUE = auto()
    FROM_QUEUE_WITHOUT_CONSUMER = auto()
    FROM_QUEUE_THAT_RETURNS_EMPTY = auto()
    IN_UNREADABLE_QUEUE = auto()


GONE = [reason for reason in Missing if reason is not Missing.IN_UNREADABLE_QUEUE]
"""In these cases, the queue could be read."""


@dataclass
class StoredTest:
    scenario: str
    name: str
    steps: list = field(default_factory=list)
    """A ``Wait`` or a ``Verdict`` for each check, in order."""
    safety: list = field(default_factory=list)
    """Further verdicts of the lease."""
    ending: Ending = Ending.RETURNS
    recovers: bool = True
    """If false, the lease waits in vain for a healthy stack, and raises ``the_stack_recovers``."""
    missing: Missing | None = None


def blame(verdict, rules):
    return replace(verdict, locations=tuple(Location("file", rule=rule) for rule in rules))


@cache
def read_baseline():
    return TypeAdapter(Baseline).validate_json((FOLDER / "baseline.json").read_text())


def read_gate(name):
    tests = {}
    with (FOLDER / f"{name}.tsv").open() as file:
        for row in csv.DictReader(file, delimiter="\t"):
            fields = {column: "" if text == ABSENT else text for column, text in row.items()}
            test = tests.setdefault(row["test"], StoredTest(row["scenario"], row["test"]))
            test.steps.append(_read_step(fields))
            if row["check"] == RECOVERS:
                test.recovers = False
    return list(tests.values())


def _read_step(row):
    rules = tuple(filter(None, row["rules"].split(";")))
    seconds = float(row["seconds"]) if row["seconds"] else None
    limit = float(row["limit"]) if row["limit"] else None
    if row["check"] in WAIT_CHECKS:
        is_endless = not row["metric"]
        return Wait(row["check"], seconds, limit, rules, row["outcome"] == "undecided", is_endless)
    verdict = Verdict(
        Outcome.BROKEN,
        row["check"],
        "as stored",
        measured=seconds,
        budget=limit,
        measure=row["metric"],
        unit="s" if limit else "",
    )
    subjects = list(filter(None, row["subjects"].split(";")))
    if row["check"] == LOSS:
        verdict = replace(verdict, lost_streams=frozenset(("publisher", queue) for queue in subjects))
    return blame(verdict.about(subjects), rules)


def replay(test):
    """Return the record of a test in a session with ``--fail-on-new``, with the wrappers in the plugin's order."""
    item = _make_item(test)
    phases = item.stash.setdefault(recorder.PHASES, recorder.Phases())
    world = World()
    with _use_fakes(test):
        lease = open_lease(FakeStack(world, FakeClient()))
        stage = lease.__enter__()
        item.stash[judgement.LEASE] = lease
        item.stash[judgement.STAGE] = stage
        try:
            with (
                judgement.judge_safety_afterwards(item),
                judgement.end_lease_afterwards(item),
                recorder.require_verdict(item),
            ):
                _run(test, stage, world)
        except Exception as error:
            phases.outcomes.append(recorder.classify(error))
            phases.keep_first_error(error)
        return recorder.build_record(item, phases)


@contextlib.contextmanager
def _use_fakes(test):
    """Let no wait take time, write no chart or note, and answer for the test's queue."""
    with pytest.MonkeyPatch.context() as patch:
        FakeClock(stride=25).install(patch)
        patch.setattr(judgement, "report_observation", lambda *_: None)
        patch.setattr(recorder, "collect_notes", lambda _: ())
        patch.setattr(Cluster, "holds_messages", lambda *_: _is_unreadable_at_the_end(test))
        yield


def _is_unreadable_at_the_end(test):
    if test.missing is Missing.FROM_SWEPT_QUEUE:
        return not test.recovers
    return test.missing is Missing.IN_UNREADABLE_QUEUE


def _run(test, stage, world):
    if not test.recovers:
        world.holders.clear()
    workload = stage.workload(LOAD.queue, quiet_clients=False)

    with workload.running():
        _publish(stage.wire, test.missing)
        if test.ending is Ending.STALLS_BEFORE_ITS_CHECKS:
            raise NoProgress("timed out waiting for progress")
        for step in test.steps:
            judge(step.make_verdict() if isinstance(step, Wait) else step)
        if test.ending is Ending.FAILS_IN_WORKLOAD:
            raise InvariantNotUpheld("clients are not served")


def _publish(client, missing):
    """Record two confirmed messages, and set what the client finds when it looks for the second."""
    stream = client.ledger.streams[LOAD.name]
    stream.confirm(stream.attempt())
    stream.confirm(stream.attempt())
    stream.deliver(0, False)
    if missing is None:
        stream.deliver(1, False)
    elif missing is not Missing.FROM_QUEUE_WITHOUT_CONSUMER:  # the client reports only queues that it consumes
        client.missing = [1]
    if missing in (Missing.FROM_QUEUE_THAT_RETURNS_EMPTY, Missing.IN_UNREADABLE_QUEUE):
        client.undrained.add(LOAD.queue)


def _make_item(test):
    config = SimpleNamespace(stash=pytest.Stash())
    config.stash[RUN] = SimpleNamespace(started=0, facts={})
    config.stash[SETTINGS] = SimpleNamespace(fail_on_new=True, servers=None, campaign=0, replay=None, upgrade_to=None)
    item = SimpleNamespace(config=config, stash=pytest.Stash(), nodeid=f"gate.py::{test.name}")
    item.stash[MARKS] = Marks(scenarios=(CATALOGUE[test.scenario],), safety_checks=True)
    item.stash[judgement.OBSERVED_SAFETY] = list(test.safety)
    return item
