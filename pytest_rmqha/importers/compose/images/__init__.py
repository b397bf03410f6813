"""Finds out what the image of a Compose service contains and does."""
