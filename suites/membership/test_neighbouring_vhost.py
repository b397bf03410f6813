"""Faults in one virtual host must not reach the clients of another."""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.waits import await_counter, count_delivered, read_counter
from pytest_rmqha.testing import (
    FAULT_ELSEWHERE,
    LOAD_USER,
    BrokerApi,
    ClientEventKind,
    Event,
    EventKind,
    Fault,
    HarnessError,
    History,
    Stage,
    Verdict,
    Workload,
    await_match,
    check,
    find_clients,
    format_names,
    judge,
    require,
    scenario,
    seconds,
)

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


QUEUE = "ha.load"  # exists in both vhosts
PARKED_MESSAGES = 200
PARKED_STREAM = "other-vhost.parked"  # the messages that wait in the second vhost
PARKED_CONSUMER = "c.other-vhost"  # the consumer that reads them back
DOOMED_PUBLISHER = "other-vhost.doomed"  # the publisher that is connected when that vhost is deleted


def revoke_permissions(api: BrokerApi, vhost: str) -> Fault:
    """Revoke the load user's permissions in the other vhost."""

    def is_allowed() -> bool:
        return any(permission["user"] == LOAD_USER for permission in api.get(f"vhosts/{vhost}/permissions"))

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
        return vhost in {str(listed["name"]) for listed in api.get("vhosts")}

    return Fault(
        title=f"vhost {vhost} deleted",
        inject=lambda: api.delete_vhost(vhost),
        heal=lambda: _create_vhost(api, vhost),
        in_effect=lambda: not exists(),
        is_gone=exists,
        targets=(vhost,),
    )


@scenario(
    "C11",
    title="faults in one virtual host do not affect clients of another",
    situation="faults in another virtual host",
    profile="nightly",
    seconds=4,
    faults=[revoke_permissions, delete_vhost],
)
def test_faults_in_one_vhost_do_not_affect_another(rmq_stage):
    """A second vhost is filled, has its permissions revoked and is deleted, while the first carries the load.

    Both have a queue of the same name, so that a misrouted message is detected.
    """
    home = rmq_stage.cluster.nodes[0]
    api = home.api
    other_vhost = f"{rmq_stage.cluster.vhost}.next"
    workload = rmq_stage.workload(rmq_stage.replicated(QUEUE, home=home), rmq_stage.quorum("quorum.load", home=home))
    workload.prepare()

    with second_vhost(api, other_vhost), workload.running():
        misrouted = park_messages(workload, other_vhost)

        with rmq_stage.chaos.inject(revoke_permissions(api, other_vhost)), using_vhost(workload, other_vhost):
            response = declare_passively(workload)

        with using_vhost(workload, other_vhost):
            delivered = consume_parked(workload)
            start_doomed_publisher(workload)
        had_publisher = delete_vhost_under_publisher(rmq_stage, workload, api, other_vhost)
        disconnected = find_disconnected(rmq_stage.events)
    workload.leave_out(lambda stream: stream == DOOMED_PUBLISHER)
    history = without_stalls_of(workload.history, DOOMED_PUBLISHER)

    require(had_publisher, "the other vhost had no publisher when it was deleted")

    judge(check_access_refused(response), *check_parked_messages(misrouted=misrouted, delivered=delivered))

    reason = f"changes in another vhost must disconnect no client; disconnected: {format_names(disconnected)}"
    judge(check("other_vhosts_stay_connected", not disconnected, reason, timed=True))
    rmq_stage.verify_service(history, situation=FAULT_ELSEWHERE)


def park_messages(workload: Workload, vhost: str) -> int:
    """Publish to ``vhost``, which has no consumer yet. Return how many of the messages were delivered nevertheless."""
    with using_vhost(workload, vhost):
        workload.publish_some(QUEUE, PARKED_MESSAGES, stream=PARKED_STREAM)
    workload.await_progress(within=seconds(10))
    return count_delivered(workload, PARKED_STREAM)


def start_doomed_publisher(workload: Workload) -> None:
    workload.publish(QUEUE, stream=DOOMED_PUBLISHER, rate=100, confirms=False)
    what = f"the first publish of {DOOMED_PUBLISHER}"
    await_counter(workload, DOOMED_PUBLISHER, "attempted", what=what, within=seconds(10))


def delete_vhost_under_publisher(stage: Stage, workload: Workload, api: BrokerApi, vhost: str) -> bool:
    """Delete the vhost and create it again. Return whether that disconnected an active publisher."""
    with stage.chaos.inject(delete_vhost(api, vhost)):
        was_disconnected = await_disconnection(stage, DOOMED_PUBLISHER)
        workload.await_progress(within=seconds(10))
    has_published = read_counter(workload, DOOMED_PUBLISHER, "attempted") > 0
    return has_published and was_disconnected


def check_access_refused(response: str) -> Verdict:
    is_refused = "refused for user" in response.lower() or "access_refused" in response.lower()
    return check("access_is_refused", is_refused, f"a user without permissions must be refused; response: {response}")


def check_parked_messages(*, misrouted: int, delivered: int) -> tuple[Verdict, ...]:
    """Check that the parked messages were delivered in their own vhost, and only there."""
    routing_reason = f"{misrouted} of {PARKED_MESSAGES} messages reached the wrong vhost"
    delivery_reason = f"{delivered} of its {PARKED_MESSAGES} messages were delivered"
    return (
        check("no_message_crosses_vhosts", misrouted == 0, routing_reason),
        check("other_vhost_delivers", delivered == PARKED_MESSAGES, delivery_reason),
    )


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


def declare_passively(workload: Workload) -> str:
    """Return the broker's response to a passive declaration of the queue."""
    try:
        workload.declare([{"name": QUEUE, "passive": True}], within=20)
    except HarnessError as error:
        return str(error)
    return "accepted"


def consume_parked(workload: Workload) -> int:
    workload.consume(QUEUE, role=PARKED_CONSUMER)
    what = f"the other vhost's consumer to receive its {PARKED_MESSAGES} messages"
    arrived = await_counter(workload, PARKED_STREAM, "delivered", PARKED_MESSAGES, what=what, within=seconds(15))
    workload.stop(role=PARKED_CONSUMER, within=30)
    return arrived


def await_disconnection(stage: Stage, stream: str) -> bool:
    deleted_at = find_last_injection(stage.events).at
    return await_match(
        lambda: stream in find_clients(stage.events, ClientEventKind.DISCONNECTED, since=deleted_at),
        bool,
        what=f"{stream} to be disconnected when its vhost is deleted",
        within=seconds(15),
    )


def find_disconnected(events: Sequence[Event]) -> tuple[str, ...]:
    """Return this vhost's clients that were disconnected since the first fault."""
    injected_at = min(event.at for event in events if event.kind == EventKind.FAULT_INJECTED)
    disconnected = find_clients(events, ClientEventKind.DISCONNECTED, since=injected_at)
    return tuple(sorted(disconnected - {PARKED_STREAM, DOOMED_PUBLISHER, PARKED_CONSUMER}))


def without_stalls_of(history: History, role: str) -> History:
    """Remove a client's stalls. Unlike ``History.without_waits_of``, keep the record of when it was active."""
    gaps = tuple(gap for gap in history.gaps if gap.role != role)
    connects = tuple(connect for connect in history.connects if connect.role != role)
    return replace(history, gaps=gaps, connects=connects)
