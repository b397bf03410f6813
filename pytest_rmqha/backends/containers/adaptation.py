"""Adapts the test clients and the members' copies to the settings that ``site_settings`` has found."""

from __future__ import annotations

import atexit
import contextlib
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path

from pytest_rmqha.backends.containers.adapters.archives import FileToPut
from pytest_rmqha.backends.containers.adapters.engine import Engine
from pytest_rmqha.backends.containers.adapters.hosts import SWITCH
from pytest_rmqha.backends.containers.broker_image import UPSTREAM_DEFAULT, needs_upstream_default
from pytest_rmqha.backends.containers.certificate import Certificates, generate_certificates
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.project import CLIENT
from pytest_rmqha.client.tls import CERTIFICATE_FILE, present_certificate
from pytest_rmqha.config.loading.site_settings import HEADROOM, is_raised, locate_line, read_site_settings
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import ToolFailed, UnsupportedSetting

ADDED = b"\n# Added for the test clients:\n"  # separates a user's trust file from what the run appends
LIMITS_FILE = "/etc/rabbitmq/conf.d/zz-rmqha.conf"
DEFAULTS_FILE = "/etc/rabbitmq/conf.d/00-rmqha.conf"
BUNDLE_FILE = "/run/rmqha/certificates.pem"
"""The switch keeps the certificates here, for a run that reuses the stack."""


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
        stack.certificates = _provide_certificates(stack.engine)
        present_certificate(_save_until_exit(stack.certificates.pem))


def _provide_certificates(engine: Engine) -> Certificates:
    """Return the certificates that the stack already has, or install new ones."""
    if engine.holds(SWITCH, BUNDLE_FILE):
        return Certificates.parse(engine.read(SWITCH, BUNDLE_FILE))
    certificates = generate_certificates()
    engine.put(SWITCH, [FileToPut(BUNDLE_FILE, b"".join(certificates), 0o600)])
    engine.put(CLIENT, [FileToPut(CERTIFICATE_FILE, certificates.pem, 0o600)])
    return certificates


@cache
def _save_until_exit(pem: bytes) -> Path:
    with tempfile.NamedTemporaryFile(prefix="rmqha-", suffix=".pem", delete=False) as file:
        file.write(pem)
    atexit.register(Path(file.name).unlink, missing_ok=True)
    return Path(file.name)


def adapt_member(stack: Parts, service: str) -> None:
    """Extend a member's trusted CAs and raise its limits, in its container. Its files must be in place."""
    _extend_trust(stack, service)
    _raise_limits(stack, service)


def _extend_trust(stack: Parts, service: str) -> None:
    for file in stack.configuration.site.trust_files.get(service, ()):
        assert stack.certificates is not None
        addition = stack.certificates.crl if file.is_crl else stack.certificates.authority
        try:
            content = stack.engine.read(service, file.path)
            if addition not in content:
                stack.engine.put(service, [FileToPut(file.path, content + ADDED + addition)])
        except ToolFailed as error:
            message = f"the test clients' CA cannot be added to {file.path}: {error}"
            raise UnsupportedSetting(message, [file.location]) from None


def _raise_limits(stack: Parts, service: str) -> None:
    limits = [limit for limit in stack.configuration.site.limits.get(service, ()) if is_raised(limit)]
    if not limits and not _has_stale_file(stack, service, LIMITS_FILE):
        return

    content = "# Room for the objects of the run\n"
    for limit in limits:
        raised_value = int(limit.value) + HEADROOM[limit.key]
        content += f"{limit.key} = {raised_value}\n"
    try:
        stack.engine.put(service, [FileToPut(LIMITS_FILE, content.encode())])
    except ToolFailed as error:
        locations = [locate_line(limit.file, limit.line, fix="Remove the limit for this run.") for limit in limits]
        raise UnsupportedSetting(f"a limit cannot be raised in {service}: {error}", locations) from None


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
