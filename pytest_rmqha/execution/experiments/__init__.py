"""Runs an experiment once, measures it, and presents the result to the tests that observe it."""
