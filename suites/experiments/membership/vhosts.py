"""Faults in a second virtual host, and the clients that use it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import LOAD_USER, Stage
from pytest_rmqha.outside import BrokerApi
from pytest_rmqha.timeline import Event
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

QUEUE = "ha.load"
PARKED_MESSAGES = 200
PARKED, DOOMED, CONSUMER = "other-vhost.parked", "other-vhost.doomed", "c.other-vhost"


@contextlib.contextmanager
def second_vhost(api: BrokerApi, vhost: str) -> Iterator[None]:
    """Create the vhost for the duration of the block."""
    try:
        _create_vhost(api, vhost)
        yield
    finally:
        api.delete_vhost(vhost)


def _create_vhost(api: BrokerApi, vhost: str) -> None:
    """Create the vhost, with permissions for the load user and a queue of the same name."""
    api.put_vhost(vhost)
    for user in ("rmqha-admin", LOAD_USER):
        api.put_permissions(vhost, user)
    api.put_queue(vhost, QUEUE, {})


@contextlib.contextmanager
def using_vhost(workload: Workload, vhost: str) -> Iterator[None]:
    """Direct new load client commands to ``vhost`` within the block. Running roles are not affected."""
    workload.open(vhost=vhost)
    try:
        yield
    finally:
        workload.open()


def revoke_permissions(api: BrokerApi, vhost: str) -> Fault:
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


def delete_vhost(api: BrokerApi, vhost: str) -> Fault:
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


def declare_passively(workload: Workload) -> str:
    """Return the broker's response to a passive declaration of the queue."""
    try:
        workload.declare([{"name": QUEUE, "passive": True}], within=20)
    except HarnessError as error:
        return str(error)
    return "accepted"


def consume_parked(workload: Workload) -> int:
    workload.consume(QUEUE, role=CONSUMER)
    arrived = await_match(
        lambda: workload.progress()[PARKED][1],
        lambda n: n >= PARKED_MESSAGES,
        what=f"the other vhost's consumer to receive its {PARKED_MESSAGES} messages",
        within=seconds(15),
    )
    workload.stop(role=CONSUMER, within=30)
    return arrived


def await_attempts(workload: Workload, stream: str) -> None:
    await_match(
        lambda: count_attempts(workload, stream),
        lambda n: n > 0,
        what=f"the first publish of {stream}",
        within=seconds(10),
    )


def count_attempts(workload: Workload, stream: str) -> int:
    return int(workload.status()["streams"].get(stream, {}).get("attempted", 0))


def await_cut_off(stage: Stage, stream: str) -> bool:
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


def find_disconnected(events: Sequence[Event]) -> tuple[str, ...]:
    """Return this vhost's clients that were disconnected since the first fault."""
    injected_at = min(e.at for e in events if e.kind == "fault.injected")
    lost = {e.subject for e in events if e.kind == "client" and e.text == "disconnected" and e.at > injected_at}
    return tuple(sorted(lost - {PARKED, DOOMED, CONSUMER}))


def without_stalls_of(history: History, role: str) -> History:
    """Unlike ``History.without_waits_of``, keep the record of when the client was active."""
    gaps = tuple(gap for gap in history.gaps if gap.role != role)
    connects = tuple(connect for connect in history.connects if connect.role != role)
    return replace(history, gaps=gaps, connects=connects)
