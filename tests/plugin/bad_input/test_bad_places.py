"""Inaccessible folders, full disks and configuration files that no member would read are refused."""

from __future__ import annotations

import errno
import os
from functools import partial

import pytest

from pytest_rmqha.results.runs import folder
from tests.plugin.bad_input import machine
from tests.plugin.bad_input.conftest import World

DENIED = os.strerror(errno.EACCES)
READ_ONLY = os.strerror(errno.EROFS)
NO_SUCH_FILE = os.strerror(errno.ENOENT)
WRITABLE = (
    "expected a folder that user id {user} can write to. "
    "To do: give this user the right to write there, or name another place."
)


def test_file_as_reports_folder_is_refused(world: World) -> None:
    world.write("evidence", "x")
    world.refuses(
        world.pytest("--rmq-reports=evidence"),
        (
            "ERROR: --rmq-reports: got evidence; expected a folder. "
            f"To do: {world.place}/evidence is a file: choose another path."
        ),
    )


def test_reports_folder_below_a_file_is_refused(world: World) -> None:
    world.write("evidence", "x")
    world.refuses(
        world.pytest("--rmq-reports=evidence/here"),
        f"ERROR: --rmq-reports: got {world.place}/evidence/here; expected a folder that can be made. To do: "
        f"{world.place}/evidence is a file: name another place.",
    )


@pytest.mark.needs("nobody")
def test_unwritable_reports_folder_is_refused(world: World) -> None:
    place = world.place / "evidence"
    place.mkdir(mode=0o755)
    world.refuses(
        world.pytest("--rmq-reports=evidence", changes=(machine.become_nobody,)),
        f"ERROR: --rmq-reports: got {place}, where nothing can be written ({DENIED} in {place}); "
        + WRITABLE.format(user=machine.NOBODY),
    )


@pytest.mark.needs("mounts")
def test_reports_folder_on_a_full_disk_is_refused(world: World) -> None:
    place = world.place / "evidence"
    place.mkdir()
    world.refuses(
        world.pytest("--rmq-reports=evidence/today", changes=(partial(machine.small_disk, place, "48k"),)),
        f"ERROR: --rmq-reports: got {place}/today on a disk with 0.0 MiB free; "
        f"expected {folder.REQUIRED_SPACE // 2**20} MiB "
        "for the evidence of a run. To do: free some space, or name a place on another disk.",
    )


@pytest.mark.needs("mounts")
def test_reports_folder_on_a_read_only_disk_is_refused(world: World) -> None:
    place = world.place / "evidence"
    place.mkdir()
    world.refuses(
        world.pytest("--rmq-reports=evidence", changes=(partial(machine.read_only_disk, place),)),
        f"ERROR: --rmq-reports: got {place}, where nothing can be written ({READ_ONLY} in {place}); "
        + WRITABLE.format(user=0),
    )


def test_file_size_limit_is_reported(world: World) -> None:
    world.refuses(
        world.pytest("--rmq-reports=evidence", changes=(machine.small_files,)),
        (
            f"ERROR: --rmq-reports: got {world.place}/evidence, "
            f"where nothing can be written (File too large in {world.place}); *"
        ),
    )


