"""Controls the Toxiproxy server of a run through toxiproxy-python's ``APIConsumer``.

That class has one endpoint per process and no time-out, and it raises only for 400, 404 and 409. So each request gets
its own subclass, every status is checked, and every change is read back.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any

import requests
from toxiproxy.api import APIConsumer
from toxiproxy.exceptions import InvalidToxic, NotFound, ProxyExists

from pytest_rmqha.backends.clients import http
from pytest_rmqha.backends.clients.debug_log import log_request
from pytest_rmqha.errors import ToolFailed

CLOSED = "closed:"  # prefix that ``close`` adds to the upstream of a disabled proxy, and ``enable`` removes
NO_WEB_PROXY = {"http": None, "all": None}  # a proxy from the environment cannot reach the members of a run
QUOTED_CHARACTERS = 200  # of a response in an error message


class Proxies:
    """The proxies of one server. A change that the server does not confirm raises ToolFailed."""

    def __init__(self, host: str, port: int = 8474, timeout: float = 3) -> None:
        self.host = host
        self.port = port
        self.timeout = timeout

    def _request(self, method: str, path: str, body: Any = None, *, patience: int = 1) -> Any:
        """Send a request and return the decoded response. ``patience`` multiplies the time-out."""
        log_request(method, f"http://{self.host}:{self.port}{path}")
        what = f"toxiproxy: {method} {path}"
        options: dict[str, Any] = {"timeout": patience * self.timeout, "proxies": NO_WEB_PROXY}
        if body is not None:
            options["json"] = body

        try:
            host, port = http.locate(self.host, self.port, self.timeout)
            consumer = type("Consumer", (APIConsumer,), {"host": host, "port": port})
            response = getattr(consumer, method.lower())(path, **options)
        except requests.RequestException as error:
            raise ToolFailed(f"{what}: {http.describe_failure(error)}") from error
        except (InvalidToxic, NotFound, ProxyExists) as error:
            if method == "DELETE" and isinstance(error, NotFound):
                return None
            raise ToolFailed(f"{what}: {str(error)[:QUOTED_CHARACTERS]}") from error

        if response.status_code >= HTTPStatus.BAD_REQUEST:
            raise ToolFailed(f"{what}: {response.status_code} {response.text[:QUOTED_CHARACTERS]}")
        try:
            return response.json() if response.content else None
        except ValueError as error:
            raise ToolFailed(f"{what}: not JSON: {response.text[:QUOTED_CHARACTERS]!r}") from error

    def version(self) -> str:
        response = self._request("GET", "/version")
        return str(response["version"] if isinstance(response, dict) else response)

    def populate(self, proxies: Sequence[Mapping[str, Any]]) -> None:
        """Create the proxies (name, listen, upstream, enabled) in one call."""
        self._request("POST", "/populate", [dict(proxy) for proxy in proxies])
        current = self._request("GET", "/proxies")
        missing = [proxy["name"] for proxy in proxies if proxy["name"] not in current]
        if missing:
            raise ToolFailed(f"toxiproxy did not create {', '.join(missing)}")

    def read(self, name: str) -> Mapping[str, Any]:
        return self._request("GET", f"/proxies/{name}")  # type: ignore[no-any-return]

    def create(self, name: str, *, listen: str, upstream: str) -> None:
        """Create a proxy, replacing any of the same name."""
        self.delete(name)
        self.populate([{"name": name, "listen": listen, "upstream": upstream, "enabled": True}])

    def delete(self, name: str) -> None:
        """Delete the proxy, if it exists, and close its connections."""
        self._request("DELETE", f"/proxies/{name}")
        if name in self._request("GET", "/proxies"):
            raise ToolFailed(f"toxiproxy: proxy {name} still exists after it was deleted")

    def enable(self, name: str, on: bool) -> None:
        wanted: dict[str, Any] = {"enabled": on}
        if on:
            wanted["upstream"] = str(self.read(name)["upstream"]).removeprefix(CLOSED)
        self._request("POST", f"/proxies/{name}", wanted)
        current = self.read(name)
        if any(current[key] != value for key, value in wanted.items()):
            state = "enabled" if on else "disabled"
            raise ToolFailed(f"toxiproxy: proxy {name} was not {state} as requested")

    def close(self, names: Sequence[str]) -> None:
        """Disable the proxies in one call, within milliseconds; separate calls take about 60 ms.

        The server replaces an existing proxy only if an address differs (``AddOrReplace`` in Toxiproxy 2.12), so each
        upstream gets the prefix ``CLOSED``.
        """
        current = self._read_all(names, "close")
        closed = [
            {
                "name": name,
                "listen": current[name]["listen"],
                "upstream": CLOSED + current[name]["upstream"].removeprefix(CLOSED),
                "enabled": False,
            }
            for name in names
        ]
        self._request("POST", "/populate", closed, patience=5)  # a proxy that is dialling a dead host takes 3 s to stop
        current = self._request("GET", "/proxies")
        still_enabled = [name for name in names if current[name]["enabled"]]
        if still_enabled:
            raise ToolFailed(f"toxiproxy: still enabled after being closed: {', '.join(still_enabled)}")

    def add_toxic(self, proxy: str, toxic: str, kind: str, stream: str, attributes: Mapping[str, Any]) -> None:
        body = {"name": toxic, "type": kind, "stream": stream, "toxicity": 1.0, "attributes": dict(attributes)}
        self._request("POST", f"/proxies/{proxy}/toxics", body)
        if toxic not in self.toxics(proxy):
            raise ToolFailed(f"toxiproxy: toxic {toxic} is not on proxy {proxy} after it was added")

    def remove_toxic(self, proxy: str, toxic: str) -> None:
        self._request("DELETE", f"/proxies/{proxy}/toxics/{toxic}")
        if toxic in self.toxics(proxy):
            raise ToolFailed(f"toxiproxy: toxic {toxic} is still on proxy {proxy} after it was removed")

    def find_disturbed(self, names: Sequence[str]) -> set[str]:
        current = self._read_all(names, "read")
        return {name for name in names if not current[name]["enabled"] or current[name]["toxics"]}

    def _read_all(self, required: Sequence[str], purpose: str) -> Mapping[str, Any]:
        """Return every proxy by name. Raise ToolFailed if a required one is missing."""
        current: Mapping[str, Any] = self._request("GET", "/proxies")
        missing = [name for name in required if name not in current]
        if missing:
            raise ToolFailed(f"toxiproxy: cannot {purpose} {', '.join(missing)}: no such proxy")
        return current

    def toxics(self, proxy: str) -> tuple[str, ...]:
        return tuple(toxic["name"] for toxic in self.read(proxy)["toxics"])
