"""Utilities that know nothing of RabbitMQ: the clock, waiting, the timeline, dialling and the masking of secrets."""
