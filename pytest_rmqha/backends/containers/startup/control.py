"""Tries what every scenario relies on before any fault, so that a setting which forbids it stops the run early.

This is the *control* of the experiments: the same steps, without a fault.

The entry point is not tried. A failure on some brokers only, or a time-out that nothing explains, is left to the
scenarios: these may be the stack's fault.

It passes messages through each broker. It also logs an error on each and reads it back, because every check of the logs
would otherwise pass. ``crl_check``, or a log level above ``error``, forbids such a step, and the run is UNDECIDED.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from functools import partial

from pytest_rmqha.backends.clients.management import Rejected, extract_words
from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.containers.images.broker_image import TRANSIENT_QUEUES, needs_upstream_default
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.startup.client_failures import (
    RELAX,
    ClientFailure,
    explain_failures,
    find_logged_refusal,
)
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import await_match, poll_until, seconds
from pytest_rmqha.deployment.copy.site_settings import HEADROOM, find_settings, is_raised, locate_line
from pytest_rmqha.errors import HarnessError, NoVerdict, StackNotUp, ToolFailed, UnsupportedSetting
from pytest_rmqha.scenarios.stage import LOAD_USER
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.steady import VHOST_PREFIX
from pytest_rmqha.workload.workload import Access, Workload

VHOST = f"{VHOST_PREFIX}control"
QUEUE_TYPES = ("classic", "quorum")
OWN_VHOSTS = 3
"""The number of vhosts that a run needs at once: for the idle clients, a scenario and the agreement's load."""
WITHIN = seconds(5)
COLLECTION_OF_LIMIT = dict(zip(HEADROOM, ("vhosts", "queues", "exchanges"), strict=True))
"""Maps each limit in rabbitmq.conf to the collection of the management API that it restricts."""

# The keys of rabbitmq.conf that may explain each failure.
# A vhost is refused, as with default_limits.small.max_queues:
_VHOST_KEYS = r"vhost_max|cluster_exchange_limit|default_(limits|policies)\..*|default_users\..*\.vhost_pattern"
# A queue is refused or gets another type, as with default_queue_type:
_QUEUE_KEYS = r"cluster_queue_limit|default_queue_type|default_limits\..*"
# The console is silent, as with log.console.level:
_LOG_KEYS = r"log\.(console|console\.level|default\.level|file\.level)"

LOG_PROBE = "rmqha checks that this log can be read"
# Erlang that logs LOG_PROBE on every node, as a warning and as an error. The warning shows later checks whether the
# log's level includes warnings. error_logger reaches the log on every series.
WRITE_LOG_PROBE = (
    f'[spawn(Node, fun() -> group_leader(whereis(init), self()), error_logger:Level("{LOG_PROBE}") end) '
    "|| Node <- [node() | nodes()], Level <- [warning_msg, error_msg]], ok."
)


def run_control(stack: Parts) -> None:
    """Raise UnsupportedSetting if a setting keeps the run from using its own users, vhosts or queues, or the logs."""
    _check_limits(stack)
    _check_logs(stack)
    _check_upstream_default(stack)
    try:
        _create_objects(stack)
        _exchange_messages(stack)
    except UnsupportedSetting:
        raise
    except (HarnessError, KeyError) as error:
        stack.timeline.add(EventKind.NOTE, "control", f"left to the scenarios: {error}")
    finally:
        try:
            stack.nodes[0].api.delete_vhost(VHOST)
        except ToolFailed:
            stack.needs_rebuild = True  # the vhost is left over, so the stack needs a rebuild


def _check_limits(stack: Parts) -> None:
    """Fail if the user's own objects fit only because the copy has raised a limit, or if the run's do not fit."""
    for limit in stack.configuration.site.limits.get(stack.nodes[0].service, ()):
        kind = COLLECTION_OF_LIMIT[limit.key]
        count = len(stack.nodes[0].api.get(kind, 30))
        if count > int(limit.value):
            error = StackNotUp(f"it has {count} {kind}, but {limit.key} allows {limit.value}")
            error.locations = (locate_line(limit.file, limit.line, fix=f"Set {limit.key} to at least {count}."),)
            raise error

        lacks_room_for_vhosts = kind == "vhosts" and count + OWN_VHOSTS > int(limit.value)
        if lacks_room_for_vhosts and not is_raised(limit):
            location = locate_line(limit.file, limit.line, fix="Move it to rabbitmq.conf, where the copy can raise it.")
            raise UnsupportedSetting(f"{limit.key} leaves no room for the run's {OWN_VHOSTS} virtual hosts", [location])


