"""Imports a Compose project as a deployment."""
