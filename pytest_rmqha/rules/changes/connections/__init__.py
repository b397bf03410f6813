"""Finds what a change takes from clients outside the definitions: ports, ways to log in, limits and timeouts."""
