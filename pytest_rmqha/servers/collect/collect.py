"""Reads the servers into a deployment folder, and compares them with one. It changes nothing on them."""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import yaml

from pytest_rmqha.base import outputs
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.importers import collected, overrides
from pytest_rmqha.importers.collected_model import Collected, CollectedHost, SshAccess, TransientQueue
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.importers.servers.folder.account_files import GROUP, PASSWD
from pytest_rmqha.servers.addresses import find_address
from pytest_rmqha.servers.cleaning import list_namesakes
from pytest_rmqha.servers.collect import drift, host_files, substitutes
from pytest_rmqha.servers.collect.definitions import (
    Definitions,
    export_definitions,
    list_transient_queues,
    omit_transient_queues,
)
from pytest_rmqha.servers.collect.disk_usage import measure_disk_usage
from pytest_rmqha.servers.collect.programs import HAPROXY, RABBITMQ
from pytest_rmqha.servers.collect.survey import Survey, evaluate, on_each, query_broker, require_one_cluster
from pytest_rmqha.servers.safety.footprint.unloaded_files import describe_unloaded_files
from pytest_rmqha.servers.ssh.remote_files import RemoteFile
from pytest_rmqha.stack.features import LIST_DEPRECATED_IN_USE

EXPORT = "definitions.json"
MAX_TRANSIENT_QUEUES = 50
"""Clients may have thousands, and servers.yaml has a limited size."""
HOST_SETTINGS = (host_files.HOSTS, host_files.HOSTNAME, host_files.SYSCTL, PASSWD, GROUP, *host_files.HAPROXY_VARIABLES)
"""These files stay in the folder even if no program's settings name them."""
SERVER_ADDRESS = re.compile(rb"(?m)^\s*server\s+\S+\s+([\d.]+)")
"""Matches HAProxy's ``server mq1 192.0.2.11``."""
VERSION_PART = re.compile(r"\d+")
"""Matches each number in ``3.13.7+2``."""


@dataclass
class CollectedFolder:
    """The content of a deployment folder, as it was read from the servers."""

    record: Collected  # the content of servers.yaml
    files: dict[str, RemoteFile] = field(default_factory=dict)  # by path within the folder
    warnings: list[str] = field(default_factory=list)
    unloaded: list[str] = field(default_factory=list)
    """The warnings about files that are newer than the start or reload of their program."""
    unread: set[str] = field(default_factory=set)  # mentioned by the stack's files, but left on their hosts
    is_testable: bool = True
    """False if one of the warnings says that the folder cannot be tested."""


def read_servers(hosts: Sequence[Survey], ssh_config: str) -> CollectedFolder:
    """Read the hosts' files and definitions. Raise UserInputError if they are not one cluster, or cannot be read."""
    brokers = require_one_cluster(hosts)
    own_addresses = on_each(hosts, lambda host: find_address(host, brokers))
    addresses = {host.name: address for host, address in zip(hosts, own_addresses, strict=True)}
    reading = CollectedFolder(_build_record(hosts, brokers[0], addresses, ssh_config))

    withheld = _add_host_files(reading, hosts)
    reading.files[overrides.FILE_NAME] = RemoteFile(_format_overrides(hosts, brokers, addresses).encode())
    # on_each turns a failure into a UserInputError.
    [export] = on_each([brokers[0]], lambda broker: export_definitions(broker.ssh))
    reading.files[EXPORT] = RemoteFile(_format_definitions(export))
    _add_transient_queues(reading, export)

    binary = [name for name, file in reading.files.items() if file.content is None]
    _keep_used_files(reading, hosts)
    notes = list(_describe_substitutes(reading.files, binary, withheld))
    reading.record = reading.record.model_copy(update={"substitutes": notes})

    _add_warnings(reading, hosts, brokers, addresses)
    return reading


def add_deprecated_features(reading: CollectedFolder, hosts: Sequence[Survey]) -> None:
    """Record the deprecated features that any broker reports as in use. A failure to answer is only a warning.

    They come and go with the clients, so a check for drift neither reads nor compares them.
    """
    features: set[str] = set()
    for host in hosts:
        if not host.broker:
            continue
        try:
            answer = query_broker(partial(evaluate, host.ssh), LIST_DEPRECATED_IN_USE.removesuffix("."))
        except HarnessError:
            reading.warnings.append(
                f"{host.name} did not list the deprecated features in use. "
                "To see them, run there: rabbitmqctl list_deprecated_features --used"
            )
            continue
        if isinstance(answer, list):  # before 3.13, the answer is "unsupported"
            features.update(answer)
    reading.record = reading.record.model_copy(update={"deprecated_features": sorted(features)})


