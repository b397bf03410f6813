"""A new kind of error in the brokers' logs is a finding, and blocks a step if the steady cluster keeps logging it."""

import importlib
import json
import re
from functools import partial
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import poll_until
from pytest_rmqha.errors import NoVerdict, UnsupportedSetting
from tests.support.stages import make_stage
from tests.support.upgrade_sources import make_sources
from tests.support.upgrades import read_line

ADVANCED_CONFIG = """\
[{rabbitmq_shovel,
  [{shovels,
    [{inbound,
      [{source, [{uris, ["amqp://"]}]},
       {destination, [{uris, ["amqp://mq1"]}]}]}]}]}].
"""
CRASH = "crasher:\ninitial call: rabbit_shovel_worker:init/1\nexception error: no function clause matching"
NAMED_CRASH = "** Generic server terminating\n** When Server state == {state,inbound,rabbit_shovel_worker}"
NOISE = "closing AMQP connection <0.7.0> (198.18.60.2:4711 -> 198.18.60.11:5672): missed heartbeats"


class Broker:
    """A broker with a clock of its own, which logs the ``repeated`` errors at their interval."""

    def __init__(self):
        self.time = 0.0
        self.lines = []
        self.repeated = ()
        self.interval = 2
        self.format_entry = format_text

    def log(self, text):
        self.lines += self.format_entry(f"2026-01-31 12:00:00.{len(self.lines):06}+00:00", text)

    def sleep(self, seconds, _what=""):
        for second in range(int(self.time) + 1, int(self.time + seconds) + 1):
            for text in self.repeated if second % self.interval == 0 else ():
                self.log(text)
        self.time += seconds

    def evaluate(self, expression):
        self.log(re.search(r'"(.*)"', expression)[1])

    def read_whole_log(self):
        return "".join(f"2026-01-31T12:00:00.000000000Z {line}\n" for line in self.lines)


def format_text(time, text):
    return [f"\x1b[38;5;160m{time} [error] <0.9.0> {line}\x1b[0m" for line in text.splitlines()]


def format_json(time, text):
    return [json.dumps({"time": time, "level": "error", "msg": text, "pid": "<0.9.0>"})]


@pytest.fixture
def broker():
    return Broker()


@pytest.fixture
def watch(monkeypatch, tmp_path, broker):
    """Return a function that begins to watch the broker's log, before the upgrade."""
    module = importlib.import_module("pytest_rmqha.upgrade.rehearsal.broker_errors")
    monkeypatch.setattr(module, "clock", SimpleNamespace(now=lambda: broker.time))
    monkeypatch.setattr(module, "watch_for", broker.sleep)
    monkeypatch.setattr(module, "poll_until", partial(poll_until, clock=lambda: broker.time, sleep=broker.sleep))
    (tmp_path / "advanced.config").write_text(ADVANCED_CONFIG)
    stage = make_stage(nodes=[broker])
    return partial(module.BrokerErrors, stage, make_sources(tmp_path), hosts={"mq1"})


def take_step(errors, broker, *, during=(), at_first=(), repeated=()):
    """Return the findings of a step. The errors ``at_first`` are logged once, when the cluster is steady."""
    errors.begin_step()
    for text in during:
        broker.log(text)
    broker.repeated = repeated
    errors.begin_steady_state()
    for text in at_first:
        broker.log(text)
    return errors.find_new()


def test_quiet_step_has_no_finding(watch, broker):
    assert take_step(watch(), broker) == []


@pytest.mark.parametrize("format_entry", [format_text, format_json])
@pytest.mark.parametrize("interval", [2, 20])
def test_recurring_crash_blocks_once_at_the_line_of_its_shovel(watch, broker, tmp_path, format_entry, interval):
    broker.format_entry = format_entry
    broker.interval = interval
    errors = watch()

    [finding] = take_step(errors, broker, repeated=[NAMED_CRASH, CRASH])

    assert finding.is_blocking
    assert "no function clause" in finding.text
    assert read_line(tmp_path, finding.location).startswith("[{source")
    assert take_step(errors, broker, repeated=[NAMED_CRASH, CRASH]) == []


@pytest.mark.parametrize("when", ["during", "at_first"])
def test_burst_of_errors_is_reported_but_does_not_block(watch, broker, when):
    [finding] = take_step(watch(), broker, **{when: [NOISE] * 3})

    assert not finding.is_blocking
    assert "missed heartbeats" in finding.text


def test_noise_of_an_earlier_step_blocks_when_it_recurs(watch, broker):
    errors = watch()
    take_step(errors, broker, during=[NOISE])

    [finding] = take_step(errors, broker, repeated=[NOISE])

    assert finding.is_blocking


