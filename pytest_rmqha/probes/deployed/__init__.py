"""Probes of what the clients of the deployed files would find after a change."""
