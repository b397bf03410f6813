"""Computes outages, phases and latencies from a history and a timeline."""
