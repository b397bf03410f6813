"""Reads Compose projects."""
