"""A vhost for an application that outlives one test. It belongs to no lease, so the end of a lease leaves it alone.

Steady state covers its queues, as it covers all others. A rebuild of the stack destroys it. Its ports then stay open,
but turn every client away until ``restore`` has created it again: a client retries after a lost connection, whereas
many give up for good after a refused login.
"""

from __future__ import annotations

import contextlib
import secrets
import socket
from collections.abc import Iterator
from dataclasses import dataclass, replace

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import ForwardingPath
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.execution.client_access import ClientLogin, require_queue_type, set_default_queue_type
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.stack.client_link import ClientLink
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.steady import VHOST_PREFIX


@dataclass(frozen=True)
class VhostOptions:
    """The arguments of ``rmq_vhost_factory``."""

    default_queue_type: str | None = None
    like: str | None = None
    with_link: bool = False

    def __post_init__(self) -> None:
        if self.default_queue_type is not None:
            require_queue_type(self.default_queue_type)


class SharedVhost:
    """A vhost with a user of its own. ``url`` and ``broker_urls`` stay the same for as long as it is open."""

    def __init__(self, stack: ManagedStack, options: VhostOptions) -> None:
        token = secrets.token_hex(4)  # a kept stack may have the leftovers of a killed session
        self.name = f"{VHOST_PREFIX}shared_{token}"  # the vhost of a lease never has an underscore
        self.url = ""
        self.broker_urls: tuple[str, ...] = ()
        self.options = options
        self._stack = stack
        self._disposable = require_disposable(stack.disposable)
        self._login = ClientLogin(f"rmqha-shared-{token}", self.name)
        self._link: ClientLink | None = None
        self._created_after_rebuilds: int | None = None

    def __repr__(self) -> str:
        return f"<SharedVhost {self.name}>"

    @property
    def cluster(self) -> Cluster:
        """Return the brokers, accessed through this vhost."""
        return replace(self._stack.cluster, vhost=self.name)

    @property
    def link(self) -> ClientLink:
        """Return the link of ``url``. A rebuild replaces it, so a test must not keep it for the next one."""
        if self._link is None:
            remedy = "pass with_link=True to rmq_vhost_factory"
            raise UserInputError("link", "a virtual host without one", "a URL that leads through Toxiproxy", remedy)
        return self._link

    @property
    def exists(self) -> bool:
        return self._created_after_rebuilds == self._disposable.rebuilds

    @contextlib.contextmanager
    def open(self) -> Iterator[None]:
        """Create the vhost and open its ports, and remove both after the block."""
        entry_addresses = self._stack.front.split(",")
        entry_route = ForwardingPath(connect=self._connect_to_entry, delay_close=self._delay_close)
        direct_route = ForwardingPath(connect=self._connect_directly)
        with contextlib.ExitStack() as clean_up:
            clean_up.callback(self._remove)
            self.restore()
            entry_url = self._login.open_url(entry_addresses, self._stack.services.front, entry_route)
            self.url = clean_up.enter_context(entry_url)
            self.broker_urls = clean_up.enter_context(self._login.open_broker_urls(self.cluster, direct_route))
            yield

    def restore(self) -> None:
        """Create the vhost, its user and its link, unless the stack has them. Queues are for the client to declare."""
        if self.exists:
            return
        api = self.cluster.any_answering().api
        api.put_vhost(self.name)
        api.put_permissions(self.name, ADMIN)
        if self.options.like is None:
            self._stack.use_default_queue_type(self.name)
        else:
            self._disposable.copy_policies(self.options.like, self.name, asked_by="rmq_vhost_factory: like")
        if self.options.default_queue_type is not None:
            set_default_queue_type(self.cluster, self.options.default_queue_type)
        self._login.create(api)
        if self.options.with_link:
            link = self._disposable.open_client_link(self.name)
            self._link = replace(link, title=f"the link of {self.name}", url_name="the url of that virtual host")
        self._created_after_rebuilds = self._disposable.rebuilds

    def _remove(self) -> None:
        """Delete everything. On a stack that awaits its rebuild, a failure to do so is no further error."""
        if self._stack.needs_rebuild:
            with warn_on_error("delete a shared vhost"):
                self._delete()
            return
        try:
            self._delete()
        except BaseException:
            self._stack.needs_rebuild = True  # later tests would inherit its queues
            raise

    def _delete(self) -> None:
        has_link = self.exists and self.options.with_link
        self._created_after_rebuilds = None
        if has_link:
            self.link.remove()
        api = self.cluster.any_answering().api
        self._login.delete(api)
        api.delete_vhost(self.name)

    def _connect_directly(self, host: str, port: int, timeout: float) -> socket.socket:
        self._refuse_unless_exists()
        return dialling.connect(host, port, timeout)

    def _connect_to_entry(self, host: str, port: int, timeout: float) -> socket.socket:
        self._refuse_unless_exists()
        connect = dialling.connect if self._link is None else self._link.route.connect
        return connect(host, port, timeout)

    def _refuse_unless_exists(self) -> None:
        if not self.exists:
            raise ConnectionRefusedError(f"the stack does not have the vhost {self.name}")

    def _delay_close(self) -> None:
        if self._link is not None:
            self._link.route.delay_close()
