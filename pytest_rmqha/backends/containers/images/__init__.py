"""Pulls and builds the container images of each release series."""
