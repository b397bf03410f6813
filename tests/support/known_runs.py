"""Builds the manifests of runs that are compared with known failures."""

from pytest_rmqha.checkers.messages.delivery import LOSS
from pytest_rmqha.model.findings.known_failures import (
    Baseline,
    FailureKey,
    KnownFailure,
    MemberNames,
)
from pytest_rmqha.model.findings.subjects import Subjects
from pytest_rmqha.results.model import (
    Check,
    Error,
    Manifest,
    Measured,
    ScenarioRecord,
    Setting,
    worst,
)
from pytest_rmqha.results.verdict.assessment import assess

TODAY = "2030-01-10"


def check(name, outcome="failed", **subjects):
    return Check(name, outcome, "what was seen", subjects=Subjects(**subjects))


def wait(seconds, name="publishing_stalls_for_at_most"):
    outcome = "failed" if seconds > 10 else "passed"
    return Check(f"{name}(10 s)", outcome, "a wait", value=seconds, unit="s", limit=10, metric=name.partition("_")[0])


def loss(messages):
    subjects = Subjects(failed=("queue q",)) if messages else Subjects(passed=("queue q",))
    outcome = "failed" if messages else "passed"
    return Check(LOSS, outcome, "a count", value=messages, unit="messages", limit=0, total=50_000, subjects=subjects)


def record(scenario, *checks, test="test_a", **fields):
    fields.setdefault("outcome", worst(check.outcome for check in checks))
    nodeid = f"{scenario}.py::{test}"
    return ScenarioRecord(
        (scenario,), nodeid, "promise", seconds=1, checks=checks, measured=Measured(play=test), **fields
    )


def undecided(scenario, error_type="NoVerdict", **fields):
    return record(scenario, outcome="undecided", exception=Error(error_type, "no evidence", **fields))


def entry(expires=TODAY, **key):
    return KnownFailure(key=FailureKey(**key), owner="ops", reason="later", expires=expires)


def run(*records, entries=(), defects=(), deviations=(), balancers=("gw1", "gw2"), **fields):
    defaults = {
        "run": "one",
        "settings": {"fail_on_new": Setting(True)},
        "left_out": [],
        "exit_status": int(any(record.outcome != "passed" for record in records)),
    }
    baseline = Baseline(
        day=TODAY,
        entries=tuple(entries),
        defects=tuple(defects),
        deviations=tuple(deviations),
        members=tuple(MemberNames("BALANCER", (name,)) for name in balancers),
        longest_timer=5,
    )
    return Manifest(scenarios=list(records), baseline=baseline, **(defaults | fields))


def standings(manifest):
    return {str(item.key): item.standing for item in assess(manifest).known_failures}
