"""``rmqha collect`` reads servers over SSH into a deployment folder, or compares them with one.

It changes nothing on them.
"""

from __future__ import annotations

import argparse
import traceback
from collections.abc import Iterable
from pathlib import Path

from pytest_rmqha.base import outputs
from pytest_rmqha.cli.output.spelling import quote_operand
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.importers.collected import require_collected
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.servers.collect import collect, survey
from pytest_rmqha.servers.ssh.inventory import list_hosts
from pytest_rmqha.settings import parsers

HELP = "Read servers over SSH into a deployment folder, or compare them with one. Nothing on them is changed."
DRIFTED = 1
FAILED = 2


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    usage = "rmqha collect HOST... --into DIR\n       rmqha collect --check DIR"
    parser = subparsers.add_parser("collect", usage=usage, description=HELP)
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="as for ssh; with --inventory, a host or a group")
    goal = parser.add_mutually_exclusive_group(required=True)
    goal.add_argument("--into", type=Path, metavar="DIR", help="a new or empty folder")
    goal.add_argument("--check", type=Path, metavar="DIR", help="report drift from this folder, and then exit with 1")
    parser.add_argument("--inventory", metavar="FILE", help="an Ansible inventory, read through ansible-inventory")
    parser.add_argument("--ssh-config", metavar="FILE", help="instead of ~/.ssh/config")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Collect or check the servers. Only drift gives the exit code 1, which Python also uses for an uncaught error."""
    try:
        return _collect(arguments) if arguments.check is None else _check(arguments)
    except (UserInputError, HarnessError):
        raise
    except OSError as error:
        path = error.filename or arguments.check or arguments.into
        raise UserInputError(str(path), error.strerror, "a path that this user can read", "grant access") from None
    except Exception:  # Reported with its own exit code, so that a crash is not mistaken for drift.
        traceback.print_exc()
        return FAILED


def parse_ssh_config(text: str | None) -> Path | None:
    """Return the file that ``--ssh-config`` names. Raise UserInputError if there is no such file."""
    try:
        return parsers.ssh_config(text or "", Path.cwd())
    except parsers.BadValue as error:
        raise UserInputError("--ssh-config", text, error.allowed, error.remedy) from None


def _collect(arguments: argparse.Namespace) -> int:
    ssh_config = parse_ssh_config(arguments.ssh_config)
    outputs.require_empty(arguments.into, "--into")
    reading = _read(list_hosts(arguments.hosts, arguments.inventory), str(ssh_config or ""), with_usage=True)
    collect.write_folder(reading, arguments.into)
    if reading.record.deprecated_features:
        print(f"deprecated features in use: {', '.join(reading.record.deprecated_features)}")
    for note in reading.record.substitutes:
        print(f"replaced: {note}")
    if reading.is_testable:
        next_step = f"To test a copy: rmqha verify {quote_operand(arguments.into)}"
    else:
        next_step = "It cannot be tested as it is; see the warnings above"
    print(f"wrote {arguments.into}, which holds password hashes. {next_step}")
    return 0


def _check(arguments: argparse.Namespace) -> int:
    if arguments.hosts or arguments.inventory:
        raise UserInputError("--check", "hosts as well", "the folder alone, which names its hosts", "omit them")
    ssh_config = parse_ssh_config(arguments.ssh_config)
    record = require_collected(arguments.check)
    reading = _read(record.hosts.values(), str(ssh_config or record.ssh_config))
    drift = list(collect.list_drift(reading, arguments.check))
    for difference in drift:
        print(difference)
    print(f"{format_count(len(drift), 'difference')} between the servers and {arguments.check}")
    return DRIFTED if drift else 0


def _read(accesses: Iterable[SshAccess], ssh_config: str, *, with_usage: bool = False) -> collect.CollectedFolder:
    """Read the servers, and print their roles and the warnings."""
    with survey.connect(accesses, ssh_config) as connections:
        hosts = survey.on_each(connections, survey.survey_host)
        for host in hosts:
            print(f"{host.name}: {_describe_roles(host)}")
        reading = collect.read_servers([host for host in hosts if host.programs or host.stopped], ssh_config)
        if with_usage:
            collect.add_deprecated_features(reading, hosts)
            collect.add_disk_usage(reading, hosts)
    for warning in reading.warnings:
        print(f"warning: {warning}")
    return reading


def _describe_roles(host: survey.Survey) -> str:
    roles = [f"{program} {host.versions.get(program, '')}" for program in host.programs]
    roles += [f"{program} (not running)" for program in host.stopped]
    return ", ".join(roles) or "runs none of the programs, and is left out"
