"""Probes of what the user's definitions declare: routes, limits, shovels and users."""
