"""What a run checks and fetches for the user's application before it starts."""

from __future__ import annotations

from pytest_rmqha.application.compose_file import ApplicationFile
from pytest_rmqha.backends.containers.images.store import find_missing
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.origin import is_user_supplied
from pytest_rmqha.errors import MissingImages, UserInputError
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.settings.image_spec import ImageSpec

PREFIX = "rmqha-app-"
"""The application's services may have the same names as the stack's."""


def name_application_images(application: ApplicationFile) -> dict[str, str]:
    """Return the image of each service that is not built, by the name that the service has in the stack."""
    services = application.services
    return {PREFIX + name: service.image for name, service in services.items() if service.build is None}


def list_application_images(application: ApplicationFile) -> list[ImageSpec]:
    tags = dict.fromkeys(name_application_images(application).values())
    return [ImageSpec(role="application", tag=tag, suite="", context={}, override=tag) for tag in tags]


def require_application_images(application: ApplicationFile) -> None:
    absent = find_missing(list_application_images(application))
    if absent:
        tags = ", ".join(spec.tag for spec in absent)
        got = f"no {tags} on the engine"
        expected = "images that were pulled or built before the run"
        raise MissingImages("images of the application", got, expected, "pull or build them first")


def choose_vhost(application: ApplicationFile, configuration: Configuration) -> str:
    """Return the vhost of which the application gets a copy: the one that it names, or the user's only one."""
    vhosts = _list_user_vhosts(configuration)
    if application.vhost:
        return application.vhost
    if len(vhosts) > 1:
        expected = "the label rmqha.vhost, which selects the policies and queues that the application gets"
        got = f"definitions with the vhosts {format_list(vhosts, 10)}"
        raise UserInputError("vhost of the application", got, expected, "add the label to one of its services")
    return vhosts[0] if vhosts else ""


def _list_user_vhosts(configuration: Configuration) -> list[str]:
    """Return the vhosts in which the user's own definitions have queues, exchanges or policies."""
    vhosts = set()
    for file in configuration.definitions:
        if not configuration.own or not is_user_supplied(file, configuration.own):
            continue
        definitions = read_definitions(file)
        for section in ("queues", "exchanges", "policies"):
            for entry in definitions.get(section, ()):
                vhosts.add(str(entry.get("vhost", "/")))
    return sorted(vhosts)
