"""``python -m scripts.power_cuts [OPTION ...]`` measures what each kind of queue loses in a power cut.

It prints one line for each cut, from which the section on power cuts in docs/known-behaviour.md is made.
"""

from __future__ import annotations

import argparse
from functools import partial
from itertools import product

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.execution.lifecycle import open_stack, read_settings
from pytest_rmqha.faults.disk import power_cut, power_cut_everywhere
from pytest_rmqha.probes.power_cuts.loss import measure_age
from pytest_rmqha.probes.power_cuts.power_cut import PowerCutWatch
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.queue_load import to_target


def measure(stage: Stage, *, everywhere: bool) -> str:
    """Cut the power of one host, or of all, under load. Return a line with the losses of each queue."""
    cluster = stage.cluster
    home = stage.cluster.nodes[0]
    declare = partial(cluster.declare, home=home)
    queues = [declare("classic"), stage.quorum("quorum", home=home)]
    if stage.series.has_mirrors:
        queues.append(stage.mirrored("mirrored", home=home))
    queues.append(declare("stream", x_queue_type="stream", x_queue_leader_locator="client-local"))
    cluster.await_synced("stream", copies=len(cluster.nodes))

    stage.expect_loss("*", reason="the loss is being measured")
    fault = power_cut_everywhere(cluster) if everywhere else power_cut(cluster, home)
    targets = [to_target(home.api.queue(cluster.vhost, name)) for name in queues]
    watch = PowerCutWatch(stage, fault, targets, seconds(20))
    with watch.publishing(), stage.chaos.inject(fault):
        watch.observe_outage()
    result = watch.result
    stage.lease.is_broken_off = stage.chaos.stayed_down = bool(result.problems)

    losses = []
    for stream in result.history.streams:
        loss = f"{stream.queue} {stream.lost.count()} of {result.published_at_cut[stream.name]}"
        if stream.lost.count():
            loss += f" ({measure_age(result, stream):.1f} s)"
        if stream.unseen.count():
            loss += f" ({stream.unseen.count()} unread)"
        losses.append(loss)
    problems = "".join(f"; {problem}" for problem in result.problems)
    return "; ".join(losses) + problems


def main() -> None:
    parser = argparse.ArgumentParser(prog="power_cuts", description=__doc__)
    for option in ("--version", "--image", "--reuse"):
        parser.add_argument(option)
    parser.add_argument("--hosts", nargs="+", choices=("one", "all"), default=["one", "all"])
    parser.add_argument("--cuts", type=int, default=5)
    options = vars(parser.parse_args())
    cuts = options.pop("cuts")
    scopes = options.pop("hosts")
    with open_stack(read_settings(**options)) as stack:
        for hosts, number in product(scopes, range(cuts)):
            try:
                with stack.lease(f"{hosts}-{number}") as stage:
                    losses = measure(stage, everywhere=hosts == "all")
                    print(f"{hosts}: {losses}", flush=True)
            except (HarnessError, InvariantNotUpheld) as error:
                print(f"{hosts}: {type(error).__name__}: {error}", flush=True)


if __name__ == "__main__":
    main()
