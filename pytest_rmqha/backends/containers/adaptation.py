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
from pytest_rmqha.backends.containers.adapters.hosts import SWITCH
from pytest_rmqha.backends.containers.broker_image import UPSTREAM_DEFAULT, needs_upstream_default
from pytest_rmqha.backends.containers.certificate import Certificates, generate_certificates
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.project import CLIENT
from pytest_rmqha.client.tls import CERTIFICATE_FILE, present_certificate
from pytest_rmqha.config.loading.site_settings import HEADROOM, is_raised, locate_line, read_site_settings
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import ToolFailed, UnsupportedSetting

ADDED = b"\n# Added for the test clients:\n"
LIMITS_FILE = "/etc/rabbitmq/conf.d/zz-rmqha.conf"
DEFAULTS_FILE = "/etc/rabbitmq/conf.d/00-rmqha.conf"
BUNDLE_FILE = "/run/rmqha/certificates.pem"
"""The switch keeps the certificates here, for a run that reuses the stack."""


def refuse_obstacles(stack: Parts) -> None:
    if obstacles := stack.configuration.site.obstacles:
        first, *others = obstacles
        raise UnsupportedSetting(f"the run cannot adapt to a setting: {first.why}", [replace(first, why=""), *others])


def equip_clients(stack: Parts) -> None:
    """Give the load client and this process what the members' current files demand of a client."""
    site = read_site_settings(stack.topology, stack.config_files, stack.configuration.other_vips)
    stack.announce_proxy_endpoints(site.expect_proxy)
    # During a rollout, a member that has already been changed must trust the certificate that another one will require.
    if site.trust_files or stack.tested.configuration.site.trust_files:
        is_kept = stack.engine.holds(SWITCH, BUNDLE_FILE)
        found = Certificates.parse(stack.engine.read(SWITCH, BUNDLE_FILE)) if is_kept else generate_certificates()
        if not is_kept:
            stack.engine.put(SWITCH, [FileToPut(BUNDLE_FILE, b"".join(found), 0o600)])
            stack.engine.put(CLIENT, [FileToPut(CERTIFICATE_FILE, found.pem, 0o600)])
        stack.certificates = found
        present_certificate(_save(found.pem))


@cache
def _save(pem: bytes) -> Path:
    with tempfile.NamedTemporaryFile(prefix="rmqha-", suffix=".pem", delete=False) as file:
        file.write(pem)
    atexit.register(Path(file.name).unlink, missing_ok=True)
    return Path(file.name)


def adapt_member(stack: Parts, service: str) -> None:
    """Extend a member's trusted CAs and raise its limits, in its container. Its files must be in place."""
    engine, site = stack.engine, stack.configuration.site
    for file in site.trust_files.get(service, ()):
        assert stack.certificates is not None
        addition = stack.certificates.crl if file.is_crl else stack.certificates.authority
        try:
            if addition not in (content := engine.read(service, file.path)):
                engine.put(service, [FileToPut(file.path, content + ADDED + addition)])
        except ToolFailed as error:
            raise UnsupportedSetting(
                f"the test clients' CA cannot be added to {file.path}: {error}", [file.location]
            ) from None
    limits = list(filter(is_raised, site.limits.get(service, ())))
    if limits or (stack.rolls_out and engine.holds(service, LIMITS_FILE)):
        lines = "".join(f"{one.key} = {int(one.value) + HEADROOM[one.key]}\n" for one in limits)
        try:
            engine.put(service, [FileToPut(LIMITS_FILE, f"# Room for the objects of the run\n{lines}".encode())])
        except ToolFailed as error:
            locations = [locate_line(one.file, one.line, fix="Remove the limit for this run.") for one in limits]
            raise UnsupportedSetting(f"a limit cannot be raised in {service}: {error}", locations) from None


def restore_upstream_default(stack: Parts, service: str, files: Sequence[ConfigFile]) -> None:
    """Undo Debian's patch in a broker's container, unless ``files`` decide the matter: conf.d would override them."""
    image = stack.images["broker"]
    if stack.next_version is not None and stack.composition.image_of(service) == stack.next_version.image:
        image = stack.next_version.image
    content = "# Upstream's defaults, where Debian's build differs\n"
    if needs_upstream_default(image, files, stack.configuration.deployment):
        content += f"{UPSTREAM_DEFAULT}\n"
    elif not (stack.rolls_out and stack.engine.holds(service, DEFAULTS_FILE)):
        return
    with contextlib.suppress(ToolFailed):  # the folder may be read-only; the control then says what to do
        stack.engine.put(service, [FileToPut(DEFAULTS_FILE, content.encode())])
