"""Stopping and booting the whole cluster, and power cuts."""
