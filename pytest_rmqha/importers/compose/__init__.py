"""Reads Compose projects: as a deployment, of which a run makes a copy, or as a topology, which runs as written."""
