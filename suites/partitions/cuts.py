"""The silent isolation of a broker under Mnesia, which several tests share."""

from __future__ import annotations

import math
from dataclasses import dataclass

from pytest_rmqha.probes.brokers.isolation import MinorityPause
from pytest_rmqha.probes.brokers.pauses import (
    await_clients_moved,
    await_pause,
    confirm_timeout,
    detection_budget,
    place_clients_on,
    recovery_budget,
    rule_out_pause,
)
from pytest_rmqha.probes.brokers.split import SplitRepair, publish_on_each_side
from pytest_rmqha.probes.queues.user_backlog import UserTraffic, add_user_backlog
from pytest_rmqha.testing import History, Stage, experiment, isolated

from .new_channel import inject_with_new_channel


@dataclass(frozen=True)
class Isolation:
    """Observations of an isolated broker."""

    history: History
    pause: MinorityPause
    attempted_while_cut: int  # by the pinned publisher, before the pause
    confirmed_while_cut: int
    user_traffic: UserTraffic

    @property
    def through_the_vip(self) -> History:
        """Return the history without the outages of the pinned publisher."""
        return self.history.without_waits_of("pinned")


@experiment(seconds=40, faults=[isolated], under_load=True, places_backlog=True, ticks=1.25)
def isolate_broker_silently(stage: Stage) -> Isolation:
    """Isolate a broker silently. Publishers wait for their confirms until it has detected the cut and paused.

    They must not reconnect, or one could open a channel on the isolated broker and by chance meet the separate problem
    that the demonstration of P3 covers.
    """
    victim = stage.choose_broker_with_clients(stage.cluster.nodes[1])
    keeper, *others = stage.cluster.others(victim)
    tick_time = stage.cluster.tick_time()
    patience = confirm_timeout(tick_time)
    repair = SplitRepair.install(stage)
    workload = stage.workload_led_by(keeper, patience=patience)
    pinned_queue = stage.replicated("ha.pinned", home=victim)
    stage.add_backlog(workload, victim, pinned_queue, stage.quorum("quorum.backlog", home=victim))
    user_backlog = add_user_backlog(stage, workload, victim, "a partition", patience=patience)
    stage.aim_ordinary_clients(victim)
    cut = isolated(stage.cluster, stage.links, victim, silently=True)  # Toxiproxy drops all data

    with workload.running():
        workload.pin_publisher(victim, pinned_queue)
        clients = place_clients_on(stage, workload, victim)
        with inject_with_new_channel(stage, cut, keeper):
            attempted_before, confirmed_before = workload.count_messages()
            no_pause = rule_out_pause(stage.cluster, victim)
            paused_after = await_pause(stage, victim, detection_budget(tick_time), no_pause)
            attempted, confirmed = workload.count_messages()
            if math.isfinite(paused_after):
                await_clients_moved(stage, workload, clients, within=recovery_budget(tick_time))
                stage.await_ordinary_publisher()
            elif stage.series.has_mirrors:
                publish_on_each_side(workload, pinned_queue, (victim, keeper))
                user_backlog.publish_on_each_side((victim, keeper))
            answered = all(node.answers() for node in (keeper, *others))
        workload.stop(stream="pinned", within=22)

    return Isolation(
        history=workload.history,
        pause=MinorityPause(after=paused_after, others_answered=answered, repair=repair.reason, tick_time=tick_time),
        attempted_while_cut=attempted - attempted_before,
        confirmed_while_cut=confirmed - confirmed_before,
        user_traffic=user_backlog.traffic,
    )