CONFIGURATION = "ERROR: --rmq-config: got theirs; expected a readable folder with rabbitmq.conf, *. To do: "
MEMBER = (
    "expected a host of topology 3node: rmq1, rmq2, rmq3, lb1, lb2. "
    "To do: rename the sub-folder after a service or host name *"
)
FOLDERS = {
    "an empty folder": ((), CONFIGURATION + "* contains none of these files: give the folder that does."),
    "notes only": (("README.md",), CONFIGURATION + "* contains none of these files: give the folder that does."),
    "a misspelt file": (
        ("rabitmq.conf", "haproxy.cfg"),
        CONFIGURATION + "no program reads rabitmq.conf, *: write rabbitmq.conf.",
    ),
    "an unreferenced file": (
        ("rabbitmq.conf", "old.txt"),
        CONFIGURATION + "no program reads old.txt, so it would not be tested: *",
    ),
    "a member that does not exist": (
        ("rabbitmq.conf", "rmq9/rabbitmq.conf"),
        "ERROR: sub-folder of the configuration */theirs: got rmq9; " + MEMBER,
    ),
    "a balancer's file in a broker's folder": (
        ("haproxy.cfg", "rmq1/haproxy.cfg"),
        (
            "ERROR: configuration */theirs: got rmq1/haproxy.cfg; expected files that broker rmq1 reads: *. "
            "To do: move the file *"
        ),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(("names", "message"), FOLDERS.values(), ids=FOLDERS.keys())
def test_invalid_configuration_folder_is_refused(world: World, names: tuple[str, ...], message: str) -> None:
    (world.place / "theirs").mkdir()
    for name in names:
        world.write(f"theirs/{name}", "# empty\n")

    world.refuses(world.pytest("--rmq-config=theirs"), message)


def test_file_as_configuration_folder_is_refused(world: World) -> None:
    world.write("theirs", "x")
    world.refuses(world.pytest("--rmq-config=theirs"), CONFIGURATION + "*/theirs is a file: correct the path.")


def test_dangling_link_in_the_configuration_is_refused(world: World) -> None:
    world.write("theirs/haproxy.cfg", "# empty\n")
    (world.place / "theirs" / "rabbitmq.conf").symlink_to("/nowhere/rabbitmq.conf")
    world.refuses(
        world.pytest("--rmq-config=theirs"),
        CONFIGURATION + f"make it readable ({NO_SUCH_FILE}): */theirs/rabbitmq.conf.",
    )


@pytest.mark.needs("nobody")
@pytest.mark.parametrize(
    ("private", "remedy"),
    [
        ("theirs/rabbitmq.conf", f"make it readable ({DENIED}): */theirs/rabbitmq.conf."),
        ("theirs/rmq1", f"make it readable: */theirs/rmq1: {DENIED}."),
        ("theirs", f"make it readable: */theirs: {DENIED}."),
    ],
    ids=["a file", "a member's folder", "the folder"],
)
def test_unreadable_configuration_is_refused(world: World, private: str, remedy: str) -> None:
    world.write("theirs/rabbitmq.conf", "# empty\n")
    world.write("theirs/rmq1/advanced.config", "[].\n")
    (world.place / private).chmod(0o000)
    world.refuses(world.pytest("--rmq-config=theirs", changes=(machine.become_nobody,)), CONFIGURATION + remedy)


@pytest.mark.needs("nobody")
@pytest.mark.parametrize(("option", "inner"), [("topology", "own.yaml"), ("config", "theirs"), ("reports", "evidence")])
def test_path_in_another_users_private_folder_is_refused(world: World, option: str, inner: str) -> None:
    world.write("private/own.yaml", "services: {}\n")
    world.write("private/theirs/rabbitmq.conf", "# empty\n")
    (world.place / "private").chmod(0o700)
    world.refuses(
        world.pytest(f"--rmq-{option}=./private/{inner}", changes=(machine.become_nobody,)),
        f"ERROR: --rmq-{option}: got *private/{inner}*; expected *. To do: *",
    )


@pytest.mark.needs("nobody")
def test_unreadable_compose_file_is_refused(world: World) -> None:
    world.write("own.yaml", "services: {}\n").chmod(0o000)
    world.refuses(
        world.pytest("--rmq-topology=./own.yaml", changes=(machine.become_nobody,)),
        "ERROR: compose file: got */own.yaml; expected a file that 'docker compose config' accepts. "
        "To do: correct this "
        "error: open */own.yaml: permission denied.",
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("subnet", "brokers", "free", "needed"),
    [("198.18.7.0/28", 4, 9, 16), ("198.18.7.0/24", 16, 237, 244)],
    ids=["a small subnet", "many brokers"],
)
@pytest.mark.parametrize("plan", [False, True], ids=["run", "plan"])
def test_subnet_with_too_few_free_addresses_is_refused(
    world: World, subnet: str, brokers: int, free: int, needed: int, plan: bool
) -> None:
    services = "\n".join(
        (
            f"  mq{n}: {{image: x, hostname: mq{n}, labels: {{rmqha.role: broker}}, "
            f"networks: {{stack: {{ipv4_address: 198.18.7.{10 + n}}}}}}}"
        )
        for n in range(brokers)
    )
    networks = f"{{stack: {{ipam: {{config: [{{subnet: {subnet}}}]}}}}}}"
    world.write("own.yaml", f"services:\n{services}\nnetworks: {networks}\n")

    world.refuses(
        world.pytest("--rmq-topology=./own.yaml", *(["--rmq-plan"] if plan else [])),
        f"ERROR: subnet of topology own: got {subnet} with {free} free addresses; "
        f"expected {needed} free addresses, for the "
        "load client and one link proxy per ordered pair of brokers. To do: use a larger subnet, or fewer brokers.",
    )
