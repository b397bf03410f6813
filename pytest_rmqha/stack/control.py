"""Tries what every scenario relies on, once and before any fault, so that a setting which forbids it stops the run once.

The entry point is not tried, and a failure that no setting explains is left to the scenarios: both may be the stack's fault.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from pytest_rmqha.adapters.management import Rejected, extract_words
from pytest_rmqha.config.loading.site_settings import HEADROOM, find_settings, is_raised, locate_line
from pytest_rmqha.errors import HarnessError, NoVerdict, StackNotUp, ToolFailed, UnsupportedSetting
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.location import Location
from pytest_rmqha.stack.accounts import ADMIN
from pytest_rmqha.stack.parts import Parts
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Access, Workload

VHOST = f"{VHOST_PREFIX}control"
QUEUE_TYPES = ("classic", "quorum")
OWN_VHOSTS = 3
"""Those of the idle clients, of a scenario and of the agreement's load exist at the same time."""
WITHIN = seconds(5)
COUNTED = dict(zip(HEADROOM, ("vhosts", "queues", "exchanges"), strict=True))
_VHOST_KEYS = r"vhost_max|cluster_exchange_limit|default_(limits|policies)\..*|default_users\..*\.vhost_pattern"
_QUEUE_KEYS = r"cluster_queue_limit|default_queue_type|default_limits\..*"
_CLIENT_KEYS = r"auth_backends\.\d+\.authz"
_TLS_KEYS = r"ssl_options\.(cacerts|verify_fun|partial_chain|signature_algs).*"


def run_control(stack: Parts) -> None:
    """Raise UnsupportedSetting if a setting keeps the run from using its own users, vhosts or queues."""
    _check_limits(stack)
    try:
        _create_objects(stack)
        _exchange_messages(stack)
    except UnsupportedSetting:
        raise
    except (HarnessError, KeyError) as error:
        stack.timeline.add("note", "control", f"left to the scenarios: {error}")
    finally:
        try:
            stack.nodes[0].api.delete_vhost(VHOST)
        except ToolFailed:
            stack.worn = True


def _check_limits(stack: Parts) -> None:
    """Fail if the user's own objects fit only because the copy has raised a limit, or if the run's do not fit."""
    for limit in stack.configuration.site.limits.get(stack.nodes[0].service, ()):
        kind = COUNTED[limit.key]
        if (count := len(stack.nodes[0].api.get(kind, 30))) > int(limit.value):
            error = StackNotUp(f"it has {count} {kind}, but {limit.key} allows {limit.value}")
            error.locations = (locate_line(limit.file, limit.line, fix=f"Set {limit.key} to at least {count}."),)
            raise error
        if kind == "vhosts" and not is_raised(limit) and count + OWN_VHOSTS > int(limit.value):
            location = locate_line(limit.file, limit.line, fix="Move it to rabbitmq.conf, where the copy can raise it.")
            raise UnsupportedSetting(f"{limit.key} leaves no room for the run's {OWN_VHOSTS} virtual hosts", [location])


def _create_objects(stack: Parts) -> None:
    api = stack.nodes[0].api
    with _explaining(stack, "a virtual host", _VHOST_KEYS):
        api.put_vhost(VHOST)
        for user in (ADMIN, LOAD_USER):
            api.put_permissions(VHOST, user)
    for kind in QUEUE_TYPES:
        with _explaining(stack, f"a {kind} queue", _QUEUE_KEYS):
            api.put_queue(VHOST, kind, {} if kind == "classic" else {"x-queue-type": kind})  # as the scenarios do
        if (found := api.queue(VHOST, kind).get("type", kind)) != kind:
            raise UnsupportedSetting(
                f"the run declared a {kind} queue and got a {found} queue", _locate(stack, _QUEUE_KEYS)
            )


@contextlib.contextmanager
def _explaining(stack: Parts, what: str, keys: str) -> Iterator[None]:
    try:
        yield
    except Rejected as error:
        message = f"the broker refuses to create {what} for the run: {error.reason or error}"
        raise UnsupportedSetting(message, _locate(stack, keys)) from None


def _exchange_messages(stack: Parts) -> None:
    """Pass a message through each queue on each broker. A broker that differs from the others is the stack's fault."""
    assert stack.wire is not None
    endpoint, failures = stack.services.amqp, []
    access = Access("", LOAD_USER, stack.load_password, VHOST, endpoint.port, tls=endpoint.tls)
    for node in stack.nodes:
        try:
            _pass_messages(Workload(stack.wire, stack.timeline, replace(access, host=node.address), QUEUE_TYPES))
        except HarnessError as error:
            failures.append(f"{node}: {extract_words(str(error))}")
    stack.wire.ask("reset", within=30)
    suspects = _locate(stack, f"{_CLIENT_KEYS}|{_TLS_KEYS}" if endpoint.tls else _CLIENT_KEYS)
    if len(failures) == len(stack.nodes) and suspects:
        raise UnsupportedSetting(f"the test clients cannot pass a message through any broker ({failures[0]})", suspects)
    if failures:
        raise NoVerdict("; ".join(failures))


def _pass_messages(workload: Workload) -> None:
    workload.prepare()
    workload.declare([{"name": queue, "passive": True} for queue in workload.queues])  # a refused login fails at once
    for queue in workload.queues:
        workload.publish(queue, limit=1, rate=0)
    what = "a confirm from each queue"
    await_match(
        workload.progress, lambda found: all(n for n, _ in found.values()), what=what, within=WITHIN, every=0.02
    )
    for queue in workload.queues:
        await_match(partial(workload.get, queue, limit=1), bool, what=f"a message from {queue}", within=WITHIN)


def _locate(stack: Parts, keys: str) -> list[Location]:
    found = find_settings(stack.configuration.brokers, keys)
    return [locate_line(one.file, one.line, fix="Remove or relax this setting for this run.") for one in found]
