"""Reads Compose files as ``docker compose config`` does, without Docker."""
