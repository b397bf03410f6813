"""Chooses, pulls and builds the container images of a stack."""
