"""Runs a stack and its scenarios without pytest."""
