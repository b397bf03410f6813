"""Decides which of the collected tests a session runs, and in which order."""
