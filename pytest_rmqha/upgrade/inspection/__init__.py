"""Compares what each version answers: its API, metrics, alert rules and logs."""
