"""Parses RabbitMQ's settings, environment and definitions."""
