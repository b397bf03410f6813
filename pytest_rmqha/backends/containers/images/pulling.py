"""Pulls images. A busy registry is retried; one that stays busy, hangs or is unreachable is not used again."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from typing import Any

import docker
import docker.auth
import docker.errors
import requests
import urllib3

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.images.jobs import raise_if_cancelled
from pytest_rmqha.base.text.escaping import concatenate
from pytest_rmqha.errors import ToolFailed, UserInputError

Log = Callable[[str], None]
STALL_TIMEOUT = 20.0
QUOTED_CHARACTERS = 160
_failed_registries: dict[str, str] = {}
DEFAULT_REGISTRY = "docker.io"
IMAGE_ERRORS = (
    "not found",
    "manifest unknown",
    "denied",
    "unauthorized",
    "name unknown",
    "no basic auth",
    "no matching manifest",
)
CONNECTION_ERRORS = ("no such host", "lookup ", "connection refused", "timeout", "unreachable")
RETRY_DELAYS = (2.0, 5.0, 15.0)
RATE_LIMIT = re.compile(r"toomanyrequests|too many requests|rate limit|rate exceeded", re.IGNORECASE)
"""Matches ``toomanyrequests: You have reached your pull rate limit``."""
OUTAGE = re.compile(
    r"(?:status(?: code)?|HTTP):? 50[0234]\b|internal server error|bad gateway|service (?:temporarily )?unavailable"
    r"|gateway time-?out|connection reset|\bEOF$",
    re.IGNORECASE,
)
"""Matches ``received unexpected HTTP status: 503 Service Unavailable``."""
LOGIN_REQUIRED = re.compile(r"denied:|access denied|unauthorized|no basic auth", re.IGNORECASE)
"""Matches ``unauthorized: authentication required``."""


def parse_registry(image: str) -> str:
    """Return the registry of an image: the part before the first slash, if that looks like a host."""
    prefix, slash, _ = image.partition("/")
    looks_like_host = "." in prefix or ":" in prefix or prefix == "localhost"
    return prefix if slash and looks_like_host else DEFAULT_REGISTRY


def is_image_error(error: str) -> bool:
    """Return whether the registry responded and refused only this image, so that others may be available."""
    text = error.lower()
    return any(sign in text for sign in IMAGE_ERRORS) and not any(sign in text for sign in CONNECTION_ERRORS)


def is_transient(error: str) -> bool:
    """Return whether the same pull may succeed a few seconds later."""
    return bool(RATE_LIMIT.search(error) or OUTAGE.search(error))


def _advise(name: str, error: str) -> str:
    """Return what would make a failed pull succeed, or an empty string if the registry gave no reason."""
    host = parse_registry(name)
    login = "docker login" if host == DEFAULT_REGISTRY else f"docker login {host}"
    if RATE_LIMIT.search(error):
        return f"run '{login}' or try again later, because {host} limits the rate of pulls"
    if OUTAGE.search(error):
        return f"try again later, because {host} is temporarily unavailable"
    if LOGIN_REQUIRED.search(error):
        return f"check that {name} exists and run '{login}', because {host} denied access"
    if is_image_error(error):
        return f"use a registry that has the image, because {name} was not found"
    return ""


def _shorten(error: str) -> str:
    """Keep the end of a long error, where the engine states the cause."""
    line = " ".join(error.split())
    if len(line) <= QUOTED_CHARACTERS:
        return line
    return f"[...]{line[-QUOTED_CHARACTERS:]}"


def is_exact(image: str) -> bool:
    """Return whether the name includes a registry or a digest, in which case no prefix is applied."""
    return parse_registry(image) != DEFAULT_REGISTRY or image.startswith(f"{DEFAULT_REGISTRY}/") or "@" in image


class _LimitedClient(docker.APIClient):
    """A client that applies its read time-out to pulls, for which the SDK sets none."""

    def post(self, url: str | bytes, *arguments: Any, **options: Any) -> requests.Response:
        options["timeout"] = options.get("timeout") or self.timeout
        return super().post(url, *arguments, **options)


class PullFailed(Exception):
    """A pull failed. The message comes from the registry or the engine."""


class Puller:
    """Pulls images, and abandons a pull after ``stall_timeout`` seconds without progress.

    ``failed_registries`` maps each failed registry to the reason. By default it is shared by the whole process.
    """

    def __init__(
        self,
        registry: str | None,
        say: Log,
        stall_timeout: float = STALL_TIMEOUT,
        failed_registries: MutableMapping[str, str] | None = None,
    ) -> None:
        self.registry = registry
        self.say = say
        self.stall_timeout = stall_timeout
        self.failed_registries = _failed_registries if failed_registries is None else failed_registries
        self._advice = ""  # for the last pull, if that failed

    def name(self, image: str) -> str:
        """Return the image name with its registry replaced by this one, if there is one."""
        if not self.registry:
            return image
        repository = image.removeprefix(parse_registry(image) + "/")
        return f"{self.registry.rstrip('/')}/{repository}"

    def list_names(self, image: str) -> list[str]:
        """Return the names under which to look for an image, in order.

        The prefix may be a mirror of Docker Hub alone. That has ``debian`` as ``library/debian``, and nothing from
        other registries.
        """
        names = [self.name(image)]
        if self.registry and "/" not in image:
            names.append(self.name(f"library/{image}"))
        elif self.registry and parse_registry(image) != DEFAULT_REGISTRY:
            names.append(image)
        return names

    def pull(self, image: str, *, exactly: bool = False) -> str | None:
        """Return the name of the pulled image, or report the reason and return None."""
        self._advice = ""
        names = [image] if exactly else self.list_names(image)
        for name in names:
            if self._try_name(name):
                return name
            if parse_registry(name) in self.failed_registries:  # it has not said that it lacks the image
                break
        return None

    def _try_name(self, name: str) -> bool:
        """Return whether the image was pulled under this name. If it was not, report the reason."""
        raise_if_cancelled()
        host = parse_registry(name)
        if host in self.failed_registries:
            reason = self.failed_registries[host]
            self._advice = _advise(name, reason) or self._advice
            self.say(f"not pulling {name}: an earlier pull from {host} failed ({_shorten(reason)})")
            return False
        began = time.monotonic()
        try:
            self._pull_with_retries(name)
        except PullFailed as error:
            reason = str(error)
            self._advice = _advise(name, reason) or self._advice
            if not is_image_error(reason):
                self.failed_registries[host] = reason
            self.say(f"could not pull {name} ({_shorten(reason)})")
            return False
        self.say(f"pulled {name} in {time.monotonic() - began:.0f} s")
        return True

    @contextlib.contextmanager
    def advising(self) -> Iterator[None]:
        """If the block fails after a failed pull, add the remedy for that pull to the error."""
        self._advice = ""
        try:
            yield
        except UserInputError as error:
            if not self._advice:
                raise
            remedy = concatenate(f"{self._advice}. Otherwise, ", error.remedy)
            raise UserInputError(error.what, error.got, error.allowed, remedy, code=error.code) from error
        except ToolFailed as error:
            if not self._advice:
                raise
            raise ToolFailed(f"{error}\nThis followed a failed pull. To do: {self._advice}.") from error

    def _pull_with_retries(self, name: str) -> None:
        for delay in RETRY_DELAYS:
            try:
                self._pull(name)
                return
            except PullFailed as error:
                if not is_transient(str(error)):
                    raise
                self.say(f"pulling {name} again in {delay:.0f} s ({_shorten(str(error))})")
            time.sleep(delay)
        self._pull(name)

    def _pull(self, name: str) -> None:
        try:
            client = _LimitedClient(
                version="auto", timeout=int(self.stall_timeout), **endpoint.resolve().sdk_arguments()
            )
        except docker.errors.DockerException as error:
            raise PullFailed(str(error)) from None
        try:
            login = self._find_credentials(parse_registry(name))
            events = client.pull(name, stream=True, decode=True, auth_config=login)
            for _event in self._watch_progress(events):
                raise_if_cancelled()
            client.inspect_image(name)  # type: ignore[no-untyped-call]
        except docker.errors.APIError as error:
            raise PullFailed(str(error.explanation or error)) from None
        except docker.errors.DockerException as error:
            raise PullFailed(str(error)) from None
        except (requests.exceptions.RequestException, urllib3.exceptions.HTTPError, OSError) as error:
            if "timed out" in str(error).lower() or isinstance(error, TimeoutError):
                raise PullFailed(f"timeout: no progress for {self.stall_timeout:.0f} s") from None
            raise PullFailed(str(error)) from None
        finally:
            client.close()  # the engine cancels a pull when its client disconnects

    def _find_credentials(self, registry: str) -> dict[str, Any]:
        """Return the user's login. If its helper fails, return none, as the docker CLI does: most images are public."""
        config = docker.auth.load_config()
        try:
            return dict(config.resolve_authconfig(registry) or {})
        except (docker.errors.DockerException, ValueError, KeyError, TypeError):  # its output may hold a secret
            helper = f"docker-credential-{config.get_credential_store(registry)}"
            self.say(f"{helper} failed, so {registry} is used without a login; for a private image, run 'docker login'")
            return {}

    def _watch_progress(self, events: Iterator[dict[str, Any]]) -> Iterator[dict[str, Any]]:
        """Yield the events, and raise PullFailed if progress stalls. Waits and retries do not count as progress."""
        layer_states: dict[str, object] = {}
        progressed_at = time.monotonic()
        for event in events:
            if error := read_error(event):
                raise PullFailed(error)
            status = str(event.get("status", ""))
            layer = str(event.get("id"))
            progress = event.get("progressDetail") or {}
            state = (status, progress.get("current"))
            is_waiting = status.startswith(("Retrying", "Waiting"))
            if not is_waiting and layer_states.get(layer) != state:
                layer_states[layer] = state
                progressed_at = time.monotonic()
            elif time.monotonic() - progressed_at > self.stall_timeout:
                raise PullFailed(f"timeout: no progress for {self.stall_timeout:.0f} s ({status})")
            yield event


def read_error(event: Mapping[str, Any]) -> str:
    """Return the error in an event of a pull or a build, if any. API 1.48 deprecates ``error`` for ``errorDetail``."""
    detail = event.get("errorDetail") or {}
    return str(detail.get("message") or event.get("error") or detail or "")
