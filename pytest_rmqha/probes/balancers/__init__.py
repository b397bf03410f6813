"""Probes of HAProxy: its health checks, its timers and its logs."""