def _check_logs(stack: Parts) -> None:
    """Require that an error reaches the console of each broker. Otherwise, every check of the logs would pass."""

    def list_silent_brokers() -> list[str]:
        return [str(node) for node in stack.nodes if LOG_PROBE not in node.read_whole_log()]

    stack.nodes[0].evaluate(WRITE_LOG_PROBE)
    silent = poll_until(list_silent_brokers, lambda brokers: not brokers, what="a line in each log", within=WITHIN)
    if silent:
        message = (
            f"an error that was logged on {', '.join(silent)} did not reach the console, where the run reads the logs. "
            "Use the log level error or a more detailed one, and run rabbitmq-server in the foreground"
        )
        raise UnsupportedSetting(message, _locate_settings(stack, _LOG_KEYS))


def _check_upstream_default(stack: Parts) -> None:
    """Require that a Debian broker refuses transient queues, as upstream's build does.

    ``adaptation`` sets that in conf.d, but advanced.config, or another folder for conf.d, can override it.
    """
    for node in stack.nodes:
        files = stack.config_files[node.service]
        if not needs_upstream_default(stack.images["broker"], files, stack.configuration.deployment):
            continue
        answer = node.evaluate(f"rabbit_deprecated_features:is_permitted({TRANSIENT_QUEUES}).")
        if answer.strip() != "false":
            raise UnsupportedSetting(
                f"{node} runs Debian's build and permits transient queues, which upstream's build refuses. "
                f"Permit or deny the deprecated feature {TRANSIENT_QUEUES} in your files, "
                "or name the official image with --rmq-image"
            )


def _create_objects(stack: Parts) -> None:
    api = stack.nodes[0].api
    with _explain_refusal(stack, "a virtual host", _VHOST_KEYS):
        api.put_vhost(VHOST)
        for user in (ADMIN, LOAD_USER):
            api.put_permissions(VHOST, user)
    for queue_type in QUEUE_TYPES:
        with _explain_refusal(stack, f"a {queue_type} queue", _QUEUE_KEYS):
            arguments = {} if queue_type == "classic" else {"x-queue-type": queue_type}  # as the scenarios do
            api.put_queue(VHOST, queue_type, arguments)
        actual_type = api.queue(VHOST, queue_type).get("type", queue_type)
        if actual_type != queue_type:
            raise UnsupportedSetting(
                f"the run declared a {queue_type} queue and got a {actual_type} queue",
                _locate_settings(stack, _QUEUE_KEYS),
            )


@contextlib.contextmanager
def _explain_refusal(stack: Parts, what: str, keys: str) -> Iterator[None]:
    """Turn a broker's refusal to create ``what`` into an error that points at the settings which match ``keys``."""
    try:
        yield
    except Rejected as error:
        message = f"the broker refuses to create {what} for the run: {error.reason or error}"
        raise UnsupportedSetting(message, _locate_settings(stack, keys)) from None


def _exchange_messages(stack: Parts) -> None:
    """Pass a message through each queue on each broker. A broker that differs from the others is the stack's fault."""
    assert stack.wire is not None
    endpoint = stack.services.amqp
    failures = []
    for node in stack.nodes:
        access = Access(
            host=node.address,
            user=LOAD_USER,
            password=stack.load_password,
            vhost=VHOST,
            port=endpoint.port,
            tls=endpoint.tls,
        )
        try:
            _pass_messages(Workload(stack.wire, stack.timeline, access, QUEUE_TYPES))
        except HarnessError as error:
            failures.append(_describe_failure(node, error))
    stack.wire.ask("reset", within=30)

    if not failures:
        return
    if obstacle := explain_failures(failures, stack.configuration.brokers, tls=endpoint.tls):
        raise obstacle
    raise NoVerdict("; ".join(f"{failure.broker}: {failure.reason}" for failure in failures))


def _describe_failure(node: Node, error: HarnessError) -> ClientFailure:
    """Return the client's own error or, after a time-out, the reason in the broker's log, if it has one."""
    if isinstance(error, ToolFailed):
        return ClientFailure(node.service, extract_words(str(error)), is_refusal=True)
    logged = find_logged_refusal(node.read_whole_log(), VHOST)
    return ClientFailure(node.service, logged or extract_words(str(error)), is_refusal=bool(logged))


def _pass_messages(workload: Workload) -> None:
    workload.prepare()
    workload.declare([{"name": queue, "passive": True} for queue in workload.queues])  # a refused login fails at once
    for queue in workload.queues:
        workload.publish(queue, limit=1, rate=0)
    await_match(workload.progress, _all_have_confirms, what="a confirm from each queue", within=WITHIN, every=0.02)
    for queue in workload.queues:
        await_match(partial(workload.get, queue, limit=1), bool, what=f"a message from {queue}", within=WITHIN)


def _all_have_confirms(progress: Mapping[str, tuple[int, int]]) -> bool:
    return all(confirmed for confirmed, _delivered in progress.values())


def _locate_settings(stack: Parts, keys: str) -> list[Location]:
    settings = find_settings(stack.configuration.brokers, keys)
    return [locate_line(setting.file, setting.line, fix=RELAX) for setting in settings]
