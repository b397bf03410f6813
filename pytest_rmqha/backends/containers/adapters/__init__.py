"""Adapters for the Docker engine, and for the programs that only a copy in containers has."""
