"""Observes the user's application from the brokers and from its output, and judges it after a fault."""
