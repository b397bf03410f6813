"""The property of ``--fail-on-new``: a gate passes its own draft, and never with anything that no entry covers.

Each example takes a stored gate and moves some of its waits around their limits, as chance does between two runs.
Its tests run under a real lease. In one variant of each gate, failures also end some of them, or their leases.
"""

import random
from dataclasses import replace

import pytest

from pytest_rmqha.checkers.messages.delivery import messages_were_at_risk, nothing_confirmed_is_lost
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.known_failures import WAITS
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.report.wording.known_draft import draft_run
from pytest_rmqha.results.model import Deselected, Manifest, Setting, Shard
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.exit_code import SAFE
from pytest_rmqha.workload.history import History
from tests.support.known_failures import append_draft
from tests.support.stored_gates import GATES, GONE, LOAD, Ending, Wait, read_baseline, read_gate, replay

SEEDS = range(6)
SLOW_CHECK = "haproxy.slow-check"
CEILING = 28  # 1.5 times the 15 s in which HAProxy notices a dead broker, plus the interval of its checks
SLOWER_TIMERS = {"V12"}  # HAProxy needs 30 s for a frozen broker
NEAR_THEIR_LIMITS = {"G4", "G5", "N1", "N2", "N5", "S10", "C9", "V11", "K1", "V2"}
"""The scenarios in which the stack's slow health checks keep clients waiting for about as long as is allowed."""
INCOMPLETE_LOAD = replace(LOAD, queue="invoices", delivered=Bitmap.first(10))
LOSS = History(streams=(INCOMPLETE_LOAD,))

IN_THE_TEST = {
    "loss": nothing_confirmed_is_lost(LOSS),
    "queue without a leader": Verdict(Outcome.BROKEN, "each_queue_gets_a_new_leader", "none").about(["queue invoices"]),
    "undecided check": Verdict(Outcome.UNDECIDED, "definitions_are_kept", "no broker has answered"),
    "longer wait": Wait("publishing_stalls_for_at_most", 300, 15, (SLOW_CHECK,)),
    "longer wait that ends in a timer": Wait("delivery_stalls_for_at_most", 302, 300, ends_in_timer=True),
}
IN_THE_LEASE = {
    "loss that the lease sees": nothing_confirmed_is_lost(LOSS),
    "no message at risk": messages_were_at_risk(History(streams=(LOAD,), at_risk=0)),
}
IN_THE_QUEUE = {reason.name.lower(): reason for reason in GONE}
ADDITIONS = [*IN_THE_TEST, *IN_THE_LEASE, *IN_THE_QUEUE]
VARIANTS = {"as stored": 0.0, "ended by failures": 0.6}
"""The share of the tests that a further failure ends."""


STRIDE = 10
PARTS = ["sample", pytest.param("others", marks=pytest.mark.slow)]
"""Each case makes the tests of a gate worse, one at a time. Its sample is every tenth, from an offset of its own."""


def select_tests(tests, part, offset):
    """Return the tests in one of the ``PARTS``, by their index."""
    selected = {}
    for index, test in enumerate(tests):
        is_in_sample = index % STRIDE == offset % STRIDE
        if is_in_sample == (part == "sample"):
            selected[index] = test
    return selected


def read_variant(gate, variant):
    """Return the tests of a gate. A test ends in the same way in each gate of one variant."""
    tests = read_gate(gate)
    for test in tests:
        chance = random.Random(test.name)
        if chance.random() < VARIANTS[variant]:
            test.ending = chance.choice([Ending.RETURNS, Ending.FAILS_IN_WORKLOAD])
            test.recovers = test.recovers and test.ending is not Ending.RETURNS and chance.random() < 0.5
    return tests


def move_waits(tests, chance):
    for test in tests:
        for index, step in enumerate(test.steps):
            if test.scenario in NEAR_THEIR_LIMITS and isinstance(step, Wait) and chance.random() < 0.7:
                seconds = step.limit + chance.choice([-0.2, 0.2, 3])
                moved = Wait(step.check, seconds, step.limit, (SLOW_CHECK,), ends_in_timer=chance.random() < 0.5)
                test.steps[index] = moved


def make_manifest(records, baseline, **fields):
    fields = {"run": "one", "left_out": []} | fields
    exit_status = int(any(record.outcome != "passed" for record in records))
    settings = {"fail_on_new": Setting(True)}
    return Manifest(scenarios=records, baseline=baseline, settings=settings, exit_status=exit_status, **fields)


def split(records, baseline, chance):
    """Return two shards. They may part the tests of one experiment, as ``--scenario`` does."""
    numbers = [chance.choice([1, 2]) for _ in records]
    shards = []
    for number in (1, 2):
        own = [record for record, its in zip(records, numbers, strict=True) if its == number]
        others = [record for record, its in zip(records, numbers, strict=True) if its != number]
        left_out = [Deselected(record.nodeid, record.ids, "in another shard", code="shard") for record in others]
        shards.append(make_manifest(own, baseline, left_out=left_out, shard=Shard(number, 2), run=f"shard {number}"))
    return shards


