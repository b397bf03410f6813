"""Finds out what a fault would reach on the servers, and decides whether it may be injected."""
