"""Publishes messages before the user's shovels, and consumes them behind the shovels.

Only loss is checked. A shovel that restarts sends messages again, out of order and without the redelivered flag.

A *passage* is a route into a shovel. Its *trail* lists the shovels and queues that a message should pass through.
``trail.end`` is the queue in which it should stay, or None if the last shovel's destination routes it nowhere.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, poll_until, seconds
from pytest_rmqha.checkers.messages.delivery import LOSS, is_accounted_for, nothing_confirmed_is_lost
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.passages import Passage
from pytest_rmqha.model.queues.plan import MESSAGE_BYTES
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.model.queues.shovel import LossySetting, Shovel
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.node import count_unacknowledged
from pytest_rmqha.workload.history import History

DESTINATION_KEYS = ("dest-exchange-key", "dest-exchange", "dest-queue")  # the most specific first


class ShovelLoad:
    """One publisher for each passage, and a consumer at its end. ``when`` names the situation in verdicts."""

    def __init__(self, stage: Stage, passages: Sequence[Passage], when: str) -> None:
        self.stage = stage
        self.when = when
        self.passages = {f"shovel.{number}": passage for number, passage in enumerate(passages)}
        self.workload = stage.workload(holds=lambda _: False, broker=None)  # collect() asks the queues itself
        # Reports chart the last workload, which must remain the one whose deliveries are timed.
        stage.workloads.insert(0, stage.workloads.pop())
        self.workload.prepare()
        self.workload.check_loss = self.check_loss

    def start(self, **options: Any) -> None:
        """Start the clients. ``options`` are the publishers'."""
        ends = {passage.trail.end for passage in self.passages.values() if passage.trail.end}
        for number, queue in enumerate(ends):
            self.workload.consume(queue.name, role=f"reader.{number}", vhost=queue.vhost, follow=True, timed=False)
        for stream, passage in self.passages.items():
            self.workload.publish(
                passage.trail.end.name if passage.trail.end else passage.shovel.name,
                stream=stream,
                vhost=passage.vhost,
                exchange=passage.route.exchange,
                routing_key=passage.route.key,
                headers=dict(passage.route.headers),
                body=MESSAGE_BYTES,
                **options,
            )

    def await_publishers(self) -> None:
        """Wait until each publisher has sent all its messages and had them answered."""
        await_match(
            lambda: self.workload.status()["streams"],
            lambda streams: not any(stream["alive"] for stream in streams.values()),
            what="the broker to answer every message for the shovels",
            within=seconds(60),
            error=NoVerdict,
        )

    def find_stalled(self, within: Budget) -> list[Passage]:
        """Wait for a message that is published from now on to arrive. Return the passages on which none does."""
        before = self.workload.status()["streams"]

        def list_stalled() -> list[Passage]:
            stalled = []
            for stream in self._read_history().streams:
                last_delivered = max(stream.delivered.ones(), default=-1)
                if last_delivered < before[stream.name]["attempted"]:
                    stalled.append(self.passages[stream.name])
            return stalled

        what = "new messages behind each shovel"
        with self.stage.timeline.waiting(what):
            return poll_until(list_stalled, lambda stalled: not stalled, what=what, within=within, every=0.3)

    def collect(self, within: Budget) -> History:
        """Stop publishing, and wait for the confirmed messages. Those that may still be in a queue are not lost."""
        self.workload.stop(stream="*")
        what = "the shovels to deliver every confirmed message"
        with self.stage.timeline.waiting(what):
            matches_in_time(
                self._read_history,
                lambda history: not any(stream.lost.count() for stream in history.streams),
                what=what,
                within=within,
                every=0.3,
            )

        unread = []
        for stream in self._read_history().streams:
            queues = self.passages[stream.name].trail.queues
            if stream.lost.count() and any(self._may_hold(queue) for queue in queues):
                unread.append(stream.queue)

        self.workload.collect()
        self.workload.mark_unread(unread)
        return self.workload.history

    def list_complete(self, history: History) -> list[Passage]:
        """Return the passages that had confirmed messages, and delivered them all."""
        complete = []
        for stream in history.streams:
            if stream.confirmed.count() and not (stream.lost | stream.unseen).count():
                complete.append(self.passages[stream.name])
        return complete

    def check_loss(self, history: History) -> Verdict:
        return check_passages(history, self.passages, self.when, self.stage.stack.configuration.definitions)

    def _read_history(self) -> History:
        return History.from_dump(self.workload.ledger())

    def _may_hold(self, queue: Queue) -> bool:
        try:
            node = self.stage.cluster.any_answering()
            if node.api.queue(queue.vhost, queue.name).get("messages"):
                return True
            if count_unacknowledged(node.evaluate, queue.vhost):
                return True
            ready = node.api.counts(queue.vhost, queue.name)[0]
            return bool(ready)
        except KeyError:
            return False
        except HarnessError as error:
            # A count of 0 is confirmed with basic.get, which a quorum queue with a single active consumer refuses.
            return "RESOURCE_LOCKED" not in str(error)


