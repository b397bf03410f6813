"""Measures a broker's data and the free space beside it, from which an upgrade estimates the size of its backups."""

from __future__ import annotations

import math
import re
from typing import NamedTuple

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.collect.survey import Survey, query_broker

LIST_DATA_FOLDERS = """\
[
  unicode:characters_to_binary(filename:absname(Folder))
  || {App, Key} <- [{rabbit, data_dir}, {mnesia, dir}, {ra, data_dir}, {ra, wal_data_dir}, {osiris, data_dir}],
     {ok, Folder} <- [application:get_env(App, Key)],
     filelib:is_dir(Folder)
]"""
"""Erlang that lists the node's folder, and then those of quorum queues and streams, which may lie elsewhere."""
MEASURE_FOLDERS = ("env", "LC_ALL=C", "du", "-Lskc", "--")
TOTAL_SIZE = re.compile(r"(?m)^(\d+)\s+total$")  # "2048  total"
AVAILABLE_SPACE = re.compile(r"\s(\d+)\s+\d+%\s")  # the 700 of "/dev/sda1 1000 300 700 30% /"
KIB_PER_MIB = 1024
TIMEOUT = 60


class DiskUsage(NamedTuple):
    data_mib: int
    free_mib: int


def measure_disk_usage(broker: Survey) -> DiskUsage:
    """Return the size of the broker's data, and the free space in its node's folder. Raise ToolFailed without both."""
    folders = query_broker(broker.evaluate, LIST_DATA_FOLDERS, broker.name)
    if not folders or not isinstance(folders, list):
        raise ToolFailed(f"{broker.name}: the broker named no data folder")

    # du counts nested folders once. It fails if the broker removes a file meanwhile, but still prints the total.
    sizes = broker.ssh.run(*MEASURE_FOLDERS, *folders, within=TIMEOUT)
    space = broker.ssh.run("df", "-Pk", "--", folders[0], within=TIMEOUT)
    total = TOTAL_SIZE.search(sizes.out)
    available = AVAILABLE_SPACE.search(space.out)
    if total is None or available is None:
        raise ToolFailed(f"{broker.name}: du or df could not measure {folders[0]}")
    return DiskUsage(data_mib=math.ceil(int(total[1]) / KIB_PER_MIB), free_mib=int(available[1]) // KIB_PER_MIB)
