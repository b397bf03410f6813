"""Finds the link that failed to absorb a fault, from what a run has stored."""