def add_disk_usage(reading: CollectedFolder, hosts: Sequence[Survey]) -> None:
    """Record the size of each broker's data and the free space, which are never drift. A failure is only a warning."""
    records = dict(reading.record.hosts)
    for host in hosts:
        if not host.broker:
            continue
        try:
            usage = measure_disk_usage(host)
        except HarnessError:
            reading.warnings.append(
                f"the data on {host.name} could not be measured. Before an upgrade, check the space for its backups"
            )
            continue
        records[host.name] = records[host.name].model_copy(update=usage._asdict())
    reading.record = reading.record.model_copy(update={"hosts": records})


def _add_host_files(reading: CollectedFolder, hosts: Sequence[Survey]) -> list[str]:
    """Add each host's files under names such as ``mq1/etc/hosts``. Return the names of those that were withheld."""
    withheld = []
    for host, fetched in zip(hosts, on_each(hosts, host_files.read_host_files), strict=True):
        reading.files |= {f"{host.name}{path}": file for path, file in fetched.files.items()}
        reading.unread |= {f"{host.name}{path}" for path in fetched.unread}
        withheld += [f"{host.name}{path}" for path in sorted(fetched.withheld)]
    return withheld


def _add_warnings(
    reading: CollectedFolder, hosts: Sequence[Survey], brokers: Sequence[Survey], addresses: Mapping[str, str]
) -> None:
    """Warn of files that may not be in effect, of brokers on two networks, of stopped programs, and of omissions."""
    for host in hosts:
        reading.unloaded += describe_unloaded_files(host, reading.files)
    reading.warnings += reading.unloaded
    if second_networks := list(_list_second_networks(brokers, addresses, reading.files)):
        reading.warnings += second_networks
        reading.is_testable = False
    for host in hosts:
        reading.warnings += [f"{program} is configured on {host.name}, but not running" for program in host.stopped]
    for namesake in list_namesakes(brokers):
        reading.warnings.append(f"{namesake} has a name that runs use, so {EXPORT} lacks it. Give it another name")


def _build_record(hosts: Sequence[Survey], broker: Survey, addresses: Mapping[str, str], ssh_config: str) -> Collected:
    """Return the content of ``servers.yaml``. Facts about the whole cluster come from ``broker``."""
    records = {}
    for host in hosts:
        assert host.ssh.access is not None
        access = {name: getattr(host.ssh.access, name) for name in SshAccess.model_fields}
        address = addresses[host.name]
        records[host.name] = CollectedHost(**access, address=address, system=host.system, versions=host.versions)

    facts = broker.broker
    flags = dict.fromkeys(facts["enabled"], True) | dict.fromkeys(facts["disabled"], False)
    return Collected(
        cluster=broker.cluster,
        members=sorted(facts["members"]),
        ssh_config=ssh_config,
        hosts=records,
        store="khepri" if facts["khepri"] else "mnesia",
        feature_flags=dict(sorted(flags.items())),
    )


def _format_overrides(hosts: Sequence[Survey], brokers: Sequence[Survey], addresses: Mapping[str, str]) -> str:
    """Return the text of ``rmqha.yaml``."""
    networks = {}
    for host in hosts:
        address = addresses[host.name]
        networks[host.name] = {"address": address, "interface": host.addresses[address]} if address else {}
    version_numbers = VERSION_PART.findall(brokers[0].versions[RABBITMQ])
    is_debian_build = all(broker.has_debian_build for broker in brokers)
    stated = {
        "version": ".".join(version_numbers[:3]),
        "build": overrides.DEBIAN if is_debian_build else overrides.UPSTREAM,
        "definitions": EXPORT,
        "roles": {broker.name: "broker" for broker in brokers},
        "hosts": networks,
    }
    return yaml.safe_dump(stated, sort_keys=False)


def _format_definitions(export: Definitions) -> bytes:
    """Return the definitions in a stable order, without the queues that come and go with their clients."""
    lasting = omit_transient_queues(export)
    return json.dumps(lasting, indent=2, sort_keys=True, ensure_ascii=False).encode() + b"\n"