def test_error_from_before_the_upgrade_is_no_finding(watch, broker):
    broker.log(NOISE)

    assert take_step(watch(), broker, repeated=[NOISE.replace("4711", "815")]) == []


def test_crash_with_another_reason_is_new(watch, broker):
    broker.log(CRASH.replace("no function clause matching", "no match of right hand side value"))

    [finding] = take_step(watch(), broker, repeated=[CRASH])

    assert finding.is_blocking


@pytest.mark.parametrize(("hosts", "blocks"), [({"mq1"}, True), ({"mq2"}, False)])
def test_shovel_that_failed_before_may_fail_in_other_words_only_if_it_leaves_the_stack(watch, broker, hosts, blocks):
    broker.log("Shovel 'inbound' failed to connect")

    [finding] = take_step(watch(hosts=hosts), broker, repeated=[NAMED_CRASH, CRASH])

    assert finding.is_blocking == blocks


def test_secret_is_masked_even_where_the_text_is_cut_off(watch, broker):
    text = f"{'cannot connect ' * 11}to amqp://app:{'Zq8' * 20}@198.18.60.9"

    [finding] = take_step(watch(), broker, repeated=[text])

    assert "cannot connect" in finding.text
    assert "Zq8" not in finding.text


@pytest.mark.parametrize("format_entry", [lambda _time, _text: [], lambda _time, text: [f"E {text}"]])
def test_silent_or_unreadable_log_is_not_free_of_errors(watch, broker, format_entry):
    errors = watch()
    broker.format_entry = format_entry

    with pytest.raises(UnsupportedSetting, match="could not be found in the log"):
        take_step(errors, broker)


def test_log_that_loses_its_beginning_is_undecided(watch, broker):
    errors = watch()
    errors.begin_steady_state()
    broker.lines.clear()

    with pytest.raises(NoVerdict, match="was lost"):
        errors.find_new()


CHANNEL = "Channel error on connection <0.7.0> (198.18.0.2:4711 -> 198.18.0.11:5672, vhost: 'a', user: 'b'), channel 1:"
CONNECTION = "Error on AMQP connection <0.7.0> (198.18.0.2:4711 -> 198.18.0.11:5672, state: running), channel 0:"
DECLARE = "operation queue.declare caused a channel exception"
CLOSE = "operation queue.declare caused a connection exception"


@pytest.mark.parametrize("preamble", [CHANNEL, CONNECTION])
@pytest.mark.parametrize(
    ("old", "new"),
    [
        (f"{DECLARE} not_found: no queue 'a' in vhost 'b'", f"{DECLARE} precondition_failed: invalid arg 'x'"),
        (f"{DECLARE} precondition_failed: inequivalent arg 'x'", f"{DECLARE} precondition_failed: invalid arg 'x'"),
        (f'{CLOSE} internal_error: "timed out"', f'{CLOSE} internal_error: "Feature is deprecated"'),
        ("PLAIN login refused: user 'a' - invalid credentials", "PLAIN login refused: user 'a' can only connect"),
    ],
)
def test_old_error_does_not_hide_another_with_the_same_preamble(watch, broker, preamble, old, new):
    broker.log(f"{preamble}\n{old}")

    [finding] = take_step(watch(), broker, repeated=[f"{preamble}\n{new}"])

    assert finding.is_blocking
    assert new in finding.text


@pytest.mark.parametrize(
    "template",
    [
        f"{CHANNEL}\n{DECLARE} not_found: no queue 'NAME' in vhost 'NAME'",
        f"{CHANNEL}\n{DECLARE} not_found: no binding NAME between exchange 'NAME' in vhost 'NAME'",
        f"{CONNECTION}\n{CLOSE} internal_error: \"Cannot declare a queue 'queue 'NAME' in vhost 'NAME'' on node\"",
        f"{CONNECTION}\nvhost NAME not found",
        "Error on AMQP connection <0.7.0> (198.18.0.2:4711 -> 198.18.0.11:5672 - NAME (NAME), state: running):\nfailed",
        "closing AMQP connection <0.7.0> (198.18.0.2:4711 -> 198.18.0.11:5672 - NAME):\nmissed heartbeats",
    ],
)
def test_errors_that_differ_in_names_or_numbers_are_one_kind(watch, broker, template):
    broker.log(template.replace("NAME", "orders"))
    later_error = template.replace("NAME", "eu.invoices").replace("7", "93")

    assert take_step(watch(), broker, repeated=[later_error]) == []