def passes_in_any_way(records, baseline, chance):
    shards = split(records, baseline, chance)
    passes_in_shards = all(assess(shard).exit_code == SAFE for shard in shards)
    whole_runs = [make_manifest(records, baseline), merge(shards, "merged")]
    return passes_in_shards or any(assess(run).exit_code == SAFE for run in whole_runs)


@pytest.fixture(scope="module")
def replay_all():
    """Provide a function that returns the records of a gate. Most tests are the same in each case, and run once."""
    records = {}

    def replay_once(test):
        if repr(test) not in records:
            records[repr(test)] = replay(test)
        return records[repr(test)]

    return lambda tests: [replay_once(test) for test in tests]


@pytest.fixture(params=list(zip(GATES, VARIANTS, strict=True)), ids=" ".join, scope="module")
def adopted(request, tmp_path_factory, replay_all):
    """Return the names of a gate and of a variant, and the baseline with their draft."""
    gate, variant = request.param
    records = replay_all(read_variant(gate, variant))
    draft = draft_run(assess(make_manifest(records, read_baseline())))
    terms = append_draft(tmp_path_factory.mktemp("adopted") / "agreement.yaml", draft)
    return gate, variant, replace(read_baseline(), entries=terms.known_failures, made_for=terms.made_for)


@pytest.mark.parametrize("gate", GATES)
@pytest.mark.parametrize("seed", SEEDS)
def test_unchanged_stack_passes_either_draft_as_a_whole_and_in_shards(adopted, replay_all, gate, seed):
    _, variant, baseline = adopted
    chance = random.Random(seed)
    tests = read_variant(gate, variant)
    move_waits(tests, chance)
    records = replay_all(tests)
    shards = split(records, baseline, chance)

    assert assess(make_manifest(records, baseline)).exit_code == SAFE
    assert [assess(shard).exit_code for shard in shards] == [SAFE, SAFE]
    assert assess(merge(shards, "merged")).exit_code == SAFE


@pytest.mark.parametrize("part", PARTS)
@pytest.mark.parametrize("addition", ADDITIONS)
def test_nothing_that_no_entry_covers_exits_with_0(adopted, replay_all, addition, part):
    gate, variant, baseline = adopted
    chance = random.Random(f"{gate} {addition}")
    tests = read_variant(gate, variant)
    move_waits(tests, chance)
    records = replay_all(tests)
    assert assess(make_manifest(records, baseline)).exit_code == SAFE

    passing = []
    for index, test in select_tests(tests, part, offset=ADDITIONS.index(addition)).items():
        if addition in IN_THE_TEST:
            test.steps.append(IN_THE_TEST[addition])
        elif addition in IN_THE_LEASE:
            test.safety.append(IN_THE_LEASE[addition])
        else:
            test.missing = IN_THE_QUEUE[addition]
        worse = [*records[:index], replay(test), *records[index + 1 :]]
        if passes_in_any_way(worse, baseline, chance):
            passing.append(test.name)

    assert passing == []


WAITS_BEYOND_THE_SLOW_CHECK = {
    "above its ceiling": Wait("publishing_stalls_for_at_most", CEILING + 0.2, 15, (SLOW_CHECK,)),
    "undecided above its ceiling": Wait("publishing_stalls_for_at_most", CEILING + 0.2, 25, ends_in_timer=True),
    "endless": Wait("publishing_stalls_for_at_most", 15.2, 15, (SLOW_CHECK,), is_endless=True),
    "long, and no rule is blamed": Wait("publishing_stalls_for_at_most", CEILING, 15),
    "another rule is blamed": Wait("publishing_stalls_for_at_most", 15.2, 15, ("rabbitmq.long-ticktime",)),
}


@pytest.mark.parametrize("part", PARTS)
@pytest.mark.parametrize("wait", WAITS_BEYOND_THE_SLOW_CHECK)
def test_no_wait_that_the_slow_check_does_not_explain_exits_with_0(adopted, replay_all, wait, part):
    gate, variant, baseline = adopted
    chance = random.Random(gate)
    tests = read_variant(gate, variant)
    records = replay_all(tests)
    with_effect = {entry.key.scenario for entry in baseline.entries if entry.key.check == WAITS}

    exempt = with_effect | SLOWER_TIMERS
    assert sum(test.scenario not in exempt for test in tests) > 10

    results = {}
    for index, test in select_tests(tests, part, offset=list(WAITS_BEYOND_THE_SLOW_CHECK).index(wait)).items():
        if test.scenario not in exempt:
            test.steps.append(WAITS_BEYOND_THE_SLOW_CHECK[wait])
            worse = [*records[:index], replay(test), *records[index + 1 :]]
            results[test.name] = passes_in_any_way(worse, baseline, chance)

    assert results
    assert [name for name, has_passed in results.items() if has_passed] == []
