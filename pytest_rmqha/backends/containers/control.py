"""Tries what every scenario relies on, once and before any fault, so that a setting which forbids it stops the run once.

The entry point is not tried, and a failure that no setting explains is left to the scenarios: both may be the stack's fault.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from pytest_rmqha.adapters.management import Rejected, extract_words
from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.backends.containers.broker_image import TRANSIENT_QUEUES, needs_upstream_default
from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.config.loading.site_settings import HEADROOM, find_settings, is_raised, locate_line
from pytest_rmqha.errors import HarnessError, NoVerdict, StackNotUp, ToolFailed, UnsupportedSetting
from pytest_rmqha.lease import LOAD_USER
from pytest_rmqha.location import Location
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.waiting import await_match, poll_until, seconds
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
_LOG_KEYS = r"log\.(console|console\.level|default\.level|file\.level)"
LOG_PROBE = "rmqha checks that this log can be read"
# The warning shows later checks whether the log's level includes warnings. error_logger reaches the log on every series.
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
        raise UnsupportedSetting(message, _locate(stack, _LOG_KEYS))


def _check_upstream_default(stack: Parts) -> None:
    """Require that Debian's patch is undone. advanced.config, or another folder for conf.d, can prevent that."""
    for node in stack.nodes:
        files = stack.config_files[node.service]
        if not needs_upstream_default(stack.images["broker"], files, stack.configuration.deployment):
            continue
        if node.evaluate(f"rabbit_deprecated_features:is_permitted({TRANSIENT_QUEUES}).").strip() != "false":
            raise UnsupportedSetting(
                f"{node} runs Debian's build and permits transient queues, which upstream's build refuses. Permit or deny "
                f"the deprecated feature {TRANSIENT_QUEUES} in your files, or name the official image with --rmq-image"
            )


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
