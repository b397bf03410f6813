"""The expected fate of a queue that loses its leader, by release series, queue type and effective policy."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases.series import MIRRORING, NOTES_4_0, QUORUM, Expectation, Series

CLASSIC_QUEUES = "https://www.rabbitmq.com/docs/classic-queues"
QUEUES = "https://www.rabbitmq.com/docs/queues"
TYPES = ("classic", "quorum")
ENDS = ("crash", "shutdown")
PROMOTION_KEYS = ("ha-promote-on-shutdown", "ha-promote-on-failure")
PROMOTION_VALUES = ("always", "when-synced")


class QueueOutcome(StrEnum):
    ELECTED = "elected"  # another member is elected leader; nothing is lost
    PROMOTED = "promoted"  # a synchronised mirror is promoted; nothing is lost
    PROMOTED_UNSYNCED = "promoted_unsynced"  # the messages that the promoted mirror lacks are lost
    UNAVAILABLE = "unavailable"  # the queue is unavailable (404) until its node returns; durable messages are kept
    GONE = "gone"  # the queue is deleted and may be declared elsewhere; its content is lost
    NO_MAJORITY = "no_majority"  # there is no leader and no confirm until a majority is back


def expect_promotion(
    line: Series,
    queue_type: str,
    policy: Mapping[str, object],
    *,
    ends: str = "crash",
    synced: bool = True,
    durable: bool = True,
    majority: bool = True,
) -> Expectation:
    """Return what happens to a queue when its leader's node ``ends`` with a ``crash`` or a ``shutdown``.

    ``policy`` is the effective definition, empty if no pattern matches. ``synced`` means that at least one mirror was
    synchronised, and ``majority`` that most members of a quorum queue are still up. A mirrored queue is assumed to have
    a mirror on a running node, also with ``ha-mode: nodes``.
    """
    _validate(queue_type, ends, policy)
    if queue_type == "quorum":
        if majority:
            return Expectation(QueueOutcome.ELECTED, "quorum queue with a majority of its members up", QUORUM)
        return Expectation(QueueOutcome.NO_MAJORITY, "quorum queue without a majority of its members", QUORUM)

    why = _why_unmirrored(line, policy)
    if why:
        source = NOTES_4_0 if "ha-mode" in policy and not line.has_mirrors else CLASSIC_QUEUES
        if durable:
            return Expectation(QueueOutcome.UNAVAILABLE, f"{why}: the only replica is on the lost node", source)
        return Expectation(QueueOutcome.GONE, f"{why}, and the queue is not durable", QUEUES)
    if synced:
        return Expectation(QueueOutcome.PROMOTED, "mirrored, with a synchronised mirror", MIRRORING)
    return _expect_unsynchronised(policy, ends)


def _why_unmirrored(series: Series, policy: Mapping[str, object]) -> str:
    """Return why this classic queue has no mirrors, or an empty string if it has some."""
    mode = policy.get("ha-mode")
    if mode is None:
        return "no ha-mode in the effective policy"
    if not series.has_mirrors:
        return f"{series.name} ignores ha-mode"
    if mode == "exactly" and policy.get("ha-params") == 1:
        return "ha-mode exactly 1"
    return ""


def _expect_unsynchronised(policy: Mapping[str, object], ends: str) -> Expectation:
    on_shutdown = policy.get("ha-promote-on-shutdown", "when-synced")
    on_failure = policy.get("ha-promote-on-failure", "always")
    if on_failure == "when-synced":
        reason = (
            "no mirror is synchronised and ha-promote-on-failure is when-synced, which overrides ha-promote-on-shutdown"
        )
        return Expectation(QueueOutcome.UNAVAILABLE, reason, MIRRORING)
    if ends == "shutdown" and on_shutdown == "when-synced":
        reason = "no mirror is synchronised and ha-promote-on-shutdown is when-synced (the default)"
        return Expectation(QueueOutcome.UNAVAILABLE, reason, MIRRORING)

    key = "ha-promote-on-failure" if ends == "crash" else "ha-promote-on-shutdown"
    default = " (the default)" if key not in policy else ""
    return Expectation(
        QueueOutcome.PROMOTED_UNSYNCED, f"no mirror is synchronised and {key} is always{default}", MIRRORING
    )


def _validate(queue_type: str, ends: str, policy: Mapping[str, object]) -> None:
    if queue_type not in TYPES:
        raise UserInputError("queue type", queue_type, " or ".join(TYPES), "use one of these types")
    if ends not in ENDS:
        remedy = "use crash for SIGKILL, and shutdown for SIGTERM and stop_app"
        raise UserInputError("how the leader's node ends", ends, " or ".join(ENDS), remedy)
    for key in PROMOTION_KEYS:
        if policy.get(key, "always") not in PROMOTION_VALUES:
            raise UserInputError(f"policy key {key}", policy[key], " or ".join(PROMOTION_VALUES), "correct the policy")
