"""``python -m scripts.power_cuts [--version SERIES] [--image IMAGE]`` measures what each kind of queue loses in a power cut.

It prints one line for each cut, from which the table in docs/known-behaviour.md is made.
"""

from __future__ import annotations

import argparse
import sys
from functools import partial

from pytest_rmqha.config.source.shipped import suites_folder
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.execution.lifecycle import open_stack, read_settings
from pytest_rmqha.faults.disk import power_cut, power_cut_everywhere
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds


def measure(stage: Stage, *, everywhere: bool) -> str:
    from experiments.restart.power_cut import cut_power_under_load
    from experiments.workloads.queue_load import to_target

    cluster, home = stage.cluster, stage.cluster.nodes[0]
    declare = partial(cluster.declare, home=home)
    names = [declare("classic"), stage.quorum("quorum", home=home)]
    names += [stage.mirrored("mirrored", home=home)] if stage.line.has_mirrors else []
    names.append(declare("stream", x_queue_type="stream", x_queue_leader_locator="client-local"))
    cluster.await_synced("stream", copies=len(cluster.nodes))
    stage.expect_loss("*", reason="the loss is being measured")
    fault = power_cut_everywhere(cluster) if everywhere else power_cut(cluster, home)
    targets = [to_target(home.api.queue(cluster.vhost, name)) for name in names]
    seen = cut_power_under_load(stage, fault, targets, seconds(20))
    stage.is_broken_off = stage.chaos.stayed_down = bool(seen.problems)
    return "; ".join(
        f"{one.queue} {one.lost.count()} of {seen.attempted[one.name]}"
        + (f" ({seen.measure_age(one):.1f} s)" if one.lost.count() else "")
        + (f" ({one.unseen.count()} unread)" if one.unseen.count() else "")
        for one in seen.history.streams
    ) + "".join(f"; {problem}" for problem in seen.problems)


def main() -> None:
    parser = argparse.ArgumentParser(prog="power_cuts", description=__doc__)
    for option in ("--version", "--image", "--reuse"):
        parser.add_argument(option)
    parser.add_argument("--hosts", nargs="+", choices=("one", "all"), default=["one", "all"])
    parser.add_argument("--cuts", type=int, default=5)
    options = vars(parser.parse_args())
    cuts, scopes = options.pop("cuts"), options.pop("hosts")
    sys.path.insert(0, str(suites_folder()))
    with open_stack(read_settings(**options)) as stack:
        for hosts, number in ((hosts, number) for hosts in scopes for number in range(cuts)):
            try:
                with stack.lease(f"{hosts}-{number}") as stage:
                    print(f"{hosts}: {measure(stage, everywhere=hosts == 'all')}", flush=True)
            except (HarnessError, InvariantNotUpheld) as error:
                print(f"{hosts}: {type(error).__name__}: {error}", flush=True)


if __name__ == "__main__":
    main()
