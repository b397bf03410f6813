"""Probes of the ports and certificates of the entry point."""
