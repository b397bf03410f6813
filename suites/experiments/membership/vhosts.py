"""Vhost isolation: a load in one vhost while another has its permissions revoked, fills up and is deleted.

Both vhosts have a queue of the same name, so that a misrouted message is detected.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import LOAD_USER, Stage
from pytest_rmqha.outside import BrokerApi
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

QUEUE = "ha.load"
PARKED_MESSAGES = 200
PARKED, DOOMED, CONSUMER = "other-vhost.parked", "other-vhost.doomed", "c.other-vhost"


@dataclass(frozen=True)
class VhostIsolation:
    """Observations of one vhost during faults in another."""

    history: History
    parked: int  # messages published to the other vhost
    misrouted: int  # those that this vhost's consumers received
    arrived: int  # those that were later consumed in the other vhost
    refused: str  # the broker's response to the load user without permissions
    doomed_attempted: int  # messages sent to the other vhost before it was deleted
    doomed_cut_off: bool
    disturbed: tuple[str, ...]  # clients of this vhost that were disconnected


@experiment(seconds=4)
def the_vhost_next_door_is_struck(stage: Stage) -> VhostIsolation:
    home = stage.cluster.nodes[0]
    api, other = home.api, f"{stage.cluster.vhost}.next"
    workload = stage.workload(stage.replicated(QUEUE, home=home), stage.quorum("quorum.load", home=home))
    workload.prepare()
    try:
        _create_vhost(api, other)
        with workload.running():
            with _using_vhost(workload, other):
                workload.publish_some(QUEUE, PARKED_MESSAGES, stream=PARKED)
            workload.await_progress(within=seconds(10))
            strayed = workload.progress()[PARKED][1]
            with stage.chaos.inject(_revoke_permissions(api, other)), _using_vhost(workload, other):
                refused = _declare(workload)
            with _using_vhost(workload, other):
                arrived = _consume_parked(workload)
                workload.publish(QUEUE, stream=DOOMED, rate=100, confirms=False)
                _await_attempts(workload, DOOMED)
            with stage.chaos.inject(_delete_vhost(api, other)):
                cut_off = _await_cut_off(stage, DOOMED)
                workload.await_progress(within=seconds(10))
            attempted, disturbed = _attempted(workload, DOOMED), _find_disconnected(stage)
    finally:
        api.delete_vhost(other)
    workload.leave_out(lambda stream: stream == DOOMED)
    history = _without_the_waits_of(workload.history, DOOMED)
    return VhostIsolation(history, PARKED_MESSAGES, strayed, arrived, refused, attempted, cut_off, disturbed)


def _create_vhost(api: BrokerApi, vhost: str) -> None:
    """Create the vhost, with permissions for the load user and a queue of the same name."""
    api.put_vhost(vhost)
    for user in ("rmqha-admin", LOAD_USER):
        api.put_permissions(vhost, user)
    api.put_queue(vhost, QUEUE, {})


@contextlib.contextmanager
def _using_vhost(workload: Workload, vhost: str) -> Iterator[None]:
    """Direct new load client commands to ``vhost`` within the block. Running roles are not affected."""
    workload.open(vhost=vhost)
    try:
        yield
    finally:
        workload.open()


def _revoke_permissions(api: BrokerApi, vhost: str) -> Fault:
    """Revoke the load user's permissions in the other vhost."""

    def is_allowed() -> bool:
        return any(p["user"] == LOAD_USER for p in api.get(f"vhosts/{vhost}/permissions"))

    return Fault(
        title=f"permissions of {LOAD_USER} in {vhost} revoked",
        inject=lambda: api.ask("DELETE", f"permissions/{vhost}/{LOAD_USER}", timeout=15),
        heal=lambda: api.put_permissions(vhost, LOAD_USER),
        in_effect=lambda: not is_allowed(),
        is_gone=is_allowed,
        targets=(vhost,),
    )


def _delete_vhost(api: BrokerApi, vhost: str) -> Fault:
    """Delete the other vhost. The heal recreates it with an empty queue."""

    def exists() -> bool:
        return vhost in {str(v["name"]) for v in api.get("vhosts")}

    return Fault(
        title=f"vhost {vhost} deleted",
        inject=lambda: api.delete_vhost(vhost),
        heal=lambda: _create_vhost(api, vhost),
        in_effect=lambda: not exists(),
        is_gone=exists,
        targets=(vhost,),
    )


def _declare(workload: Workload) -> str:
    """Return the broker's response to a passive declaration of the queue."""
    try:
        workload.declare([{"name": QUEUE, "passive": True}], within=20)
    except HarnessError as error:
        return str(error)
    return "accepted"


def _consume_parked(workload: Workload) -> int:
    workload.consume(QUEUE, role=CONSUMER)
    arrived = await_match(
        lambda: workload.progress()[PARKED][1],
        lambda n: n >= PARKED_MESSAGES,
        what=f"the other vhost's consumer to receive its {PARKED_MESSAGES} messages",
        within=seconds(15),
    )
    workload.stop(role=CONSUMER, within=30)
    return arrived


def _await_attempts(workload: Workload, stream: str) -> None:
    await_match(
        lambda: _attempted(workload, stream), lambda n: n > 0, what=f"the first publish of {stream}", within=seconds(10)
    )


def _attempted(workload: Workload, stream: str) -> int:
    return int(workload.status()["streams"].get(stream, {}).get("attempted", 0))


def _await_cut_off(stage: Stage, stream: str) -> bool:
    deleted_at = max(e.at for e in stage.events if e.kind == "fault.injected")
    return await_match(
        lambda: any(
            e.kind == "client" and e.subject == stream and e.text == "disconnected" and e.at > deleted_at
            for e in stage.events
        ),
        bool,
        what=f"{stream} to be disconnected when its vhost is deleted",
        within=seconds(15),
    )


def _find_disconnected(stage: Stage) -> tuple[str, ...]:
    """Return this vhost's clients that were disconnected since the first fault."""
    injected_at = min(e.at for e in stage.events if e.kind == "fault.injected")
    lost = {e.subject for e in stage.events if e.kind == "client" and e.text == "disconnected" and e.at > injected_at}
    return tuple(sorted(lost - {PARKED, DOOMED, CONSUMER}))


def _without_the_waits_of(history: History, role: str) -> History:
    gaps = tuple(gap for gap in history.gaps if gap.role != role)
    connects = tuple(connect for connect in history.connects if connect.role != role)
    return dataclasses.replace(history, gaps=gaps, connects=connects)
