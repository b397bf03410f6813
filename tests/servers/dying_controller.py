"""Injects a fault that undoes itself after SECONDS, and then dies by SIGKILL.

Usage: ``python -m tests.servers.dying_controller FOLDER FAULT SECONDS``
"""

import os
import signal
import sys

from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.execution.lifecycle import open_stack, read_settings
from pytest_rmqha.faults import cluster, network, node, vip
from pytest_rmqha.servers import backend, server
from tests.servers.imitation import CLUSTER, JUMP

FAULTS = {
    "kill-haproxy": lambda stage: vip.haproxy_killed(stage.vip.holder(), stage.vip),
    "freeze-haproxy": lambda stage: vip.haproxy_frozen(stage.vip.holder(), stage.vip),
    "stop-keepalived": lambda stage: vip.keepalived_stopped(stage.vip.holder(), stage.vip),
    "block-vrrp": lambda stage: vip.vrrp_dropped(stage.vip.holder(), stage.vip),
    "kill-broker": lambda stage: node.killed(stage.cluster, stage.cluster.nodes[0]),
    "stop-broker": lambda stage: node.stopped(stage.cluster, stage.cluster.nodes[0]),
    "freeze-broker": lambda stage: node.frozen(stage.cluster, stage.cluster.nodes[0]),
    "isolate": lambda stage: network.isolated(stage.cluster, stage.links, stage.cluster.nodes[0], silently=True),
    "cut": lambda stage: network.pair_cut(stage.cluster, stage.links, *stage.cluster.nodes[1:]),
    "stop-cluster": lambda stage: cluster.stopped_whole(stage.cluster, stop=stage.cluster.nodes, start=()),
}

if __name__ == "__main__":
    folder, name, undo_after = sys.argv[1:]
    server.UNDO_AFTER = seconds(float(undo_after))
    settings = read_settings(servers=folder, confirm=CLUSTER, client_host=JUMP)
    # Unlike load_files, this does not wait for the traffic of other clients.
    topology = backend.read_topology(settings)
    settings = backend.resolve_series(settings, topology)
    files = load_configuration(settings, topology)
    with open_stack(settings, files) as stack, stack.lease(name) as stage, stage.chaos.inject(FAULTS[name](stage)):
        os.kill(os.getpid(), signal.SIGKILL)
