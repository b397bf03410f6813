"""Probes of particular kinds of clients."""
