"""Isolates a broker from its peers, while the balancers can still reach it.

With Khepri no broker pauses. The isolated one keeps listening, and its publishers wait for confirms that never arrive.
Only the balancers can keep clients away from it.

Three groups of publishers are observed. The *pinned* one connects directly to the isolated broker. The *held* ones had
reached it through the entry point before the cut. The *newcomers* connect once the balancers should have marked it
DOWN, which is called *drained* here.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from pytest_rmqha.probes.brokers.draining import await_drained, find_others_down, find_unconfirmed
from pytest_rmqha.probes.brokers.metadata_leader import Role, choose_victim
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.queues.user_backlog import UserTraffic, add_user_backlog
from pytest_rmqha.testing import History, Stage, experiment, isolated

from .new_channel import inject_with_new_channel

NEWCOMERS = 12
"""Opened in sequence, so round robin routes four to each of three brokers, or at least two to each of five."""
CONFIRM_TIMEOUT = 120.0
"""Seconds. Longer than the experiment, because a typical client waits for a confirm indefinitely."""


@dataclass(frozen=True)
class IsolatedBackend:
    """Observations of clients and balancers while a broker was isolated."""

    history: History
    victim: str
    led_the_metadata: bool
    drained_after: float | None  # seconds until every balancer had it DOWN; None on a timeout or without HAProxy
    waiting: tuple[str, ...]  # clients that connected after that and had no confirm 5 s later
    held: tuple[str, ...]  # publishers that were on the victim when it was isolated
    others: tuple[str, ...]  # servers of healthy brokers that were marked DOWN
    attempted_while_cut: int  # by a publisher pinned to the victim, to a queue that it led
    confirmed_while_cut: int
    user_traffic: UserTraffic = field(default_factory=UserTraffic)

    @property
    def through_the_vip(self) -> History:
        """Return the history without the outages of the pinned publisher."""
        return self.history.without_waits_of("pinned")


@experiment(seconds=18, faults=[isolated], under_load=True, places_backlog=True)
def isolate_metadata_leader_silently(stage: Stage) -> IsolatedBackend:
    """Isolate the leader of the metadata store, which also leads the user's queues."""
    return isolate_backend(stage, "leader", silently=True, with_user_queues=True)


def isolate_backend(stage: Stage, role: Role, *, silently: bool, with_user_queues: bool = False) -> IsolatedBackend:
    """Isolate a broker with this role in the metadata store, wait for the balancers, and then connect new clients."""
    cluster = stage.cluster
    victim = choose_victim(stage, role)
    keeper = cluster.others(victim)[0]
    workload = stage.workload(stage.quorum("quorum.load", home=keeper), patience=CONFIRM_TIMEOUT)
    pinned_queue = stage.quorum("quorum.pinned", home=victim)
    stage.add_backlog(workload, victim, pinned_queue)
    user_backlog = add_user_backlog(stage, workload, victim, "a partition") if with_user_queues else None
    cut = isolated(cluster, stage.links, victim, silently=silently)  # Toxiproxy drops all data, or closes the links

    # An ordinary publisher either opens its channel while its queue's leader is silent, or stays on a follower.
    if silently:
        stage.aim_ordinary_clients(victim)
    else:
        stage.connect_ordinary_publisher(victim)
        stage.await_ordinary_publisher()

    with workload.running():
        workload.pin_publisher(victim, pinned_queue)
        held = stage.place_publishers(workload, "quorum.load", victim, patience=CONFIRM_TIMEOUT)
        # Count now, because a silent cut is confirmed only seconds after it begins.
        attempted_before, confirmed_before = workload.count_messages()
        with inject_with_new_channel(stage, cut, keeper) if silently else stage.chaos.inject(cut):
            cut_at = find_injection_time(stage.events)
            drained_after = await_drained(stage, victim, cut_at)

            newcomers = [f"new.{number}" for number in range(NEWCOMERS)]
            for name in newcomers:
                workload.publish("quorum.load", stream=name, limit=1, rate=0, window=1, patience=CONFIRM_TIMEOUT)
            waiting = find_unconfirmed(newcomers, workload.progress)
            others = find_others_down(stage, victim, cut_at)
            attempted, confirmed = workload.count_messages()
            if silently:
                stage.await_ordinary_publisher()
        workload.stop(stream="pinned", within=22)

    return IsolatedBackend(
        history=workload.history,
        victim=str(victim),
        led_the_metadata=role == "leader",
        drained_after=drained_after,
        waiting=waiting,
        held=held,
        others=others,
        attempted_while_cut=attempted - attempted_before,
        confirmed_while_cut=confirmed - confirmed_before,
        user_traffic=user_backlog.traffic if user_backlog else UserTraffic(),
    )
