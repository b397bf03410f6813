"""Calls a broker's management API, with short time-outs: it hangs on every node during an undetected partition."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

import requests

from pytest_rmqha.backends.clients import declarations, http, probes
from pytest_rmqha.backends.clients.queue_depth import AmqpEndpoint
from pytest_rmqha.errors import ConnectionClosed, NoAnswer, PortRefused, RequestTimeout, ToolFailed, UnexpectedResponse
from pytest_rmqha.model import releases
from pytest_rmqha.model.probes import DeadLetter, Rejection, Right
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.model.topology import AMQP, MANAGEMENT, ServiceEndpoint
from pytest_rmqha.stack.steady import VHOST_PREFIX

JSON = Any
SEEDED = ("vhost-limits", "operator_policy")
"""The parameters that ``default_limits`` and ``default_policies`` give to each new vhost."""

EXCHANGE_COLUMNS = "name,vhost,type,durable,auto_delete,internal,arguments"

CONNECT_TIMEOUT = 2  # seconds
CHANGE_TIMEOUT = 15  # seconds for a change, which involves the other nodes
QUOTED_CHARACTERS = 300  # of a response in an error message
QUOTED_WORDS = 20  # of an Erlang term that holds no sentence

ERLANG_TERM = re.compile(r'\{\s*:?\w+\s*,|<<"')
"""Matches the start of ``{error, ...}``, of Elixir's ``{:error, ...}``, or of ``<<"text">>``."""
QUOTED_TEXT = re.compile(r'"((?:[^"\\]|\\.)*)"')
"""Matches ``"no such vhost"``, and captures the text between the quotes."""
WORD = re.compile(r"[^\W_]+")
"""Matches ``not`` and ``found`` in ``not_found``."""


class Refused(NoAnswer, PortRefused):
    """The node's API port refuses connections."""


class NotReady(NoAnswer, UnexpectedResponse):
    """The node's API port is open, but does not serve the API."""


class Unauthorised(UnexpectedResponse):
    """The node's API has rejected the user."""


class Rejected(UnexpectedResponse):
    """The node's API has understood a request and declined it. ``reason`` is in the broker's words.

    ``answer`` is the reason as the broker gave it, which may be an Erlang term.
    """

    reason = ""
    answer = ""


def extract_words(answer: str) -> str:
    """Return the sentence in a broker's answer, without the Erlang term around it."""
    answer = " ".join(answer.split())
    if not ERLANG_TERM.search(answer):
        return answer
    sentences = [text for text in QUOTED_TEXT.findall(answer) if " " in text]
    if sentences:
        return "; ".join(sentences)
    return " ".join(WORD.findall(answer)[:QUOTED_WORDS])


def hash_password(password: str) -> str:
    """Return the salted SHA-256 that RabbitMQ stores. Credential validators check only passwords in clear text."""
    salt = secrets.token_bytes(4)
    digest = hashlib.sha256(salt + password.encode()).digest()
    return base64.b64encode(salt + digest).decode()


def _quote(text: str) -> str:
    return quote(text, safe="")


def _explain_missing_response(request: str, error: requests.RequestException) -> NoAnswer:
    message = f"{request}: {http.describe_failure(error)}"
    if isinstance(error, requests.Timeout):
        return RequestTimeout(message)
    return Refused(message) if http.is_refusal(error) else ConnectionClosed(message)


def _explain_not_found(request: str, path: str, response: requests.Response) -> NoAnswer | KeyError:
    """Return the error for a 404, which means either a missing object or a booting broker.

    A booting broker listens before it serves the API, and returns 404 as text or, a moment later, as JSON.
    """
    is_collection = "/" not in path  # such as nodes or queues, which always exist
    is_json = response.headers.get("content-type", "").startswith("application/json")
    if is_collection or not is_json:
        return NotReady(f"{request}: the port is open, but the API is not ready", response.status_code)
    missing = KeyError(path)
    missing.add_note(response.text[:QUOTED_CHARACTERS])  # an unreachable queue is also a 404; the body says which
    return missing


