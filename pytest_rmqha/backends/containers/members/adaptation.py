"""Adapts the test clients and the members' copies to the settings that ``site_settings`` has found."""

from __future__ import annotations

import atexit
import contextlib
import tempfile
import threading
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.images.broker_image import UPSTREAM_DEFAULT, needs_upstream_default
from pytest_rmqha.backends.containers.members.certificate import Certificates, generate_certificates
from pytest_rmqha.backends.containers.members.project import CLIENT
from pytest_rmqha.backends.containers.network.addresses import list_names
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.client.amqp.tls import CERTIFICATE_FILE, present_certificate
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import HEADROOM, is_raised, locate_line, read_site_settings
from pytest_rmqha.deployment.files.certificates import (
    find_certificates_without_key,
    find_missing_certificates,
    list_expected_names,
    list_trusted_files,
)
from pytest_rmqha.errors import ToolFailed, UnsupportedSetting
from pytest_rmqha.formats.config_file import ConfigFile, get_member
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting
from pytest_rmqha.formats.rabbitmq.statistics import COLLECTOR_KEY, ENABLING_VALUES, enable_in_terms
from pytest_rmqha.model.topology import Topology

ADDED = b"\n# Added for the test clients:\n"  # separates a user's trust file from what the run appends
OVERRIDES_FILE = "/etc/rabbitmq/conf.d/zz-rmqha.conf"
NO_STATISTICS_FILES = (
    "/etc/rabbitmq/conf.d/20-management_agent.disable_metrics_collector.conf",
    "/etc/rabbitmq/conf.d/management_agent.disable_metrics_collector.conf",
)
"""An image that is built on the official one without ``-management`` has one of these, depending on its age."""
DEFAULTS_FILE = "/etc/rabbitmq/conf.d/00-rmqha.conf"
BUNDLE_FILE = "/run/rmqha/certificates.pem"
"""The switch keeps the certificates here, for a run that reuses the stack."""
_PROVIDING = threading.Lock()


def refuse_obstacles(stack: Parts) -> None:
    """Raise UnsupportedSetting if the files have a setting to which the run cannot adapt."""
    obstacles = stack.configuration.site.obstacles
    if obstacles:
        first, *others = obstacles
        raise UnsupportedSetting(f"the run cannot adapt to a setting: {first.why}", [replace(first, why=""), *others])


def equip_clients(stack: Parts) -> None:
    """Give the load client and this process what the members' current files demand of a client."""
    site = read_site_settings(stack.topology, stack.config_files, stack.configuration.other_vips)
    stack.announce_proxy_endpoints(site.expect_proxy)
    # During a rollout, a member that has been changed must trust the certificate that another one will require.
    if site.trust_files or stack.tested.configuration.site.trust_files:
        stack.certificates = provide_certificates(stack)
        present_certificate(_save_until_exit(stack.certificates.pem))


def provide_certificates(stack: Parts) -> Certificates:
    """Return the certificates that the stack already has, or install new ones."""
    engine = stack.engine
    with _PROVIDING:  # the members get their files at the same time
        if engine.holds(SWITCH, BUNDLE_FILE):
            return Certificates.parse(engine.read(SWITCH, BUNDLE_FILE))
        certificates = generate_certificates(list_certificate_names(stack.configuration, stack.tested.configuration))
        engine.put(SWITCH, [FileToPut(BUNDLE_FILE, b"".join(certificates), 0o600)])
        engine.put(CLIENT, [FileToPut(CERTIFICATE_FILE, certificates.pem, 0o600)])
        return certificates


def list_certificate_names(*configurations: Configuration) -> tuple[str, ...]:
    """Return every name and address by which a member may know another, or which it demands of a certificate."""
    names = {"localhost", "127.0.0.1"}
    for configuration in configurations:
        topology = configuration.topology
        names.update(topology.entry_addresses, configuration.site.names)
        for name, address in list_names(topology, configuration.node_names):
            names.update((name, address))
        for host in topology.hosts:
            names.update(_list_names_in_stack(host.hosts_file, topology))
        for files in configuration.members.values():
            names.update(list_expected_names(files))
    return tuple(sorted(names))


def _list_names_in_stack(hosts_file: str, topology: Topology) -> Iterator[str]:
    """Yield the names that a hosts file gives to the members and to the VIP."""
    addresses = {topology.vip, *(host.address for host in topology.hosts)}
    for line in hosts_file.splitlines():
        words = line.partition("#")[0].split()
        if words and words[0] in addresses:
            yield from words[1:]


def holds_generated_key(stack: Parts, service: str, path: str) -> bool:
    """Return whether the run has put the key at this path, for an earlier configuration."""
    try:
        return provide_certificates(stack).key in stack.engine.read(service, path)
    except ToolFailed:  # a link, for example
        return False


@cache
def _save_until_exit(pem: bytes) -> Path:
    with tempfile.NamedTemporaryFile(prefix="rmqha-", suffix=".pem", delete=False) as file:
        file.write(pem)
    atexit.register(Path(file.name).unlink, missing_ok=True)
    return Path(file.name)


def adapt_member(stack: Parts, service: str) -> None:
    """Extend a member's trusted CAs and override its settings, in its container. Its files must be in place."""
    _extend_trust(stack, service)
    _trust_generated_certificates(stack, service)
    _override_settings(stack, service)
    _enable_statistics_in_terms(stack, service)