def check_passages(
    history: History, passages: Mapping[str, Passage], when: str, files: Sequence[ConfigFile]
) -> Verdict:
    """Check that each passage delivered its confirmed messages. ``passages`` are keyed by the name of their stream."""
    losing = [passages[stream.name].shovel for stream in history.streams if stream.lost.count()]
    judged = [passages[stream.name].shovel for stream in history.streams if is_accounted_for(stream)]
    unread = [passages[stream.name].shovel for stream in history.streams if stream.unseen.count()]
    verdict = nothing_confirmed_is_lost(history).about(losing, judged, undecided=unread)
    losses = []
    doubts = []
    locations: list[Location] = []
    for stream in history.streams:
        passage = passages[stream.name]
        chain = " and then ".join(map(str, passage.trail.shovels))
        if stream.lost.count():
            losses.append(f"{stream.lost.count()} through {chain} ({_describe_loss(passage)})")
            locations += _locate_shovel(files, passage)
        elif stream.unseen.count():
            doubts.append(f"{stream.unseen.count()} messages did not get through {chain}, and may still be queued")
        elif not stream.confirmed.count():
            doubts.append(f"no message for {chain} was confirmed")

    if losses:
        lost = f"{verdict.measured} of {verdict.total} confirmed messages were lost {when}"
        return replace(verdict, reason=f"{lost}: {format_list(losses)}", locations=tuple(dict.fromkeys(locations)))
    if doubts:
        details = format_list(doubts, separator="; ")
        return Verdict(Outcome.UNDECIDED, LOSS, f"{when}, {details}; see the brokers' logs")
    return replace(verdict, reason=f"every confirmed message arrived behind its shovel {when}")


def _describe_loss(passage: Passage) -> str:
    trail = passage.trail
    if trail.end:
        return f"they did not arrive in {trail.end}"
    exchange = describe("exchange", trail.vhost, trail.route.exchange)
    return f'{exchange} routes the key "{trail.route.key}" to no queue'


def _locate_shovel(files: Sequence[ConfigFile], passage: Passage) -> Iterator[Location]:
    """Return the line with the destination of the last shovel. Only that setting is quoted, never a URI."""
    shovel = passage.trail.shovels[-1]
    if passage.trail.end:
        why = f"{shovel} must deliver every message that it takes"
        fix = "Look for the shovel's errors in the brokers' logs, and use quorum queues at both ends."
    else:
        why = f"{shovel} drops the messages that its destination does not route"
        route = passage.trail.route
        fix = f'Set dest-exchange-key to a key that {route.exchange} routes, or bind a queue to it with "{route.key}".'
        fix += " If an application declares that binding, add it to the definitions."
    return _locate_setting(files, shovel, DESTINATION_KEYS, why, fix)


def check_lossy_setting(shovel: Shovel, setting: LossySetting, files: Sequence[ConfigFile]) -> Verdict:
    """Return the failure of a shovel whose definition shows that it loses messages."""
    fix = f"{setting.fix} On a running cluster, also set the whole shovel with 'rabbitmqctl set_parameter'."
    reason = f"{shovel} {setting.harm}"
    lines = _locate_setting(files, shovel, [setting.key], reason, fix)
    locations = tuple(replace(line, rule=setting.rule) for line in lines)
    intended = "If that is intended, list its destination queue under lossy_queues in the --rmq-agreement file"
    verdict = check(
        "shovels_keep_messages",
        False,
        f"{reason}. {intended}",
        Diagnosis(locations),
        severity=Severity.RISK,
        risks_loss=True,
    )
    return verdict.about_one(shovel)


def _locate_setting(
    files: Sequence[ConfigFile], shovel: Shovel, keys: Sequence[str], why: str, fix: str
) -> Iterator[Location]:
    """Yield the line with the first of these keys that the shovel has, or else with its name."""
    for file in files:
        for entry in read_definitions(file).get("parameters", []):
            if (entry.get("component"), entry.get("vhost"), entry.get("name")) == ("shovel", shovel.vhost, shovel.name):
                settings = {**entry["value"], "name": shovel.name}
                key = next((key for key in keys if key in settings), "name")
                text = f'"{key}": {json.dumps(settings[key], ensure_ascii=False)}'
                yield locate(file, find_entry_line(file, "parameters", entry, key), text, why, fix)