def _explain_error_status(request: str, response: requests.Response) -> ToolFailed:
    message = f"{request}: {response.status_code} {response.text[:QUOTED_CHARACTERS]}"
    if response.status_code == HTTPStatus.UNAUTHORIZED:
        return Unauthorised(f"{request}: the broker refused the login (401)", response.status_code)
    if response.status_code >= HTTPStatus.INTERNAL_SERVER_ERROR or response.is_redirect:
        return UnexpectedResponse(message, response.status_code)
    rejected = Rejected(message, response.status_code)
    with contextlib.suppress(ValueError, KeyError, TypeError):
        rejected.answer = str(response.json()["reason"])
        rejected.reason = extract_words(rejected.answer)
    return rejected


class Management:
    """The API of one node. ``user`` needs the administrator tag; ``port`` overrides the port of ``way``."""

    def __init__(
        self,
        host: str,
        user: str,
        password: str,
        port: int | None = None,
        timeout: float = 3,
        *,
        way: ServiceEndpoint = MANAGEMENT,
        amqp: ServiceEndpoint = AMQP,
    ) -> None:
        endpoint = replace(way, port=port) if port else way
        self.base = f"{endpoint.url(host)}/api"
        self.timeout = timeout
        self._auth = (user, password)
        self._amqp = AmqpEndpoint(host, user, password, amqp.port, amqp.tls)

    def ask(self, method: str, path: str, body: JSON = None, timeout: float | None = None) -> JSON:
        """Send a request and return the decoded response, or None if a change has none.

        Raise KeyError if the object does not exist, and ToolFailed or one of its subclasses for any other failure.
        """
        __tracebackhide__ = True  # a body may hold a password; pytest would print it
        url = f"{self.base}/{path}"
        read_timeout = timeout or self.timeout
        connect_timeout = min(read_timeout, CONNECT_TIMEOUT)
        try:
            response = http.request(method, url, auth=self._auth, json=body, timeout=(connect_timeout, read_timeout))
        except requests.RequestException as error:
            raise _explain_missing_response(f"{method} {url}", error) from error

        if response.status_code == HTTPStatus.NOT_FOUND:
            raise _explain_not_found(f"{method} {url}", path, response)
        if response.status_code >= HTTPStatus.BAD_REQUEST or (method == "GET" and response.is_redirect):
            raise _explain_error_status(f"{method} {url}", response)
        try:
            return response.json() if response.content or method == "GET" else None
        except ValueError as error:
            message = f"{method} {url}: not JSON: {response.text[:QUOTED_CHARACTERS]!r}"
            raise UnexpectedResponse(message, response.status_code) from error

    def get(self, path: str, timeout: float | None = None) -> JSON:
        return self.ask("GET", path, timeout=timeout)

    def nodes(self) -> Sequence[Mapping[str, JSON]]:
        return self.get("nodes")  # type: ignore[no-any-return]

    def queue(self, vhost: str, name: str) -> Mapping[str, JSON]:
        return self.get(f"queues/{_quote(vhost)}/{_quote(name)}")  # type: ignore[no-any-return]

    def queue_leader(self, vhost: str, name: str) -> str | None:
        return Replicas.of(self.get(f"queues/{_quote(vhost)}/{_quote(name)}?disable_stats=true")).leader

    def queues(self, vhost: str | None = None) -> Sequence[Mapping[str, JSON]]:
        return self.get("queues" if vhost is None else f"queues/{_quote(vhost)}")  # type: ignore[no-any-return]

    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        return self._amqp.counts(vhost, queue)

    def consumers(self, vhost: str, queue: str) -> int:
        return self._amqp.consumers(vhost, queue)

    def declare(self, vhost: str, entries: Mapping[str, Mapping[str, JSON]]) -> dict[str, str]:
        return declarations.declare(self._amqp, vhost, entries)

    def trace_routes(self, vhost: str, routes: Sequence[Route]) -> Mapping[Route, frozenset[str]] | None:
        return probes.trace_routes(self._amqp, vhost, routes)

    def try_rights(self, user: str, password: str, vhost: str, rights: Sequence[Right]) -> set[Right] | None:
        __tracebackhide__ = True
        return probes.try_rights(replace(self._amqp, user=user, password=password), vhost, rights)

    def reject_messages(self, vhost: str, rejections: Sequence[Rejection]) -> Sequence[DeadLetter] | None:
        return probes.reject_messages(self._amqp, vhost, rejections)

    def raft_states(self, vhost: str, queue: str) -> Mapping[str, str]:
        members = self.get(f"queues/quorum/{_quote(vhost)}/{_quote(queue)}/status")
        return {str(member["Node Name"]): str(member["Raft State"]) for member in members}

    def definitions(self) -> Mapping[str, JSON]:
        """Return the export, with the internal exchanges even where the broker omits them."""
        export: dict[str, JSON] = self.get("definitions", timeout=10)
        if releases.EXPORT_WITHOUT_INTERNAL_EXCHANGES.is_in(export.get("rabbitmq_version", "")):
            others = [exchange for exchange in export["exchanges"] if not exchange.get("internal")]
            export["exchanges"] = [*others, *self._list_internal_exchanges()]
        return export

    def _list_internal_exchanges(self) -> list[JSON]:
        exchanges = self.get(f"exchanges?disable_stats=true&columns={EXCHANGE_COLUMNS}", timeout=10)
        return [exchange for exchange in exchanges if exchange["internal"] and not exchange["name"].startswith("amq.")]

    def put_vhost(self, vhost: str) -> None:
        """Create a vhost. One of the run's own inherits no queue type, limits or operator policies from the node."""
        is_own = vhost.startswith(VHOST_PREFIX)
        body = {"default_queue_type": "classic"} if is_own else {}
        self.ask("PUT", f"vhosts/{_quote(vhost)}", body, timeout=CHANGE_TIMEOUT)
        if is_own:
            self._delete_seeded_parameters(vhost)

    def _delete_seeded_parameters(self, vhost: str) -> None:
        for component in SEEDED:
            path = f"parameters/{component}/{_quote(vhost)}"
            for parameter in self.get(path, CHANGE_TIMEOUT):
                self.ask("DELETE", f"{path}/{_quote(parameter['name'])}", timeout=CHANGE_TIMEOUT)

    def delete_vhost(self, vhost: str) -> None:
        with contextlib.suppress(KeyError):
            self.ask("DELETE", f"vhosts/{_quote(vhost)}", timeout=20)

    def put_permissions(self, vhost: str, user: str) -> None:
        body = {"configure": ".*", "write": ".*", "read": ".*"}
        self.ask("PUT", f"permissions/{_quote(vhost)}/{_quote(user)}", body, timeout=CHANGE_TIMEOUT)

    def put_user(self, user: str, password: str, tags: str = "") -> None:
        __tracebackhide__ = True
        body = {"password_hash": hash_password(password), "hashing_algorithm": "rabbit_password_hashing_sha256"}
        self.ask("PUT", f"users/{_quote(user)}", {**body, "tags": tags}, timeout=CHANGE_TIMEOUT)

    def put_policy(
        self, vhost: str, name: str, pattern: str, definition: Mapping[str, JSON], apply_to: str = "queues"
    ) -> None:
        body = {"pattern": pattern, "definition": dict(definition), "apply-to": apply_to, "priority": 1}
        self.ask("PUT", f"policies/{_quote(vhost)}/{_quote(name)}", body, timeout=CHANGE_TIMEOUT)

    def put_queue(
        self, vhost: str, name: str, arguments: Mapping[str, JSON], durable: bool = True, node: str | None = None
    ) -> None:
        body: dict[str, JSON] = {"durable": durable, "auto_delete": False, "arguments": dict(arguments)}
        if node is not None:
            body["node"] = node
        self.ask("PUT", f"queues/{_quote(vhost)}/{_quote(name)}", body, timeout=CHANGE_TIMEOUT)

    def delete_queue(self, vhost: str, name: str) -> None:
        with contextlib.suppress(KeyError):
            self.ask("DELETE", f"queues/{_quote(vhost)}/{_quote(name)}", timeout=30)

    def put_exchange(self, vhost: str, name: str, kind: str = "direct") -> None:
        self.ask(
            "PUT", f"exchanges/{_quote(vhost)}/{_quote(name)}", {"type": kind, "durable": True}, timeout=CHANGE_TIMEOUT
        )

    def put_binding(self, vhost: str, exchange: str, queue: str, key: str) -> None:
        path = f"bindings/{_quote(vhost)}/e/{_quote(exchange)}/q/{_quote(queue)}"
        self.ask("POST", path, {"routing_key": key}, timeout=CHANGE_TIMEOUT)

    def queue_action(self, vhost: str, name: str, action: str) -> None:
        """Request ``sync`` or ``cancel_sync``."""
        self.ask("POST", f"queues/{_quote(vhost)}/{_quote(name)}/actions", {"action": action}, timeout=CHANGE_TIMEOUT)