def _add_transient_queues(reading: CollectedFolder, export: Definitions) -> None:
    """Record the queues that the definitions omit, for an upgrade. A check for drift does not compare them."""
    first_of_kind: dict[TransientQueue, TransientQueue] = {}
    others = []
    for entry in list_transient_queues(export):
        queue = TransientQueue(
            vhost=entry["vhost"],
            name=entry["name"],
            durable=entry.get("durable", True),
            auto_delete=entry.get("auto_delete", False),
            arguments=json.dumps(entry.get("arguments") or {}, sort_keys=True),
        )
        kind = queue.model_copy(update={"name": ""})
        if kind in first_of_kind:
            others.append(queue)
        else:
            first_of_kind[kind] = queue

    queues = [*first_of_kind.values(), *others]
    if len(queues) > MAX_TRANSIENT_QUEUES:
        reading.warnings.append(
            f"{collected.FILE_NAME} lists only {MAX_TRANSIENT_QUEUES} of the {len(queues)} transient queues, "
            "beginning with one of each kind"
        )
    reading.record = reading.record.model_copy(update={"transient_queues": queues[:MAX_TRANSIENT_QUEUES]})


def _keep_used_files(reading: CollectedFolder, hosts: Sequence[Survey]) -> None:
    """Drop the binary files, and those that the importer does not read.

    A trial import in a temporary folder shows which it reads. If that fails, add a warning and keep every text file.
    """
    used = {overrides.FILE_NAME, EXPORT}
    for host in hosts:
        used.update(f"{host.name}{path}" for path in HOST_SETTINGS)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary).resolve()
        _write_files(reading.files, folder)
        try:
            for service in load_deployment(folder).services.values():
                used.update(str(file.origin).removeprefix(f"{folder}/") for file in service.files)
        except UserInputError as error:
            problem = str(error).replace(f"{folder}/", "")
            reading.warnings.append(f"a copy of the folder cannot be tested as it is: {problem}")
            reading.is_testable = False
            used.update(reading.files)
    reading.files = {name: file for name, file in reading.files.items() if name in used and file.content is not None}


def _describe_substitutes(
    files: Mapping[str, RemoteFile], binary: Sequence[str], withheld: Sequence[str]
) -> Iterator[str]:
    """Yield a sentence for each thing that stayed on the servers."""
    for name in binary:
        yield f"{name} is a binary file, and stayed on its server."
    for name in withheld:
        yield f"{name} may belong to another service, and stayed on its server."
    for name, file in files.items():
        content = file.content or b""
        if substitutes.KEY_REMOVED in content:
            yield f"The private key in {name} is a generated one."
        if substitutes.CERTIFICATE.search(content):
            yield f"The certificates in {name} are issued again for that key, with their own names and dates."


def _list_second_networks(
    brokers: Sequence[Survey], addresses: Mapping[str, str], files: Mapping[str, RemoteFile]
) -> Iterator[str]:
    """Yield a warning for each broker that HAProxy reaches at another address than its peers do."""
    haproxy_files = [file for name, file in files.items() if HAPROXY in name.split("/")]
    text = b"\n".join(file.content or b"" for file in haproxy_files)
    used_by_haproxy = {address.decode() for address in SERVER_ADDRESS.findall(text)}
    for broker in brokers:
        cluster_address = addresses[broker.name]
        if not cluster_address:  # the user has to choose it
            continue
        other_addresses = broker.addresses.keys() - {cluster_address}
        for address in sorted(used_by_haproxy & other_addresses):
            problem = f"HAProxy reaches {broker.name} at {address}, but its peers reach it at {cluster_address}"
            yield f"{problem}. Brokers on two networks cannot be tested"


def write_folder(reading: CollectedFolder, folder: Path) -> None:
    """Write every file for its owner alone: besides the password hashes, any of them may hold a secret."""
    header = "# Written by rmqha collect: how to reach each host, and what ran there. Keep this line.\n"
    record = header + yaml.safe_dump(reading.record.model_dump(exclude_defaults=True), sort_keys=False)
    with outputs.build_folder(folder, "--into") as new_folder:
        _write_files({**reading.files, collected.FILE_NAME: RemoteFile(record.encode())}, new_folder)


def _write_files(files: Mapping[str, RemoteFile], folder: Path) -> None:
    for name, file in files.items():
        if file.content is not None:
            mode = 0o700 if file.is_executable else outputs.PRIVATE
            outputs.write_file(folder / name, substitutes.substitute(file.content), mode=mode)


def list_drift(reading: CollectedFolder, folder: Path) -> Iterator[str]:
    """Yield each difference between the servers and the folder. It quotes no content, which may be secret."""
    known = collected.require_collected(folder)
    yield from drift.compare_records(known, reading.record)
    yield from drift.list_surplus_files(folder, known, reading.files, reading.unread)
    yield from drift.list_changed_files(folder, reading.files)
