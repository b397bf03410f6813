"""Adapts the user's files so that they run in a copy, and records each change."""
