"""Runs one test: its lease, its observations, the safety checks and its record."""
