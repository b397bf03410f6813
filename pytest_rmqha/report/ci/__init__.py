"""Formats results for CI systems: Markdown and annotations."""
