"""Chooses the image that stands in for the user's brokers, and keeps its own defaults out of the result.

The official image has upstream's broker, but settings of its own in conf.d. Debian's build has no settings, but a
patched default. These differences come from docker-library/rabbitmq and from Debian's source packages:

- From 3.9, the official ``conf.d/10-defaults.conf`` opens ``guest`` to the network, and overrides ``rabbitmq.conf``.
  The copy hides it.
- The official 3.8 can write its defaults into ``rabbitmq.conf``, so Debian's build is preferred.
- Debian's 4.3.6 permits transient queues that are not exclusive. The copy undoes that, unless the files mention that
  feature or state ``build: debian``.
- Debian's 3.10.8 and 3.8.9 limit the request bodies of the HTTP API to 10 MB. The copy keeps that.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.backends.containers.images import store
from pytest_rmqha.deployment.deployment import BrokerSoftware, Deployment
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.difference import Difference, Effect, make_substitution
from pytest_rmqha.model.releases import PACKAGED
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings.image_spec import find_packaged_series, official_image
from pytest_rmqha.settings.settings import Settings, image_overrides, list_image_specs

TRANSIENT_QUEUES = "transient_nonexcl_queues"
UPSTREAM_DEFAULT = f"deprecated_features.permit.{TRANSIENT_QUEUES} = false"


def prefers_official_image(settings: Settings, topology: Topology, deployment: Deployment) -> bool:
    """Return whether the official image, if it is available, takes the place of Debian's build."""
    if settings.servers is not None or "broker" in image_overrides(settings, topology):
        return False
    if not deployment.software.prefers_official_image:
        return False
    return settings.version in PACKAGED and releases.IMAGE_KEEPS_SETTINGS.is_in(settings.version)


def hides_image_settings(settings: Settings, topology: Topology, deployment: Deployment) -> bool:
    """Return whether the image's conf.d is hidden. It stays only if the user's brokers may use that image."""
    return deployment.software.is_package or "broker" not in image_overrides(settings, topology)


def needs_upstream_default(image: str, files: Sequence[ConfigFile], deployment: Deployment) -> bool:
    """Return whether a broker with these files would permit transient queues only because of Debian's patch."""
    if not _permits_transient_queues(image):
        return False
    if deployment.software is BrokerSoftware.DEBIAN_PACKAGE:
        return False
    return not any(TRANSIENT_QUEUES in file.bare_text for file in read_settings(files).files)


def _permits_transient_queues(image: str) -> bool:
    series = find_packaged_series(image)
    return series is not None and PACKAGED[series].permits_transient_queues


def describe_broker_image(settings: Settings, topology: Topology, deployment: Deployment) -> Iterator[Difference]:
    """Yield a sentence for the choice of the image, and for each of its defaults that the run undoes."""
    [spec] = list_image_specs(settings, topology, roles=["broker"])
    packaged_series = find_packaged_series(spec.tag)
    # If Debian cannot provide the series, the official image gets the shipped tag. Only that one declares its version.
    is_relabelled = packaged_series is not None and bool(store.detect_version(spec.tag))
    if is_relabelled:
        packaged_series = None
    runs_debian_build = deployment.software is BrokerSoftware.DEBIAN_PACKAGE
    if spec.override is None:
        choice = f"RabbitMQ runs from the image {spec.tag}, whose patch release may differ from yours."
        if runs_debian_build and packaged_series:
            choice += " It is Debian's build, as on your servers."
        elif runs_debian_build:
            choice += " It is upstream's build, but your servers run Debian's."
        elif packaged_series and prefers_official_image(settings, topology, deployment):
            choice += f" It is Debian's build, which is used unless {official_image(settings.version)} can be pulled."
        elif is_relabelled:
            choice += " It is the official image, because Debian did not provide this series."
        elif packaged_series:
            choice += " It is Debian's build."
        is_other_build = runs_debian_build and not packaged_series
        yield make_substitution(choice, effect=Effect.NAMED if is_other_build else Effect.ROUTINE)
    if packaged_series and _permits_transient_queues(spec.tag) and not runs_debian_build:
        text = f"Unless your files set it, upstream's default replaces Debian's: {UPSTREAM_DEFAULT}."
        yield make_substitution(text, effect=Effect.ROUTINE)
    if not packaged_series and hides_image_settings(settings, topology, deployment):
        text = "The image's own files in /etc/rabbitmq/conf.d are hidden; the official ones open guest to the network."
        yield make_substitution(text, effect=Effect.ROUTINE)
