"""Parses RabbitMQ's definitions: queues, exchanges, bindings, policies and users."""
