"""Finds the configuration lines that can explain a failed check."""
