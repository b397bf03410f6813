"""Probes of the ports that clients reach."""
