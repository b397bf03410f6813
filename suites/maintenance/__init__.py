"""Planned maintenance under load: routine operations, rollouts and migrations."""
