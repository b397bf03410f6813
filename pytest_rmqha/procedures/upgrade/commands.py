"""Words the commands of the runbook for the user's kind of deployment: servers or a Compose project."""

from __future__ import annotations

import shlex

from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.procedures.rollout.steps import DRAIN, is_container


def format_on_broker(configuration: Configuration, broker: str, command: str) -> str:
    """Return a command as it is typed on the broker's host."""
    if is_container(configuration, broker):
        return f"docker compose exec {shlex.quote(broker)} {command}"
    return command


def format_broker_upgrade(configuration: Configuration, broker: str, version: str) -> tuple[str, ...]:
    """Return the commands that upgrade one broker. How the version is installed is the user's choice."""
    drain = [format_on_broker(configuration, broker, command) for command in DRAIN]
    if is_container(configuration, broker):
        service = shlex.quote(broker)
        replacement = [
            f"docker compose stop --timeout 120 {service}",
            f"# give {service} an image of RabbitMQ {version}, and keep its host name and data volume",
            f"docker compose up -d --build --no-deps {service}",
        ]
    else:
        replacement = [
            "systemctl stop rabbitmq-server",
            f"# install RabbitMQ {version}, and keep the data folder",
            "systemctl start rabbitmq-server",
        ]
    wait = "# wait until all brokers run, all replicas are online and the balancers report the broker as UP"
    return (*drain, *replacement, wait)
