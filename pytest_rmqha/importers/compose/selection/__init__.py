"""Selects the Compose files that describe the stack, among all those in a folder."""
