"""Parses RabbitMQ's settings, environment and plugins."""
