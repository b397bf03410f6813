"""Finds out how the services of a Compose project reach each other and form a cluster."""
