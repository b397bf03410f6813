"""Where a broker's disk is mounted, and when it gets none."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.members.disks import (
    ROOM,
    find_data_folders,
    find_obstacle,
    find_stray_data,
    measure_room,
    mount_disks,
)
from pytest_rmqha.backends.containers.members.loop_disks import LoopDisks
from pytest_rmqha.backends.containers.members.project import DATA
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.load import Load


def mount(target=DATA, source="data", kind="volume", **more):
    return {"type": kind, "source": source, "target": target, **more}


def project(*mounts, peer=(), volumes=None, **body):
    return {
        "services": {"rmq1": {"volumes": [*mounts], **body}, "rmq2": {"volumes": [*peer]}},
        "volumes": volumes or {},
    }


@pytest.mark.parametrize(
    ("environment", "targets", "expected"),
    [
        ({}, [], DATA),
        ({}, [DATA, f"{DATA}/mnesia", "/etc/rabbitmq"], f"{DATA}/mnesia"),
        ({"RABBITMQ_MNESIA_BASE": "/srv/mq"}, [], "/srv/mq"),
        ({"RABBITMQ_MNESIA_BASE": "/srv/mq"}, ["/srv", "/srv/m"], "/srv"),
        ({"RABBITMQ_MNESIA_BASE": "/srv/mq", "RABBITMQ_MNESIA_DIR": "/data/node"}, [], "/data"),
        ({"RABBITMQ_MNESIA_BASE": "relative"}, [], DATA),
    ],
)
def test_disk_replaces_the_innermost_volume_that_holds_the_data(environment, targets, expected):
    broker = SimpleNamespace(service="rmq1", environment=environment.items())
    files = SimpleNamespace(topology=SimpleNamespace(brokers=[broker]), members={"rmq1": ()})

    assert find_data_folders(files, project(*map(mount, targets))) == {"rmq1": expected}


@pytest.mark.parametrize(
    ("folder", "source", "expected"),
    [
        (DATA, project(), ""),
        (DATA, project(mount(), peer=[mount(source="other")]), ""),
        (DATA, project(mount(source=None), peer=[mount(source=None)]), ""),
        (DATA, project(mount(), peer=[mount("/backup")]), "rmq1 shares its data volume with another service"),
        (DATA, project(mount(kind="tmpfs")), f"{DATA} of rmq1 is not a plain volume"),
        (DATA, project(tmpfs=[f"{DATA}:size=1g"]), f"{DATA} of rmq1 is not a plain volume"),
        (
            DATA,
            project(mount(), volumes={"data": {"driver_opts": {"type": "tmpfs"}}}),
            f"{DATA} of rmq1 is not a plain volume",
        ),
        ("/", project(), "/ of rmq1 is not a plain volume"),
    ],
)
def test_disk_replaces_only_a_plain_volume_of_one_service(folder, source, expected):
    assert find_obstacle({"rmq1": folder}, source) == expected


def test_mounting_keeps_other_mounts_and_the_options_of_the_replaced_one():
    document, name = project(mount(volume={"nocopy": True}), mount("/logs", "logs")), "rmqha-r-disk-rmq"

    mount_disks(document, LoopDisks(Mock(run="r"), "client", {"rmq1": DATA, "rmq2": "/srv"}))

    assert document == project(
        mount(source=f"{name}1", volume={"nocopy": True}),
        mount("/logs", "logs"),
        peer=[mount("/srv", f"{name}2")],
        volumes={f"{name}{n}": {"name": f"{name}{n}", "external": True} for n in (1, 2)},
    )


@pytest.mark.parametrize(
    ("answer", "expected"), [("[]\n", ""), ('["/wal","/wal"]', "in /wal, outside"), ("?", "in ?,")]
)
def test_data_beside_any_brokers_disk_is_an_obstacle(answer, expected):
    nodes = [Mock(service="rmq1", evaluate=lambda _: "[]"), Mock(service="rmq2", evaluate=lambda _: answer)]

    stray_data = find_stray_data(nodes, Mock(folders={"rmq1": DATA, "rmq2": DATA}))

    assert expected in stray_data and bool(stray_data) == bool(expected)


def test_room_grows_with_the_stated_backlog():
    assert measure_room(None) == ROOM
    assert measure_room(Load(backlog=10**6, message_size=1000)) >= ROOM + 2 * 10**9


@pytest.mark.parametrize("error", [None, ToolFailed("no loop devices")])
def test_engine_without_disks_leaves_the_ordinary_volumes(error):
    stack = Mock(disks=Mock(obstacle="", create=Mock(side_effect=error)))

    bring_up._create_disks(stack)

    assert (stack.disks.obstacle, stack.composition.disks) == ((str(error), None) if error else ("", stack.disks))