def _extend_trust(stack: Parts, service: str) -> None:
    for file in stack.configuration.site.trust_files.get(service, ()):
        assert stack.certificates is not None
        addition = stack.certificates.crl if file.is_crl else stack.certificates.authority
        try:
            _append_once(stack, service, file.path, addition)
        except ToolFailed as error:
            message = f"the test clients' CA cannot be added to {file.path}: {error}"
            raise UnsupportedSetting(message, [file.location]) from None


def _trust_generated_certificates(stack: Parts, service: str) -> None:
    """Add the run's CA to the files against which a member verifies the others, if any may present its certificates."""
    trusted_files = list_trusted_files(stack.config_files[service])
    if not trusted_files:
        return
    # During a rollout, a member must also trust the certificates that another one will get.
    all_files = [*stack.config_files.values(), *stack.tested.configuration.members.values()]
    if not any(map(_lacks_certificates, all_files)):
        return
    certificates = provide_certificates(stack)
    for file in trusted_files:
        with contextlib.suppress(ToolFailed):  # a read-only mount, which has the user's certificates too
            _append_once(stack, service, file.path, certificates.crl if file.is_crl else certificates.authority)


def _lacks_certificates(files: Sequence[ConfigFile]) -> bool:
    missing = find_missing_certificates(files, environment=get_member(files).environment)
    return bool(missing or find_certificates_without_key(files))


def _append_once(stack: Parts, service: str, path: str, addition: bytes) -> None:
    content = stack.engine.read(service, path)
    if addition not in content:
        stack.engine.put(service, [FileToPut(path, content + ADDED + addition)])


def _override_settings(stack: Parts, service: str) -> None:
    """Raise a broker's limits and turn its statistics on, with a file that it reads after the others in conf.d."""
    site = stack.configuration.site
    limits = [limit for limit in site.limits.get(service, ()) if is_raised(limit)]
    statistics = [setting for setting in site.statistics.get(service, ()) if not _is_erlang_term(setting)]

    values = {limit.key: str(int(limit.value) + HEADROOM[limit.key]) for limit in limits}
    values |= {setting.key: ENABLING_VALUES[setting.key] for setting in statistics}
    if _image_disables_statistics(stack, service):
        values[COLLECTOR_KEY] = ENABLING_VALUES[COLLECTOR_KEY]
        stack.timeline.add(EventKind.NOTE, service, "the management statistics are turned on, unlike in its image")
    if not values and not _has_stale_file(stack, service, OVERRIDES_FILE):
        return

    content = "# What the run needs\n"
    content += "".join(f"{key} = {value}\n" for key, value in values.items())
    _put_settings(stack, service, FileToPut(OVERRIDES_FILE, content.encode()), [*limits, *statistics])


def _image_disables_statistics(stack: Parts, service: str) -> bool:
    is_broker = service in stack.configuration.site.statistics
    return is_broker and any(stack.engine.holds(service, path) for path in NO_STATISTICS_FILES)


def _enable_statistics_in_terms(stack: Parts, service: str) -> None:
    """Change the copy of advanced.config or rabbitmq.config, which no file in conf.d can override."""
    for setting in filter(_is_erlang_term, stack.configuration.site.statistics.get(service, ())):
        file = FileToPut(setting.file.target, enable_in_terms(setting.file.content))
        _put_settings(stack, service, file, [setting])


def _is_erlang_term(setting: BrokerSetting) -> bool:
    return setting.file.name.endswith(".config")


def _put_settings(stack: Parts, service: str, file: FileToPut, replaced: Sequence[BrokerSetting]) -> None:
    try:
        stack.engine.put(service, [file])
    except ToolFailed as error:
        fix = "Remove the setting for this run."
        locations = [locate_line(setting.file, setting.line, fix=fix) for setting in replaced]
        raise UnsupportedSetting(f"a setting cannot be overridden in {service}: {error}", locations) from None


def list_rewritten_files(stack: Parts, service: str) -> set[str]:
    """Return the paths of a member's files whose content the run replaces."""
    statistics = stack.configuration.site.statistics.get(service, ())
    paths = {setting.file.target for setting in statistics if _is_erlang_term(setting)}
    paths.update(original.certificate.target for original in find_certificates_without_key(stack.config_files[service]))
    return paths


def _has_stale_file(stack: Parts, service: str, path: str) -> bool:
    """Return whether an earlier configuration has left this file, which must then be overwritten."""
    return stack.changes_release and stack.engine.holds(service, path)


def restore_upstream_default(stack: Parts, service: str, files: Sequence[ConfigFile]) -> None:
    """Undo Debian's patch in a broker's container, unless ``files`` decide the matter: conf.d would override them."""
    image = stack.images["broker"]
    content = "# Upstream's defaults, where Debian's build differs\n"
    if needs_upstream_default(image, files, stack.configuration.deployment):
        content += f"{UPSTREAM_DEFAULT}\n"
    elif not _has_stale_file(stack, service, DEFAULTS_FILE):
        return
    with contextlib.suppress(ToolFailed):  # the folder may be read-only; the control then says what to do
        stack.engine.put(service, [FileToPut(DEFAULTS_FILE, content.encode())])
