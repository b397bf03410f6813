"""``rmqha collect`` reads servers over SSH into a deployment folder, or compares them with one. It changes nothing on them."""

from __future__ import annotations

import argparse
from pathlib import Path

from pytest_rmqha.backends.servers import collect, survey
from pytest_rmqha.backends.servers.inventory import list_hosts
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.config.deployment.collected import require_collected
from pytest_rmqha.errors import UserInputError


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    usage = "rmqha collect HOST... --into DIR\n       rmqha collect --check DIR"
    parser = subparsers.add_parser("collect", usage=usage, description=__doc__.replace("``", ""))
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="as for ssh; with --inventory, a host or a group")
    goal = parser.add_mutually_exclusive_group(required=True)
    goal.add_argument("--into", type=Path, metavar="DIR", help="a new or empty folder")
    goal.add_argument("--check", type=Path, metavar="DIR", help="report drift from this folder, and then exit with 1")
    parser.add_argument("--inventory", metavar="FILE", help="an Ansible inventory, read through ansible-inventory")
    parser.add_argument("--ssh-config", type=Path, metavar="FILE", help="instead of ~/.ssh/config")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    config = str(arguments.ssh_config.resolve()) if arguments.ssh_config else ""
    if arguments.check is None:
        collect.require_empty(arguments.into)
        hosts = list_hosts(arguments.hosts, arguments.inventory)
    elif arguments.hosts or arguments.inventory:
        raise UserInputError("--check", "hosts as well", "the folder alone, which names its hosts", "omit them")
    else:
        record = require_collected(arguments.check)
        hosts, config = [*record.hosts.values()], config or record.ssh_config
    with survey.connect(hosts, config) as connections:
        found = survey.on_each(connections, survey.survey_host)
        for host in found:
            roles = ", ".join(f"{program} {host.versions.get(program, '')}" for program in host.programs)
            print(f"{host.name}: {roles or 'runs none of the programs, and is left out'}")
        reading = collect.read_servers([host for host in found if host.programs], config)
    for warning in reading.warnings:
        print(f"warning: {warning}")
    if arguments.check is not None:
        drift = [*collect.list_drift(reading, arguments.check)]
        print(*drift, f"{format_count(len(drift), 'difference')} between the servers and {arguments.check}", sep="\n")
        return 1 if drift else 0
    collect.write_folder(reading, arguments.into)
    print(
        *(f"substituted: {note}" for note in reading.record.substitutes),
        sep="\n",
        end="\n" * bool(reading.record.substitutes),
    )
    print(f"wrote {arguments.into}, which holds password hashes. To test a copy: rmqha verify {arguments.into}")
    return 0
