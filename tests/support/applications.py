"""Shared steps of the tests that run an application on a real stack."""

from __future__ import annotations

import functools
from pathlib import Path

from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import killed
from pytest_rmqha.stack.applications.application import Application
from scripts import apps

PIKA = apps.EXAMPLES / "pika"
PLANTED = Path(__file__).parents[1] / "live" / "apps"


@functools.cache
def build_pika_image() -> str:
    return apps.build_image("pika")


def consumers_broker_killed(application: Application) -> Fault:
    """Kill the broker of the only consumer. ``Application.broker`` is the publisher's, which may be another."""
    [consumer] = application.read().consumers
    return killed(application.cluster, application.cluster.node(consumer.connection.node))
