"""Gives a user's own client access to the stack: a login, URLs on the loopback address, and a default queue type."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import ForwardingPath
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.protocols import BrokerApi
from pytest_rmqha.model.topology import ServiceEndpoint
from pytest_rmqha.stack.cluster import Cluster

DEFAULT_QUEUE_TYPES = ("quorum", "classic")


def _generate_password() -> str:
    password = secrets.token_urlsafe(16) + "0"  # one of letters alone would not be masked in a traceback
    learn([password])
    return password


@dataclass(frozen=True)
class ClientLogin:
    """A user with all permissions in one vhost. Its password is masked in everything that is printed or saved."""

    user: str
    vhost: str
    password: str = field(default_factory=_generate_password, repr=False)

    def create(self, api: BrokerApi) -> None:
        api.put_user(self.user, self.password)
        api.put_permissions(self.vhost, self.user)

    def delete(self, api: BrokerApi) -> None:
        with contextlib.suppress(KeyError):
            api.ask("DELETE", f"users/{self.user}", timeout=15)

    @contextlib.contextmanager
    def open_url(
        self, addresses: Sequence[str], endpoint: ServiceEndpoint, route: ForwardingPath | None = None
    ) -> Iterator[str]:
        """Yield a URL whose port leads to the first of the addresses that accepts a connection."""
        scheme = "amqps" if endpoint.tls else "amqp"
        with dialling.forwarding(addresses, endpoint.port, route) as (host, port):
            yield f"{scheme}://{self.user}:{self.password}@{host}:{port}/{self.vhost}"

    @contextlib.contextmanager
    def open_broker_urls(self, cluster: Cluster, route: ForwardingPath | None = None) -> Iterator[tuple[str, ...]]:
        """Yield a URL for each broker, in the order of ``cluster.nodes``."""
        with contextlib.ExitStack() as ports:
            urls = []
            for node in cluster.nodes:
                url = ports.enter_context(self.open_url([node.address], node.services.amqp, route))
                urls.append(url)
            yield tuple(urls)


def require_queue_type(queue_type: object) -> None:
    if queue_type not in DEFAULT_QUEUE_TYPES:
        raise UserInputError("default queue type", repr(queue_type), " or ".join(DEFAULT_QUEUE_TYPES), "correct it")


def set_default_queue_type(cluster: Cluster, queue_type: str) -> None:
    """Set the type of the queues that state none, in the cluster's vhost. Raise UserInputError if that has no effect.

    An old broker accepts the request and ignores it, so the setting is read back.
    """
    node = cluster.any_answering()
    path = f"vhosts/{cluster.vhost}"  # the run has named it, so it needs no quoting
    node.api.ask("PUT", path, {"default_queue_type": queue_type}, timeout=15)

    actual = node.api.get(path, timeout=15).get("default_queue_type", "undefined")
    if actual == "undefined":
        actual = "classic"
    if actual != queue_type:
        raise UserInputError(
            f"default queue type {queue_type}",
            f"RabbitMQ {node.series.name}, which has ignored it",
            "a release series that can set it for a virtual host",
            "pass a newer one, such as --rmq-version=4.3, or declare each queue with x-queue-type",
        )
