"""A pytest plugin that tests a RabbitMQ cluster behind HAProxy and keepalived by injecting faults."""

from pytest_rmqha.base import former_paths

former_paths.install()
