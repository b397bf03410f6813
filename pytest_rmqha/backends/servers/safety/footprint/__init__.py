"""Finds out everything that a fault would reach on a server."""
