"""Starts an instance of the user's application on a stage, whose lease removes it."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, cast

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.applications.application import Application

if TYPE_CHECKING:
    from pytest_rmqha.backends.containers.stack import Stack


def create_application(stage: Stage, file: Path | None = None, *, is_restart: bool = False) -> Application:
    """Create an instance of the application in ``file`` (default: ``--rmq-app``), in place of any earlier one.

    Unless it ``is_restart``, the user's definitions are copied into its vhost first.
    """
    from pytest_rmqha.application.containers import RunningContainers  # a plan does not need it

    file = file or stage.application_file
    if file is None:
        raise HarnessError("no application: pass its Compose file, or set --rmq-app")
    for earlier in stage.applications:
        earlier.remove()

    stack = cast("Stack", require_disposable(stage.stack.disposable))
    stack.use_default_queue_type(stage.cluster.vhost)
    containers = RunningContainers(stack, file, stage.cluster.vhost)
    stage.clean_up.callback(containers.delete_users)
    stage.clean_up.callback(containers.remove)
    if not is_restart:
        containers.copy_definitions()
    containers.create()

    application = Application(containers, stage.cluster)
    stage.applications.append(application)
    return application


def start_application(stage: Stage, file: Path | None = None) -> Application:
    """Start the application and learn what it does. Raise NoVerdict if it does not connect."""
    application = create_application(stage, file)
    application.containers.start()
    application.learn()
    return application
